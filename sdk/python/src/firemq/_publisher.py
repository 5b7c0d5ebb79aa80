"""Tracks each publish until its confirm, across reconnections."""

import asyncio
from collections import OrderedDict, deque
from collections.abc import Callable
from dataclasses import dataclass

from ._connection import Connection
from ._errors import FireError, FullError, InvalidError, NackedError, UnroutableError
from ._frames import Header
from ._message import with_sequence
from ._options import Settings
from ._topology import Topology
from ._values import check_int

_MAX_PERMITTED = 128 << 10  # the largest frame, with its length, that a pause can permit


@dataclass(slots=True)
class _Publish:
    frame: bytes
    future: asyncio.Future[None]
    returned: bool = False
    timer: asyncio.TimerHandle | None = None  # runs while there is no connection


class Publisher:
    def __init__(
        self, settings: Settings, topology: Topology, wait: float, expired: Callable[[], FireError]
    ) -> None:
        self.paused = False
        self.permitted = 0  # the last sequence number that may be published despite the pause
        self._topology = topology
        self._settings = settings
        self._wait = wait
        self._expired = expired
        self._connection: Connection | None = None
        self._unsent: OrderedDict[asyncio.Future[None], _Publish] = OrderedDict()
        self._sent: OrderedDict[int, _Publish] = OrderedDict()  # by sequence number
        self._seq = 0
        self._bytes = 0

    def submit(self, frame: bytes) -> asyncio.Future[None]:
        count = len(self._unsent) + len(self._sent)
        if count >= self._settings.max_pending_messages or (
            count and self._bytes + len(frame) > self._settings.max_pending_bytes
        ):
            raise FullError(
                f"cannot publish: {count} messages of {self._bytes} bytes are unconfirmed; "
                "wait for their confirms, or use publish_all"
            )
        publish = _Publish(frame, asyncio.Future())
        self._bytes += len(frame)
        self._enqueue(publish)
        self.flush()
        return publish.future

    def flush(self) -> None:
        connection = self._connection
        while connection and self._unsent and connection.writable:
            if self.paused and not self._next_is_permitted():
                return
            future, publish = self._unsent.popitem(last=False)
            future.remove_done_callback(self._withdraw)
            size, limit = len(publish.frame), connection.welcome["max_frame"]
            if future.done():
                self._finish(publish, None)
            elif size > limit:
                reason = f"a message of {size} bytes exceeds the broker's frame limit of {limit}"
                self._finish(publish, InvalidError(reason))
            else:
                self._seq += 1
                self._sent[self._seq] = publish
                frame = with_sequence(publish.frame, self._seq)
                connection.send_encoded(self._topology.resolve_aliases(frame))

    def _next_is_permitted(self) -> bool:
        frame = next(iter(self._unsent.values())).frame
        return self._seq < self.permitted and len(frame) + 4 <= _MAX_PERMITTED

    def on_return(self, header: Header) -> None:
        if publish := self._sent.get(header["seq"]):
            publish.returned = True

    def on_confirm(self, header: Header) -> None:
        if header["nack"] and (publish := self._sent.pop(header["seq"], None)):
            self._finish(publish, NackedError(header["msg"], header["code"]))
        while self._sent and next(iter(self._sent)) <= header["upto"]:
            _, publish = self._sent.popitem(last=False)
            if publish.returned:
                self._finish(publish, UnroutableError("no queue received the message", 312))
            else:
                self._finish(publish, None)

    def attach(self, connection: Connection) -> None:
        self._connection, self._seq = connection, 0
        for publish in self._unsent.values():
            if publish.timer:
                publish.timer.cancel()
        self.flush()

    def detach(self) -> None:
        for publish in self._drain():
            publish.returned = False
            self._enqueue(publish)

    def fail(self, error: Callable[[], FireError]) -> None:
        for publish in self._drain():
            self._finish(publish, error())

    def _drain(self) -> list[_Publish]:
        pending = [*self._sent.values(), *self._unsent.values()]
        self._connection = None
        self._sent.clear()
        self._unsent.clear()
        return pending

    def _enqueue(self, publish: _Publish) -> None:
        future = publish.future
        self._unsent[future] = publish
        future.add_done_callback(self._withdraw)
        if self._connection is None:
            publish.timer = future.get_loop().call_later(self._wait, self._withdraw, future)

    def _withdraw(self, future: asyncio.Future[None]) -> None:
        """Drop an unsent publish that was cancelled or has waited too long for a connection."""
        if publish := self._unsent.pop(future, None):
            self._finish(publish, self._expired())
            self.flush()  # it may have been too large for a permit

    def _finish(self, publish: _Publish, error: FireError | None) -> None:
        self._bytes -= len(publish.frame)
        if publish.timer:
            publish.timer.cancel()
        if publish.future.done():
            return
        if error:
            publish.future.set_exception(error)
        else:
            publish.future.set_result(None)


class Window[F]:
    """The futures of one publish_all call, kept within the client's limits."""

    def __init__(self, size: int, settings: Settings) -> None:
        self._size = min(check_int(size, "window", 1), settings.max_pending_messages)
        self._free_bytes = settings.max_pending_bytes
        self._pending: deque[tuple[F, int]] = deque()
        self.total = 0

    def __len__(self) -> int:
        return len(self._pending)

    def has_room(self, frame: bytes) -> bool:
        return not self or (len(self) < self._size and len(frame) <= self._free_bytes)

    def push(self, future: F, frame: bytes) -> None:
        self._pending.append((future, len(frame)))
        self._free_bytes -= len(frame)
        self.total += 1

    def oldest(self) -> F:
        return self._pending[0][0]

    def pop(self) -> F:
        future, size = self._pending.popleft()
        self._free_bytes += size
        return future
