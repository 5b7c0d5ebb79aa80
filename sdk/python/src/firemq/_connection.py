"""One connection: handshake, requests, heartbeats and close. It does not reconnect."""

import asyncio
from collections.abc import Awaitable, Callable

from ._errors import ClosedError, FireError, FullError, ServerError
from ._frames import MAX_DELIVERY, Frame, Header, Op, ProtocolError, decode, encode
from ._options import Settings
from ._scram import Scram
from ._transport import Transport
from ._url import Address
from ._zstd import Compression

VERSION = "0.5.0"
MAX_REQUESTS = 65_536
_HIGH_WATER = 256 << 10  # queued bytes at which publishes wait, so that acks can overtake them
_MAX_HELD = 10_000  # tags that fit in a header
_CLOSE_TIMEOUT = 5.0

type OnReply = Callable[[Frame], object]
# A ClosedError means that the connection ended first. Errors are results rather than exceptions,
# so that an abandoned request does not log a warning.
type Reply = asyncio.Future[Frame | FireError]


class Connection:
    def __init__(
        self,
        transport: Transport,
        compression: Compression | None,
        on_frame: Callable[[Frame], None],
        on_writable: Callable[[], None],
        on_lost: Callable[[FireError], None],
    ) -> None:
        self.welcome: Header = {}
        self.error: FireError | None = None
        self._transport = transport
        self._compression = compression
        self._scram: Scram | None = None
        self._on_frame = on_frame
        self._on_writable = on_writable
        self._on_lost = on_lost
        self._requests: dict[int, tuple[Reply, OnReply | None, Op]] = {}
        self._last_request = 0
        self._output: list[bytes] = []
        self._output_bytes = 0
        self._has_output = asyncio.Event()
        self._handshake_done = asyncio.Event()
        self._close_sent = False
        # Counting ticks instead of time avoids a false timeout after the event loop was blocked.
        self._ticks_since_read = 0
        self._ticks_since_write = 0
        self._tasks = [asyncio.create_task(self._run(job)) for job in (self._read, self._write)]

    async def login(self, address: Address, settings: Settings) -> None:
        client = {"name": "firemq-python", "version": VERSION, "lang": "python"}
        if settings.name:
            client["connection_name"] = settings.name
        caps = ["streams", "release", "flow-permits", "stream-id", "utf8"]
        if self._compression:
            caps.append("zstd")
        if settings.certificate_login:
            auth = {"mech": "external"}
        elif address.auth == "plain":
            auth = {"mech": "plain", "user": address.user, "pass": address.password}
        else:
            self._scram = Scram(address.auth, address.user, address.password)
            auth = self._scram.hello
            caps.append("scram")
        hello = {
            "ver": 1,
            "vhost": address.vhost,
            "auth": auth,
            "heartbeat": settings.heartbeat,
            "client": client,
            "caps": caps,
            "max_delivery": MAX_DELIVERY,
        }
        try:
            self.send(Op.HELLO, hello)
            await self._handshake_done.wait()
        except BaseException:
            self.abort(ClosedError("the login was interrupted"))
            raise
        if self.error:
            raise self.error

    @property
    def writable(self) -> bool:
        return self._output_bytes < _HIGH_WATER

    def send(self, op: Op, header: Header) -> None:
        self.send_encoded(encode(op, header))

    def send_encoded(self, frame: bytes) -> None:
        if not (self.error or self._close_sent):
            self._output.append(frame)
            self._output_bytes += len(frame)
            self._has_output.set()

    def request(self, op: Op, header: Header, on_reply: OnReply | None = None) -> Reply:
        """Send a request. on_reply runs before the next frame, even if the caller has cancelled."""
        reply: Reply = asyncio.Future()
        if self.error:
            reply.set_result(ClosedError(str(self.error), self.error))
            return reply
        if len(self._requests) >= MAX_REQUESTS and op != Op.UNSUBSCRIBE:
            raise FullError(f"{MAX_REQUESTS} requests are awaiting a response")
        self._last_request += 1
        self.send(op, {"rid": self._last_request, **header})
        self._requests[self._last_request] = reply, on_reply, op
        return reply

    def awaits(self, *ops: Op) -> bool:
        """Whether a request of one of these ops has no response yet."""
        return any(op in ops for _, _, op in self._requests.values())

    def start(self, job: Callable[[], Awaitable[None]]) -> None:
        """Run a job until it or the connection ends."""
        if not self.error:
            self._tasks.append(asyncio.create_task(self._run(job)))

    async def close(self, held: list[int]) -> None:
        """Only the deliveries in held, which the application received, count toward a limit."""
        release = {"release": True, "held": held} if len(held) <= _MAX_HELD else {}
        self.send(Op.CLOSE, {"code": 200, **release})
        self._close_sent = True
        try:
            await asyncio.wait(self._tasks, timeout=_CLOSE_TIMEOUT)
        finally:
            self.abort(ClosedError("the client is closed"))

    def abort(self, error: FireError) -> None:
        if self.error:
            return
        self.error = error
        self._transport.abort()
        for task in self._tasks:
            task.cancel()
        self._handshake_done.set()
        for reply, _, _ in self._requests.values():
            if not reply.done():
                reply.set_result(ClosedError(str(error), error))
        self._requests.clear()
        self._on_lost(error)

    async def _run(self, job: Callable[[], Awaitable[None]]) -> None:
        try:
            await job()
        except FireError as error:
            self.abort(error)
        except ProtocolError as error:
            self.abort(ClosedError(f"the peer violated the FireMQ protocol: {error}", error))
        except Exception as error:
            self.abort(ClosedError(str(error) or repr(error), error))

    async def _write(self) -> None:
        while True:
            await self._has_output.wait()
            self._has_output.clear()
            frames, self._output = self._output, []
            self._output_bytes = self._ticks_since_write = 0
            if self._compression:
                frames = list(self._compression.compress(frames))
            await self._transport.write(frames)
            await asyncio.sleep(0)  # a write may not yield, and the reader may have a flow frame
            self._on_writable()

    async def _heartbeat(self) -> None:
        interval = self.welcome["heartbeat"]
        while self._ticks_since_read <= 8:
            await asyncio.sleep(interval / 4)
            if self._transport.take_progress():
                self._ticks_since_read = 0
            self._ticks_since_read += 1
            self._ticks_since_write += 1
            if self._ticks_since_write >= 2:
                self.send(Op.PING, {})
        raise ClosedError(f"heartbeat timeout: the broker sent nothing for {2 * interval} s")

    async def _read(self) -> None:
        while True:
            frames = await self._transport.read()
            self._ticks_since_read = 0
            if self._compression:
                frames = self._compression.expand(frames)
            for data in frames:
                frame = decode(data)
                if frame is None:
                    continue
                if frame.op == Op.CLOSE:
                    self.send(Op.CLOSE, {"code": 200})
                    self._close_sent = True
                    await asyncio.sleep(0)  # lets the writer send the response
                    reason = frame.header["msg"] or "the broker closed the connection"
                    raise ClosedError(reason, ServerError(reason, frame.header["code"], True))
                if not self._close_sent:
                    self._dispatch(frame)

    def _dispatch(self, frame: Frame) -> None:
        op, header, _ = frame
        if op == Op.PING:
            self.send(Op.PONG, {})
        elif op == Op.ERROR and header["fatal"]:
            raise ServerError(header["msg"], header["code"], True)
        elif "rid" in header and (header["rid"] or op != Op.ERROR):
            self._complete(frame)
        elif self.welcome:
            self._on_frame(frame)
        elif op == Op.WELCOME and header["ver"] == 1:
            self._on_welcome(header)
        elif op == Op.AUTH and self._scram:
            self.send(Op.AUTH, {"data": self._scram.respond(header["data"])})
        else:
            raise ProtocolError(f"expected a version 1 welcome, received op {op:#x}")

    def _on_welcome(self, header: Header) -> None:
        if self._scram:
            self._scram.verify(header["auth"])
        self.welcome = header
        limit = max(header["max_frame"], MAX_DELIVERY)
        self._transport.set_frame_limit(limit)
        if self._compression and "zstd" in header["caps"]:
            self._compression.start(limit)
        if header["heartbeat"]:
            self.start(self._heartbeat)
        self._handshake_done.set()

    def _complete(self, frame: Frame) -> None:
        rid = frame.header["rid"]
        if rid not in self._requests:
            raise ProtocolError(f"response to unknown request {rid}")
        reply, on_reply, _ = self._requests[rid]
        result: Frame | FireError = frame
        if frame.op == Op.ERROR:
            result = ServerError(frame.header["msg"], frame.header["code"])
        elif on_reply:
            on_reply(frame)
        del self._requests[rid]
        if not reply.done():
            reply.set_result(result)
