"""The applications that move from Kafka to the mirror, and what they must have done in the end."""

import os
import re
import sys
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path

from harness.consumers import CONSUMERS
from harness.exactly_once import STREAMS, check_word_counts
from harness.expect import TIMEOUT_SECONDS, expect, passed, wait_until
from harness.servers import launch
from harness.tools import CLIENTS

from .snapshot import GROUP_RESOURCE, Snapshot, committed_messages
from .source import BATCH_RECORDS, Source, Writer

SESSION_MS = 45_000
"""A rebalance would make a member repeat records."""


class Program:
    """Each run has its own log."""

    def __init__(self, stack: ExitStack, work: Path, name: str) -> None:
        self.stack, self.work, self.name = stack, work, name
        self.runs = 0

    def command(self, address: str) -> Sequence[object]:
        raise NotImplementedError

    def start(self, address: str) -> None:
        self.runs += 1
        self.log = self.work / f"{self.name}-{self.runs}.log"
        variables = os.environ | {"SESSION_MS": str(SESSION_MS)}
        command = list(map(str, self.command(address)))
        self.process = launch(self.stack, command, self.work, self.log, variables)

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(TIMEOUT_SECONDS)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def printed(self, event: str) -> dict[int, list[int]]:
        """By partition, the offsets that this run has printed after the word `event`."""
        offsets: dict[int, list[int]] = {}
        line = rf"^{event} (?:confluent-kafka )?(\d+) (\d+)\b.*\n"
        for partition, offset in re.findall(line, self.log.read_text(), re.MULTILINE):
            offsets.setdefault(int(partition), []).append(int(offset))
        return offsets

    def count(self, event: str) -> int:
        expect(self.process.poll() is None, f"{self.name} has exited; see {self.log}")
        return sum(map(len, self.printed(event).values()))


class Group(Program):
    """One consumer of the suite `groups`. It commits every 50 records."""

    def __init__(self, stack: ExitStack, work: Path, client: str, topic: str) -> None:
        super().__init__(stack, work, f"{topic}-group")
        self.client, self.topic = client, topic

    def command(self, address: str) -> Sequence[object]:
        return [*CONSUMERS[self.client].command(), address, self.topic, self.name, "range"]

    def await_commit(self) -> None:
        before = self.count("committed")
        wait_until(f"{self.name} commits", lambda: self.count("committed") > before)

    def check_resumed(self, kafka: Snapshot, ends: Mapping[int, int]) -> None:
        """This run must process exactly the records from Kafka's committed offsets to `ends`."""
        expected = remaining(kafka, self.name, self.topic, ends)
        total = sum(map(len, expected.values()))
        wait_until(f"{self.name} reads {total} records", lambda: self.count("processed") >= total)
        self.stop()
        processed = self.printed("processed")
        for partition, offsets in expected.items():
            got = processed.get(partition, [])
            what = f"{len(got)} records from {got[:1]} in partition {partition}"
            expect(got == list(offsets), f"{self.name} processed {what}, instead of {offsets}")
        passed(f"the {self.client} group resumed at Kafka's offsets, and read {total} records once")


class ShareGroup(Program):
    def __init__(self, stack: ExitStack, work: Path, topic: str) -> None:
        super().__init__(stack, work, f"{topic}-workers")
        self.topic = topic

    def command(self, address: str) -> Sequence[object]:
        return [sys.executable, CLIENTS / "python/share_worker.py", address, self.topic, self.name]

    def prepare(self, source: Source) -> None:
        """The group accepts one batch at Kafka, and leaves another as its backlog."""
        source.create(self.topic)
        source.alter(self.name, {"share.auto.offset.reset": "earliest"}, GROUP_RESOURCE)
        writer = Writer(source.address)
        writer.write(self.topic)
        self.work_off(source.address, range(BATCH_RECORDS))
        writer.write(self.topic)

    def work_off(self, address: str, offsets: range) -> None:
        """A worker must accept exactly these records of partition 0."""
        self.start(address)
        what = f"{self.name} has accepted {offsets}"
        wait_until(what, lambda: self.count("confirmed") >= len(offsets))
        self.kill()
        accepted = sorted(self.printed("confirmed")[0])
        expect(accepted == list(offsets), f"{self.name} accepted {accepted} instead of {offsets}")


class WordCount(Program):
    """Kafka Streams with `exactly_once_v2`, a repartition topic and a changelog."""

    def __init__(self, stack: ExitStack, work: Path, topic: str, output: str) -> None:
        super().__init__(stack, work, "word-count")
        self.topic, self.output = topic, output

    def command(self, address: str) -> Sequence[object]:
        # With an empty directory, each run restores its counts from the changelog.
        state = self.work / f"{self.name}-{self.runs}"
        return [*STREAMS.command(), address, self.topic, self.output, self.name, state]

    def counts(self, address: str) -> list[str]:
        return [it.value().decode() for it in committed_messages(address, [(self.output, 0)])]

    def await_counts(self, address: str, count: int) -> None:
        what = f"{self.name} has committed {count} counts"
        wait_until(what, lambda: len(self.counts(address)) >= count, interval=1)

    def check(self, address: str, *sent: Mapping[int, int]) -> None:
        """`sent` has the result of each producer. A record holds two words."""
        self.await_counts(address, 2 * sum(sum(counts.values()) for counts in sent))
        self.stop()
        passed(f"Kafka Streams: {check_word_counts(self.counts(address), *sent)}")


def remaining(kafka: Snapshot, group: str, topic: str, ends: Mapping[int, int]) -> dict[int, range]:
    """By partition, the offsets that the group had not committed at Kafka."""
    return {index: range(kafka.commits[group, topic, index][0], end) for index, end in ends.items()}
