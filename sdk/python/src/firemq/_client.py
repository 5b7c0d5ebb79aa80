"""The asyncio interface."""

import asyncio
import itertools
from collections.abc import AsyncIterable, Iterable
from contextlib import suppress
from typing import Self, Unpack

from ._errors import ClosedError, FireError, InvalidError, ServerError
from ._frames import Frame, Op
from ._message import Body, Delivery, Message, Properties, encode_publish
from ._options import ConnectOptions, Settings
from ._publisher import Window
from ._session import Session
from ._subscription import AsyncSubscription, Consumer, Offset, encode_offset
from ._topology import Queue, QueueRecord
from ._values import Table, check_int, check_name, copy_table


async def connect_async(
    url: str = "fire://localhost", **options: Unpack[ConnectOptions]
) -> AsyncClient:
    """Connect to the first reachable host of a URL such as fire://user:password@a,b:5683/vhost."""
    session = Session(url, Settings(**options))
    await session.open()
    return AsyncClient(session)


class BaseClient:
    """The members that never wait, which both interfaces share."""

    def __init__(self, session: Session) -> None:
        self._session = session

    @property
    def connection_id(self) -> str | None:
        """The connection's name in the management API, or None while disconnected."""
        connection = self._session.ready
        return connection.welcome["conn_id"] if connection else None

    @property
    def paused(self) -> bool:
        """Whether the broker has blocked publishers."""
        return self._session.publisher.paused

    def ack(self, tag: int, *, multiple: bool = False) -> None:
        """Acknowledge by tag. `multiple` includes earlier deliveries, or all if the tag is 0."""
        header = {"tag": check_int(tag, "tag"), "multiple": bool(multiple)}
        self._session.settle(Op.ACK, header, send_unknown=True)

    def nack(self, tag: int, *, multiple: bool = False, requeue: bool = True) -> None:
        """Requeue or reject by tag, like ack()."""
        flags = {"multiple": bool(multiple), "requeue": bool(requeue)}
        self._session.settle(Op.NACK, {"tag": check_int(tag, "tag"), **flags}, send_unknown=True)


