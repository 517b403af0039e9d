"""Records, and their JSON with base64."""

from base64 import b64decode, b64encode
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple


@dataclass(frozen=True)
class NewRecord:
    """A record for `TestBroker.produce`. Text is written as UTF-8."""

    value: str | bytes | None = None
    key: str | bytes | None = None
    headers: Sequence[tuple[str, str | bytes | None]] = ()
    partition: int | None = None
    """By default where Java's client puts the key, and 0 without a key."""
    timestamp: int | None = None
    """Milliseconds since the epoch."""


class Position(NamedTuple):
    """Where `TestBroker.produce` has written a record."""

    partition: int
    offset: int


@dataclass(frozen=True)
class Record:
    """A record that `TestBroker.records` has read."""

    partition: int
    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None
    headers: list[tuple[str, bytes | None]]


def record_to_json(record: NewRecord | str | bytes) -> dict[str, object]:
    if not isinstance(record, NewRecord):
        record = NewRecord(record)
    headers = [{"name": name, "value": _encode(value)} for name, value in record.headers]
    encoded = {"key": _encode(record.key), "value": _encode(record.value), "headers": headers}
    return {**vars(record), **encoded}


def record_from_json(record: Mapping[str, Any]) -> Record:
    return Record(
        partition=record["partition"],
        offset=record["offset"],
        timestamp=record["timestamp"],
        key=_decode(record["key"]),
        value=_decode(record["value"]),
        headers=[(header["name"], _decode(header["value"])) for header in record["headers"]],
    )


def _encode(content: str | bytes | None) -> str | None:
    if content is None:
        return None
    return b64encode(content.encode() if isinstance(content, str) else content).decode()


def _decode(text: str | None) -> bytes | None:
    return None if text is None else b64decode(text)
