"""The controls, with a method for each route."""

from datetime import timedelta
from typing import Any, Unpack
from urllib.parse import quote, urlencode

from ._client import Client, Duration, milliseconds
from ._faults import Fault, FaultFields, FaultFilter, RequestFilter
from ._records import NewRecord, Position, Record, record_from_json, record_to_json


class Controls:
    """Every call returns when it has taken effect, or raises `BrokerError`."""

    _client: Client

    def stop(self, broker: int | None = None) -> None:
        """Shuts one broker or all down cleanly. The data and the ports are kept for `restart`."""
        self._control("stop", broker)

    def crash(self, broker: int | None = None) -> None:
        """Stops one broker or all like a killed process. The data and the ports are kept."""
        self._control("crash", broker)

    def restart(self, broker: int | None = None) -> None:
        """Starts one broker or all again, each after a clean shutdown if it is running."""
        self._control("restart", broker)

    def isolate(self, broker: int) -> None:
        """Cuts a broker off from its cluster. Requests to it get no response until `heal`."""
        self._control("isolate", broker)

    def heal(self, broker: int) -> None:
        """Lets an isolated broker join its cluster again."""
        self._control("heal", broker)

    def _control(self, name: str, broker: int | None) -> None:
        prefix = "" if broker is None else f"/brokers/{broker}"
        self._client.request("POST", f"{prefix}/{name}")

    @property
    def is_running(self) -> bool:
        """False while all brokers are stopped or isolated."""
        return bool(self._client.request("GET", "/status")["running"])

    @property
    def controller(self) -> int | None:
        """The id of the controller of a cluster, which is its oldest broker."""
        controller: int | None = self._client.request("GET", "/status").get("controller")
        return controller

    def leader(self, topic: str, partition: int) -> int:
        """Returns the id of the broker that leads a partition."""
        path = f"/leaders/{quote(topic, safe='')}/{partition}"
        return int(self._client.request("GET", path)["broker"])

    def move_leader(self, topic: str, partition: int, broker: int) -> None:
        """Makes a broker the leader of a partition, and its preferred leader."""
        move = {"topic": topic, "partition": partition, "broker": broker}
        self._client.request("POST", "/leaders", move)

    def compact(self, topic: str) -> None:
        """Compacts a topic now, including its active segments."""
        self._client.request("POST", "/compact", {"topic": topic})

    def wait_until_stable(self, group: str, members: int, timeout: Duration = 30) -> None:
        """Waits until a group is stable with exactly that many members."""
        self._client.wait("stable", {"group": group, "members": members}, timeout)

    def wait_until_consumed(
        self, group: str, topic: str, timeout: Duration = 30, *, records: int = 1
    ) -> None:
        """Waits until a topic has had at least `records` records, and a group has committed all."""
        self._client.wait("consumed", {"group": group, "topic": topic, "records": records}, timeout)

    def expire_member(self, group: str, member: str) -> None:
        """Ends the session of the member with this member id, client id or instance id."""
        self._client.request("POST", "/members/expire", {"group": group, "member": member})

    def produce(self, topic: str, *records: NewRecord | str | bytes) -> list[Position]:
        """Writes records. Text or bytes are the value of a record without a key."""
        body = {"topic": topic, "records": list(map(record_to_json, records)), "encoding": "base64"}
        written = self._client.request("POST", "/records", body)
        return [Position(record["partition"], record["offset"]) for record in written]

    def records(self, topic: str, count: int = 1, timeout: Duration = 30) -> list[Record]:
        """Waits for at least `count` committed records, and returns all by partition and offset."""
        fields = {"topic": topic, "count": count, "encoding": "base64"}
        return list(map(record_from_json, self._client.wait("records", fields, timeout)))

    def advance_clock(self, step: Duration) -> None:
        """Moves the broker's clock ahead by a duration or a number of seconds."""
        self._client.request("POST", "/clock/advance", {"ms": milliseconds(step)})

    @property
    def clock_offset(self) -> timedelta:
        """The sum of all clock advances."""
        return timedelta(milliseconds=self._client.request("GET", "/status")["clock_offset_ms"])

    def inject(
        self,
        *,
        delay: Duration | None = None,
        throttle: Duration | None = None,
        **fields: Unpack[FaultFields],
    ) -> Fault:
        """Disturbs the next requests that match all filters.

        Give exactly one action: `error` (the name or number of a Kafka error code), `delay`,
        `hold`, `throttle`, `disconnect`, `expire_member`, `move_leader` or `count`.
        """
        fault = dict(fields)
        if delay is not None:
            fault["delay_ms"] = milliseconds(delay)
        if throttle is not None:
            fault["throttle_ms"] = milliseconds(throttle)
        return Fault(self._client.request("POST", "/faults", fault)["id"], self._client)

    def count(self, **filters: Unpack[FaultFilter]) -> Fault:
        """Counts the matching requests in the result's `fired`, without disturbing them."""
        return self.inject(count=True, **filters)

    def faults(self) -> list[dict[str, Any]]:
        """Returns the JSON of each fault, with its `id` and how often it has `fired`."""
        return list(self._client.request("GET", "/faults"))

    def clear_faults(self) -> None:
        """Removes all faults and ends their delays."""
        self._client.request("DELETE", "/faults")

    def requests(self, **filters: Unpack[RequestFilter]) -> list[dict[str, Any]]:
        """Returns the JSON of the last requests that match all filters, oldest first."""
        query = urlencode({name: value for name, value in filters.items() if value is not None})
        return list(self._client.request("GET", f"/requests?{query}"))

    def report(self) -> dict[str, Any]:
        """Tells which records each group has skipped or got again: see `lost` and `text`."""
        return dict(self._client.request("GET", "/report"))
