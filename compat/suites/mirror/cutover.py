"""The steps that the cases share: starting a mirror, comparing it with Kafka, and the cutover."""

from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path

from harness import wire
from harness.brokers import Broker
from harness.expect import TIMEOUT_SECONDS, expect, passed, wait_until
from harness.feed import Feeding
from harness.mirror import Mirror
from harness.secured import authorizer

from suites.profile import profile

from .applications import Group
from .snapshot import Snapshot, take
from .source import DAY_MS, Source

SETTINGS = profile(
    "auto.create.topics.enable=false",
    "group.share.heartbeat.interval.ms=500",
    # No cleaner may change a log between its two readings.
    f"log.cleaner.min.compaction.lag.ms={DAY_MS}",
    *authorizer("ANONYMOUS", allow_without_acls=False),
)
KEEP_FOREVER = "log.retention.ms=-1"
"""Only the source has it, so the mirror must turn it into a config of each topic."""
REFRESH = "mirror.metadata.refresh.interval.ms=500"
PARTITIONS = 3
FEED_PAUSE = "0.1"


def start_mirror(
    stack: ExitStack, work: Path, source: Mapping[str, object], settings: Sequence[str] = SETTINGS
) -> Mirror:
    mirror = Mirror(work / "mirror", [*settings, REFRESH], source)
    start(stack, mirror)
    return mirror


def start(stack: ExitStack, broker: Broker) -> None:
    stack.callback(broker.stop)
    broker.start()


def start_feeding(stack: ExitStack, server: object, topic: str) -> Feeding:
    feeding = Feeding(server, topic, FEED_PAUSE)
    stack.callback(feeding.kill)
    return feeding


def await_copy(source: Source, mirror: Mirror) -> None:
    """Waits until the mirror equals the source, to which nobody writes."""

    def differences() -> dict[str, str]:
        return take(source.address).differences(mirror.address)

    def report() -> str:
        return f"{differences()}\n{mirror.checked('describe')}"

    # A log start offset that moves would fail the reading.
    starts = {name: offsets[0] for name, offsets in take(source.address).offsets.items()}
    wait_until(
        "the mirror has Kafka's log start offsets",
        lambda: wire.list_offsets(mirror.address, starts, wire.EARLIEST) == starts,
        describe=report,
    )
    wait_until("the mirror equals Kafka", lambda: not differences(), interval=0.5, describe=report)
    passed(f"the mirror follows Kafka: {take(source.address)}")


def await_progress(mirror: Mirror, topic: str) -> None:
    """Waits until the mirror has appended to each partition of a topic that is being fed."""

    def ends() -> list[int]:
        rows = [row for row in mirror.partitions() if row["topic"] == topic]
        return [row["destinationOffset"] or 0 for row in rows] or [0] * PARTITIONS

    before = ends()
    wait_until(
        f"the mirror appends to {topic}",
        lambda: all(old < new for old, new in zip(before, ends(), strict=True)),
        interval=0.5,
        describe=lambda: mirror.checked("describe"),
    )


def stop_mirror(source: Source, mirror: Mirror) -> Snapshot:
    """Returns the final state of Kafka, which the mirror must have as soon as `stop` returns."""
    mirror.checked("stop", f"--wait={TIMEOUT_SECONDS}s")
    states = {row["state"] for row in mirror.partitions()}
    expect(states == {"STOPPED"}, f"after mirror stop, the states are {states}")
    kafka = take(source.address)
    kafka.expect_at(mirror.address, "the promoted mirror")
    passed(f"after mirror stop, both clusters have {kafka}")
    return kafka


def stop_feeding(feeding: Feeding, kafka: Snapshot, topic: str) -> dict[int, int]:
    """For a producer that began after the cutover. Returns the expected log end offsets."""
    sent = feeding.stop(TIMEOUT_SECONDS)
    return {index: kafka.offsets[topic, index][-1] + count for index, count in sent.items()}


def move_group(stack: ExitStack, source: Source, mirror: Mirror, group: Group) -> Snapshot:
    """Kills the mirror under load, and moves a producer and the group. Returns Kafka's state."""
    feeding = start_feeding(stack, source, group.topic)
    group.start(source.address)
    group.await_commit()
    await_progress(mirror, group.topic)
    mirror.kill()
    mirror.start()
    group.await_commit()
    group.stop()
    await_progress(mirror, group.topic)
    feeding.stop(TIMEOUT_SECONDS)
    kafka = stop_mirror(source, mirror)
    feeding = start_feeding(stack, mirror, group.topic)
    group.start(mirror.address)
    await_progress(mirror, group.topic)
    group.check_resumed(kafka, stop_feeding(feeding, kafka, group.topic))
    return kafka
