"""Measures the mirror beside MirrorMaker 2, which writes to a second Kafka, on one Kafka source.

    benches/compare mirror            all cases, in about twenty minutes; use a release binary
    benches/compare mirror copying    one case
    benches/compare mirror --short    only checks that it works

copying: The copiers run one after another. Each catches up on a backlog of 1 KiB records in 12
partitions. The first quarter is not measured, so that neither the start nor the warm-up of a JVM
counts. CPU is that of Highwater, or of MirrorMaker 2 and its destination together. Then librdkafka
produces 20 MB/s to the source. A record's lag lasts from its acknowledgement until a consumer has
it from the destination. Only `highwater` syncs a record first; `highwater-os` and Kafka do not.

partitions: Highwater alone, with its default memory budget, mirrors 10,000 partitions that have a
record each. The time includes its start and the creation of the topics.

distance: A proxy on loopback gives the source a round trip of 80 ms. Each copier catches up over
links of 100 and of 1 Mbit/s; the share is that of the records' values in the link's rate. Then
Highwater mirrors 10,000 partitions and 10,000 groups, and `mirror stop` is timed. Its round trips
include the fetches that poll meanwhile. MirrorMaker 2 has no such command.
"""

import argparse
import os
import re
import shutil
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from comparison.brokers import JAVA
from comparison.perf_tools import tool
from harness import wire, workers
from harness.brokers import Broker
from harness.expect import expect
from harness.mirror import Mirror
from harness.script import progress, table
from harness.stores import unused_port
from harness.tools import kafka_libraries, run
from suites.mirror.cutover import start
from suites.mirror.source import Source
from suites.tiering.command import run_in_work_directory

from ..cluster.clients import PARTITIONS, RECORD_BYTES
from ..share import ProductionKafka
from .copying import BACKLOG, STALL_SECONDS, Stalled, await_records, catch_up, measure_lag
from .link import Link

TOPIC_PARTITIONS = 100
ROUND_TRIP_SECONDS = 0.08
MEGABIT_BYTES = 125_000

Row = tuple[str, ...]
Copier = Callable[[ExitStack, Path, str, str], tuple[str, list[int]]]
"""Starts to copy the topics of a pattern from an address. Returns its own, and its processes."""


@dataclass(frozen=True)
class Size:
    backlog_records: int
    live_bytes_per_second: int
    live_seconds: int
    topics: int
    groups: int
    distant_backlogs: tuple[tuple[int, int], ...]
    """The Mbit/s of each link, and the records of its backlog."""


FULL = Size(2_000_000, 20_000_000, 24, 100, 10_000, ((100, 400_000), (1, 24_000)))
SHORT = Size(200_000, 1_000_000, 4, 2, 200, ((100, 60_000),))


class ProductionWorker(workers.Worker):
    JAVA = JAVA


def main() -> None:
    options = arguments()
    install()

    def measure(work: Path) -> None:
        for name in options.case or CASES:
            with ExitStack() as stack:
                rows = CASES[name](stack, work, SHORT if options.short else FULL)
            shutil.rmtree(work / name / "data")
            print(table(rows), end="\n\n", flush=True)

    run_in_work_directory(measure, options.keep)


def copying(servers: ExitStack, work: Path, size: Size) -> list[Row]:
    source = Source(start_kafka(servers, work / "copying").address)
    write_backlog(source, BACKLOG, size.backlog_records)
    rows: list[Row] = [
        ("", "catch-up", "ratio", "CPU per GB", "ratio", "load", "lag p50", "lag p99")
    ]
    first = None
    for name, copier in COPIERS.items():
        progress(name)
        live = f"live-{name}"
        source.create(live, PARTITIONS)
        # Writing back what came before would compete with the measurement.
        run(["sync", "--file-system", work])
        with ExitStack() as stack:
            address, pids = copier(stack, work / name, source.address, f"{BACKLOG},{live}")
            rate, cpu = catch_up(address, pids, BACKLOG, size.backlog_records)
            produced, lag = measure_lag(
                source.address, address, live, size.live_bytes_per_second, size.live_seconds
            )
        shutil.rmtree(work / name / "data")
        first = first or (rate, cpu)
        rates = f"{rate:.0f} MB/s", f"{rate / first[0]:.2f}"
        cpus = f"{cpu:.2f} s", f"{cpu / first[1]:.3f}"
        lags = f"{produced:.1f} MB/s", f"{lag.p50:.1f} ms", f"{lag.p99:.1f} ms"
        rows.append((name, *rates, *cpus, *lags))
    return rows


def many_partitions(servers: ExitStack, work: Path, size: Size) -> list[Row]:
    source = Source(start_kafka(servers, work / "partitions").address)
    partitions = create_partitions(source, size)
    run(["sync", "--file-system", work])
    with ExitStack() as stack:
        began = time.monotonic()
        address, (pid,) = start_highwater([], stack, work / "wide", source.address, "wide-.*")
        await_records(address, partitions, len(partitions), interval=0.5)
        seconds = time.monotonic() - began
        (peak_kib,) = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
    figures = f"{len(partitions):,}", f"{seconds:.1f} s", f"{int(peak_kib) / 1024:.0f} MiB"
    return [("", "partitions", "catch-up", "peak RSS"), ("highwater", *figures)]


