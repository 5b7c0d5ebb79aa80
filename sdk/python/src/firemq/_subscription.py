"""A subscription's buffer, credit and stream position."""

import asyncio
import builtins
import math
import time
from collections import deque
from collections.abc import Awaitable, Callable
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Self, TypeAlias

from ._errors import CancelledError, ClosedError, FireError
from ._frames import Frame, Header, Op
from ._message import Delivery
from ._topology import QueueRecord
from ._values import Value, check_int

if TYPE_CHECKING:
    from ._session import Session

# Taking a buffered message runs no I/O. After this many seconds, a receiver yields to the event
# loop, so that the acks and heartbeats of a synchronous handler are sent.
_YIELD_AFTER = 0.02
# It also yields after each handler that took this long, so that the loop's signal handlers run.
_SLOW_HANDLER = 0.001
_YIELD_ROUNDS = 4  # a signal is read, its callback wakes a task, and that task unsubscribes

Offset: TypeAlias = str | int | datetime | timedelta
"""A stream position: "first", "last", "next", an offset, a time, or an age such as "1h"."""


def encode_offset(offset: Offset | None) -> Value:
    if offset is None or isinstance(offset, str):
        return offset
    if isinstance(offset, datetime):
        return {"ts": max(round(offset.timestamp() * 1e6) // 1000, 0)}
    if isinstance(offset, timedelta):
        return f"{max(math.ceil(offset.total_seconds()), 1)}s"
    return check_int(offset, "offset")


class Consumer:
    """The session's state for one subscription."""

    def __init__(self, session: Session, queue: QueueRecord, request: Header) -> None:
        self.id: int = request["sub"]
        self.no_ack: bool = request["no_ack"]
        self.prefetch: int = request["credit"]
        self.queue = queue
        self.buffer: deque[Delivery] = deque()
        self.changed = asyncio.Event()
        self.unsubscribing = False
        self.ended = False
        self.error: FireError | None = None
        self.resume_offset: int | None = None
        self._session = session
        self._request = request
        self._credit_due = 0

    def subscribe_request(self) -> Header:
        self._credit_due = 0
        credit = self.prefetch - len(self.buffer)
        request = self._request | {"queue": self.queue.name, "credit": credit}
        if self.resume_offset is not None:  # a name's stored offset would take precedence
            request |= {"offset": self.resume_offset, "name": ""}
        return request

    def on_subscribed(self, reply: Frame) -> None:
        self._request["stream_id"] = reply.header["stream_id"]
        if reply.header["offset"] is not None:
            self.resume_offset = reply.header["offset"]

    def deliver(self, delivery: Delivery) -> None:
        if delivery.offset is not None:
            self.resume_offset = delivery.offset + 1
        if self.ended:
            self._session.release(delivery.tag)
        else:
            self.buffer.append(delivery)
            self.changed.set()

    def replenish(self) -> None:
        self._credit_due += 1
        if self._credit_due * 8 >= self.prefetch and not self.ended:
            self._session.send(Op.CREDIT, {"sub": self.id, "credit": self._credit_due})
            self._credit_due = 0

    def end(self, error: FireError | None = None) -> None:
        if self.ended:
            return
        self.ended, self.error = True, error
        self.changed.set()
        if not isinstance(error, CancelledError):
            self.release_buffer()

    def release_buffer(self) -> None:
        while self.buffer and not self.no_ack:
            self._session.release(self.buffer.popleft().tag)

    def put_back(self, delivery: Delivery | None) -> None:
        """Undo a receive whose result did not reach the application."""
        if delivery and (self.no_ack or self._session.is_unsettled(delivery.tag)):
            self.buffer.appendleft(delivery)
            self.changed.set()
            if self.no_ack:
                self._credit_due -= 1
            elif self.unsubscribing:
                self.release_buffer()


class AsyncSubscription:
    """Receives the messages of a queue, across reconnections.

    Iteration ends after unsubscribe() or the client's close(). Leaving an `async with` block
    unsubscribes. Several tasks may share a subscription; each message goes to one of them.
    """

    # Session is not imported at run time. Without the quotes, inspect.signature() would fail.
    def __init__(self, session: "Session", consumer: Consumer) -> None:  # noqa: UP037
        self._session = session
        self._consumer = consumer
        self._yielded_at = self._received_at = 0.0
        self._stopping = False
        self._handlers_on_loop = True  # the blocking interface runs them on other threads

    @property
    def queue(self) -> str:
        """The queue's current name."""
        return self._consumer.queue.name

    async def receive(self, timeout: float | None = None) -> Delivery | None:
        """Wait for a message, or return None after unsubscribe(). A timeout loses no message."""
        consumer = self._consumer
        if consumer.buffer and self._handlers_on_loop and self._must_yield():
            for _ in range(_YIELD_ROUNDS):
                await asyncio.sleep(0)
            self._yielded_at = time.monotonic()
        if not consumer.buffer:
            try:
                async with asyncio.timeout(timeout):
                    while not (consumer.buffer or consumer.ended):
                        consumer.changed.clear()
                        await consumer.changed.wait()
            except builtins.TimeoutError:
                message = f"no message from {self.queue!r} in {timeout} s"
                raise self._session.timeout_error(message) from None
        if consumer.buffer:
            if consumer.no_ack:
                consumer.replenish()
            self._received_at = time.monotonic()
            return consumer.buffer.popleft()
        if consumer.error:
            raise consumer.error.with_traceback(None)
        return None

    def _must_yield(self) -> bool:
        now = time.monotonic()
        if now - self._yielded_at > _YIELD_AFTER or now - self._received_at > _SLOW_HANDLER:
            return True
        # A task receives its cancellation only when it yields.
        task = asyncio.current_task(self._session.loop)
        return self._stopping or (task is not None and task.cancelling() > 0)

    async def handle(
        self, handler: Callable[[Delivery], Awaitable[object]], *, concurrency: int = 1
    ) -> None:
        """Call handler for each message until the subscription ends. The handler must settle it.

        If a handler raises, handle() unsubscribes, waits for the other handlers and re-raises.
        """
        failures: list[Exception] = []

        async def work() -> None:
            try:
                while not failures and (delivery := await anext(self, None)):
                    await handler(delivery)
            except Exception as error:
                failures.append(error)
                await self.unsubscribe()

        await asyncio.gather(*(work() for _ in range(check_int(concurrency, "concurrency", 1))))
        if failures:
            raise failures[0]

    async def unsubscribe(self) -> None:
        """Stop and requeue buffered messages. With no_ack, those can still be received."""
        if reply := self._session.unsubscribe(self._consumer):
            await reply

    def stop(self) -> None:
        """Unsubscribe without waiting. It is safe in a signal handler and from any thread."""
        self._stopping = True
        if not self._session.closed.is_set():
            self._session.loop.call_soon_threadsafe(self._session.unsubscribe, self._consumer)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Delivery:
        try:
            if delivery := await self.receive():
                return delivery
        except ClosedError:
            if self._session.failure:
                raise
        raise StopAsyncIteration

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.unsubscribe()
