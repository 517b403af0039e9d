"""Measures clusters of brokers on three members of etcd and MinIO, all on loopback.

    benches/compare cluster                    all cases; use a release binary
    benches/compare cluster racks balance      some cases
    benches/compare cluster --short postgres   only checks that a case works

Each broker reaches the bucket through a proxy that delays PUTs. The delays are log-normal, with a
99th percentile of 2.5 times their median.
"""

import argparse
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from harness import tools
from harness.script import progress, table
from suites.tiering.command import run_in_work_directory

from . import cpu, latency, outage, placement, requests
from .servers import Row, Run


class Case(NamedTuple):
    measure: Callable[[Run], list[Row]]
    about: str


CASES = {
    "bucket": Case(latency.on_bucket, "produce latency and rates without a WAL store"),
    "postgres": Case(latency.on_postgres, "the same with PostgreSQL, and its ratios to the others"),
    "kafka": Case(latency.on_kafka, "the same on three Kafka nodes, after their warm-up"),
    "keyed": Case(latency.of_keyed_records, "librdkafka's latency on 100 partitions"),
    "postgres-killed": Case(outage.kill_primary, "the pause and errors after kill -9"),
    "postgres-frozen": Case(outage.freeze_primary, "the pause and errors after SIGSTOP"),
    "balance": Case(placement.balance, "the shards and bytes of the busiest broker"),
    "racks": Case(placement.racks, "the fetched bytes that cross racks"),
    "idle": Case(requests.when_idle, "requests to etcd and the store, by number of brokers"),
    "load": Case(requests.under_load, "the same at a fixed load per broker"),
    "events": Case(requests.of_events, "the same for a topic creation and a broker's kill -9"),
    "cpu": Case(cpu.per_gigabyte, "CPU time at full speed, beside Kafka; takes several minutes"),
}


def main() -> None:
    options = arguments()

    def measure(work: Path) -> None:
        # PostgreSQL may run as another user.
        work.chmod(0o711)
        figures = options.figures or work / "figures.json"
        for name in options.case or CASES:
            progress(name)
            with ExitStack() as stack:
                run = Run(
                    stack=stack,
                    work=work,
                    put_ms=options.put_ms,
                    lease_seconds=options.lease_seconds,
                    is_short=options.short,
                    broker_counts=options.brokers,
                    figures=figures,
                )
                print(table(CASES[name].measure(run)), end="\n\n", flush=True)
            # The servers have ended, and all cases together need more ports than a run may use.
            tools.SPARE_PORTS.clear()

    run_in_work_directory(measure, options.keep)


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__,
        epilog="cases:\n" + table([(f"  {name}", case.about) for name, case in CASES.items()]),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("case", nargs="*", help="by default all")
    add("--put-ms", type=float, default=45, help="the median delay of a PUT; the store adds to it")
    add("--lease-seconds", type=int, default=3, help="longer keeps brokers on a busy machine alive")
    add("--brokers", type=int, nargs=2, default=[3, 10], metavar="N", help="for idle, load, events")
    add("--figures", type=Path, help="keeps the results of bucket, postgres and kafka between runs")
    add("--short", action="store_true", help="a moment of each measurement")
    add("--keep", action="store_true", help="keep the logs")
    options = parser.parse_args()
    if unknown := [name for name in options.case if name not in CASES]:
        parser.error(f"unknown case {unknown[0]}; the cases are {', '.join(CASES)}")
    if not 3 <= options.brokers[0] < options.brokers[1]:
        parser.error("--brokers takes two rising numbers, from 3 on")
    return options


if __name__ == "__main__":
    main()
