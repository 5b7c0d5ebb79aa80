"""Frame encoding. An encoded frame excludes the length prefix, which only TCP and TLS use."""

import struct
from collections.abc import Iterator
from enum import IntEnum
from typing import Any, NamedTuple

import msgpack

from ._errors import InvalidError

type Header = dict[str, Any]

HANDSHAKE_FRAME_LIMIT = 65_536
MAX_HEADER = 131_072
MAX_DELIVERY = 576 << 20  # covers the largest message of any protocol
FIXED = struct.Struct(">BI")  # op and header length


class Op(IntEnum):
    HELLO = 0x01
    WELCOME = 0x02
    PING = 0x03
    PONG = 0x04
    CLOSE = 0x05
    OK = 0x06
    ERROR = 0x07
    FLOW = 0x08
    UPDATE_SECRET = 0x09
    AUTH = 0x0A
    COMPRESSED = 0x0B
    DECLARE_EXCHANGE = 0x10
    DELETE_EXCHANGE = 0x11
    DECLARE_QUEUE = 0x12
    DELETE_QUEUE = 0x13
    PURGE_QUEUE = 0x14
    BIND = 0x15
    UNBIND = 0x16
    PUBLISH = 0x20
    CONFIRM = 0x21
    RETURN = 0x22
    SUBSCRIBE = 0x30
    UNSUBSCRIBE = 0x31
    CREDIT = 0x32
    DELIVER = 0x33
    CANCELLED = 0x34
    ACK = 0x35
    NACK = 0x36
    GET = 0x37
    GET_OK = 0x38
    COMMIT_OFFSET = 0x39


def _fields(uints: str = "", strs: str = "", bools: str = "", maps: str = "") -> Header:
    groups = ((uints, int), (strs, str), (bools, bool), (maps, dict))
    return {name: kind for names, kind in groups for name in names.split()}


_MESSAGE = _fields(strs="exchange key", maps="props headers")
_BINDING = _fields("rid", "exchange queue to_exchange key", maps="args")
_SCHEMAS: dict[int, Header] = {
    Op.HELLO: _fields("ver heartbeat max_delivery", "vhost", maps="auth client") | {"caps": list},
    Op.WELCOME: _fields("ver heartbeat max_frame", "conn_id auth", maps="server") | {"caps": list},
    Op.AUTH: _fields(strs="data"),
    Op.COMPRESSED: {},
    Op.PING: {},
    Op.PONG: {},
    Op.CLOSE: _fields("code", "msg"),
    Op.OK: _fields("rid messages consumers offset stream_id", "name", "empty"),
    Op.ERROR: _fields("rid code", "msg", "fatal"),
    Op.FLOW: _fields("upto", bools="pause"),
    Op.DECLARE_EXCHANGE: _fields(
        "rid", "name type", "durable auto_delete internal passive", "args"
    ),
    Op.DELETE_EXCHANGE: _fields("rid", "name", "if_unused"),
    Op.DECLARE_QUEUE: _fields("rid", "name", "durable exclusive auto_delete passive", "args"),
    Op.DELETE_QUEUE: _fields("rid", "name", "if_unused if_empty"),
    Op.PURGE_QUEUE: _fields("rid", "name"),
    Op.BIND: _BINDING,
    Op.UNBIND: _BINDING,
    Op.PUBLISH: _fields("seq", bools="mandatory persistent") | _MESSAGE,
    Op.CONFIRM: _fields("upto seq code", "msg", "nack"),
    Op.RETURN: _fields("seq code", "msg") | _MESSAGE,
    Op.SUBSCRIBE: _fields("rid sub credit stream_id", "queue tag name", "no_ack exclusive", "args")
    | {"offset": object},
    Op.UNSUBSCRIBE: _fields("rid sub"),
    Op.CREDIT: _fields("sub credit"),
    Op.DELIVER: _fields("sub tag offset", bools="redelivered") | _MESSAGE,
    Op.CANCELLED: _fields("sub code", "msg", "requeued"),
    Op.ACK: _fields("tag", bools="multiple"),
    Op.NACK: _fields("tag", bools="multiple requeue unseen"),
    Op.GET: _fields("rid", "queue", "no_ack"),
    Op.GET_OK: _fields("rid tag remaining", bools="redelivered") | _MESSAGE,
    Op.UPDATE_SECRET: _fields("rid", "secret"),
    Op.COMMIT_OFFSET: _fields("rid offset", "queue name"),
}
_HAS_PAYLOAD = frozenset((Op.PUBLISH, Op.RETURN, Op.DELIVER, Op.GET_OK, Op.COMPRESSED))


