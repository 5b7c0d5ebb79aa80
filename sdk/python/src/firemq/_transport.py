"""TCP, TLS and WebSocket transports."""

import asyncio
import ssl
from collections.abc import Iterable
from typing import TYPE_CHECKING, Protocol

from ._errors import InvalidError
from ._frames import (
    HANDSHAKE_FRAME_LIMIT,
    MAX_DELIVERY,
    ProtocolError,
    Splitter,
    check_length,
    join_frames,
)
from ._url import Address

if TYPE_CHECKING:
    from websockets.asyncio.client import ClientConnection

_READ_SIZE = 256 << 10


class Transport(Protocol):
    def set_frame_limit(self, limit: int) -> None: ...

    def take_progress(self) -> bool:
        """Whether input has arrived since the last call, even if read() has not returned."""

    async def read(self) -> Iterable[bytes]:
        """Wait for input and return the frames that it completes, possibly none."""

    async def write(self, frames: list[bytes]) -> None: ...

    def abort(self) -> None: ...


async def dial(address: Address, tls: ssl.SSLContext | None) -> Transport:
    if not address.path:
        streams = await asyncio.open_connection(
            address.host, address.port, ssl=tls, limit=_READ_SIZE
        )
        return _Socket(*streams)
    try:
        from websockets.asyncio.client import ClientConnection, connect
    except ImportError as error:
        raise InvalidError(
            f"{address.scheme}:// needs the websockets package; "
            "install websockets>=15, or use fire:// or fires://"
        ) from error
    progress = asyncio.Event()

    # A large message on a slow link can take longer than the heartbeat timeout.
    class Watched(ClientConnection):
        def data_received(self, data: bytes) -> None:
            progress.set()
            super().data_received(data)

    # An explicit host and port disable redirects to other hosts, which would receive the password.
    socket = await connect(
        str(address),
        host=address.host,
        port=address.port,
        ssl=tls,
        proxy=None,
        compression=None,
        open_timeout=None,
        ping_interval=None,
        max_size=MAX_DELIVERY,
        create_connection=Watched,
    )
    return _WebSocket(socket, progress)


class _Socket:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self._splitter = Splitter()
        writer.write(b"FMQ1")

    def set_frame_limit(self, limit: int) -> None:
        self._splitter.limit = limit

    def take_progress(self) -> bool:
        return False  # read() returns for any input

    async def read(self) -> Iterable[bytes]:
        chunk = await self._reader.read(_READ_SIZE)
        if not chunk:
            raise EOFError("the broker closed the connection")
        return self._splitter.feed(chunk)

    async def write(self, frames: list[bytes]) -> None:
        self._writer.write(join_frames(frames))
        await self._writer.drain()

    def abort(self) -> None:
        self._writer.transport.abort()


class _WebSocket:
    def __init__(self, socket: ClientConnection, progress: asyncio.Event) -> None:
        self._socket = socket
        self._progress = progress
        self._limit = HANDSHAKE_FRAME_LIMIT

    def set_frame_limit(self, limit: int) -> None:
        self._limit = limit

    def take_progress(self) -> bool:
        progressed = self._progress.is_set()
        self._progress.clear()
        return progressed

    async def read(self) -> Iterable[bytes]:
        frame = await self._socket.recv()
        if isinstance(frame, str):
            raise ProtocolError("unexpected WebSocket text message")
        check_length(len(frame), self._limit)
        return (frame,)

    async def write(self, frames: list[bytes]) -> None:
        for frame in frames:
            await self._socket.send(frame)

    def abort(self) -> None:
        self._socket.transport.abort()
