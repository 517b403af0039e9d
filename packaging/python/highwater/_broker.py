"""A `highwater dev` process and its controls."""

import sys
from collections.abc import Iterable, Mapping
from datetime import timedelta
from pathlib import Path
from types import TracebackType
from typing import Any, Literal
from urllib.parse import quote

from ._controls import Controls, Fault
from ._process import DevProcess

Topics = Mapping[str, int] | Iterable[str]
Settings = Mapping[str, str | int | float | bool]

LOG_TAIL_LINES = 100


class TestBroker:
    """A running broker or cluster, on loopback. `close`, or the end of a `with` block, removes it.

    `topics` maps names to partition counts, or lists `NAME[:PARTITIONS]`. `settings` uses Kafka's
    names. `tls` serves TLS with generated certificates. `users` maps names to passwords, and makes
    a login necessary. `timeout` limits the start, the shutdown and each control call, in seconds.
    `brokers` starts a cluster with the ids 1 to N in place of a single node. `as_version`
    advertises only the APIs and versions of a release of Kafka, such as "2.8". `from_dir` starts a
    single node on a temporary copy of a stopped node's data directory.

    Every call returns when it has taken effect, or raises `BrokerError`.
    """

    __test__ = False  # Keeps pytest from collecting this class because of its name.

    def __init__(
        self,
        *,
        topics: Topics = (),
        settings: Settings | None = None,
        timeout: float = 60,
        tls: bool = False,
        users: Mapping[str, str] | None = None,
        brokers: int | None = None,
        as_version: str | None = None,
        from_dir: str | Path | None = None,
    ) -> None:
        options = _options(topics, settings or {}) + _security_options(tls, users or {})
        options += [] if brokers is None else [f"--brokers={brokers}"]
        options += [] if as_version is None else [f"--as-version={as_version}"]
        options += [] if from_dir is None else [f"--from-dir={from_dir}"]
        self._process = DevProcess(options, timeout)
        try:
            ready = self._process.wait_until_ready()
        except BaseException:
            self._process.close()
            raise
        self._controls = Controls(ready["control"], timeout)
        self.bootstrap_servers: str = ready["bootstrap"]
        members = ready.get("brokers", [{**ready, "id": 1, "address": self.bootstrap_servers}])
        self.addresses: dict[int, str] = _by_id(members, "address")
        """The `host:port` of each broker, by its id."""
        self.data_dir: Path = Path(ready["data_dir"])
        self.pid: int = ready["pid"]
        self.http_url: str | None = ready.get("http")
        """The URL of the metrics and health checks, if `highwater.http.listen` is set."""
        self.gateway_url: str | None = ready.get("gateway")
        """The URL of the REST API, gRPC, the schema registry and the console."""
        self.gateway_urls: dict[int, str] = _by_id(members, "gateway")
        """The `gateway_url` of each broker, by its id."""
        self.http_urls: dict[int, str] = _by_id(members, "http")
        """The `http_url` of each broker, by its id."""
        plaintext = {"bootstrap.servers": self.bootstrap_servers}
        client = ready.get("client", {})
        self.client_settings: dict[str, str] = dict(client.get("librdkafka", plaintext))
        """All that confluent-kafka needs to connect as the first user."""
        self.java_client_settings: dict[str, str] = dict(client.get("java", plaintext))
        """The same for Java's clients."""
        path = ready.get("command_config")
        self.command_config: Path | None = Path(path) if path else None
        """A `--command-config` file with the latter, if the broker has TLS or users."""

    def __enter__(self) -> TestBroker:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.close()
        if sys.version_info >= (3, 11) and isinstance(error, Exception) and (log := log_tail(self)):
            error.add_note(f"Log of {self!r}:\n{log}")

    def __repr__(self) -> str:
        return f"<TestBroker {self.bootstrap_servers}>"

    def close(self) -> None:
        """Ends the process and removes its data. Further calls do nothing."""
        self._process.close()

    def log(self) -> str:
        """Returns what the broker has logged so far. Also works after `close`."""
        return self._process.log()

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
        self._controls.request("POST", f"{prefix}/{name}")

    @property
    def is_running(self) -> bool:
        """False while all brokers are stopped or isolated."""
        return bool(self._controls.request("GET", "/status")["running"])

    @property
    def controller(self) -> int | None:
        """The id of the controller of a cluster, which is its oldest broker."""
        controller: int | None = self._controls.request("GET", "/status").get("controller")
        return controller

    def leader(self, topic: str, partition: int) -> int:
        """Returns the id of the broker that leads a partition."""
        path = f"/leaders/{quote(topic, safe='')}/{partition}"
        return int(self._controls.request("GET", path)["broker"])

    def move_leader(self, topic: str, partition: int, broker: int) -> None:
        """Makes a broker the leader of a partition, and its preferred leader."""
        move = {"topic": topic, "partition": partition, "broker": broker}
        self._controls.request("POST", "/leaders", move)

    def compact(self, topic: str) -> None:
        """Compacts a topic now, including its active segments."""
        self._controls.request("POST", "/compact", {"topic": topic})

    def wait_until_stable(self, group: str, members: int, timeout: timedelta | float = 30) -> None:
        """Waits until a group is stable with exactly that many members."""
        self._wait("stable", {"group": group, "members": members}, timeout)

    def wait_until_consumed(self, group: str, topic: str, timeout: timedelta | float = 30) -> None:
        """Waits until a group has committed every record of a topic."""
        self._wait("consumed", {"group": group, "topic": topic}, timeout)

    def _wait(self, name: str, fields: dict[str, object], timeout: timedelta | float) -> None:
        timeout_ms = _milliseconds(timeout)
        patient = Controls(self._controls.url, self._controls.timeout + timeout_ms / 1000)
        patient.request("POST", f"/wait/{name}", {**fields, "timeout_ms": timeout_ms})

    def advance_clock(self, step: timedelta | float) -> None:
        """Moves the broker's clock ahead by a duration or a number of seconds."""
        self._controls.request("POST", "/clock/advance", {"ms": _milliseconds(step)})

    @property
    def clock_offset(self) -> timedelta:
        """The sum of all clock advances."""
        return timedelta(milliseconds=self._controls.request("GET", "/status")["clock_offset_ms"])

    def inject(
        self,
        *,
        error: str | int | None = None,
        delay: timedelta | float | None = None,
        disconnect: bool = False,
        api: str | None = None,
        topic: str | None = None,
        client_id: str | None = None,
        times: int | Literal["always"] = 1,
        after_effect: bool = False,
        broker: int | None = None,
    ) -> Fault:
        """Disturbs the next `times` requests that match `api`, `topic`, `client_id` and `broker`.

        Give exactly one of `error` (the name or number of a Kafka error code), `delay` (a duration
        or seconds) and `disconnect`. With `after_effect`, the request takes effect first.
        """
        fault = {
            "error": error,
            "delay_ms": None if delay is None else _milliseconds(delay),
            "disconnect": disconnect,
            "api": api,
            "topic": topic,
            "client_id": client_id,
            "times": times,
            "after_effect": after_effect,
            "broker": broker,
        }
        return self._add_fault(fault)

    def count(
        self,
        *,
        api: str | None = None,
        topic: str | None = None,
        client_id: str | None = None,
        broker: int | None = None,
    ) -> Fault:
        """Counts the matching requests in the result's `fired`, without disturbing them."""
        filters = {"api": api, "topic": topic, "client_id": client_id, "broker": broker}
        return self._add_fault({"count": True, **filters})

    def _add_fault(self, fault: Mapping[str, object]) -> Fault:
        return Fault(self._controls.request("POST", "/faults", fault)["id"], self._controls)

    def clear_faults(self) -> None:
        """Removes all faults and ends their delays."""
        self._controls.request("DELETE", "/faults")


