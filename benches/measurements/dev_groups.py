"""Times a suite of twelve tests of consumer groups, each with a test broker of its own.

The tests use librdkafka with the consumer settings that the broker offers, as a fixture does. Each
time includes the start and the end of the broker. `--baseline` runs them on another binary too.
"""

import argparse
import json
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from confluent_kafka import Consumer, Producer  # type: ignore[import-not-found]
from harness.expect import expect
from harness.script import table
from harness.tools import highwater_binary

TOPIC = "t"
PARTITIONS = 4
WAIT_SECONDS = 60
POLL_SECONDS = 0.002
KINDS = {
    "eager": {},
    "cooperative": {"partition.assignment.strategy": "cooperative-sticky"},
    "consumer protocol": {"group.protocol": "consumer"},
}


class Group:
    """The members of one group, on a topic with a record in each partition."""

    def __init__(self, settings: dict[str, str], stack: ExitStack) -> None:
        self.settings = settings
        self.stack = stack
        self.members: list[Consumer] = []
        self.received = 0
        self.produce()

    def produce(self) -> None:
        producer = Producer({"bootstrap.servers": self.settings["bootstrap.servers"]})
        for partition in range(PARTITIONS):
            producer.produce(TOPIC, b"value", partition=partition)
        expect(producer.flush(WAIT_SECONDS) == 0, "the records were not written")

    def join(self) -> None:
        member = Consumer({**self.settings, "group.id": "g", "auto.offset.reset": "earliest"})
        self.members.append(self.stack.enter_context(closing(member)))
        member.subscribe([TOPIC])
        self.poll_until(self.is_balanced)

    def leave(self) -> None:
        self.members.pop().close()
        self.poll_until(self.is_balanced)

    def is_balanced(self) -> bool:
        shares = (len(member.assignment()) * len(self.members) for member in self.members)
        return all(share == PARTITIONS for share in shares)

    def read(self, records: int) -> None:
        self.poll_until(lambda: self.received >= records)

    def poll_until(self, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + WAIT_SECONDS
        while not condition():
            expect(time.monotonic() < deadline, f"no progress in {WAIT_SECONDS} s")
            for member in self.members:
                message = member.poll(POLL_SECONDS)
                self.received += message is not None and message.error() is None


def one_member_reads(group: Group) -> None:
    group.join()
    group.read(PARTITIONS)


def a_second_member_joins(group: Group) -> None:
    one_member_reads(group)
    group.join()


def a_member_leaves(group: Group) -> None:
    a_second_member_joins(group)
    group.leave()


def a_new_member_resumes(group: Group) -> None:
    one_member_reads(group)
    group.leave()
    group.produce()
    group.join()
    group.read(2 * PARTITIONS)


TESTS = [one_member_reads, a_second_member_joins, a_member_leaves, a_new_member_resumes]


@contextmanager
def client_settings(binary: Path, kind: str) -> Iterator[dict[str, str]]:
    """Runs a broker meanwhile."""
    options = ["--topic", f"{TOPIC}:{PARTITIONS}", "--ready-file", "-", "--exit-on-stdin-close"]
    pipe = subprocess.PIPE
    with subprocess.Popen([binary, "dev", *options], stdin=pipe, stdout=pipe) as process:
        ready = json.loads(next(iter(process.stdout or [])))
        is_classic = "group.protocol" not in KINDS[kind]
        offered = ready["consumer"]["librdkafka"] if is_classic and "consumer" in ready else {}
        yield {"bootstrap.servers": ready["bootstrap"], **offered, **KINDS[kind]}


def seconds(binary: Path, kind: str, test: Callable[[Group], None]) -> float:
    started = time.perf_counter()
    with client_settings(binary, kind) as settings, ExitStack() as stack:
        test(Group(settings, stack))
    return time.perf_counter() - started


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--baseline", type=Path, metavar="BINARY")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    binaries = {"Highwater (s)": highwater_binary()}
    if options.baseline:
        binaries["Baseline (s)"] = options.baseline.resolve()
    results: dict[str, list[float]] = {}
    for kind in KINDS:
        for test in TESTS:
            results[f"{kind}: {test.__name__.replace('_', ' ')}"] = [
                statistics.median(seconds(binary, kind, test) for _ in range(options.rounds))
                for binary in binaries.values()
            ]
    results["all"] = [sum(column) for column in zip(*results.values(), strict=True)]
    rows = [[name, *(f"{value:.2f}" for value in values)] for name, values in results.items()]
    print(table([[f"Median of {options.rounds}", *binaries], *rows]))


if __name__ == "__main__":
    main()