class ProtocolError(Exception):
    """The peer sent an invalid frame."""


class Frame(NamedTuple):
    op: int
    header: Header  # absent fields have their zero value, except that an absent offset is None
    payload: bytes


def encode(op: int, header: Header, payload: bytes = b"") -> bytes:
    try:
        packed = msgpack.packb({k: v for k, v in header.items() if _is_set(k, v)})
    except (TypeError, ValueError, OverflowError) as error:
        raise InvalidError(f"cannot encode {Op(op).name.lower()}: {error}") from None
    # The broker would reject the header without naming the request or publish that it belongs to.
    if len(packed) > MAX_HEADER:
        raise InvalidError(f"headers or arguments exceed the limit of {MAX_HEADER} bytes")
    return b"".join((FIXED.pack(op, len(packed)), packed, payload))


def _is_set(field: str, value: object) -> bool:
    return value is not None if field == "offset" else bool(value)


def decode(data: bytes) -> Frame | None:
    """Decode a frame. Return None for an op of a later protocol version."""
    if len(data) < FIXED.size:
        raise ProtocolError(f"truncated frame of {len(data)} bytes")
    op, length = FIXED.unpack_from(data)
    end = FIXED.size + length
    if end > len(data):
        raise ProtocolError("the header is longer than its frame")
    schema = _SCHEMAS.get(op)
    if schema is None:
        return None
    if end < len(data) and op not in _HAS_PAYLOAD:
        raise ProtocolError(f"unexpected payload in op {op:#x}")
    header = {name: None if name == "offset" else kind() for name, kind in schema.items()}
    if length:
        try:
            _read_fields(data[FIXED.size : end], schema, header)
        except (ValueError, TypeError, OverflowError, msgpack.UnpackException) as error:
            raise ProtocolError(f"invalid header in op {op:#x}: {error!r}") from error
    return Frame(op, header, data[end:])


def _read_fields(packed: bytes, schema: Header, header: Header) -> None:
    # Invalid UTF-8 from a broker without the capability utf8 must not make a message undeliverable.
    reader = msgpack.Unpacker(max_buffer_size=len(packed), unicode_errors="replace")
    reader.feed(packed)
    for _ in range(reader.read_map_header()):
        name = reader.unpack()
        if not isinstance(name, str):
            raise ValueError("a key is not a string")
        kind = schema.get(name)
        if kind is None:
            reader.skip()  # Python cannot represent every MessagePack value
            continue
        header[name] = value = reader.unpack()
        if kind not in (object, type(value)) or (kind is int and value < 0):
            raise ValueError(f"{name} has the wrong type")
    if reader.tell() != len(packed):
        raise ValueError("trailing bytes")


def check_length(length: int, limit: int) -> None:
    if not FIXED.size <= length <= limit:
        if length == int.from_bytes(b"AMQP", "big"):
            raise ProtocolError("this is an AMQP port; use port 5673, or 5674 for TLS")
        raise ProtocolError(f"invalid frame length {length}; the limit is {limit}")


def join_frames(frames: list[bytes]) -> bytes:
    """Concatenate frames, each with its length prefix."""
    parts: list[bytes] = []
    for frame in frames:
        parts += len(frame).to_bytes(4, "big"), frame
    return b"".join(parts)


class Splitter:
    """Splits a byte stream into frames. `limit` may change between two frames."""

    def __init__(self) -> None:
        self.limit = HANDSHAKE_FRAME_LIMIT
        self._buffer = bytearray()

    @property
    def incomplete(self) -> bool:
        return bool(self._buffer)

    def feed(self, chunk: bytes) -> Iterator[bytes]:
        buffer = self._buffer
        buffer += chunk
        while len(buffer) >= 4:
            length = int.from_bytes(buffer[:4], "big")
            check_length(length, self.limit)
            if len(buffer) < 4 + length:
                return
            frame = bytes(buffer[4 : 4 + length])
            del buffer[: 4 + length]
            yield frame
