"""How evenly brokers share shards and traffic, and how much of that traffic crosses racks."""

import random
import statistics
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack, closing
from functools import partial

from confluent_kafka import Consumer  # type: ignore[import-not-found]
from harness.expect import expect, wait_until

from .clients import PARTITIONS, TOPIC, Rdkafka, create_topic
from .servers import COORDINATOR_KEY_TYPES, Cluster, Row, Run

RECORDS_PER_SECOND = 500
SKEWED_PARTITIONS, INTERVAL_SECONDS, INTERVALS = 48, 10, 6
# In the last group, equal shares give rack a half of the partitions, of which it leads a third.
MEMBER_RACKS = "abc", "aabbcc", "aabc"
FAST_HEARTBEATS = [f"group.consumer.{it}heartbeat.interval.ms=200" for it in ("", "min.")]
RACK_METRICS = "highwater_fetch_same_rack_bytes_total", "highwater_fetch_other_rack_bytes_total"


def balance(run: Run) -> list[Row]:
    seconds = run.seconds(INTERVAL_SECONDS)
    cluster = Cluster(run, [f"highwater.cluster.rebalance.interval.ms={seconds * 1000}"])
    create_topic(cluster.servers, TOPIC, SKEWED_PARTITIONS)
    cluster.wait_until_settled()
    rows: list[Row] = [("", "by broker", "busiest", "partitions moved")]
    for topic in COORDINATOR_KEY_TYPES:
        shards = Counter(cluster.leaders(topic).values())
        counts = [shards[node] for node in cluster.members]
        rows.append((f"shards of {topic}", str(counts), f"{max(counts) / sum(counts):.0%}", ""))
    producer = Rdkafka(cluster.servers, TOPIC)
    leaders = cluster.leaders(TOPIC)
    partitions = skewed(leaders, RECORDS_PER_SECOND * seconds)
    appended_bytes = partial(cluster.metrics, "kafka_server_brokertopicmetrics_bytesin_total")
    for interval in range(1, INTERVALS + 1):
        before = appended_bytes()
        producer.send(partitions, RECORDS_PER_SECOND, seconds)
        producer.finish()
        totals = zip(before, appended_bytes(), strict=True)
        sizes = [round((now - then) / 1024) for then, now in totals]
        previous = leaders
        leaders = cluster.leaders(TOPIC)
        moved = len(leaders.items() - previous.items())
        busiest = f"{max(sizes) / statistics.fmean(sizes):.2f} x the mean"
        rows.append((f"KiB appended in interval {interval}", str(sizes), busiest, str(moved)))
    return rows


def skewed(leaders: dict[int, int], records: int) -> list[int]:
    """Returns each record's partition, by Zipf's law. One broker leads the busiest third."""
    ranked = sorted(leaders, key=lambda index: leaders[index])
    weights = [1 / rank for rank in range(1, len(ranked) + 1)]
    return random.Random(0).choices(ranked, weights, k=records)


def racks(run: Run) -> list[Row]:
    """Each KIP-848 group has the default assignor, and is measured once it is stable."""
    cluster = Cluster(run, FAST_HEARTBEATS)
    rows: list[Row] = [("racks of the members", "KiB in the rack", "KiB across racks", "share")]
    for member_racks in MEMBER_RACKS:
        topic = f"read-in-{member_racks}"
        create_topic(cluster.servers, topic)
        cluster.wait_until_settled()
        with ExitStack() as stack:
            members = join(stack, cluster.servers, topic, member_racks)
            same, other = fetch(run, cluster, topic, members)
        sizes = f"{same / 1024:.0f}", f"{other / 1024:.0f}"
        rows.append((" ".join(member_racks), *sizes, f"{other / (same + other):.1%}"))
    return rows


def join(stack: ExitStack, servers: str, topic: str, racks: Sequence[str]) -> list[Consumer]:
    """Each member joins a stable group, so it needs partitions of the earlier ones."""
    config = {"bootstrap.servers": servers, "log_level": 2, "auto.offset.reset": "earliest"}
    config |= {"group.protocol": "consumer", "group.id": topic}
    members: list[Consumer] = []
    for rack in racks:
        members.append(stack.enter_context(closing(Consumer(config | {"client.rack": rack}))))
        members[-1].subscribe([topic])
        wait_until("the members have equal shares", partial(have_equal_shares, members))
    return members


def have_equal_shares(members: Sequence[Consumer]) -> bool:
    poll(members)
    counts = [len(member.assignment()) for member in members]
    return sum(counts) == PARTITIONS and max(counts) - min(counts) <= 1


def fetch(run: Run, cluster: Cluster, topic: str, members: Sequence[Consumer]) -> list[float]:
    """Returns the bytes that stay in their rack, and those that do not."""

    def totals() -> list[float]:
        return [sum(cluster.metrics(name)) for name in RACK_METRICS]

    before = totals()
    producer = Rdkafka(cluster.servers, topic)
    producer.send(range(PARTITIONS), RECORDS_PER_SECOND, run.seconds(3))
    producer.finish()
    unread = len(producer.acknowledgements) + PARTITIONS

    def has_read_all() -> bool:
        nonlocal unread
        unread -= poll(members)
        return unread <= 0

    wait_until("the group has read all records", has_read_all)
    return [now - then for then, now in zip(before, totals(), strict=True)]


def poll(members: Sequence[Consumer]) -> int:
    """Returns the number of records."""
    messages = [message for member in members for message in member.consume(10_000, 0)]
    errors = [message.error() for message in messages if message.error()]
    expect(not errors, f"a consumer has failed: {errors[:3]}")
    return len(messages)
