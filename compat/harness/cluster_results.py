"""The results of `compat/run --broker cluster`, and where they may differ from one node's.

    expected/cluster/SUITE.tsv   test, its result on a cluster, and the reason for the difference
    results/cluster/SUITE.tsv    what the cluster gave when it was recorded
    results/kafka-cluster/SUITE.tsv   what three Kafka brokers gave, for the tests that ran there
"""

from pathlib import Path

from .results import EITHER, Expected, Recorded
from .tools import ROOT

EXPECTED = ROOT / "compat" / "expected"
RESULTS = ROOT / "compat" / "results"
NOT_RUN = "not run"
"""The expected result of a test that does not apply to a cluster."""


class ClusterExpected(Expected):
    """The expected results of a single node, overridden by `differences`."""

    def __init__(self, suite: str) -> None:
        super().__init__(EXPECTED / f"{suite}.tsv")
        self.single_node: dict[str, str] = Recorded(RESULTS / f"{suite}.tsv").rows
        self.differences = read_differences(EXPECTED / "cluster" / f"{suite}.tsv")
        for test, (result, reason) in self.differences.items():
            self.rows[test] = ("", result, reason)
        self.left_out = {test for test, it in self.differences.items() if it[0] == NOT_RUN}
        for test in self.left_out:
            del self.rows[test]

    def explains(self, test: str) -> bool:
        """The reason for a single node counts only if one Kafka node passes the test."""
        kafka, _, reason = self.rows.get(test, ("", "", ""))
        return test in self.differences or (kafka == "pass" and bool(reason))

    def unexplained(self, recorded: Recorded) -> dict[str, str]:
        """The recorded results that are not the expected ones."""
        return {
            test: result
            for test, result in recorded.rows.items()
            if self.result(test, "cluster") not in (result, EITHER)
        }


class KafkaClusterExpected(Expected):
    """The recorded results of three Kafka brokers. Other tests have the result of one node."""

    def __init__(self, suite: str) -> None:
        self.on_highwater = ClusterExpected(suite)
        self.rows = kafka_cluster_recorded(suite).rows

    def result(self, test: str, broker: str) -> str:
        if self.on_highwater.result(test, "kafka") == EITHER:
            return EITHER
        return str(self.rows.get(test) or self.on_highwater.result(test, "kafka"))


def read_differences(file: Path) -> dict[str, tuple[str, str]]:
    lines = file.read_text().splitlines()[1:] if file.exists() else []
    rows = ([*line.split("\t"), ""][:3] for line in lines)
    return {test: (result, reason) for test, result, reason in rows}


def cluster_recorded(suite: str) -> Recorded:
    return Recorded(RESULTS / "cluster" / f"{suite}.tsv")


def kafka_cluster_recorded(suite: str) -> Recorded:
    return Recorded(RESULTS / "kafka-cluster" / f"{suite}.tsv")
