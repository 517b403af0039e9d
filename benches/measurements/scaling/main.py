"""Measures whether the cost of one operation grows with the state beside it.

    benches/compare scaling                        all cases
    benches/compare scaling quotas --scale 0.1     one case, at a tenth of its sizes

Each case runs on a new broker at a size N and at 10 N. A ratio near 1 means that the cost does not
depend on the size. Times are the broker's CPU time per operation, with the background work that
the operation causes. HIGHWATER_BIN names the binary. Kafka's message schemas need Maven.
"""

import argparse
from collections.abc import Callable
from typing import NamedTuple

from harness.script import end, progress, table

from . import browsing, dead_letters, metadata, queues, schedules, streams
from .node import Costs, Node, running_node

GROWTH = 10


class Case(NamedTuple):
    measure: Callable[[Node, int], Costs]
    size: int
    counted: str


CASES = {
    "transactions": Case(schedules.commit_overlapping, 100, "open transactions"),
    "idle-partitions": Case(queues.beside_idle_partitions, 500, "idle partitions"),
    "waiting-workers": Case(queues.beside_waiting_workers, 20, "waiting workers"),
    "redrive": Case(dead_letters.redrive_pointers, 1, "source partitions"),
    "cancel": Case(schedules.cancel_by_id, 50_000, "pending schedules"),
    "quotas": Case(metadata.change_quota, 200, "quotas"),
    "delete-topic": Case(metadata.delete_topic, 500, "share groups"),
    "streams-heartbeat": Case(streams.heartbeat_in_stable_group, 50, "members"),
    "group-lag": Case(browsing.list_groups, 200, "partitions"),
    "export": Case(browsing.export_interleaved, 10, "partitions"),
    "export-simultaneous": Case(browsing.export_simultaneous, 10, "partitions"),
    "unknown-id": Case(browsing.search_unknown_id, 100, "contexts"),
}


def main() -> int:
    options = arguments()
    rows = [("case", "N", "cost", "at N", f"at {GROWTH} N", "ratio")]
    for name in options.case or CASES:
        case = CASES[name]
        size = max(1, round(case.size * options.scale))
        small = measure(case, size)
        large = measure(case, GROWTH * size)
        for cost in small:
            figures = f"{small[cost]:,.1f}", f"{large[cost]:,.1f}"
            ratio = f"{large[cost] / small[cost]:.2f}"
            rows.append((name, f"{size:,} {case.counted}", cost, *figures, ratio))
    print(table(rows))
    return 0


def measure(case: Case, size: int) -> Costs:
    progress(f"{size:,} {case.counted}")
    with running_node() as node:
        return case.measure(node, size)


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("case", nargs="*", help=f"by default all: {', '.join(CASES)}")
    parser.add_argument("--scale", type=float, default=1, metavar="F", help="multiplies every N")
    options = parser.parse_args()
    if unknown := [name for name in options.case if name not in CASES]:
        parser.error(f"unknown case {unknown[0]}; the cases are {', '.join(CASES)}")
    if not options.scale > 0:
        parser.error("--scale must be greater than 0")
    return options


if __name__ == "__main__":
    end(main)
