"""Measures a cluster of three brokers on three members of etcd and MinIO, all on loopback.

    benches/compare cluster                 about five minutes; use a release binary
    benches/compare cluster --put-ms 0      without the delay that stands for a remote store
    benches/compare cluster --postgres      latency with PostgreSQL as the WAL store, and of Kafka
    benches/compare cluster --short         only checks that it works, and leaves Kafka out

Each broker reaches the store through a proxy that delays PUTs. The delays are log-normal, with a
99th percentile of 2.5 times their median. CPU time is compared with that of three Kafka nodes with
a replication factor of 3, after both have been warmed up.
"""

import argparse
import random
import re
import statistics
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from confluent_kafka import (  # type: ignore[import-not-found]
    Consumer,
    KafkaError,
    Message,
    Producer,
    TopicPartition,
)
from harness import stores, tools
from harness.expect import TIMEOUT_SECONDS, expect, wait_until
from harness.s3 import Bucket
from harness.script import progress, table
from suites.cluster import postgres_pair
from suites.cluster.brokers import Brokers
from suites.cluster.member import Routes
from suites.tiering.command import run_in_work_directory

from .kafka_nodes import start_kafka_nodes

TOPIC, PARTITIONS, RECORD_BYTES = "measured", 12, 1024
RECORDS_PER_SECOND, PRODUCERS = 200, 32
KEYED_TOPIC, KEYED_PARTITIONS, KEYED_PER_SECOND = "keyed", 100, 2000
# The logarithm of 2.5, divided by the 99th percentile of the normal distribution.
DELAY_SIGMA = 0.394
LOAD_SECONDS_MAX = 1800
# The tests of a cluster run the background jobs more often than a broker does by default.
DEFAULTS = [
    "log.cleaner.backoff.ms=15000",
    "log.retention.check.interval.ms=300000",
    "log.segment.delete.delay.ms=60000",
]
ETCD_READS = r'grpc_server_msg_received_total\{grpc_method="(?:Range|Txn)".*\}'
ETCD_RENEWALS = r'grpc_server_msg_received_total\{grpc_method="LeaseKeepAlive".*\}'
ETCD_WRITES = "etcd_server_proposals_committed_total"

Row = tuple[str, str, str]


@dataclass(frozen=True)
class Sizes:
    seconds: int
    samples: int
    bulk_records: int


FULL, SHORT = Sizes(30, 300, 2_000_000), Sizes(2, 10, 10_000)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--put-ms", type=float, default=40, help="the median delay of a PUT")
    parser.add_argument("--short", action="store_true")
    parser.add_argument("--postgres", action="store_true")
    options = parser.parse_args()
    program, sizes = stores.install("minio"), SHORT if options.short else FULL

    def measure(work: Path) -> None:
        rows = [("", "measured", "target")]
        with ExitStack() as stack:
            (work / "store").mkdir()
            bucket = stores.start(stack, program, work / "store", work / "store.log")
            settings = DEFAULTS
            if options.postgres:
                postgres_pair.install()
                work.chmod(0o711)
                settings = [*DEFAULTS, *postgres_pair.Pair(stack, work).settings]
            brokers = Brokers(stack, work, bucket, settings, Routes.STORE_PROXY)
            for member in brokers.members.values():
                member.proxy.put_delay_seconds = partial(delay_seconds, options.put_ms)
            if options.postgres:
                rows += postgres_rows(brokers, sizes)
            else:
                rows += highwater_rows(brokers, bucket, sizes)
        if not options.short:
            with ExitStack() as stack:
                servers, pids = start_kafka_nodes(stack, work / "kafka")
                create_topic(servers)
                if options.postgres:
                    rows += latency_rows("Kafka", servers, sizes)
                else:
                    rows.append(cpu_row("Kafka", servers, pids, sizes))
        print(table(rows))

    run_in_work_directory(measure, keep=False)


def delay_seconds(median_ms: float) -> float:
    return median_ms / 1000 * random.lognormvariate(0, DELAY_SIGMA)


