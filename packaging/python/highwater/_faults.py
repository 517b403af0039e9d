"""The fields of a fault, and one that a broker has."""

from dataclasses import dataclass, field
from typing import Literal, TypedDict

from ._client import Client, Duration


class RequestFilter(TypedDict, total=False):
    api: str | None
    topic: str | None
    group: str | None
    client_id: str | None


class FaultFilter(RequestFilter, total=False):
    partition: int | None
    transactional_id: str | None
    broker: int | None
    after: int
    times: int | Literal["always"]


class FaultFields(FaultFilter, total=False):
    error: str | int | None
    hold: bool
    disconnect: bool
    expire_member: bool
    move_leader: bool
    count: bool
    after_effect: bool


@dataclass(frozen=True)
class Fault:
    """A fault that `TestBroker.inject` or `TestBroker.count` has added."""

    id: int
    _client: Client = field(repr=False)

    @property
    def fired(self) -> int:
        """The number of requests that it has affected or counted so far."""
        return int(self._client.request("GET", f"/faults/{self.id}")["fired"])

    def wait_until_fired(self, times: int = 1, timeout: Duration = 30) -> None:
        """Waits until `fired` is at least `times`."""
        self._client.wait("fired", {"fault": self.id, "times": times}, timeout)

    def remove(self) -> None:
        """Removes the fault and ends its delays."""
        self._client.request("DELETE", f"/faults/{self.id}")
