"""Clients that run through all faults and check what they see."""

import threading
from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from typing import Any

from confluent_kafka import (  # type: ignore[import-not-found]
    Consumer,
    KafkaException,
    TopicPartition,
)
from tiered.expect import POLL_SECONDS, Tasks, expect
from tiered.workload import CLIENT, Topic, TransactionalTopic, Writer

# The successor has another address, which a client finds by returning to its bootstrap servers.
# The timeouts make it notice a frozen broker in seconds instead of a minute.
FAILOVER = {
    "metadata.recovery.strategy": "rebootstrap",
    "socket.timeout.ms": 5_000,
    "log_level": 0,
}
RECORDS_PER_ROUND = TransactionalTopic.TRANSACTION_RECORDS
ROUND_SECONDS = 0.3


class Clients:
    """For each topic a producer, and for the first one a consumer that commits its offsets."""

    def __init__(self, servers: str, topics: list[Topic], tasks: Tasks) -> None:
        self.servers, self.topics, self.tasks = servers, topics, tasks
        self.writers = [Writer(servers, topic, tasks, FAILOVER) for topic in topics]
        self.committed = 0
        self.stopped = threading.Event()
        for writer in self.writers:
            tasks.start(self.writing(writer))
        tasks.start(self.follow)

    def progress(self) -> list[int]:
        """Raises the failure of any client."""
        self.tasks.are_done()
        return [*(writer.acknowledged for writer in self.writers), self.committed]

    def written(self) -> list[Topic]:
        return [replace(writer.topic, records=writer.sent) for writer in self.writers]

    def writing(self, writer: Writer) -> Callable[[], None]:
        def write() -> None:
            while not self.stopped.wait(ROUND_SECONDS):
                writer.write(writer.sent + RECORDS_PER_ROUND)

        return write

    def follow(self) -> None:
        """Requires each record once, at its offset, and that no offset ever goes back."""
        topic, position = self.topics[0], 0
        config = CLIENT | FAILOVER
        config |= {"bootstrap.servers": self.servers, "group.id": "follower"}
        config |= {"enable.auto.commit": False, "auto.offset.reset": "error"}
        with closing(Consumer(config)) as consumer:
            consumer.assign([TopicPartition(topic.name, 0, 0)])
            while not self.stopped.is_set():
                self.tasks.check_cancelled()
                for message in consumer.consume(1_000, POLL_SECONDS):
                    expect(not message.error(), f"the consumer got {message.error()}")
                    found = message.offset(), message.value() == topic.value(position)
                    expect(found == (position, True), f"expected record {position}, got {found}")
                    position += 1
                if position > self.committed:
                    self.check_and_commit(consumer, position)

    def check_and_commit(self, consumer: Any, position: int) -> None:
        """A request that fails proves nothing, and is made again with the next records."""
        partition = TopicPartition(self.topics[0].name, 0, position)
        try:
            _, end = consumer.get_watermark_offsets(partition, timeout=2) or (0, position)
            expect(end >= position, f"the log ends at {end}, after {position} were read")
            [stored] = consumer.committed([partition], timeout=2)
            is_current = stored.error or max(stored.offset, 0) >= self.committed
            expect(is_current, f"the offset {self.committed} went back to {stored.offset}")
            consumer.commit(offsets=[partition], asynchronous=False)
        except KafkaException:
            return
        self.committed = position
