"""Measures the cost of tiering. The broker uses the store directly, without the proxy."""

import re
import statistics
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

from confluent_kafka import Producer  # type: ignore[import-not-found]

from .expect import TIMEOUT_SECONDS, Tasks, expect, wait_until
from .node import TIERED, Node
from .reader import Reader
from .s3 import Bucket
from .workload import CLIENT, KIB, MIB, NOISE, RECORD_BYTES, Topic, write_all

SEGMENT_BYTES = 32 * MIB
RECORDS_PER_SECOND, LATENCY_RECORD_BYTES, LATENCY_SECONDS = 1000, 10 * KIB, 20
BLOCK_BYTES, PARALLEL_GETS = 4 * MIB, 8
FEW_SEGMENTS, MANY_SEGMENTS = 500, 10_000


def run(bucket: Bucket, work: Path, total_bytes: int) -> None:
    measurements: dict[str, Callable[[Node], str]] = {
        "latency": produce_latency,
        "catch-up": lambda node: catch_up(node, bucket, total_bytes),
        "memory": lambda node: memory(node, bucket),
    }
    for prefix, measure in measurements.items():
        node = Node(work / prefix, bucket.url(prefix), bucket.port)
        with node.running():
            print(measure(node), flush=True)


def produce_latency(node: Node) -> str:
    p99 = {}
    for topic, configs in ("untiered", {}), ("tiered", TIERED):
        node.create_topic(topic, configs | {"segment.bytes": SEGMENT_BYTES})
        count = RECORDS_PER_SECOND * LATENCY_SECONDS
        latencies = produce(node, topic, count, LATENCY_RECORD_BYTES, RECORDS_PER_SECOND)
        # The first second includes connecting.
        p99[topic] = statistics.quantiles(latencies[RECORDS_PER_SECOND:], n=100)[-1] * 1000
    expect(node.metric("store_uploaded_bytes_total"), "nothing was uploaded")
    return (
        f"produce p99 at {RECORDS_PER_SECOND * LATENCY_RECORD_BYTES / 1e6:.0f} MB/s: "
        f"{p99['tiered']:.1f} ms tiered / {p99['untiered']:.1f} ms untiered "
        f"= {p99['tiered'] / p99['untiered']:.2f}"
    )


def catch_up(node: Node, bucket: Bucket, total_bytes: int) -> str:
    topic = Topic("history", 1, SEGMENT_BYTES, total_bytes // RECORD_BYTES)
    node.create_topic(topic.name, TIERED | {"segment.bytes": SEGMENT_BYTES})
    write_all(node, topic)
    restart_when_offloaded(node, topic.name)

    objects = bucket.sizes("catch-up/log/")
    blocks = [(key, at) for key, size in objects.items() for at in range(0, size, BLOCK_BYTES)]

    def download(block: tuple[str, int]) -> int:
        return len(bucket.read(*block, BLOCK_BYTES))

    with ThreadPoolExecutor(PARALLEL_GETS) as pool:
        # The first pass warms the store's own caches for both measurements.
        sum(pool.map(download, blocks))
        began = time.monotonic()
        direct = sum(pool.map(download, blocks)) / (time.monotonic() - began) / 1e6

    remote_records = int(node.metric("tier_remote_bytes")) // RECORD_BYTES
    times = [time.monotonic()]
    with closing(Tasks()) as tasks:
        reader = Reader(node, topic, tasks, check_crcs=False)
        tasks.start(lambda: times.extend(time.monotonic() for _ in reader.messages(0)))
        wait_until("the topic is read", tasks.are_done, lambda: reader.received)
    fetched = remote_records * RECORD_BYTES / (times[remote_records] - times[0]) / 1e6
    return (
        f"catch-up from a cold cache: {fetched:.0f} MB/s / {direct:.0f} MB/s with "
        f"{PARALLEL_GETS} parallel ranged GETs = {fetched / direct:.2f}"
    )


def memory(node: Node, bucket: Bucket) -> str:
    """Compares two restarts, so that the buffers of uploads do not count."""
    node.create_topic("tiny", TIERED | {"internal.segment.bytes": KIB})
    samples = []
    for count in FEW_SEGMENTS, MANY_SEGMENTS:
        # In rounds, so that no record waits for longer than the timeout.
        for _ in range(count // FEW_SEGMENTS):
            produce(node, "tiny", FEW_SEGMENTS, 600, per_second=1e6, batch_records=1)
        restart_when_offloaded(node, "tiny")
        status = Path(f"/proc/{node.check_alive().pid}/status").read_text()
        resident = int(re.findall(r"RssAnon:\s+(\d+) kB", status)[0]) * KIB
        samples.append((resident, len(bucket.sizes("memory/log/"))))
    resident, segments = (after - before for before, after in zip(*samples, strict=True))
    return (
        f"resident memory: {resident // KIB} KiB / {segments} remote segments "
        f"= {resident / segments:.0f} bytes each"
    )


def produce(
    node: Node, topic: str, count: int, size: int, per_second: float, batch_records: int = 10_000
) -> list[float]:
    """Returns the seconds until each record was acknowledged."""
    config = {"bootstrap.servers": node.address, "linger.ms": 0, "socket.nagle.disable": True}
    producer = Producer(CLIENT | config | {"batch.num.messages": batch_records})
    latencies, value = [], bytes(NOISE[:size])

    def record_latency(error: object, message: Any) -> None:
        expect(error is None, f"{topic}: a record was not delivered: {error}")
        latencies.append(message.latency())

    began = time.monotonic()
    for number in range(count):
        time.sleep(max(0, began + number / per_second - time.monotonic()))
        producer.produce(topic, value, on_delivery=record_latency)
        producer.poll(0)
    expect(producer.flush(TIMEOUT_SECONDS) == 0, f"{topic}: timed out waiting for the broker")
    return latencies


def restart_when_offloaded(node: Node, topic: str) -> None:
    def local_segments() -> int:
        return len(list(node.data.glob(f"{topic}-0/*.log")))

    wait_until("only the active segment is local", lambda: local_segments() == 1, local_segments)
    node.crash_and_restart()
    wait_until("the log is open", lambda: node.metric("tier_remote_bytes"))
