"""Behaviour that the conformance suite does not cover, against a real broker."""

import asyncio
import json
import ssl
import sys
import time
from urllib.request import Request, urlopen
from datetime import date

import pytest

import firemq
from firemq import Message, Reconnect, connect_async


async def test_client_certificate(broker, ca):
    tls = ssl.create_default_context()
    ca.configure_trust(tls)
    with pytest.raises(firemq.ClosedError):
        await connect_async("fires://" + broker["fires"], tls=tls)
    ca.issue_cert("client.test", common_name="guest").configure_cert(tls)
    url = "fires://unused:unused@" + broker["fires"]
    async with await connect_async(url, tls=tls, certificate_login=True) as client:
        assert (await client.declare_queue(exclusive=True)).name.startswith("amq.gen-")


async def test_untrusted_broker_and_misplaced_tls(broker, url):
    with pytest.raises(firemq.ClosedError, match="CERTIFICATE_VERIFY_FAILED"):
        await connect_async("fires://" + broker["fires"])
    with pytest.raises(firemq.InvalidError, match="unencrypted"):
        await connect_async(url, tls=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))


async def test_websocket_with_and_without_the_extra(broker, monkeypatch):
    async with await connect_async("ws://" + broker["http"]) as client:
        assert client.connection_id
    monkeypatch.setitem(sys.modules, "websockets.asyncio.client", None)
    with pytest.raises(firemq.InvalidError, match="install websockets"):
        await connect_async("ws://" + broker["http"])


async def test_several_addresses(broker, proxy, queue):
    url = f"{proxy.url},{broker['fire']}"
    async with await connect_async(url) as client:
        assert proxy.sockets
        subscription = await client.subscribe(queue)
        proxy.refusing = True
        proxy.cut()
        async with await connect_async(url) as second:
            await second.publish("", queue, "moved")
        assert (await subscription.receive()).text() == "moved"


async def test_connect_timeout(proxy):
    proxy.responding.clear()
    with pytest.raises(firemq.TimeoutError, match=proxy.address):
        await connect_async(proxy.url, timeout=0.1)


async def test_heartbeat_timeout(proxy):
    client = await connect_async(proxy.url, heartbeat=1, reconnect=False)
    proxy.responding.clear()
    assert "heartbeat timeout" in str(await client.wait_closed())


async def test_max_attempts_end_subscriptions(proxy, queue):
    client = await connect_async(proxy.url, reconnect=Reconnect(min_delay=0.01, max_attempts=2))
    subscription = await client.subscribe(queue)
    proxy.refusing = True
    proxy.cut()
    with pytest.raises(firemq.ClosedError, match="after 2 attempts"):
        await anext(subscription)


async def test_expired_and_cancelled_publishes_are_not_sent(proxy, queue):
    back = asyncio.Event()
    options = {"reconnect": Reconnect(wait=0.05), "max_pending_messages": 1}
    async with await connect_async(proxy.url, on_reconnect=back.set, **options) as client:
        proxy.refusing = True
        proxy.cut()
        for call in client.get(queue), client.publish("", queue, "expired"):
            with pytest.raises(firemq.ClosedError, match="no connection for"):
                await call
        client.publish_nowait(Message("", queue, "cancelled")).cancel()
        proxy.refusing = False
        await back.wait()
        await client.publish("", queue, "sent")
        assert await client.purge_queue(queue) == 1


async def test_queue_deleted_while_disconnected(proxy, client, queue):
    errors = asyncio.Queue()
    async with await connect_async(proxy.url, on_error=errors.put_nowait) as consumer:
        subscription = await consumer.subscribe(queue)
        proxy.cut()
        client.delete_queue(queue)
        with pytest.raises(firemq.CancelledError):
            await subscription.receive()
        assert (await errors.get()).code == 404


async def test_repeated_disconnects_lose_nothing(proxy, queue):
    async def messages():
        for n in range(2000):
            yield Message("", queue, str(n))

    async with await connect_async(proxy.url, reconnect=Reconnect(min_delay=0.01)) as client:
        publishing = asyncio.create_task(client.publish_all(messages(), window=50))
        missing = set(range(2000))
        async for message in await client.subscribe(queue):
            if int(message.body) in missing and len(missing) % 150 == 0:
                proxy.cut()
            missing.discard(int(message.body))
            message.ack()
            if not missing:
                break
        assert (await publishing, missing) == (2000, set())


