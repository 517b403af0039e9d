"""One test of one pipeline, on its own broker: feed it orders, stop it, and check its output."""

import json
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness.expect import Failed, wait_until
from harness.tools import BUILT

from .broker import DevBroker, dev_broker
from .clients import Application, Launcher

ORDER_INTERVAL_SECONDS = 0.05
PARTITIONS = 3
# Records with acks=0, and the markers of a transaction, can arrive after the application has ended.
LATE_RECORDS_SECONDS = 2


@dataclass(frozen=True)
class Pipeline:
    name: str
    consumes: bool
    output_topic: str | None
    """Must have each order exactly once. Otherwise the database must have each at least once."""
    grows: bool = False
    """The input starts with one partition, and gets the others after a third of the orders."""


PIPELINES = [
    Pipeline("no-idempotence", consumes=False, output_topic="orders"),
    Pipeline("no-acks", consumes=False, output_topic="orders"),
    Pipeline("early-commit", consumes=True, output_topic=None),
    Pipeline("offsets-outside", consumes=True, output_topic="invoices"),
    Pipeline("ignored-revocation", consumes=True, output_topic="invoices"),
    Pipeline("latest", consumes=True, output_topic=None, grows=True),
]


@dataclass(frozen=True)
class Trial:
    pipeline: Pipeline
    client: str
    brokers: int
    is_mistaken: bool
    seed: int | None
    """None without chaos."""
    order_count: int

    @property
    def orders(self) -> list[str]:
        return [f"order-{number}" for number in range(self.order_count)]

    @property
    def form(self) -> str:
        return "mistaken" if self.is_mistaken else "corrected"

    @property
    def must_be_caught(self) -> bool:
        return self.is_mistaken and self.seed is not None

    def __str__(self) -> str:
        chaos = "no chaos" if self.seed is None else f"seed {self.seed}"
        names = f"{self.pipeline.name}, {self.client}, {self.form}"
        return f"{names}, {self.brokers} broker(s), {chaos}"


@dataclass(frozen=True)
class Outcome:
    seconds: float
    error: str | None
    """A stall or a crash, which does not count as catching a mistake."""
    failed_assertions: list[str]
    report: dict[str, Any]
    requests: list[dict[str, Any]]
    log: str

    @property
    def is_reported(self) -> bool:
        kinds = {finding["kind"] for finding in self.report["findings"]}
        return self.report["lost"] > 0 or "duplicate_writes" in kinds

    @property
    def faults(self) -> int:
        return int(self.report["chaos"]["count"]) if self.report["chaos"] else 0

    def save(self, trial: Trial) -> Path:
        name = f"{trial.pipeline.name}-{trial.client}-{trial.form}-{trial.brokers}-{trial.seed}"
        path: Path = BUILT / "out/chaos" / f"{name}.json"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(json.dumps(vars(self)))
        return path


def run_trial(trial: Trial, launch: Launcher, timeout: float) -> Outcome:
    with tempfile.TemporaryFile("a+b") as log, dev_broker(dev_options(trial), log) as broker:
        consumer = broker.ready["consumer"][trial.client]
        settings = [f"{key}={value}" for key, value in consumer.items()]
        started = time.monotonic()
        error = None
        failed_assertions = []
        try:
            with launch([trial.pipeline.name, trial.form, *settings], log) as connection:
                database = exercise(trial, Application(connection, timeout), broker, timeout)
            failed_assertions = check_output(trial, broker, database, timeout)
        except Failed as failure:
            error = str(failure)
        report = broker.get("/report")
        seconds = time.monotonic() - started
        log.seek(0)
        text = log.read().decode(errors="replace")
        return Outcome(seconds, error, failed_assertions, report, broker.get("/requests"), text)


def dev_options(trial: Trial) -> list[str]:
    partitions = 1 if trial.pipeline.grows else PARTITIONS
    options = [f"--topic=orders:{partitions}", f"--topic=invoices:{PARTITIONS}"]
    if trial.brokers > 1:
        options.append(f"--brokers={trial.brokers}")
    if trial.seed is not None:
        options.append(f"--chaos={trial.seed}")
    return options


def exercise(trial: Trial, app: Application, broker: DevBroker, timeout: float) -> list[str]:
    """Returns the application's database."""
    try:
        if trial.pipeline.consumes:
            feed_consumer(trial, broker, timeout)
        else:
            app.read("ready")
            for order in arriving_orders(trial):
                app.send(order)
    except Failed:
        app.raise_if_crashed()
        raise
    finally:
        app.send("")
    return app.read("done")


def feed_consumer(trial: Trial, broker: DevBroker, timeout: float) -> None:
    # A consumer that starts at the latest offset has chosen it by its first fetch.
    wait_until("the consumer fetches", lambda: broker.get("/requests?api=Fetch"), seconds=timeout)
    pipeline = trial.pipeline
    partitions = 1 if pipeline.grows else PARTITIONS
    for number, order in enumerate(arriving_orders(trial)):
        if pipeline.grows and number == trial.order_count // 3:
            partitions = PARTITIONS
            broker.command("topic", "add-partitions", "orders", f"--total={partitions}")
        record = {"key": order, "value": order, "partition": number % partitions}
        broker.post("/records", topic="orders", records=[record])
    broker.wait("consumed", timeout, group=pipeline.name, topic="orders")


def arriving_orders(trial: Trial) -> Iterator[str]:
    for order in trial.orders:
        yield order
        time.sleep(ORDER_INTERVAL_SECONDS)


def check_output(trial: Trial, broker: DevBroker, database: list[str], timeout: float) -> list[str]:
    """Returns the assertions that fail."""
    topic = trial.pipeline.output_topic
    patience = LATE_RECORDS_SECONDS if trial.must_be_caught else timeout
    counts = Counter(read_topic(broker, topic, trial.order_count, patience) if topic else database)
    failed = []
    if missing := [order for order in trial.orders if order not in counts]:
        failed.append(f"missing: {' '.join(missing)}")
    if topic and (repeated := [order for order, count in counts.items() if count > 1]):
        failed.append(f"repeated: {' '.join(repeated)}")
    return failed


def read_topic(broker: DevBroker, topic: str, count: int, seconds: float) -> list[str]:
    with suppress(Failed):
        broker.wait("records", seconds, topic=topic, count=count)
    return [record["value"] for record in broker.wait("records", seconds, topic=topic, count=0)]
