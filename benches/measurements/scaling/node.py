"""The broker of one case, with its connections and its CPU clock."""

import contextlib
import tempfile
import time
import uuid
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from harness.brokers import Highwater
from harness.expect import wait_until
from harness.session import Session
from harness.tools import spare_port

from ..gateway import Gateway

Costs = dict[str, float]
"""By the name of the cost, which includes its unit."""

IDLE_CHECK_SECONDS = 0.1
IDLE_CPU_SECONDS_MAX = 0.002
SETTINGS = [
    # Syncs add a cost that is the same at every size, and would hide the growth.
    "highwater.durability=os",
    # Members send no heartbeats while a case runs.
    "group.share.session.timeout.ms=3600000",
    "group.share.max.session.timeout.ms=3600000",
    "group.streams.session.timeout.ms=3600000",
    "group.streams.max.session.timeout.ms=3600000",
    "group.share.max.share.sessions=1000000",
    "group.share.assignment.interval.ms=0",
]


@dataclass(frozen=True)
class Node:
    broker: Highwater
    gateway: Gateway
    session: Session

    def create_topic(
        self, name: str, partitions: int = 1, configs: Mapping[str, str] | None = None
    ) -> uuid.UUID:
        topic = {
            "Name": name,
            "NumPartitions": partitions,
            "ReplicationFactor": 1,
            "Configs": [{"Name": key, "Value": value} for key, value in (configs or {}).items()],
        }
        response = self.session.checked("CreateTopics", 7, Topics=[topic], timeoutMs=60_000)
        topic_id: uuid.UUID = response["Topics"][0]["TopicId"]
        return topic_id

    def produce(
        self, topic: str, partition: int, batch: bytes, transactional_id: str | None = None
    ) -> None:
        topics = [{"Name": topic, "PartitionData": [{"Index": partition, "Records": batch}]}]
        self.session.checked(
            "Produce",
            9,
            TransactionalId=transactional_id,
            Acks=-1,
            TimeoutMs=60_000,
            TopicData=topics,
        )

    def command(self, *arguments: str) -> list[str]:
        """Returns a command line of the CLI that addresses this broker."""
        return [str(self.broker.binary), *arguments, "-b", self.broker.address]

    def micros_each(self, count: int, operation: Callable[[int], object]) -> float:
        """Returns the mean CPU time of `operation`, which gets the numbers below `count`."""

        def run_all() -> None:
            for number in range(count):
                operation(number)
            self.wait_until_idle()

        self.wait_until_idle()
        return self.gateway.cpu_seconds(run_all) * 1e6 / count

    def wait_until_idle(self) -> None:
        def is_idle() -> bool:
            used = self.gateway.cpu_seconds(lambda: time.sleep(IDLE_CHECK_SECONDS))
            return used < IDLE_CPU_SECONDS_MAX

        wait_until("the broker is idle", is_idle, interval=0)


@contextlib.contextmanager
def running_node() -> Iterator[Node]:
    with tempfile.TemporaryDirectory(prefix="highwater-scaling-") as work:
        broker = Highwater(Path(work), SETTINGS, None)
        gateway = Gateway(broker, f"127.0.0.1:{spare_port(broker.port)}")
        broker.settings.append(f"highwater.gateway.listen={gateway.address}")
        try:
            broker.start()
            with Session(broker.address) as session:
                yield Node(broker, gateway, session)
        finally:
            broker.stop()