def log_tail(broker: TestBroker) -> str:
    return "\n".join(broker.log().splitlines()[-LOG_TAIL_LINES:])


def _by_id(members: Iterable[Mapping[str, Any]], key: str) -> dict[int, str]:
    return {member["id"]: member[key] for member in members if key in member}


def _options(topics: Topics, settings: Settings) -> list[str]:
    if isinstance(topics, str):
        topics = [topics]
    elif isinstance(topics, Mapping):
        topics = [f"{name}:{partitions}" for name, partitions in topics.items()]
    options = [f"--topic={topic}" for topic in topics]
    # The log is shown only on failure, so it can be more detailed than that of `highwater dev`.
    for name, value in {"highwater.log.level": "info", **settings}.items():
        options.append(f"--set={name}={str(value).lower() if isinstance(value, bool) else value}")
    return options


def _security_options(tls: bool, users: Mapping[str, str]) -> list[str]:
    if any(":" in name for name in users):
        raise ValueError("a user name cannot contain a colon")
    options = [f"--user={name}:{password}" for name, password in users.items()]
    return ["--tls", *options] if tls else options


def _milliseconds(duration: timedelta | float) -> int:
    seconds = duration.total_seconds() if isinstance(duration, timedelta) else duration
    return round(seconds * 1000)
