"""What a request means after one of its bytes was changed, so that reasons apply to it as to a
request that was generated with that value."""

from collections.abc import Iterator
from typing import Any

from .batches import HEADER, NAMES
from .requests import Request, shown
from .schema import Undecodable
from .world import KAFKA, resolved


def as_received(request: Request) -> Any:
    """The fields that Kafka reads, or the generated ones if the frame cannot be read."""
    versions = decode(request)
    return versions[1] if versions else request.value


def changed_fields(request: Request) -> list[str]:
    versions = decode(request)
    return list(differences("", *versions)) if versions else []


def decode(request: Request) -> tuple[Any, Any] | None:
    """The fields before and after the change."""
    if "another byte" not in request.oddities:
        return None
    message = request.api.request  # type: ignore[attr-defined]
    body = message.write(resolved(request.value, KAFKA), request.version)
    frame = request.frame(KAFKA, 0)
    try:
        changed = message.read(frame[len(frame) - len(body):], request.version)
        return message.read(body, request.version), changed
    except Undecodable:
        return None


def differences(path: str, before: Any, after: Any) -> Iterator[str]:
    if isinstance(before, dict) and isinstance(after, dict):
        for name in after:
            inner = f"{path}.{name}" if path else str(name)
            yield from differences(inner, before.get(name), after[name])
    elif isinstance(before, list) and isinstance(after, list) and len(before) == len(after):
        for number, pair in enumerate(zip(before, after, strict=True)):
            yield from differences(f"{path}[{number}]", *pair)
    elif before != after:
        header = changed_batch_header(before, after) if path.endswith("Records") else {}
        yield f"{path} = {shown(header or after)}"


def changed_batch_header(before: bytes | None, after: bytes | None) -> dict[str, int]:
    """The new values in the header of the first batch."""
    if before is None or after is None or not len(before) == len(after) >= HEADER.size:
        return {}
    fields = zip(NAMES, HEADER.unpack_from(before), HEADER.unpack_from(after), strict=True)
    return {name: new for name, old, new in fields if old != new}
