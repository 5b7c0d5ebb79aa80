"""The exceptions of this package."""

import builtins
from typing import ClassVar


class FireError(Exception):
    """Base class of all errors. `code` is the AMQP reply code, or 0."""

    kind: ClassVar[str]

    def __init__(self, message: str, code: int = 0) -> None:
        super().__init__(message)
        self.code = code


class ServerError(FireError):
    """The broker rejected a request, or the connection if `fatal` is set."""

    kind = "server"

    def __init__(self, message: str, code: int = 0, fatal: bool = False) -> None:
        super().__init__(message, code)
        self.fatal = fatal


class UnroutableError(FireError):
    """No queue received a mandatory message."""

    kind = "unroutable"


class NackedError(FireError):
    """The broker rejected a message: 506 for a full queue, 404 for a missing exchange."""

    kind = "nacked"


class CancelledError(FireError):
    """The broker cancelled a subscription. Unrelated to asyncio.CancelledError."""

    kind = "cancelled"


class ClosedError(FireError):
    """The client is closed or has no connection. `__cause__` has the reason, if any."""

    kind = "closed"

    def __init__(self, message: str, cause: BaseException | None = None) -> None:
        super().__init__(message)
        self.__cause__ = cause


class TimeoutError(FireError, builtins.TimeoutError):
    """A connection attempt or a call timed out."""

    kind = "timeout"


class FullError(FireError):
    """Too many operations are pending. Nothing was sent."""

    kind = "full"


class InvalidError(FireError, ValueError):
    """An argument or URL is invalid. Nothing was sent."""

    kind = "invalid"
