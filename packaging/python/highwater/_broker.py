"""A test broker: its process, its addresses, and what it adds to a failed test."""

import os
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from types import TracebackType
from typing import Any, Self, override

from ._client import Client
from ._controls import Controls
from ._errors import BrokerError
from ._process import DevProcess

Settings = Mapping[str, str | int | float | bool]
Topics = Mapping[str, int | Settings] | Iterable[str]

LOG_TAIL_LINES = 100


class TestBroker(Controls):
    """A running broker or cluster, on loopback. `close`, or the end of a `with` block, removes it.

    `topics` lists `NAME[:PARTITIONS][:KEY=VALUE]...`, or maps each name to a partition count or to
    configs, which may include `partitions`. `settings` uses Kafka's names. `tls` serves TLS with
    generated certificates. `users` maps names to passwords, and makes a login necessary. `timeout`
    limits the start, the shutdown and each control call, in seconds. `brokers` starts a cluster
    with the ids 1 to N in place of a single node. `as_version` advertises only the APIs and
    versions of a release of Kafka, such as "2.8". `from_dir` starts a single node on a temporary
    copy of a stopped node's data directory. `chaos` is a seed for random faults. With `strict`, a
    test or a `with` block fails if the report has lost records, or is incomplete.

    Every call returns when it has taken effect, or raises `BrokerError`.
    """

    __test__ = False  # Keeps pytest from collecting this class because of its name.

    _process: DevProcess | None = None
    _final_report: dict[str, Any] | None = None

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
        chaos: int | None = None,
        strict: bool = False,
    ) -> None:
        options = _options(topics, settings or {}) + _security_options(tls, users or {})
        named = {"brokers": brokers, "as-version": as_version, "from-dir": from_dir, "chaos": chaos}
        options += [f"--{name}={value}" for name, value in named.items() if value is not None]
        self._process = DevProcess(options, timeout)
        try:
            ready = self._process.wait_until_ready()
        except BaseException:
            self._process.close()
            raise
        self.data_dir: Path = Path(ready["data_dir"])
        self.pid: int = ready["pid"]
        self._connect(ready, timeout, strict)

    @classmethod
    def attach(
        cls,
        control_url: str | None = None,
        bootstrap_servers: str | None = None,
        *,
        timeout: float = 60,
        strict: bool = False,
    ) -> Self:
        """Controls a running broker, by default that of `highwater dev -- COMMAND`.

        `close` leaves it running. It has no log, `pid` or `data_dir`, and its client settings are
        only `bootstrap.servers`.
        """
        control_url = control_url or os.environ.get("HIGHWATER_CONTROL_URL")
        bootstrap_servers = bootstrap_servers or os.environ.get("KAFKA_BOOTSTRAP_SERVERS")
        if not control_url or not bootstrap_servers:
            raise BrokerError("attach needs both addresses, or `highwater dev -- COMMAND`")
        broker = cls.__new__(cls)
        ready = {"control": control_url, "bootstrap": bootstrap_servers, "brokers": []}
        broker._connect(ready, timeout, strict)
        return broker

    def _connect(self, ready: Mapping[str, Any], timeout: float, strict: bool) -> None:
        self.strict: bool = strict
        self.control_url: str = ready["control"]
        self._client = Client(self.control_url, timeout)
        self.bootstrap_servers: str = ready["bootstrap"]
        members = ready.get("brokers", [{**ready, "id": 1, "address": self.bootstrap_servers}])
        self.addresses: dict[int, str] = _by_id(members, "address")
        """The `host:port` of each broker, by its id."""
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
        consumer = ready.get("consumer", {})
        self.consumer_settings: dict[str, str] = dict(consumer.get("librdkafka", plaintext))
        """`client_settings` for a consumer whose classic group rebalances at once."""
        self.java_consumer_settings: dict[str, str] = dict(consumer.get("java", plaintext))
        """The same for Java's consumer."""
        path = ready.get("command_config")
        self.command_config: Path | None = Path(path) if path else None
        """A `--command-config` file, if the broker has TLS or users."""

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        try:
            if error is None and (loss := strict_failure(self)):
                error = AssertionError(loss)
                raise error
        finally:
            self.close()
            if isinstance(error, Exception):
                for name, text in diagnostics(self).items():
                    error.add_note(f"{name.capitalize()} of {self!r}:\n{text}")

    def __repr__(self) -> str:
        return f"<TestBroker {self.bootstrap_servers}>"

    def close(self) -> None:
        """Ends the process and removes its data. Further calls do nothing."""
        if self._process is None or self._process.is_closed:
            return
        try:
            with suppress(BrokerError):
                self._final_report = self.report()
        finally:
            self._process.close()

    def log(self) -> str:
        """Returns what the broker has logged so far. Also works after `close`."""
        return self._process.log() if self._process else ""

    @override
    def report(self) -> dict[str, Any]:
        """Tells which records each group has skipped or got again. Also works after `close`."""
        return self._final_report or super().report()


def strict_failure(broker: TestBroker) -> str | None:
    if broker.strict and (failure := broker.report()["strict_failure"]):
        return f"strict: {failure}"
    return None


def diagnostics(broker: TestBroker) -> dict[str, str]:
    """The texts for a failed test. A broker that has died must not hide the test's own error."""
    try:
        report = broker.report()["text"].rstrip()
    except BrokerError as error:
        report = str(error)
    log = "\n".join(broker.log().splitlines()[-LOG_TAIL_LINES:])
    return {"log": log, "report": report} if log else {"report": report}


def _by_id(members: Iterable[Mapping[str, Any]], key: str) -> dict[int, str]:
    return {member["id"]: member[key] for member in members if key in member}


def _options(topics: Topics, settings: Settings) -> list[str]:
    if isinstance(topics, str):
        topics = [topics]
    elif isinstance(topics, Mapping):
        topics = [_topic(name, description) for name, description in topics.items()]
    # The log is shown only on failure, so it can be more detailed than that of `highwater dev`.
    pairs = _pairs({"highwater.log.level": "info", **settings})
    return [f"--topic={topic}" for topic in topics] + [f"--set={pair}" for pair in pairs]


def _topic(name: str, description: int | Settings) -> str:
    if not isinstance(description, Mapping):
        return f"{name}:{description}"
    configs = dict(description)
    partitions = [str(configs.pop("partitions"))] if "partitions" in configs else []
    return ":".join([name, *partitions, *_pairs(configs)])


def _pairs(settings: Settings) -> list[str]:
    return [
        f"{name}={str(value).lower() if isinstance(value, bool) else value}"
        for name, value in settings.items()
    ]


def _security_options(tls: bool, users: Mapping[str, str]) -> list[str]:
    if any(":" in name for name in users):
        raise ValueError("a user name cannot contain a colon")
    options = [f"--user={name}:{password}" for name, password in users.items()]
    return ["--tls", *options] if tls else options
