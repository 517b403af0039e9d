"""Produce latency, and the rates that it bounds: on the bucket, on PostgreSQL and on Kafka."""

import json
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial

from harness.script import progress

from . import clients
from .clients import RECORD_BYTES, SMALL_RECORD_BYTES, TOPIC, Latency, Rdkafka
from .kafka_nodes import compiler_seconds, start_kafka_nodes
from .servers import Cluster, PostgresCluster, Row, Run

RECORDS_PER_SECOND, LATENCY_SECONDS, RATE_SECONDS = 200, 10, 4
WIDE_TOPIC, WIDE_PARTITIONS = "wide", 64
# With the first, round trips bound the rate. With librdkafka's default, the batches grow until
# CPU time does.
RECORDS_IN_FLIGHT = 1024, 100_000
KEYED_PARTITIONS, KEYED_PER_SECOND = 100, 2000
# Kafka is warm once its JIT compilers take less than this share of one core under load.
WARM_COMPILER_SHARE, WARM_UP_SECONDS_MAX = 0.1, 180
BUCKET, POSTGRES, KAFKA = SYSTEMS = "bucket", "PostgreSQL", "Kafka"
OWN_P50 = "own client, p50 ms"
WAL_STEPS = {
    "its PUT or INSERT, mean ms": "highwater_wal_put_seconds",
    "its etcd read, mean ms": "highwater_wal_confirmation_seconds",
}

Figures = dict[str, float]


def on_bucket(run: Run) -> list[Row]:
    cluster = Cluster(run)
    put = partial(replace(cluster.bucket, port=cluster.proxies[1].port).request, "PUT", "measured")
    put_latency = clients.time_calls(lambda: put(body=bytes(4 * RECORD_BYTES)), run.seconds(8))
    prepare(cluster)
    figures = measure_highwater(run, cluster) | named("PUT of 4 KiB", put_latency)
    return report(run, BUCKET, figures)


def on_postgres(run: Run) -> list[Row]:
    cluster = PostgresCluster(run)
    prepare(cluster)
    cluster.wait_until_attached()
    before = cluster.detachments()
    figures = measure_highwater(run, cluster)
    figures["times that a broker went back to the bucket"] = cluster.detachments() - before
    return report(run, POSTGRES, figures)


def on_kafka(run: Run) -> list[Row]:
    servers, pids = start_kafka_nodes(run.stack, run.new_directory("kafka"))
    create_topics(servers)
    warm_up(run, servers, pids)
    before = compiler_seconds(pids)
    figures = measure_own_client(run, servers) | measure_other_clients(run, servers)
    figures["CPU time of the JIT compilers meanwhile, s"] = compiler_seconds(pids) - before
    return report(run, KAFKA, figures)


def of_keyed_records(run: Run) -> list[Row]:
    """Keys spread the records over all partitions, and librdkafka sends a request for each."""
    cluster = Cluster(run)
    clients.create_topic(cluster.servers, TOPIC, KEYED_PARTITIONS)
    cluster.wait_until_settled()
    producer = Rdkafka(cluster.servers, TOPIC)
    producer.send(range(KEYED_PARTITIONS), KEYED_PER_SECOND, run.seconds(30), SMALL_RECORD_BYTES)
    name = f"librdkafka, {KEYED_PER_SECOND} records/s to {KEYED_PARTITIONS} partitions"
    return [(figure, f"{value:.1f}") for figure, value in named(name, producer.finish()).items()]


def create_topics(servers: str) -> None:
    clients.create_topic(servers)
    clients.create_topic(servers, WIDE_TOPIC, WIDE_PARTITIONS)


def prepare(cluster: Cluster) -> None:
    """The first records let the interval of the WAL adapt to its store."""
    create_topics(cluster.servers)
    cluster.wait_until_settled()
    rate = f"--throughput={RECORDS_PER_SECOND}"
    clients.produce_with_own_client(cluster.servers, RECORDS_PER_SECOND, rate)


