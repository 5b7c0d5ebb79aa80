"""Outgoing and incoming messages."""

import json
from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass, fields
from typing import Any, TypeAlias

from ._errors import InvalidError
from ._frames import FIXED, Frame, Header, Op, encode
from ._values import Table, check_int, check_name, copy_table

Body: TypeAlias = str | bytes | bytearray | memoryview

_INTEGER_LIMITS = {"expiration": 2**64 - 1, "timestamp": 2**64 - 1, "priority": 255}
# A publish is encoded once, with a 64-bit placeholder for seq as its first field.
_SEQ_PLACEHOLDER = 2**64 - 1
_SEQ_START = FIXED.size + len(b"\x81\xa3seq\xcf")


@dataclass(frozen=True, kw_only=True)
class Properties:
    """Message properties. None means absent, which differs from 0."""

    content_type: str | None = None
    content_encoding: str | None = None
    correlation_id: str | None = None
    reply_to: str | None = None
    expiration: int | None = None
    """Time to live in milliseconds."""
    message_id: str | None = None
    timestamp: int | None = None
    """Seconds since the Unix epoch."""
    type: str | None = None
    user_id: str | None = None
    app_id: str | None = None
    priority: int | None = None


_PROPERTY_NAMES = frozenset(field.name for field in fields(Properties))
_NO_PROPERTIES = Properties()


@dataclass
class Message:
    """A message for publish_nowait() or publish_all(), with the arguments of publish()."""

    exchange: str
    key: str
    body: Body
    _: KW_ONLY
    persistent: bool = True
    mandatory: bool = False
    properties: Properties | None = None
    headers: Table | None = None


def encode_publish(message: Message) -> bytes:
    """Validate and copy a message. The frame needs with_sequence() before it is sent."""
    body = message.body
    if not isinstance(body, Body):
        raise InvalidError(f"the body must be str or bytes, not {type(body).__name__}")
    try:
        payload = body.encode() if isinstance(body, str) else bytes(body)
    except UnicodeError as error:
        raise InvalidError(f"cannot encode the body: {error}") from None
    header = {
        "seq": _SEQ_PLACEHOLDER,
        "exchange": check_name(message.exchange, "the exchange"),
        "key": check_name(message.key, "the routing key"),
        "persistent": bool(message.persistent),
        "mandatory": bool(message.mandatory),
        "props": message.properties and _encode_properties(message.properties),
        "headers": copy_table(message.headers, "headers"),
    }
    return encode(Op.PUBLISH, header, payload)


def with_sequence(frame: bytes, seq: int) -> bytes:
    rest = memoryview(frame)[_SEQ_START + 8 :]
    return b"".join((frame[:_SEQ_START], seq.to_bytes(8, "big"), rest))


def _encode_properties(properties: Properties) -> Header:
    if not isinstance(properties, Properties):
        raise InvalidError("properties must be a firemq.Properties")
    present = {name: value for name, value in vars(properties).items() if value is not None}
    for name, value in present.items():
        if name in _INTEGER_LIMITS:
            check_int(value, name, 0, _INTEGER_LIMITS[name])
        else:
            check_name(value, name)
    return present


class Delivery:
    """A received message.

    Settling does not wait for the broker and is safe from any thread. It has no effect if the
    delivery is already settled, came with no_ack, or came over a connection that has been lost.
    """

    def __init__(self, frame: Frame, tag: int, settle: Callable[[Op, Header], None]) -> None:
        header = frame.header
        known = {name: v for name, v in header["props"].items() if name in _PROPERTY_NAMES}
        self.body: bytes = frame.payload
        self.exchange: str = header["exchange"]
        self.key: str = header["key"]
        self.redelivered: bool = header["redelivered"]
        self.properties: Properties = Properties(**known) if known else _NO_PROPERTIES
        self.headers: dict[str, Any] = header["headers"]
        self.tag: int = tag
        """Unique for the client, also across reconnections. 0 with no_ack."""
        self.offset: int | None = header.get("offset")
        """The position in a stream. None for other queues."""
        self.remaining: int | None = header.get("remaining")
        """The number of messages left in the queue after get(). None in a subscription."""
        self._settler = settle

    def __repr__(self) -> str:
        return f"<Delivery tag={self.tag} key={self.key!r}, {len(self.body)} bytes>"

    def text(self) -> str:
        """Decode the body as UTF-8. Invalid bytes become U+FFFD."""
        return self.body.decode(errors="replace")

    def json(self) -> Any:
        """Parse the body as JSON."""
        return json.loads(self.body)

    def ack(self) -> None:
        """Acknowledge the message."""
        self._settle(Op.ACK)

    def ack_up_to(self) -> None:
        """Acknowledge this and every earlier delivery, of all the client's subscriptions."""
        self._settle(Op.ACK, multiple=True)

    def nack(self, *, requeue: bool = True) -> None:
        """Requeue the message, or reject it if requeue is false."""
        self._settle(Op.NACK, requeue=bool(requeue))

    def reject(self) -> None:
        """Dead-letter the message, or drop it if its queue has no dead-letter exchange."""
        self._settle(Op.NACK)

    def _settle(self, op: Op, **flags: bool) -> None:
        if self.tag:
            self._settler(op, {"tag": self.tag, **flags})
