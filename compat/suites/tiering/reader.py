"""Reads topics back and compares them with what was written."""

from collections.abc import Generator
from contextlib import closing
from typing import Any

from confluent_kafka import Consumer, KafkaError, TopicPartition  # type: ignore[import-not-found]
from harness.expect import POLL_SECONDS, Failed, Tasks, expect

from .node import Node
from .workload import CLIENT, KIB, MIB, CompactedTopic, Topic


class Reader:
    """A `read_committed` consumer of one topic."""

    def __init__(self, node: Node, topic: Topic, tasks: Tasks, check_crcs: bool = True) -> None:
        self.node, self.topic, self.tasks, self.check_crcs = node, topic, tasks, check_crcs
        self.received = 0

    def messages(self, partition: int, offset: int = 0) -> Generator[Any]:
        """Yields the records up to the end of the partition."""
        config = CLIENT | {
            "bootstrap.servers": self.node.address,
            "group.id": "unused",
            "enable.auto.commit": False,
            "auto.offset.reset": "error",
            "isolation.level": "read_committed",
            "enable.partition.eof": True,
            "check.crcs": self.check_crcs,
            "max.partition.fetch.bytes": 4 * MIB,
            "queued.max.messages.kbytes": 16 * KIB,
            "fetch.queue.backoff.ms": 1,
            "fetch.error.backoff.ms": 100,
            "fetch.wait.max.ms": 50,
        }
        with closing(Consumer(config)) as consumer:
            consumer.assign([TopicPartition(self.topic.name, partition, offset)])
            while True:
                self.tasks.check_cancelled()
                if (message := consumer.poll(POLL_SECONDS)) is None:
                    continue
                if error := message.error():
                    if error.code() == KafkaError._PARTITION_EOF:
                        return
                    raise Failed(f"{self.topic.name}-{partition}: {error}")
                self.received += 1
                yield message

    def verify(self) -> None:
        for partition in range(self.topic.partitions):
            numbers = range(partition, self.topic.records, self.topic.partitions)
            if isinstance(self.topic, CompactedTopic):
                self.verify_compacted(partition, numbers)
            else:
                self.verify_complete(partition, numbers)

    def verify_complete(self, partition: int, numbers: range) -> None:
        """Requires exactly the committed records, in order."""
        committed = filter(self.topic.is_committed, numbers)
        for message in self.messages(partition):
            self.compare(message, next(committed, None))
        missing = next(committed, None)
        expect(missing is None, f"{self.topic.name}-{partition} ends before record {missing}")

    def verify_compacted(self, partition: int, numbers: range) -> None:
        """Requires the last record of each key, and every record at its original offset."""
        name = f"{self.topic.name}-{partition}"
        missing = set({self.topic.key(number): number for number in numbers}.values())
        previous = -1
        for message in self.messages(partition):
            offset = message.offset()
            expect(previous < offset < len(numbers), f"{name}: offset {offset} follows {previous}")
            self.compare(message, numbers[offset])
            missing.discard(numbers[offset])
            previous = offset
        expect(not missing, f"{name} lacks the last records of keys: {sorted(missing)[:20]}")

    def compare(self, message: Any, number: int | None) -> None:
        topic, key, value = self.topic, message.key(), message.value()
        if number is None or (key, value) != (topic.key(number), topic.value(number)):
            raise Failed(
                f"{topic.name}-{message.partition()} at offset {message.offset()}: expected record "
                f"{number}, found key {key!r} and value {value and value[:32]!r}"
            )

    def await_compaction(self) -> None:
        """Returns when no partition has its second record, whose key is soon overwritten."""
        for partition in range(self.topic.partitions):
            while self.first_offset_from(partition, 1) == 1:
                self.tasks.cancelled.wait(POLL_SECONDS)

    def first_offset_from(self, partition: int, offset: int) -> int:
        with closing(self.messages(partition, offset)) as messages:
            return int(next(messages).offset())
