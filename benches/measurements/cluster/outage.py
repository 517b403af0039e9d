"""What a producer notices when the PostgreSQL primary fails, and no standby is promoted."""

import os
import signal
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise
from pathlib import Path

from harness.expect import wait_until
from harness.postgres import Postgres

from .clients import TOPIC, Rdkafka, create_topic, one_partition_per_broker
from .servers import PostgresCluster, Row, Run

RECORDS_PER_SECOND = 200
# The outage outlasts the 30 s after which a broker with a stalled WAL leaves the cluster.
BEFORE_SECONDS, FAILING_SECONDS, AFTER_SECONDS = 5, 5, 30


def freeze_primary(run: Run) -> list[Row]:
    return measure(run, lambda primary: primary.signal_all(signal.SIGSTOP))


def kill_primary(run: Run) -> list[Row]:
    def kill(primary: Postgres) -> None:
        pid_file = primary.directory / "data/postmaster.pid"
        postmaster = int(pid_file.read_text().split()[0])
        # The children would outlive the postmaster, which would replace them if they died first.
        os.kill(postmaster, signal.SIGSTOP)
        children = Path(f"/proc/{postmaster}/task/{postmaster}/children").read_text().split()
        for pid in *map(int, children), postmaster:
            os.kill(pid, signal.SIGKILL)
        # Only another start frees the server's shared memory.
        run.stack.callback(primary.start)
        process = Path(f"/proc/{postmaster}")
        run.stack.callback(wait_until, "the postmaster has ended", lambda: not process.exists())

    return measure(run, kill)


def measure(run: Run, fail: Callable[[Postgres], None]) -> list[Row]:
    cluster = PostgresCluster(run)
    create_topic(cluster.servers)
    cluster.wait_until_settled()
    cluster.wait_until_attached()
    # Without retries, every error of a request reaches the application.
    producer = Rdkafka(cluster.servers, TOPIC, {"retries": 0, "linger.ms": 0})
    partitions = one_partition_per_broker(cluster.servers)
    began = time.monotonic()
    producer.send(partitions, RECORDS_PER_SECOND, run.seconds(BEFORE_SECONDS))
    failed_at = time.monotonic()
    # The producer must not wait for these calls, which would look like a pause.
    with ThreadPoolExecutor(1) as thread:
        attached = thread.submit(cluster.attached)
        failure = thread.submit(fail, cluster.pair.primary)
        producer.send(partitions, RECORDS_PER_SECOND, FAILING_SECONDS)
    failure.result()
    recovered_at = time.monotonic()
    producer.send(partitions, RECORDS_PER_SECOND, run.seconds(AFTER_SECONDS))
    producer.flush()
    phases = {
        "before the failure": (began, failed_at),
        f"in the {FAILING_SECONDS} s after it": (failed_at, recovered_at),
        "later, on the bucket": (recovered_at, time.monotonic()),
    }
    return [
        *(
            (f"longest pause {name}", f"{longest_pause(producer, partitions, *phase):.3f} s")
            for name, phase in phases.items()
        ),
        ("records acknowledged", str(len(producer.acknowledgements))),
        ("client errors", " ".join([str(len(producer.errors)), *map(str, producer.errors[:1])])),
        ("brokers on PostgreSQL, before and after", f"{attached.result()}, {cluster.attached()}"),
        ("times that a broker left the cluster", str(cluster.departures())),
    ]


def longest_pause(producer: Rdkafka, partitions: list[int], start: float, end: float) -> float:
    """A pause between a partition's acknowledgements counts up to the end of the period."""
    pauses = []
    for index in partitions:
        times = [ack.received_at for ack in producer.acknowledgements if ack.partition == index]
        pairs = pairwise([*(received for received in times if received < end), end])
        pauses += [later - earlier for earlier, later in pairs if start < later]
    return max(pauses)
