"""Connection options. All durations are in seconds."""

import inspect
import ssl
from collections.abc import Callable
from dataclasses import dataclass
from typing import Literal, TypedDict, get_args

from ._errors import FireError, InvalidError
from ._values import check_int

CALLBACKS = ("on_error", "on_flow", "on_disconnect", "on_reconnect")

# Not type statements, which get_args does not unwrap.
Auth = Literal["plain", "scram", "scram-sha-256", "scram-sha-512"]
Codec = Literal["none", "zstd"]


def check_choices(auth: str | None, compression: str | None) -> None:
    for name, value, kind in ("auth", auth, Auth), ("compression", compression, Codec):
        if value is not None and value not in get_args(kind):
            raise InvalidError(f"{name} must be one of {', '.join(get_args(kind))}")


@dataclass(frozen=True, kw_only=True)
class Reconnect:
    """The backoff between attempts, and how long calls `wait` for a connection."""

    min_delay: float = 0.1
    max_delay: float = 5.0
    max_attempts: int | None = None
    wait: float = 30.0

    def __post_init__(self) -> None:
        if not (self.min_delay > 0 and self.max_delay > 0 and self.wait >= 0):
            raise InvalidError("reconnect delays must be positive, and wait must not be negative")
        if self.max_attempts is not None:
            check_int(self.max_attempts, "max_attempts")


class ConnectOptions(TypedDict, total=False):
    """The keyword arguments of connect() and connect_async()."""

    name: str
    heartbeat: int
    timeout: float
    reconnect: Reconnect | bool
    tls: ssl.SSLContext | None
    certificate_login: bool
    auth: Auth | None
    compression: Codec | None
    max_pending_messages: int
    max_pending_bytes: int
    on_error: Callable[[FireError], object] | None
    on_flow: Callable[[bool], object] | None
    on_disconnect: Callable[[FireError], object] | None
    on_reconnect: Callable[[], object] | None


@dataclass(frozen=True)
class Settings:
    """ConnectOptions, validated and with defaults."""

    name: str = ""
    heartbeat: int = 30
    timeout: float = 10.0
    reconnect: Reconnect | bool = True
    tls: ssl.SSLContext | None = None
    certificate_login: bool = False
    auth: Auth | None = None
    compression: Codec | None = None
    max_pending_messages: int = 65_536
    max_pending_bytes: int = 64 << 20
    on_error: Callable[[FireError], object] | None = None
    on_flow: Callable[[bool], object] | None = None
    on_disconnect: Callable[[FireError], object] | None = None
    on_reconnect: Callable[[], object] | None = None

    def __post_init__(self) -> None:
        check_choices(self.auth, self.compression)
        check_int(self.heartbeat, "heartbeat")
        check_int(self.max_pending_messages, "max_pending_messages", 1)
        check_int(self.max_pending_bytes, "max_pending_bytes", 1)
        if not self.timeout > 0:
            raise InvalidError("timeout must be a positive number of seconds")
        for name in CALLBACKS:
            if inspect.iscoroutinefunction(getattr(self, name)):
                raise InvalidError(f"{name} must be a plain function, which can create a task")
