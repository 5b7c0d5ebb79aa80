"""Compression: one Zstandard stream for each direction of a connection."""

import itertools
from collections.abc import Iterable, Iterator

from ._errors import InvalidError
from ._frames import FIXED, Op, ProtocolError, Splitter, decode, join_frames

DECLINED = (
    "NOT_IMPLEMENTED - the broker declined zstd, so the connection is uncompressed; "
    "upgrade the broker, or see its log"
)
_WINDOW_LOG = 16
_LIMIT = 65_536  # bytes of a compressed frame, and of its expansion
_BATCH = 64_512  # leaves room for incompressible input
_MIN_INPUT = 48  # fewer bytes, such as a single ack, gain less than the framing costs
_PREFIX = FIXED.pack(Op.COMPRESSED, 0)
_NEVER_COMPRESSED = frozenset((Op.HELLO, Op.AUTH, Op.UPDATE_SECRET, Op.COMPRESSED))


class Compression:
    """Frames pass through unchanged until start()."""

    def __init__(self) -> None:
        try:
            from compression import zstd  # an optional module of CPython
        except ImportError as error:
            raise InvalidError(
                "zstd compression needs the module compression.zstd, which this build of Python "
                "lacks; use a Python that was built with libzstd, or remove the option"
            ) from error
        self.started = False
        self._encoder = zstd.ZstdCompressor(
            options={zstd.CompressionParameter.window_log: _WINDOW_LOG}
        )
        self._decoder = zstd.ZstdDecompressor(
            options={zstd.DecompressionParameter.window_log_max: _WINDOW_LOG}
        )
        self._codec_error: type[Exception] = zstd.ZstdError
        self._splitter = Splitter()

    def start(self, frame_limit: int) -> None:
        self.started = True
        self._splitter.limit = frame_limit

    def compress(self, frames: list[bytes]) -> Iterator[bytes]:
        for secret, group in itertools.groupby(frames, lambda f: f[0] in _NEVER_COMPRESSED):
            run = list(group)
            if secret or not self.started or sum(map(len, run)) < _MIN_INPUT:
                yield from run
                continue
            data = memoryview(join_frames(run))
            for start in range(0, len(data), _BATCH):
                batch = data[start : start + _BATCH]
                yield _PREFIX + self._encoder.compress(batch, self._encoder.FLUSH_BLOCK)

    def expand(self, frames: Iterable[bytes]) -> Iterator[bytes]:
        """Lazy, because one read can contain both welcome and a compressed frame."""
        for data in frames:
            if self.started and data[0] == Op.COMPRESSED:
                for inner in self._splitter.feed(self._decompress(data)):
                    if inner[0] in _NEVER_COMPRESSED:
                        raise ProtocolError(f"op {inner[0]:#x} must not be compressed")
                    yield inner
            elif self._splitter.incomplete:
                raise ProtocolError("an uncompressed frame interrupts a split frame")
            else:
                yield data

    def _decompress(self, data: bytes) -> bytes:
        if len(data) > _LIMIT or not (frame := decode(data)):
            raise ProtocolError(f"a compressed frame exceeds {_LIMIT} bytes")
        try:
            expanded: bytes = self._decoder.decompress(frame.payload, _LIMIT + 1)
        except self._codec_error as error:
            raise ProtocolError(f"invalid zstd stream: {error}") from error
        if len(expanded) > _LIMIT:
            raise ProtocolError(f"a compressed frame expands to more than {_LIMIT} bytes")
        if self._decoder.eof:
            raise ProtocolError("the zstd stream has ended")
        return expanded
