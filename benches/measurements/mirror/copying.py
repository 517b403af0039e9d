"""Measures a copier from outside: how fast it catches up, and how far it lags under load."""

import multiprocessing
import signal
import time
from contextlib import closing, suppress
from functools import partial

from comparison.others import TICKS, process_ticks
from confluent_kafka import Consumer, TopicPartition  # type: ignore[import-not-found]
from harness import wire
from harness.expect import TIMEOUT_SECONDS, Failed, expect, wait_until

from ..cluster.clients import PARTITIONS, RECORD_BYTES, Latency, Rdkafka

BACKLOG = "backlog"
UNMEASURED_SHARE = 0.25
"""Of the backlog, and of the time under load."""
STALL_SECONDS = 120
"""Longer than a response of 12 MiB takes over the slowest link."""


class Stalled(Failed):
    """The copier has stored no record for STALL_SECONDS."""


def catch_up(address: str, pids: list[int], topic: str, records: int) -> tuple[float, float]:
    """Returns the MB per second, and the CPU seconds per GB."""
    partitions = [(topic, index) for index in range(PARTITIONS)]

    def reach(count: float) -> tuple[int, float, float]:
        copied = await_records(address, partitions, count, interval=0.05)
        return copied, time.monotonic(), sum(process_ticks(pid)[0] for pid in pids) / TICKS

    before = reach(records * UNMEASURED_SHARE)
    after = reach(records)
    copied, seconds, cpu = (late - early for early, late in zip(before, after, strict=True))
    expect(copied, "the backlog is too small to be measured")
    megabytes = copied * RECORD_BYTES / 1e6
    return megabytes / seconds, cpu / megabytes * 1000


def await_records(
    address: str, partitions: list[wire.Partition], count: float, interval: float
) -> int:
    """Returns how many records the partitions have, once that is at least `count`."""
    copied = 0

    def has_reached() -> bool:
        nonlocal copied
        # A broker that is creating partitions may not respond in time.
        with suppress(TimeoutError):
            copied = sum(wire.list_offsets(address, partitions, wire.LATEST).values())
        return copied >= count

    what = f"{address} has {count:.0f} records"
    wait_until(
        what, has_reached, lambda: copied, seconds=STALL_SECONDS, interval=interval, error=Stalled
    )
    return copied


def measure_lag(
    source: str, destination: str, topic: str, bytes_per_second: int, seconds: int
) -> tuple[float, Latency]:
    """Also returns the acknowledged MB per second. A producer that falls behind sees its
    acknowledgements late, and so understates the lag."""
    per_second = bytes_per_second // RECORD_BYTES
    records = per_second * seconds
    # The consumer has its own process, so that it does not wait for the producer's interpreter.
    restore_sigterm = partial(signal.signal, signal.SIGTERM, signal.SIG_DFL)
    with multiprocessing.get_context("fork").Pool(1, restore_sigterm) as pool:
        producer = Rdkafka(source, topic)
        await_records(destination, [(topic, it) for it in range(PARTITIONS)], PARTITIONS, 0.05)
        receiving = pool.apply_async(receive, (destination, topic, records))
        # The client's sticky partitioner needs far fewer requests than a round robin.
        producer.send([-1], per_second, seconds)
        producer.finish()
        arrivals = list(map(iter, receiving.get(TIMEOUT_SECONDS)))
    # In each partition, records arrive in the order of their acknowledgements.
    acknowledged = producer.acknowledgements
    lags_ms = [(next(arrivals[it.partition]) - it.received_at) * 1000 for it in acknowledged]
    first = int(records * UNMEASURED_SHARE)
    elapsed = acknowledged[-1].received_at - acknowledged[first].received_at
    return (records - first) * RECORD_BYTES / 1e6 / elapsed, Latency.of(lags_ms[first:])


def receive(address: str, topic: str, records: int) -> list[list[float]]:
    """Returns the times of arrival by partition, without the first record of `Rdkafka`."""
    arrivals: list[list[float]] = [[] for _ in range(PARTITIONS)]
    config = {"bootstrap.servers": address, "group.id": "lag", "enable.auto.commit": False}
    with closing(Consumer(config)) as consumer:
        consumer.assign([TopicPartition(topic, index, 1) for index in range(PARTITIONS)])
        for _ in range(records):
            message = consumer.poll(TIMEOUT_SECONDS)
            expect(message is not None and not message.error(), f"cannot read {topic}")
            arrivals[message.partition()].append(time.monotonic())
    return arrivals
