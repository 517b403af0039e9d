"""The sections of `compat/run report` about three brokers."""

from collections import Counter, defaultdict
from collections.abc import Iterator

from suites.on_cluster import CLUSTER_SUITES

from .cluster_results import NOT_RUN, ClusterExpected, cluster_recorded, kafka_cluster_recorded
from .provenance import commit_range
from .results import EITHER

LISTED_TESTS = 12
SUMMARY = """## On a cluster

The same suites run against a [cluster](../operations/cluster.md) of three brokers, with `compat/run --broker cluster`.
[compat/RESULTS.md](../../compat/RESULTS.md#differences-on-a-cluster) lists each result that differs from a single node's, with the reason.
The tests that fail on the cluster also run on three Kafka brokers, except those of rust-rdkafka (they assume one broker), kafkajs with LZ4
(Kafka rejects those batches too) and librdkafka's 0174. `unsupported` tests need what the harness gives to neither broker; only some run there.
[Differences from Kafka](differences.md#on-a-cluster) explains those that pass only on Kafka.

| Suite | Passed | Other results | Of these, passed on one node | Run on three Kafka brokers | Passed only there | Not run | Commit |
|---|---|---|---|---|---|---|---|"""  # noqa: E501


def cluster_summary() -> str:
    recorded = [name for name in CLUSTER_SUITES if cluster_recorded(name).rows]
    lines = [SUMMARY, *map(summary_row, recorded), ""]
    if not_run := [name for name in CLUSTER_SUITES if name not in recorded]:
        lines += [f"No run on a cluster is recorded for {', '.join(not_run)}.", ""]
    return "\n".join([*lines, ""])


def summary_row(suite: str) -> str:
    expected, recorded = ClusterExpected(suite), cluster_recorded(suite)
    unexplained = expected.unexplained(recorded)
    counts = Counter(
        f"{result} (unexpected)" if test in unexplained else result
        for test, result in recorded.rows.items()
        if result != "pass"
    )
    passed = len(recorded.rows) - counts.total()
    others = ", ".join(f"{count} {result}" for result, count in sorted(counts.items()))
    lost = sum(
        result != "pass" and expected.single_node.get(test) == "pass"
        for test, result in recorded.rows.items()
    )
    missing = len(expected.single_node.keys() - recorded.rows.keys() - expected.left_out)
    cells = [suite, f"{passed} of {len(recorded.rows)}", others, lost]
    cells += [len(kafka_cluster_recorded(suite).rows), len(passed_only_on_kafka(suite)), missing]
    cells.append(commit_range(recorded.commits))
    return "| " + " | ".join(str(cell or "-") for cell in cells) + " |"


def passed_only_on_kafka(suite: str) -> list[str]:
    results = cluster_recorded(suite).rows
    return [
        test
        for test, result in kafka_cluster_recorded(suite).rows.items()
        if result == "pass" and results.get(test) != "pass"
    ]


def cluster_differences() -> str:
    lines = ["## Differences on a cluster", ""]
    for suite in CLUSTER_SUITES:
        if rows := list(difference_rows(suite)):
            header = "| One node | Cluster | Three Kafka brokers | Tests | Reason |"
            lines += [f"### {suite} on a cluster", "", header, "|---" * 5 + "|", *rows, ""]
    return "\n".join([*lines, ""])


def difference_rows(suite: str) -> Iterator[str]:
    expected = ClusterExpected(suite)
    unexplained = expected.unexplained(cluster_recorded(suite))
    differences = expected.differences | {
        test: (result, "**unexpected**: the run fails") for test, result in unexplained.items()
    }
    on_kafka = kafka_cluster_recorded(suite).rows
    groups = defaultdict(list)
    for test, (result, reason) in sorted(differences.items()):
        results = [expected.single_node.get(test, NOT_RUN), result, on_kafka.get(test, NOT_RUN)]
        groups[" | ".join(results), reason].append(f"`{test}`")
    for (cells, reason), tests in groups.items():
        more = f" and {len(tests) - LISTED_TESTS} more" if len(tests) > LISTED_TESTS else ""
        yield f"| {cells} | {', '.join(tests[:LISTED_TESTS])}{more} | {reason} |"


def cluster_errors() -> Iterator[str]:
    """Differences without a reason, or without a recorded run that shows them."""
    for suite in CLUSTER_SUITES:
        recorded = cluster_recorded(suite)
        if recorded.rows and not recorded.commits:
            yield f"results/cluster/{suite}.tsv names no commit"
        expected = ClusterExpected(suite)
        for test in passed_only_on_kafka(suite):
            if not expected.explains(test):
                yield f"expected/cluster/{suite}.tsv: {test}: passes only on Kafka, with no reason"
        for test, (result, reason) in expected.differences.items():
            if not reason:
                yield f"expected/cluster/{suite}.tsv: {test}: {result} without a reason"
            if test not in recorded.rows and result not in (EITHER, NOT_RUN):
                yield f"results/cluster/{suite}.tsv: {test}: did not run"
