"""One broker of Apache Kafka 2.8 with its ZooKeeper, both from Kafka's jars."""

import os
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

from . import wire
from .brokers import Broker, Kafka
from .secured import listeners
from .servers import launch, wait_until_listening
from .stores import unused_port
from .tools import kafka_libraries

VERSION = "2.8.2"
SETTINGS = [
    "broker.id=0",
    "offsets.topic.replication.factor=1",
    "transaction.state.log.replication.factor=1",
    "transaction.state.log.min.isr=1",
]


class ZooKeeperKafka(Broker):
    """ZooKeeper starts at once, and is killed when `stack` closes."""

    def __init__(self, stack: ExitStack, work: Path, settings: Sequence[str]) -> None:
        work.mkdir()
        super().__init__(work, settings, unused_port())
        self.zookeeper_port = unused_port()
        file = work / "zookeeper.properties"
        file.write_text(
            f"dataDir={work}/zookeeper\nadmin.enableServer=false\n"
            f"clientPortAddress=127.0.0.1\nclientPort={self.zookeeper_port}\n"
        )
        command = [*Kafka.JAVA, "org.apache.zookeeper.server.ZooKeeperServerMain", str(file)]
        log = work / "zookeeper.log"
        zookeeper = launch(stack, command, work, log, self.environment())
        wait_until_listening(zookeeper, self.zookeeper_port, log)

    def command(self) -> list[str]:
        own = [f"log.dirs={self.work}/data", f"zookeeper.connect=127.0.0.1:{self.zookeeper_port}"]
        file = self.work / "server.properties"
        file.write_text("\n".join([*SETTINGS, *listeners(self.addresses), *own, *self.settings]))
        return [*Kafka.JAVA, "kafka.Kafka", str(file)]

    def answers(self) -> bool:
        """It accepts connections before its controller has told it of any broker."""
        with suppress(OSError):
            return bool(wire.metadata(self.address).brokers)
        return False

    def environment(self) -> dict[str, str]:
        return {**os.environ, "CLASSPATH": f"{kafka_libraries(VERSION)}/*"}
