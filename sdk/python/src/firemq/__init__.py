"""Client for the FireMQ message broker. Start with connect() or connect_async()."""

from ._blocking import Client, Subscription, connect
from ._client import AsyncClient, connect_async
from ._connection import VERSION
from ._errors import (
    CancelledError,
    ClosedError,
    FireError,
    FullError,
    InvalidError,
    NackedError,
    ServerError,
    TimeoutError,
    UnroutableError,
)
from ._message import Body, Delivery, Message, Properties
from ._options import ConnectOptions, Reconnect
from ._subscription import AsyncSubscription, Offset
from ._topology import Queue
from ._values import Table, Value

__version__ = VERSION

__all__ = [
    "AsyncClient",
    "AsyncSubscription",
    "Body",
    "CancelledError",
    "Client",
    "ClosedError",
    "ConnectOptions",
    "Delivery",
    "FireError",
    "FullError",
    "InvalidError",
    "Message",
    "NackedError",
    "Offset",
    "Properties",
    "Queue",
    "Reconnect",
    "ServerError",
    "Subscription",
    "Table",
    "TimeoutError",
    "UnroutableError",
    "Value",
    "connect",
    "connect_async",
]