class AsyncClient(BaseClient):
    """A connection that recovers automatically. Create it with connect_async().

    Every call can be cancelled, but the broker still executes a request that was already sent.
    """

    def __init__(self, session: Session) -> None:
        super().__init__(session)
        self._topology = session.topology
        self._subscription_ids = itertools.count(1)

    async def declare_exchange(
        self,
        name: str,
        type: str,
        *,
        durable: bool = True,
        auto_delete: bool = False,
        internal: bool = False,
        passive: bool = False,
        args: Table | None = None,
    ) -> None:
        """Declare an exchange of a type such as direct, fanout, topic or headers."""
        header = {
            "name": check_name(name, "the exchange"),
            "type": check_name(type, "the exchange type"),
            "durable": durable,
            "auto_delete": auto_delete,
            "internal": internal,
            "passive": passive,
            "args": copy_table(args, "args"),
        }
        await self._session.call(
            Op.DECLARE_EXCHANGE,
            lambda: header,
            None if passive else lambda _: self._topology.exchanges.update({name: header}),
        )

    async def delete_exchange(self, name: str, *, if_unused: bool = False) -> None:
        """Delete an exchange. A missing exchange is not an error."""
        header = {"name": check_name(name, "the exchange"), "if_unused": if_unused}
        await self._session.call(
            Op.DELETE_EXCHANGE, lambda: header, lambda _: self._topology.remove_exchange(name)
        )

    async def declare_queue(
        self,
        name: str = "",
        *,
        durable: bool | None = None,
        exclusive: bool = False,
        auto_delete: bool = False,
        passive: bool = False,
        args: Table | None = None,
    ) -> Queue:
        """Declare a queue, by default durable unless exclusive. The broker names it if needed."""
        queue = self._queue(name)
        header = {
            "name": name,
            "durable": not exclusive if durable is None else durable,
            "exclusive": exclusive,
            "auto_delete": auto_delete,
            "passive": passive,
            "args": copy_table(args, "args"),
        }
        reply = await self._session.call(
            Op.DECLARE_QUEUE,
            lambda: header | {"name": queue.name},
            None if passive else lambda ok: self._topology.add_queue(header, ok.header["name"]),
        )
        return Queue(self._topology.find(reply["name"]), reply["messages"], reply["consumers"])

    async def delete_queue(
        self, name: str, *, if_unused: bool = False, if_empty: bool = False
    ) -> int:
        """Delete a queue and return its message count. A missing queue is not an error."""
        queue = self._queue(name)
        reply = await self._session.call(
            Op.DELETE_QUEUE,
            lambda: {"name": queue.name, "if_unused": if_unused, "if_empty": if_empty},
            lambda _: self._topology.remove_queue(queue),
        )
        return int(reply["messages"])

    async def purge_queue(self, name: str) -> int:
        """Delete the ready messages of a queue and return their count."""
        queue = self._queue(name)
        reply = await self._session.call(Op.PURGE_QUEUE, lambda: {"name": queue.name})
        return int(reply["messages"])

    async def bind_queue(
        self, queue: str, exchange: str, key: str = "", *, args: Table | None = None
    ) -> None:
        """Bind a queue to an exchange."""
        await self._bind(Op.BIND, exchange, key, args, queue=queue)

    async def unbind_queue(
        self, queue: str, exchange: str, key: str = "", *, args: Table | None = None
    ) -> None:
        """Remove a queue's binding. A missing binding is not an error."""
        await self._bind(Op.UNBIND, exchange, key, args, queue=queue)

    async def bind_exchange(
        self, destination: str, source: str, key: str = "", *, args: Table | None = None
    ) -> None:
        """Route matching messages from the source exchange to the destination exchange."""
        await self._bind(Op.BIND, source, key, args, exchange=destination)

    async def unbind_exchange(
        self, destination: str, source: str, key: str = "", *, args: Table | None = None
    ) -> None:
        """Remove a binding between exchanges. A missing binding is not an error."""
        await self._bind(Op.UNBIND, source, key, args, exchange=destination)

    async def publish(
        self,
        exchange: str,
        key: str,
        body: Body,
        *,
        persistent: bool = True,
        mandatory: bool = False,
        properties: Properties | None = None,
        headers: Table | None = None,
    ) -> None:
        """Publish and wait for the confirm. After a ClosedError the message may have arrived."""
        message = Message(
            exchange,
            key,
            body,
            persistent=persistent,
            mandatory=mandatory,
            properties=properties,
            headers=headers,
        )
        await self.publish_nowait(message)

    def publish_nowait(self, message: Message) -> asyncio.Future[None]:
        """Queue a message and return the future of its confirm. Messages keep their order."""
        self._session.check_open()
        return self._session.publisher.submit(encode_publish(message))

    async def publish_all(
        self, messages: Iterable[Message] | AsyncIterable[Message], *, window: int = 1000
    ) -> int:
        """Publish with up to `window` unconfirmed messages, and return the number of messages.

        On a failure, stop reading messages, wait for those in flight, and raise that failure.
        """
        pending: Window[asyncio.Future[None]] = Window(window, self._session.settings)

        async def send(message: Message) -> None:
            frame = encode_publish(message)
            while pending and (pending.oldest().done() or not pending.has_room(frame)):
                await pending.pop()
            self._session.check_open()
            pending.push(self._session.publisher.submit(frame), frame)

        try:
            if isinstance(messages, AsyncIterable):
                async for message in messages:
                    await send(message)
            else:
                for message in messages:
                    await send(message)
            while pending:
                await pending.pop()
        except Exception:
            while pending:
                with suppress(FireError):
                    await pending.pop()
            raise
        finally:
            while pending:
                pending.pop().cancel()
        return pending.total

    async def subscribe(
        self,
        queue: str,
        *,
        prefetch: int = 100,
        no_ack: bool = False,
        exclusive: bool = False,
        tag: str = "",
        args: Table | None = None,
        offset: Offset | None = None,
        consumer_name: str = "",
    ) -> AsyncSubscription:
        """Consume from a queue, with at most `prefetch` unacknowledged messages.

        A stream starts after the offset committed under `consumer_name`, or else at `offset`.
        """
        session = self._session
        request = {
            "sub": next(self._subscription_ids),
            "credit": check_int(prefetch, "prefetch", 1),
            "no_ack": no_ack,
            "exclusive": exclusive,
            "tag": check_name(tag, "tag"),
            "args": copy_table(args, "args"),
            "offset": encode_offset(offset),
            "name": check_name(consumer_name, "consumer_name"),
        }
        consumer = Consumer(session, self._queue(queue), request)

        def register(reply: Frame) -> None:
            session.consumers[consumer.id] = consumer
            consumer.on_subscribed(reply)

        try:
            await session.call(Op.SUBSCRIBE, consumer.subscribe_request, register)
        except asyncio.CancelledError:
            session.unsubscribe(consumer)
            raise
        return AsyncSubscription(session, consumer)

    async def get(self, queue: str, *, no_ack: bool = False) -> Delivery | None:
        """Fetch one message, or return None if the queue is empty."""
        record = self._queue(queue)
        delivery: Delivery | None = None
        abandoned = False

        def requeue_if_abandoned() -> None:
            if abandoned and delivery:
                self._session.release(delivery.tag)

        def accept(reply: Frame) -> None:
            nonlocal delivery
            if reply.op == Op.GET_OK:
                delivery = self._session.track(reply, None, no_ack)
                requeue_if_abandoned()

        try:
            await self._session.call(
                Op.GET, lambda: {"queue": record.name, "no_ack": no_ack}, accept
            )
        except asyncio.CancelledError:
            abandoned = True
            requeue_if_abandoned()
            raise
        return delivery

    async def commit_offset(self, stream: str, name: str, offset: int) -> None:
        """Durably store the offset of the last message that the named consumer has processed."""
        header = {
            "queue": check_name(stream, "the stream"),
            "name": check_name(name, "the consumer name"),
            "offset": check_int(offset, "offset"),
        }
        await self._session.call(Op.COMMIT_OFFSET, lambda: header)

    async def update_secret(self, secret: str) -> None:
        """Replace the access token or password with another one of the same user.

        Reconnections use the new secret, even if the client is disconnected now. If the broker
        refuses it (403 or 530), the client keeps the previous one.

        With SCRAM the password is not sent. The next connection uses and verifies it.
        """
        if not isinstance(secret, str):
            raise InvalidError("the secret must be a str")
        session = self._session
        previous, session.secret = session.secret, secret
        if session.auth != "plain":
            session.check_open()
            return
        try:
            await session.call(Op.UPDATE_SECRET, lambda: {"secret": secret})
        except ServerError as error:
            if error.code in (403, 530) and session.secret == secret:
                session.secret = previous
            raise

    async def close(self) -> None:
        """Send pending acks and disconnect. Unfinished calls and publishes raise ClosedError."""
        await self._session.close()

    async def wait_closed(self) -> ClosedError | None:
        """Wait until the client is permanently closed. Return the reason, or None after close()."""
        await self._session.closed.wait()
        return self._session.failure

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.close()

    def _queue(self, name: str) -> QueueRecord:
        return self._topology.find(check_name(name, "the queue name"))

    async def _bind(
        self, op: Op, source: str, key: str, args: Table | None, queue: str = "", exchange: str = ""
    ) -> None:
        binding = {
            "exchange": check_name(source, "the exchange"),
            "queue": self._queue(queue).original_name,
            "to_exchange": check_name(exchange, "the destination"),
            "key": check_name(key, "the binding key"),
            "args": copy_table(args, "args"),
        }
        await self._session.call(
            op,
            lambda: self._topology.resolve(binding),
            lambda _: self._topology.set_binding(binding, op == Op.BIND),
        )
