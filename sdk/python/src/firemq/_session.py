"""The state that outlives a connection, and reconnection. It belongs to one event loop."""

import asyncio
import builtins
import itertools
import logging
import os
import random
import ssl
import threading
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import replace
from functools import partial

from ._connection import MAX_REQUESTS, Connection, OnReply, Reply
from ._errors import (
    CancelledError,
    ClosedError,
    FireError,
    FullError,
    InvalidError,
    ServerError,
    TimeoutError,
)
from ._frames import Frame, Header, Op, ProtocolError
from ._message import Delivery
from ._options import Reconnect, Settings
from ._publisher import Publisher
from ._recovery import Recovery
from ._subscription import Consumer
from ._topology import Topology
from ._transport import dial
from ._url import Address, parse_urls
from ._zstd import DECLINED, Compression

log = logging.getLogger("firemq")


class Session:
    def __init__(self, url: str, settings: Settings) -> None:
        self._addresses = parse_urls(url)
        self._rotation = itertools.cycle(self._addresses)
        first = self._addresses[0]
        if settings.tls and not first.secure:
            raise InvalidError(f"tls is set but {first.scheme}:// is unencrypted; use fires or wss")
        if settings.certificate_login and not (settings.tls and first.scheme == "fires"):
            raise InvalidError("certificate_login needs fires:// and tls with a client certificate")
        self.auth = settings.auth or first.auth
        self._zstd = (settings.compression or first.compression) == "zstd"
        if settings.certificate_login and self.auth != "plain":
            raise InvalidError("a certificate login cannot use SCRAM; choose one of them")
        self._tls = settings.tls or (ssl.create_default_context() if first.secure else None)
        policy = settings.reconnect
        self._policy = policy if isinstance(policy, Reconnect) else Reconnect()
        self.settings = settings
        self.secret = first.password  # for the next login
        self.loop = asyncio.get_running_loop()
        self._thread = threading.get_ident()
        self.pid = os.getpid()

        self.topology = Topology()
        self.publisher = Publisher(settings, self.topology, self._policy.wait, self._wait_expired)
        self.consumers: dict[int, Consumer] = {}
        # Application tags are wire tags plus _tag_base, so that they never repeat.
        self._tag_base = self._last_tag = 0
        self._unsettled: OrderedDict[int, tuple[Consumer | None, int | None]] = OrderedDict()

        self.ready: Connection | None = None  # set once the topology is restored
        self._connection: Connection | None = None
        self._available = asyncio.Event()  # ready or closed
        self._waiting_calls = 0
        self._last_error: FireError | None = None
        self._loss: FireError | None = None  # why the last working connection ended
        self._reconnector: asyncio.Task[None] | None = None
        self.closed = asyncio.Event()
        self.failure: ClosedError | None = None  # stays None if the application closes the client

    async def open(self) -> None:
        self._activate(await self._connect_any())

    async def close(self) -> None:
        connection = self._connection
        # self.consumers lacks the cancelled subscriptions, which can still have a buffer.
        for consumer in {owner for owner, _ in self._unsettled.values() if owner}:
            self._discard_buffer(consumer)
        held = [tag - self._tag_base for tag in self._unsettled]
        self._shut_down(None)
        if connection:
            await connection.close(held)

    def check_process(self) -> None:
        if os.getpid() != self.pid:
            raise ClosedError("the client belongs to the parent process; connect again after fork")

    def check_open(self) -> None:
        self.check_process()
        if self.closed.is_set():
            raise self._closed_error()

    def send(self, op: Op, header: Header) -> None:
        if self._connection:
            self._connection.send(op, header)

    async def call(
        self, op: Op, build: Callable[[], Header], on_reply: OnReply | None = None
    ) -> Header:
        """Send a request, and again if its connection is lost. Names can change between builds."""
        while True:
            connection = self.ready or await self._wait_for_connection()
            header = build()
            streams = header.get("offset") is not None or (op == Op.SUBSCRIBE and header["name"])
            if streams and "streams" not in connection.welcome["caps"]:
                raise InvalidError("this broker version does not support streams; upgrade it")
            result = await connection.request(op, header, on_reply)
            if isinstance(result, Frame):
                return result.header
            if not isinstance(result, ClosedError):
                raise result

    def track(self, frame: Frame, consumer: Consumer | None, no_ack: bool) -> Delivery:
        if no_ack:
            return Delivery(frame, 0, self.settle)
        self._last_tag = self._tag_base + frame.header["tag"]
        self._unsettled[self._last_tag] = consumer, frame.header.get("offset")
        return Delivery(frame, self._last_tag, self.settle)

    def settle(self, op: Op, header: Header, send_unknown: bool = False) -> None:
        """Acknowledge or reject from any thread."""
        self.check_open()
        if threading.get_ident() == self._thread:
            self.apply_settlement(op, header, send_unknown)
        else:
            self.loop.call_soon_threadsafe(self.apply_settlement, op, header, send_unknown)

    def apply_settlement(self, op: Op, header: Header, send_unknown: bool = False) -> None:
        tag, multiple = header["tag"], header.get("multiple")
        if multiple and tag == 0:
            # Tag 0 on the wire would also settle deliveries that are still in transit.
            tag = next(reversed(self._unsettled), 0)
        known = tag in self._unsettled
        if known or (send_unknown and tag > self._tag_base):
            self.send(op, header | {"tag": tag - self._tag_base})
        while tag in self._unsettled:
            consumer, _ = self._unsettled.pop(next(iter(self._unsettled)) if multiple else tag)
            if consumer:
                consumer.replenish()

    def release(self, tag: int) -> None:
        """Requeue a delivery that the application never received."""
        if self._unsettled.pop(tag, None):
            self.send(Op.NACK, {"tag": tag - self._tag_base, "requeue": True, "unseen": True})

    def is_unsettled(self, tag: int) -> bool:
        return tag in self._unsettled

    def _discard_buffer(self, consumer: Consumer) -> None:
        """Forget the buffered deliveries that the broker requeues by itself."""
        while consumer.buffer and not consumer.no_ack:
            self._unsettled.pop(consumer.buffer.popleft().tag, None)

    def unsubscribe(self, consumer: Consumer) -> Reply | None:
        if consumer.ended or consumer.unsubscribing:
            consumer.release_buffer()  # a cancellation by the broker keeps the buffer
            return None
        consumer.unsubscribing = True
        if self._connection is None:
            self.remove_consumer(consumer)
            return None
        # The request goes first, so that requeued messages do not return to this consumer.
        reply = self._connection.request(
            Op.UNSUBSCRIBE, {"sub": consumer.id}, lambda _: self.remove_consumer(consumer)
        )
        if not consumer.no_ack:  # no_ack deliveries in transit cannot be requeued
            consumer.end()
        return reply

    def remove_consumer(self, consumer: Consumer, error: FireError | None = None) -> None:
        self.consumers.pop(consumer.id, None)
        consumer.end(error)
        queue = consumer.queue
        if queue.declaration.get("auto_delete") and not any(
            other.queue.name == queue.name for other in self.consumers.values()
        ):
            self.topology.remove_queue(queue)

    def _on_frame(self, frame: Frame) -> None:
        op, header, _ = frame
        if op == Op.DELIVER:
            consumer = self.consumers.get(header["sub"])
            if consumer is None:
                raise ProtocolError(f"delivery for unknown subscription {header['sub']}")
            consumer.deliver(self.track(frame, consumer, consumer.no_ack))
        elif op == Op.CONFIRM:
            self.publisher.on_confirm(header)
        elif op == Op.RETURN:
            self.publisher.on_return(header)
        elif op == Op.CANCELLED and (consumer := self.consumers.get(header["sub"])):
            if header["requeued"]:
                self._discard_buffer(consumer)
            self.remove_consumer(consumer, CancelledError(header["msg"], header["code"]))
        elif op == Op.FLOW:
            self._set_paused(header["pause"], header["upto"])
            self.publisher.flush()
        elif op == Op.ERROR:
            self.report(ServerError(header["msg"], header["code"]))

    def _set_paused(self, paused: bool, permitted: int = 0) -> None:
        self.publisher.permitted = permitted
        if self.publisher.paused != paused:
            self.publisher.paused = paused
            self._notify(self.settings.on_flow, paused)

    def _notify(self, callback: Callable[..., object] | None, *args: object) -> None:
        if callback:  # deferred, so that an exception in it cannot corrupt the session
            self.loop.call_soon(callback, *args)

    def report(self, error: FireError) -> None:
        self._notify(self.settings.on_error or partial(log.warning, "broker error: %s"), error)

    def _closed_error(self) -> ClosedError:
        if self.failure:
            return ClosedError(str(self.failure), self.failure.__cause__)
        return ClosedError("the client is closed")

    def timeout_error(self, message: str) -> TimeoutError:
        """Describe a timeout, with the reason if the client is disconnected."""
        if self.ready is None:
            message += f"; the connection was lost: {self._loss}"
            if self._last_error is not self._loss:
                message += f"; cannot reconnect: {self._last_error}"
        return TimeoutError(message)

    def _wait_expired(self) -> ClosedError:
        cause = self._last_error
        return ClosedError(f"no connection for {self._policy.wait} s: {cause}", cause)

    async def _wait_for_connection(self) -> Connection:
        if self._waiting_calls >= MAX_REQUESTS:
            raise FullError(f"{MAX_REQUESTS} calls are waiting for a connection")
        self._waiting_calls += 1
        try:
            async with asyncio.timeout(self._policy.wait):
                while self.ready is None:
                    self.check_open()
                    await self._available.wait()
                return self.ready
        except builtins.TimeoutError:
            raise self._wait_expired() from self._last_error
        finally:
            self._waiting_calls -= 1

    async def _connect_any(self) -> Connection:
        for _ in self._addresses[1:]:
            try:
                return await self._connect(next(self._rotation))
            except FireError as error:
                if isinstance(error, InvalidError) or error.code in (403, 530):
                    raise  # every node would refuse the same login or vhost
        return await self._connect(next(self._rotation))

    async def _connect(self, address: Address) -> Connection:
        timeout = self.settings.timeout / len(self._addresses)
        address = replace(address, password=self.secret, auth=self.auth)
        compression = Compression() if self._zstd else None
        try:
            async with asyncio.timeout(timeout):
                transport = await dial(address, self._tls)
                connection = Connection(
                    transport, compression, self._on_frame, self.publisher.flush, self._lost
                )
                await connection.login(address, self.settings)
        except (ServerError, InvalidError):
            raise
        except builtins.TimeoutError:
            raise TimeoutError(f"cannot connect to {address}: timeout of {timeout:g} s") from None
        except Exception as error:
            reason = str(error) or repr(error)
            raise ClosedError(f"cannot connect to {address}: {reason}") from error
        if compression and not compression.started:
            self.report(ServerError(DECLINED, 540))
        self._connection = connection
        return connection

    def _activate(self, connection: Connection) -> None:
        if connection.error:
            raise connection.error
        self.ready = connection
        self._available.set()
        self.publisher.attach(connection)

    def _lost(self, error: FireError) -> None:
        if self.closed.is_set():
            return
        self._connection, self._last_error = None, error
        self._set_paused(False)
        # A stream does not redeliver, so its consumer rewinds to the oldest unsettled offset.
        for owner, offset in reversed(self._unsettled.values()):
            if owner and offset is not None:
                owner.resume_offset = offset
        self._unsettled.clear()
        self._tag_base = self._last_tag
        for consumer in list(self.consumers.values()):
            if consumer.unsubscribing:
                self.remove_consumer(consumer)
            else:
                self._discard_buffer(consumer)
        if self.ready is None:
            return  # the attempt in progress handles the failure
        self.ready = None
        self._available.clear()
        self._loss = error
        log.warning("connection lost: %s", error)
        self._notify(self.settings.on_disconnect, error)
        if self.settings.reconnect:
            self.publisher.detach()
            self._reconnector = self.loop.create_task(self._reconnect())
        else:
            self._shut_down(ClosedError(f"the connection was lost: {error}", error))

    async def _reconnect(self) -> None:
        policy = self._policy
        ceiling, refusal = policy.min_delay, ""
        for _ in itertools.islice(itertools.count(), policy.max_attempts):
            await asyncio.sleep(random.uniform(policy.min_delay, ceiling))
            ceiling = max(policy.min_delay, min(2 * ceiling, policy.max_delay))
            try:
                connection = await self._connect_any()
                await Recovery(self, connection, policy).run()
                self._activate(connection)
            except FireError as error:
                # A refusal, such as an expired token, rarely ends without intervention.
                is_new = isinstance(error, ServerError) and str(error) != refusal
                if is_new:
                    refusal = str(error)
                    if error.code in (403, 530, 540):
                        self._notify(self.settings.on_error, error)
                log.log(logging.WARNING if is_new else logging.INFO, "cannot reconnect: %s", error)
                self._last_error = error
                if self._connection:
                    self._connection.abort(error)
            else:
                self._notify(self.settings.on_reconnect)
                return
        reason = f"no connection after {policy.max_attempts} attempts: {self._last_error}"
        self._shut_down(ClosedError(reason, self._last_error))

    def _shut_down(self, failure: ClosedError | None) -> None:
        if self.closed.is_set():
            return
        self.failure = failure
        self.ready = self._connection = None
        self.closed.set()
        self._available.set()
        if self._reconnector:
            self._reconnector.cancel()
        self.publisher.fail(self._closed_error)
        self._unsettled.clear()
        for consumer in self.consumers.values():
            consumer.end(self._closed_error())
        self.consumers.clear()
