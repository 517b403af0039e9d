"""Creates the broker or the cluster that `compat/run --broker` names."""

from pathlib import Path
from typing import Any

from .brokers import broker
from .cluster import Cluster
from .kafka_cluster import KafkaCluster
from .suite import Lab
from .tools import free_port

CLUSTER, KAFKA_CLUSTER = "cluster", "kafka-cluster"


class SuiteCluster(Cluster):
    """Gives clients only the address of broker 0, because some of their programs take no list."""

    def __init__(self, lab: Lab, work: Path, settings: Any, protocols: Any = ()) -> None:
        super().__init__(lab.stack, work, settings, protocols)
        self.port = free_port()
        """Suites number the ports of their own servers from this one."""

    def bootstrap_addresses(self) -> dict[str, str]:
        return dict(self.members[0].addresses)


class SuiteKafkaCluster(SuiteCluster, KafkaCluster):
    pass


CLUSTERS = {CLUSTER: SuiteCluster, KAFKA_CLUSTER: SuiteKafkaCluster}


def under_test(lab: Lab, work: Path, settings: Any, port: Any = None, protocols: Any = ()) -> Any:
    """The caller starts it."""
    if lab.options.broker in CLUSTERS:
        return CLUSTERS[lab.options.broker](lab, work, settings, protocols)
    return broker(lab.options.broker, work, settings, port, protocols)
