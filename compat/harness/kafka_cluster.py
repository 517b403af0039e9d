"""Several Apache Kafka brokers, with the interface of a Highwater cluster.

One more node is the KRaft controller, in the place of etcd. Tests stop any number of brokers, so
a quorum among the brokers would be lost.
"""

import shutil
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import cached_property
from pathlib import Path

from . import wire
from .brokers import Broker, Kafka
from .cluster import BROKERS, Cluster
from .secured import listeners
from .stores import unused_port

CONTROLLER_ID = 3000
"""As in Kafka's test kit."""
INTERNAL_TOPICS = ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")


class KafkaBroker(Kafka):
    QUORUM = []

    def role_settings(self) -> list[str]:
        return ["process.roles=broker", *listeners(self.addresses)]


class KafkaController(Kafka):
    def role_settings(self) -> list[str]:
        return [
            "process.roles=controller",
            f"controller.quorum.bootstrap.servers={self.address}",
            f"listeners=CONTROLLER://{self.address}",
            f"advertised.listeners=CONTROLLER://{self.address}",
            "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
        ]


class KafkaCluster(Cluster):
    @cached_property
    def quorum(self) -> KafkaController:
        work = self.work / "controller"
        work.mkdir()
        settings = [*self.suite_settings, f"node.id={CONTROLLER_ID}"]
        controller = KafkaController(work, settings, unused_port())
        self.stack.callback(controller.stop)
        return controller

    def location(self) -> list[str]:
        return [f"controller.quorum.bootstrap.servers={self.quorum.address}"]

    def create_member(self, node: int, work: Path) -> Broker:
        settings = [*self.suite_settings, *self.location(), f"node.id={node}"]
        return KafkaBroker(work, settings, unused_port(), self.protocols)

    def configure(self, common: Sequence[str], per_broker: Sequence[Sequence[str]]) -> None:
        """Internal topics are replicated, since those of Highwater survive a broker too."""
        super().configure(common, per_broker)
        factor = min(BROKERS, len(per_broker))
        defaults = [f"{topic}.replication.factor={factor}" for topic in INTERNAL_TOPICS]
        if self.quorum.process:
            self.quorum.kill()
        self.quorum.settings = [*self.suite_settings, *common, f"node.id={CONTROLLER_ID}"]
        for node in (self.quorum, *self.members):
            node.settings = [*defaults, *node.settings]
            shutil.rmtree(node.work / "data")
            node.format()

    def launch(self, members: Sequence[Broker]) -> None:
        """A broker keeps its disk. It does not accept connections before the controller runs."""
        nodes = members if self.quorum.process else [self.quorum, *members]
        with ThreadPoolExecutor() as threads:
            list(threads.map(lambda node: node.start(), nodes))

    def controller_named_by(self, member: Broker, running: Mapping[int, Broker]) -> int | None:
        """The lowest id stands in, since Kafka names a random broker. Partitions may be offline."""
        try:
            brokers = wire.metadata(member.address).brokers
        except OSError:
            return None
        return min(running) if set(brokers) == set(running) else None