def highwater_rows(brokers: Brokers, bucket: Bucket, sizes: Sizes) -> Iterator[Row]:
    members = list(brokers.members.values())
    create_topic(brokers.servers)
    brokers.wait_until_settled()
    progress("latency")
    put = partial(replace(bucket, port=members[0].proxy.port).request, "PUT", "measured")
    put_p50, put_p99 = percentiles_ms(lambda: put(body=bytes(4 * RECORD_BYTES)), sizes.samples)
    yield "PUT of 4 KiB, p50 and p99", f"{put_p50:.0f} ms, {put_p99:.0f} ms", ""
    with Rates(brokers) as loaded:
        rate = [f"--throughput={RECORDS_PER_SECOND}"]
        p50, p99 = produce(brokers.servers, RECORDS_PER_SECOND * sizes.seconds, *rate)
    yield f"produce p50 at {RECORDS_PER_SECOND}/s", f"{p50} ms", f"{1.6 * put_p50 + 15:.0f} ms"
    yield "produce p99", f"{p99} ms", f"{put_p50 + 1.2 * put_p99 + 15:.0f} ms"
    yield from loaded.rows("under that load", ["", "200", "1", ""])
    keyed = f"{keyed_p50_ms(brokers.servers, sizes.seconds):.0f} ms"
    name = f"p50 of librdkafka, {KEYED_PER_SECOND} keyed records/s, {KEYED_PARTITIONS} partitions"
    yield name, keyed, f"{2.5 * put_p50:.0f} ms"
    transaction, _ = transaction_ms(brokers.servers, sizes.samples)
    yield "transaction with offsets, p50", f"{transaction:.0f} ms", f"{8 * p50} ms"
    progress("idle")
    wait_for_quiet(brokers)
    with Rates(brokers) as idle:
        time.sleep(sizes.seconds)
    yield from idle.rows("idle", ["only sweeps", "", "", ""])
    yield cpu_row("Highwater", brokers.servers, [it.check_alive().pid for it in members], sizes)


def postgres_rows(brokers: Brokers, sizes: Sizes) -> Iterator[Row]:
    members = brokers.members.values()
    create_topic(brokers.servers)
    brokers.wait_until_settled()
    wait_until("all are attached", lambda: all(it.metric("wal_store_attached") for it in members))
    yield from latency_rows("Highwater", brokers.servers, sizes)
    detachments = sum(member.metric("wal_store_detachments_total") for member in members)
    yield "times that a broker has left PostgreSQL", f"{detachments:.0f}", "0"


