"""Validation of the names, numbers and tables that an application passes in."""

import re
from collections.abc import Mapping, Sequence
from typing import TypeAlias

from msgpack import ExtType

from ._errors import InvalidError

Value: TypeAlias = (
    None | bool | int | float | str | bytes | Sequence["Value"] | Mapping[str, "Value"]
)
Table: TypeAlias = Mapping[str, Value]

MAX_NAME = 255
MAX_DEPTH = 64
MAX_INT = 2**63 - 1
# The broker stores each of these characters as one byte that is not UTF-8.
_ESCAPED_BYTE = re.compile("[\U0010fe80-\U0010feff]")


def check_name(name: object, label: str) -> str:
    if not isinstance(name, str):
        raise InvalidError(f"{label} must be a str, not {type(name).__name__}")
    stored = name if name.isascii() else _ESCAPED_BYTE.sub("?", name).encode(errors="replace")
    if len(stored) > MAX_NAME:
        raise InvalidError(f"{label} is longer than {MAX_NAME} bytes")
    return name


def check_int(number: object, label: str, low: int = 0, high: int = MAX_INT) -> int:
    if isinstance(number, bool) or not isinstance(number, int) or not low <= number <= high:
        raise InvalidError(f"{label} must be an integer from {low} to {high}, not {number!r}")
    return number


def copy_table(table: object, label: str, depth: int = 1) -> dict[str, Value]:
    """Validate and deep-copy a table, so that later changes do not affect a reconnection."""
    if table is None:
        return {}
    if not isinstance(table, Mapping):
        raise InvalidError(f"{label} must be a mapping, not {type(table).__name__}")
    return {
        check_name(key, f"a key in {label}"): _copy_value(value, label, depth)
        for key, value in table.items()
    }


def _copy_value(value: object, label: str, depth: int) -> Value:
    if value is None or isinstance(value, bool | float | str | bytes):
        return value
    if isinstance(value, int):
        return check_int(value, f"a number in {label}", -MAX_INT - 1)
    if isinstance(value, bytearray | memoryview):
        return bytes(value)
    if depth >= MAX_DEPTH:
        raise InvalidError(f"{label} must not be nested more than {MAX_DEPTH} levels deep")
    if isinstance(value, Mapping):
        return copy_table(value, label, depth + 1)
    if isinstance(value, Sequence) and not isinstance(value, ExtType):
        return [_copy_value(item, label, depth + 1) for item in value]
    raise InvalidError(
        f"cannot encode {type(value).__name__} in {label}; "
        "use None, bool, int, float, str, bytes, list or dict"
    )
