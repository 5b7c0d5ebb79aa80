"""Connection URLs. Errors never quote the URL, because it contains a password."""

import re
from dataclasses import dataclass, field
from urllib.parse import unquote

from ._errors import InvalidError
from ._options import check_choices

_PORTS = {"fire": 5673, "fires": 5674, "ws": 15672, "wss": 15671}
# urlsplit rejects host lists that contain an IPv6 address.
_URL = re.compile(r"(\w+)://(?:([^/?#]*)@)?([^/?#@]*)(/[^?#]*)?(?:\?([^#]*))?")
_HOST = re.compile(r"(?:\[([0-9a-fA-F:.]+)\]|([\w.~-]+))(?::([0-9]{1,5}))?")


@dataclass(frozen=True)
class Address:
    scheme: str
    host: str
    port: int
    path: str  # the WebSocket endpoint, or empty for TCP and TLS
    vhost: str
    user: str
    password: str = field(repr=False)
    auth: str
    compression: str

    @property
    def secure(self) -> bool:
        return self.scheme in ("fires", "wss")

    def __str__(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{self.scheme}://{host}:{self.port}{self.path}"


def parse_urls(url: str) -> list[Address]:
    """Return an address for each host of a URL such as fire://user:password@a,b:5683/vhost."""
    scheme = url.partition("://")[0].lower()
    if scheme not in _PORTS:
        hint = f"; {scheme}:// is for AMQP clients" if scheme in ("amqp", "amqps") else ""
        raise InvalidError(f"the URL must start with fire://, fires://, ws:// or wss://{hint}")
    parts = _URL.fullmatch(url)
    if parts is None:
        raise InvalidError("invalid URL; percent-encode special characters, such as # as %23")
    _, login, hosts, path, query = parts.groups("")
    if scheme in ("ws", "wss"):
        parameters = _parse_query(scheme, query, "vhost", "auth", "compression")
        vhost = parameters.get("vhost", "").replace("+", " ")
        path = "/fire" if path in ("", "/") else path
    else:
        parameters = _parse_query(scheme, query, "auth", "compression")
        vhost, path = path[1:], ""
    auth = _decode(parameters.get("auth", "plain"))
    compression = _decode(parameters.get("compression", "none"))
    check_choices(auth, compression)
    user, _, password = login.partition(":")
    identity = _decode(vhost) or "/", _decode(user) or "guest", _decode(password) or "guest"
    return [
        Address(scheme, *_parse_host(host, _PORTS[scheme]), path, *identity, auth, compression)
        for host in hosts.split(",")
    ]


def _parse_query(scheme: str, query: str, *names: str) -> dict[str, str]:
    parameters: dict[str, str] = {}
    for pair in query.split("&") if query else ():
        name, equals, value = pair.partition("=")
        if name not in names or name in parameters or not equals:
            hint = "" if "vhost" in names else "; the vhost is its path"
            raise InvalidError(
                f"the query of a {scheme}:// URL can set only {', '.join(names)}, once each{hint}"
            )
        parameters[name] = value
    return parameters


def _parse_host(text: str, default_port: int) -> tuple[str, int]:
    parts = _HOST.fullmatch(text)
    if parts is None:
        raise InvalidError("invalid host in the URL; use HOST, HOST:PORT or a list with commas")
    port = int(parts[3] or default_port)
    if not 1 <= port <= 65535:
        raise InvalidError("the port must be from 1 to 65535")
    return parts[1] or parts[2], port


def _decode(text: str) -> str:
    if re.search("%(?![0-9a-fA-F]{2})", text):
        raise InvalidError("invalid percent-encoding in the URL; write % as %25")
    try:
        return unquote(text, errors="strict")
    except UnicodeError:
        raise InvalidError("percent-encoded text in the URL must be UTF-8") from None