def latency_rows(name: str, servers: str, sizes: Sizes) -> Iterator[Row]:
    progress(f"latency of {name}")
    produce(servers, sizes.bulk_records // 10)
    rate = f"--throughput={RECORDS_PER_SECOND}"
    p50, p99 = produce(servers, RECORDS_PER_SECOND * sizes.seconds, rate)
    yield f"produce p50 and p99 at {RECORDS_PER_SECOND}/s, {name}", f"{p50} ms, {p99} ms", ""
    keyed = keyed_p50_ms(servers, sizes.seconds)
    yield f"p50 of librdkafka, keyed records, {name}", f"{keyed:.0f} ms", ""
    transaction, _ = transaction_ms(servers, sizes.samples)
    yield f"transaction with offsets, p50, {name}", f"{transaction:.0f} ms", ""


class Rates:
    """Counts the requests of the brokers while it is entered."""

    NAMES = "store requests", "etcd reads and transactions", "etcd writes", "lease renewals"

    def __init__(self, brokers: Brokers) -> None:
        self.brokers = brokers

    def __enter__(self) -> "Rates":
        self.began, self.before = time.monotonic(), self.counts()
        return self

    def __exit__(self, *_: object) -> None:
        seconds = (time.monotonic() - self.began) * len(self.brokers.members)
        self.rates = [(b - a) / seconds for a, b in zip(self.before, self.counts(), strict=True)]

    def counts(self) -> list[float]:
        etcd = self.brokers.etcd
        reads, renewals = (
            sum(etcd.metric(pattern, member) for member in range(len(etcd.urls)))
            for pattern in (ETCD_READS, ETCD_RENEWALS)
        )
        return [store_requests(self.brokers), reads, etcd.metric(ETCD_WRITES), renewals]

    def rows(self, when: str, targets: Sequence[str]) -> Iterator[Row]:
        for name, rate, target in zip(self.NAMES, self.rates, targets, strict=True):
            yield f"{name} per second and broker, {when}", f"{rate:.2f}", target


def store_requests(brokers: Brokers) -> int:
    return sum(member.proxy.requests for member in brokers.members.values())


def wait_for_quiet(brokers: Brokers) -> None:
    """Lets the last markers be written. It gives up silently, so that the rate shows the rest."""
    for _ in range(10):
        before = store_requests(brokers)
        time.sleep(1)
        if store_requests(brokers) == before:
            return


def create_topic(servers: str, topic: str = TOPIC, partitions: int = PARTITIONS) -> None:
    options = [f"--partitions={partitions}", "--replication-factor=3", f"--broker={servers}"]
    tools.run([tools.highwater_binary(), "topic", "create", topic, *options])


def keyed_p50_ms(servers: str, seconds: int) -> float:
    """One producer with default settings, which sends a request for each partition."""
    create_topic(servers, KEYED_TOPIC, KEYED_PARTITIONS)
    producer = Producer({"bootstrap.servers": servers, "log_level": 2})
    for index in range(KEYED_PARTITIONS):
        producer.produce(KEYED_TOPIC, b"", partition=index)
    producer.flush(TIMEOUT_SECONDS)
    latencies: list[float] = []

    def record(error: KafkaError | None, message: Message) -> None:
        expect(error is None, f"a record has failed: {error}")
        latencies.append(message.latency() * 1000)

    began = time.monotonic()
    for number in range(seconds * KEYED_PER_SECOND):
        producer.produce(KEYED_TOPIC, bytes(100), b"%d" % number, on_delivery=record)
        producer.poll(0)
        time.sleep(max(0, began + number / KEYED_PER_SECOND - time.monotonic()))
    expect(producer.flush(LOAD_SECONDS_MAX) == 0, "not all records were acknowledged")
    return statistics.median(latencies)


def produce(servers: str, records: int, *more: str) -> tuple[int, int]:
    """Returns the p50 and p99 in milliseconds."""
    options = [f"--records={records}", f"--record-size={RECORD_BYTES}", f"--producers={PRODUCERS}"]
    command = [tools.highwater_binary(), "bench", "produce", TOPIC, f"--broker={servers}"]
    output = tools.run([*command, *options, *more], timeout=LOAD_SECONDS_MAX).stdout.decode()
    [(p50, p99)] = re.findall(r"(\d+) ms 50th, \d+ ms 95th, (\d+) ms 99th", output)
    return int(p50), int(p99)


def percentiles_ms(action: Callable[[], object], samples: int) -> tuple[float, float]:
    """Returns the p50 and p99 of calls that follow each other, after one to warm up."""
    action()
    durations = []
    for _ in range(samples):
        began = time.monotonic()
        action()
        durations.append((time.monotonic() - began) * 1000)
    cuts = statistics.quantiles(durations, n=100, method="inclusive")
    return cuts[49], cuts[98]


def transaction_ms(servers: str, samples: int) -> tuple[float, float]:
    """Each transaction has a record on each broker, and one offset."""
    config = {"bootstrap.servers": servers, "log_level": 2}
    producer = Producer(config | {"transactional.id": "measured", "linger.ms": 0})
    producer.init_transactions(TIMEOUT_SECONDS)
    leaders = producer.list_topics(TOPIC, TIMEOUT_SECONDS).topics[TOPIC].partitions
    indexes = {partition.leader: index for index, partition in leaders.items()}.values()
    expect(len(indexes) == 3, "the topic is not spread over all brokers")
    with closing(Consumer(config | {"group.id": "measured"})) as consumer:
        group = consumer.consumer_group_metadata()

    def transact() -> None:
        producer.begin_transaction()
        for index in indexes:
            producer.produce(TOPIC, bytes(RECORD_BYTES), partition=index)
        producer.send_offsets_to_transaction([TopicPartition(TOPIC, 0, 1)], group, TIMEOUT_SECONDS)
        producer.commit_transaction(TIMEOUT_SECONDS)

    return percentiles_ms(transact, samples)


def cpu_row(name: str, servers: str, pids: list[int], sizes: Sizes) -> Row:
    def cpu_seconds() -> float:
        # Linux's id for the CPU clock of a process, as clock_getcpuclockid(3) computes it.
        return sum(time.clock_gettime((~pid << 3) | 2) for pid in pids)

    progress(f"CPU time of {name}")
    produce(servers, sizes.bulk_records)
    before, began = cpu_seconds(), time.monotonic()
    produce(servers, sizes.bulk_records)
    used, elapsed = cpu_seconds() - before, time.monotonic() - began
    gigabytes = sizes.bulk_records * RECORD_BYTES / 1e9
    measured = f"{used / gigabytes:.2f} s, at {gigabytes * 1000 / elapsed:.0f} MB/s"
    return f"broker CPU per GB produced, {name}", measured, ""


if __name__ == "__main__":
    main()
