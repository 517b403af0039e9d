"""The producers of the measurements: Highwater's own, librdkafka and Java."""

import itertools
import re
import statistics
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import closing
from functools import partial
from typing import NamedTuple

from comparison.perf_tools import tool
from confluent_kafka import (  # type: ignore[import-not-found]
    Consumer,
    KafkaError,
    Message,
    Producer,
    TopicPartition,
)
from harness import tools, wire
from harness.expect import TIMEOUT_SECONDS, expect

TOPIC, PARTITIONS = "measured", 12
RECORD_BYTES, SMALL_RECORD_BYTES = 1024, 100
OWN_PRODUCERS = 32
LOAD_SECONDS_MAX = 1800
SUMMARY = re.compile(r"([\d.]+) ms avg latency, .* (\d+) ms 50th, \d+ ms 95th, (\d+) ms 99th")


class Latency(NamedTuple):
    """In milliseconds. Highwater's client and Java's round their percentiles down to whole ones."""

    p50: float
    p99: float
    mean: float

    @staticmethod
    def of(samples_ms: Sequence[float]) -> Latency:
        cuts = statistics.quantiles(samples_ms, n=100, method="inclusive")
        return Latency(cuts[49], cuts[98], statistics.fmean(samples_ms))

    @staticmethod
    def parse(output: str) -> Latency:
        """Reads the last summary of a perf test."""
        mean, p50, p99 = SUMMARY.findall(output)[-1]
        return Latency(int(p50), int(p99), float(mean))


def create_topic(servers: str, topic: str = TOPIC, partitions: int = PARTITIONS) -> None:
    options = [f"--partitions={partitions}", "--replication-factor=3", f"--broker={servers}"]
    tools.run([tools.highwater_binary(), "topic", "create", topic, *options])


def produce_with_own_client(servers: str, records: int, *more: str) -> Latency:
    command = [tools.highwater_binary(), "bench", "produce", TOPIC, f"--broker={servers}"]
    command += [f"--records={records}", f"--record-size={RECORD_BYTES}"]
    command += [f"--producers={OWN_PRODUCERS}", *more]
    return Latency.parse(tools.run(command, timeout=LOAD_SECONDS_MAX, text=True).stdout)


def produce_with_java(servers: str, per_second: int, seconds: int) -> Latency:
    """Uses the default settings. The JVM first warms up for as long as it is then measured."""
    records = per_second * seconds
    options = [f"--bootstrap-server={servers}", f"--topic={TOPIC}", f"--throughput={per_second}"]
    options += [f"--num-records={2 * records}", f"--warmup-records={records}"]
    output = tool("ProducerPerformance", *options, f"--record-size={RECORD_BYTES}")
    expect(f"\n{records} steady state records sent" in output, f"records are missing: {output}")
    return Latency.parse(output)


class Acknowledgement(NamedTuple):
    partition: int
    received_at: float
    latency_ms: float


class Rdkafka:
    """A producer with default settings but for `config`, connected to every leader of `topic`."""

    def __init__(self, servers: str, topic: str, config: Mapping[str, object] = {}) -> None:
        self.topic = topic
        self.acknowledgements: list[Acknowledgement] = []
        self.errors: list[KafkaError] = []
        common = {"bootstrap.servers": servers, "log_level": 2, "error_cb": self.errors.append}
        self.producer = Producer({**common, **config})
        metadata = self.producer.list_topics(topic, TIMEOUT_SECONDS)
        self.partitions = len(metadata.topics[topic].partitions)
        for index in range(self.partitions):
            self.producer.produce(topic, b"", partition=index)
        expect(self.producer.flush(TIMEOUT_SECONDS) == 0, f"{topic} acknowledges nothing")

    def send(
        self, partitions: Iterable[int], per_second: int, seconds: float, size: int = RECORD_BYTES
    ) -> None:
        """Sends to `partitions` in turn, whatever the responses; -1 is the client's own choice."""
        began = time.monotonic()
        for number, index in zip(range(int(per_second * seconds)), itertools.cycle(partitions)):
            self.producer.produce(self.topic, bytes(size), partition=index, on_delivery=self.record)
            while (wait := began + (number + 1) / per_second - time.monotonic()) > 0:
                self.producer.poll(0)
                time.sleep(min(wait, 0.001))

    def record(self, error: KafkaError | None, message: Message) -> None:
        if error:
            self.errors.append(error)
            return
        received = Acknowledgement(message.partition(), time.monotonic(), message.latency() * 1000)
        self.acknowledgements.append(received)

    def flush(self) -> None:
        expect(self.producer.flush(TIMEOUT_SECONDS) == 0, "not all records were acknowledged")

    def finish(self) -> Latency:
        self.flush()
        expect(not self.errors, f"the producer has failed: {self.errors[:3]}")
        return Latency.of([received.latency_ms for received in self.acknowledgements])


def idempotent_rate(servers: str, topic: str, in_flight: int, seconds: int) -> float:
    """Returns the small records per second that one producer spreads over all partitions.

    `in_flight` bounds its unacknowledged records, and so the size of its batches.
    """
    config = {"enable.idempotence": True, "queue.buffering.max.messages": in_flight}
    client = Rdkafka(servers, topic, config | {"delivery.report.only.error": True})
    produce = partial(client.producer.produce, topic, bytes(SMALL_RECORD_BYTES))
    began = time.monotonic()
    sent = 0
    while time.monotonic() < began + seconds:
        try:
            produce(partition=sent % client.partitions, on_delivery=client.record)
            sent += 1
        except BufferError:
            client.producer.poll(0.001)
    client.flush()
    expect(not client.errors, f"the producer has failed: {client.errors[:3]}")
    return sent / (time.monotonic() - began)


def transaction_latency(servers: str, seconds: int) -> Latency:
    """Each transaction follows the last, and has a record on each broker and one offset."""
    config = {"bootstrap.servers": servers, "log_level": 2}
    producer = Producer(config | {"transactional.id": "measured", "linger.ms": 0})
    producer.init_transactions(TIMEOUT_SECONDS)
    indexes = one_partition_per_broker(servers)
    with closing(Consumer(config | {"group.id": "measured"})) as consumer:
        group = consumer.consumer_group_metadata()

    def transact() -> None:
        producer.begin_transaction()
        for index in indexes:
            producer.produce(TOPIC, bytes(RECORD_BYTES), partition=index)
        producer.send_offsets_to_transaction([TopicPartition(TOPIC, 0, 1)], group, TIMEOUT_SECONDS)
        producer.commit_transaction(TIMEOUT_SECONDS)

    return time_calls(transact, seconds)


def one_partition_per_broker(servers: str) -> list[int]:
    metadata = wire.metadata(servers.split(",")[0])
    partitions = metadata.partitions.items()
    indexes = {state.leader: index for (topic, index), state in partitions if topic == TOPIC}
    expect(indexes.keys() == metadata.brokers.keys(), "the topic is not spread over all brokers")
    return list(indexes.values())


def time_calls(action: Callable[[], object], seconds: int) -> Latency:
    """The calls follow each other, after one to warm up."""
    action()
    durations_ms: list[float] = []
    while sum(durations_ms) < seconds * 1000 or len(durations_ms) < 2:
        began = time.monotonic()
        action()
        durations_ms.append((time.monotonic() - began) * 1000)
    return Latency.of(durations_ms)
