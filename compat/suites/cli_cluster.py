"""Kafka's command-line tools against three brokers.

Where the output of a step differs from a single node's, `expected/kafka-cluster/cli/STEP.txt` has
that of three Kafka brokers. `expected/cluster/cli/STEP.txt` has Highwater's if it is neither.
"""

from harness.cluster_results import EXPECTED
from harness.results import Row
from harness.suite import Lab
from harness.under_test import KAFKA_CLUSTER

from .cli import Cli, first_difference


class ClusterCli(Cli):
    def step(self, lab: Lab, name: str, shape: list[str], command: str) -> Row:
        row: Row = super().step(lab, name, shape, command)
        printed = (self.out / f"{name}.txt").read_text()
        kafka = EXPECTED / KAFKA_CLUSTER / "cli" / f"{name}.txt"
        own = EXPECTED / lab.options.broker / "cli" / f"{name}.txt"
        if kafka.exists() and kafka.read_text() == printed:
            return Row(name, "pass", row.seconds)
        if lab.options.record and row.result == "fail":
            own.parent.mkdir(parents=True, exist_ok=True)
            own.write_text(printed)
        if not own.exists():
            return row
        difference = first_difference(own.read_text(), printed)
        matched = "pass" if own == kafka else "differs"
        return Row(name, "fail" if difference else matched, row.seconds, difference)