def warm_up(run: Run, servers: str, pids: Sequence[int]) -> None:
    """The JIT compiles what is called often, so each request has few records."""
    deadline = time.monotonic() + run.seconds(WARM_UP_SECONDS_MAX)
    share = 1.0
    while share > WARM_COMPILER_SHARE and time.monotonic() < deadline:
        began = time.monotonic()
        before = compiler_seconds(pids)
        clients.produce_with_own_client(servers, 2000 * run.seconds(5), "--batch-size=1")
        clients.idempotent_rate(servers, WIDE_TOPIC, WIDE_PARTITIONS, run.seconds(3))
        clients.transaction_latency(servers, run.seconds(3))
        share = (compiler_seconds(pids) - before) / (time.monotonic() - began)
        progress(f"warming up: the JIT compilers took {share:.0%} of a core")


def measure_highwater(run: Run, cluster: Cluster) -> Figures:
    with wal_steps(cluster) as steps:
        figures = measure_own_client(run, cluster.servers)
    figures |= steps
    figures["its p50 / (PUT or INSERT + etcd read)"] = figures[OWN_P50] / sum(steps.values())
    return figures | measure_other_clients(run, cluster.servers)


@contextmanager
def wal_steps(cluster: Cluster) -> Iterator[Figures]:
    """On exit the figures have the brokers' mean time for each step of an acknowledgement."""

    def totals(suffix: str) -> Figures:
        return {name: sum(cluster.metrics(metric + suffix)) for name, metric in WAL_STEPS.items()}

    steps: Figures = {}
    seconds = totals("_sum")
    counts = totals("_count")
    yield steps
    later_counts = totals("_count")
    for name, later in totals("_sum").items():
        steps[name] = 1000 * (later - seconds[name]) / (later_counts[name] - counts[name])


def measure_own_client(run: Run, servers: str) -> Figures:
    records = RECORDS_PER_SECOND * run.seconds(LATENCY_SECONDS)
    rate = f"--throughput={RECORDS_PER_SECOND}"
    return named("own client", clients.produce_with_own_client(servers, records, rate))


def measure_other_clients(run: Run, servers: str) -> Figures:
    """The loads that leave background work come last."""
    seconds = run.seconds(LATENCY_SECONDS)
    producer = Rdkafka(servers, TOPIC)
    producer.send([-1], RECORDS_PER_SECOND, seconds)
    figures = named("librdkafka", producer.finish())
    figures |= named("Java", clients.produce_with_java(servers, RECORDS_PER_SECOND, seconds))
    transaction = clients.transaction_latency(servers, run.seconds(RATE_SECONDS + 2))
    figures |= {"transaction, p50 ms": transaction.p50, "transactions/s": 1000 / transaction.mean}
    for in_flight in RECORDS_IN_FLIGHT:
        name = f"idempotent, {WIDE_PARTITIONS} partitions, {in_flight:,} in flight, records/s"
        seconds = run.seconds(RATE_SECONDS)
        figures[name] = clients.idempotent_rate(servers, WIDE_TOPIC, in_flight, seconds)
    return figures


def named(name: str, latency: Latency) -> Figures:
    return {f"{name}, {statistic} ms": value for statistic, value in latency._asdict().items()}


def report(run: Run, system: str, figures: Figures) -> list[Row]:
    """Records the figures, and returns them beside those that the other systems have recorded."""
    recorded = json.loads(run.figures.read_text()) if run.figures.exists() else {}
    recorded[system] = figures
    run.figures.write_text(json.dumps(recorded, indent=1))
    columns: dict[str, Figures] = {name: recorded[name] for name in SYSTEMS if name in recorded}
    names = dict.fromkeys(name for column in columns.values() for name in column)
    for other in BUCKET, KAFKA:
        if POSTGRES in columns and other in columns:
            columns[f"{POSTGRES} / {other}"] = ratios(columns[POSTGRES], columns[other])
    rows: list[Row] = [(f"latencies at {RECORDS_PER_SECOND} records/s", *columns)]
    for name in names:
        cells = (f"{column[name]:,.2f}" if name in column else "" for column in columns.values())
        rows.append((name, *cells))
    return rows


def ratios(dividends: Figures, divisors: Figures) -> Figures:
    return {name: value / divisors[name] for name, value in dividends.items() if divisors.get(name)}