def distance(servers: ExitStack, work: Path, size: Size) -> list[Row]:
    link = Link()
    servers.callback(link.close)
    advertised = f"advertised.listeners=PLAINTEXT://{link.address}"
    source = Source(start_kafka(servers, work / "distance", [advertised]).address)
    link.lead_to(source.address)
    for megabits, records in size.distant_backlogs:
        write_backlog(source, f"{BACKLOG}-{megabits}", records)
    link.round_trip_seconds = ROUND_TRIP_SECONDS
    rows: list[Row] = [("", "link", "measure", "result")]
    for megabits, records in size.distant_backlogs:
        link.bytes_per_second = megabits * MEGABIT_BYTES
        topic = f"{BACKLOG}-{megabits}"
        for name in ("mirrormaker", "highwater"):
            progress(f"{name} at {megabits} Mbit/s")
            with ExitStack() as stack:
                address, pids = COPIERS[name](stack, work / f"{name}-{topic}", link.address, topic)
                try:
                    rate, _ = catch_up(address, pids, topic, records)
                    share = f"{rate * 1e6 / link.bytes_per_second:.0%}"
                except Stalled:
                    share = f"no record for {STALL_SECONDS} s"
            progress(share)
            rows.append((name, f"{megabits} Mbit/s", "share of the link", share))
    return [*rows, *distant_cutover(work, source, link, size)]


def distant_cutover(work: Path, source: Source, link: Link, size: Size) -> list[Row]:
    link.round_trip_seconds = 0
    link.bytes_per_second = 100 * MEGABIT_BYTES
    partitions = create_partitions(source, size)
    progress("committing the offsets")
    for number in range(size.groups):
        source.commit(f"group-{number}", f"wide-{number % size.topics}", 1)
    link.round_trip_seconds = ROUND_TRIP_SECONDS
    file = {"bootstrap.servers": link.address, "topics.include": "wide-.*"}
    with ExitStack() as stack:
        mirror = Mirror(work / "cutover", [], file)
        start(stack, mirror)
        await_records(mirror.address, partitions, len(partitions), interval=0.5)
        began, round_trips = time.monotonic(), link.round_trips
        mirror.checked("stop")
        seconds, round_trips = time.monotonic() - began, link.round_trips - round_trips
    what = f"stop with {len(partitions):,} partitions and {size.groups:,} groups"
    return [("highwater", "100 Mbit/s", what, f"{seconds:.1f} s, {round_trips} round trips")]


def write_backlog(source: Source, topic: str, records: int) -> None:
    progress("writing the backlog")
    source.create(topic, PARTITIONS)
    load = [f"--num-records={records}", f"--record-size={RECORD_BYTES}"]
    target = [f"--bootstrap-server={source.address}", f"--topic={topic}"]
    tool("ProducerPerformance", *target, *load, "--throughput=-1")


def create_partitions(source: Source, size: Size) -> list[wire.Partition]:
    progress("creating the partitions")
    partitions = []
    for number in range(size.topics):
        topic = [(f"wide-{number}", index) for index in range(TOPIC_PARTITIONS)]
        source.create(f"wide-{number}", TOPIC_PARTITIONS)
        written = wire.produce(source.address, topic, wire.record_batch(bytes(RECORD_BYTES)))
        expect(written == set(topic), f"the source has not accepted all records of wide-{number}")
        partitions += topic
    return partitions


def start_kafka(stack: ExitStack, work: Path, settings: Sequence[str] = ()) -> Broker:
    work.mkdir()
    kafka = ProductionKafka(work, ["authorizer.class.name=", *settings], unused_port())
    start(stack, kafka)
    # A clean shutdown would sync every partition.
    stack.callback(kafka.kill)
    return kafka


def start_highwater(
    settings: list[str], stack: ExitStack, work: Path, source: str, topics: str
) -> tuple[str, list[int]]:
    mirror = Mirror(work, settings, {"bootstrap.servers": source, "topics.include": topics})
    start(stack, mirror)
    assert mirror.process
    return mirror.address, [mirror.process.pid]


def start_mirrormaker(
    stack: ExitStack, work: Path, source: str, topics: str
) -> tuple[str, list[int]]:
    """With a task for each core, and without heartbeats, which would add a flow to the source."""
    destination = start_kafka(stack, work)
    internal = [f"{name}.topic" for name in ("offset-syncs", "heartbeats", "checkpoints")]
    internal += [f"{name}.storage" for name in ("config", "offset", "status")]
    plan = {
        "clusters": "source, destination",
        "source.bootstrap.servers": source,
        "destination.bootstrap.servers": destination.address,
        "source->destination.enabled": "true",
        "source->destination.topics": topics,
        "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
        "tasks.max": os.cpu_count(),
        "emit.heartbeats.enabled": "false",
        "sync.topic.acls.enabled": "false",
        "dedicated.mode.enable.internal.rest": "false",
        "replication.factor": 1,
        **{f"{topic}.replication.factor": 1 for topic in internal},
    }
    main_class = "org.apache.kafka.connect.mirror.MirrorMaker"
    worker = ProductionWorker(work, "mirrormaker", main_class, plan)
    stack.callback(worker.kill)
    worker.start()
    assert worker.process and destination.process
    return destination.address, [worker.process.pid, destination.process.pid]


COPIERS: dict[str, Copier] = {
    "mirrormaker": start_mirrormaker,
    "highwater": partial(start_highwater, []),
    "highwater-os": partial(start_highwater, ["highwater.durability=os"]),
}
CASES = {"copying": copying, "partitions": many_partitions, "distance": distance}


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("case", nargs="*", help=f"of {', '.join(CASES)}; by default all")
    parser.add_argument("--short", action="store_true", help="a small backlog, load and cluster")
    parser.add_argument("--keep", action="store_true", help="keep the logs")
    options = parser.parse_args()
    if unknown := set(options.case) - set(CASES):
        parser.error(f"unknown cases: {', '.join(sorted(unknown))}")
    return options


def install() -> None:
    kafka_libraries()
    workers.libraries()


if __name__ == "__main__":
    main()