@pytest.mark.parametrize("method", ["get", "subscribe"])
async def test_cancelled_call_requeues(proxy, queue, method):
    async with await connect_async(proxy.url) as client:
        await client.publish("", queue, "kept")
        proxy.responding.clear()
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(getattr(client, method)(queue), 0.05)
        proxy.responding.set()
        assert (await anext(await client.subscribe(queue))).text() == "kept"
        assert (await client.declare_queue(queue)).consumers == 1


async def test_unsubscribe_keeps_no_ack_messages(url, queue):
    async with await connect_async(url) as client:
        subscription = await client.subscribe(queue, no_ack=True)
        confirms = [client.publish_nowait(Message("", queue, "x")) for _ in range(200)]
        await subscription.unsubscribe()
        await asyncio.gather(*confirms)
        assert len([m async for m in subscription]) + await client.purge_queue(queue) == 200


@pytest.mark.parametrize("limit", [{"max_pending_messages": 2}, {"max_pending_bytes": 2500}])
async def test_pending_limits(url, queue, limit):
    async with await connect_async(url, **limit) as client:
        message = Message("", queue, bytes(1000))
        confirms = [client.publish_nowait(message) for _ in range(2)]
        with pytest.raises(firemq.FullError):
            client.publish_nowait(message)
        await asyncio.gather(*confirms)
        assert await client.publish_all([message] * 50) == 50
        with pytest.raises(firemq.NackedError):
            await client.publish_all([Message("missing", "", bytes(1000))] * 50)
        assert await client.purge_queue(queue) == 52


async def test_invalid_messages_leave_the_connection_usable(url, queue):
    cycle = []
    cycle.append(cycle)
    async with await connect_async(url, reconnect=False) as client:
        for body in 7, {}, "\ud800", bytes(2 << 20):
            with pytest.raises(firemq.InvalidError):
                await client.publish("", queue, body)
        for value in cycle, date.today(), 2**63, "\ud800", "x" * 200_000:
            with pytest.raises(firemq.InvalidError):
                await client.publish("", queue, "", headers={"h": value})
            with pytest.raises(firemq.InvalidError):
                await client.declare_queue(args={"h": value})
        await client.publish("", queue, memoryview(b"[1]"))
        assert (await client.get(queue)).json() == [1]


async def test_handle_runs_concurrently_and_raises(url, queue):
    barrier = asyncio.Barrier(3)

    async def handler(message):
        await barrier.wait()
        await asyncio.to_thread(message.ack)
        int(message.body)

    async with await connect_async(url) as client:
        await client.publish_all(Message("", queue, body) for body in "1x3")
        with pytest.raises(ValueError, match="invalid literal"):
            await (await client.subscribe(queue)).handle(handler, concurrency=3)
        client.nack(0, multiple=True)
        state = await client.declare_queue(queue)
        assert (state.messages, state.consumers) == (0, 0)


async def test_a_reconnection_uses_the_last_secret_that_was_not_refused(broker, proxy):
    def put(path, **body):
        headers = {"Authorization": "Basic Z3Vlc3Q6Z3Vlc3Q=", "Content-Type": "application/json"}
        url = f"http://{broker['http']}/api/{path}"
        urlopen(Request(url, json.dumps(body).encode(), headers, method="PUT")).close()

    put("users/rotating", password="first", tags="")
    put("permissions/%2F/rotating", configure=".*", write=".*", read=".*")
    reconnected = asyncio.Event()
    url = "fire://rotating:first@" + proxy.address
    async with await connect_async(url, on_reconnect=reconnected.set) as client:
        put("users/rotating", password="second", tags="")
        await client.update_secret("second")
        with pytest.raises(firemq.ServerError, match="ACCESS_REFUSED"):
            await client.update_secret("wrong")
        proxy.cut()
        await asyncio.wait_for(reconnected.wait(), 30)


async def test_a_synchronous_handler_sends_its_acks(url, client, queue):
    client.publish_all(Message("", queue, "job") for _ in range(9))
    async with await connect_async(url) as worker:
        jobs = await worker.subscribe(queue, prefetch=8)
        await worker.declare_queue(queue, passive=True)  # its response follows the deliveries
        first = await jobs.receive()
        time.sleep(0.05)  # the handler's work
        first.ack()
        await jobs.receive()
        # The event loop stays blocked, so the ninth message leaves only if the ack was sent.
        deadline = time.monotonic() + 60
        while client.declare_queue(queue, passive=True).messages:
            assert time.monotonic() < deadline
