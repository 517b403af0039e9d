"""Measures how long the partitions of a broker accept no record when they change their leader.

One broker leads all of them. Rounds of raw requests offer a record for a sample of the partitions
to every broker, so no timeout or backoff of a client library counts. A pause lasts from a
partition's last acknowledgement by the old leader to its first by a new one, and so includes one
round. The store adds no delay.
"""

import random
import signal
import statistics
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from itertools import groupby
from pathlib import Path

from harness import wire
from harness.expect import expect, wait_until
from harness.s3 import Bucket
from harness.script import table

from suites.tiering.workload import MIB

from .brokers import IDS, Brokers
from .history import Partition
from .member import Routes

# One request cannot create 10,000 partitions, as in Kafka.
TOPIC_PARTITIONS_MAX = 1000
FILL_ROUNDS = 16
# A round over all partitions would take longer than a hand-over.
PROBES = 50
ROUND_GAP_SECONDS = 0.005
VICTIM = IDS[0]


def run(bucket: Bucket, work: Path, partitions: int, untiered_bytes: int) -> None:
    with ExitStack() as stack:
        brokers = Brokers(stack, work, bucket, [], Routes.DIRECT)
        victim, pauses = brokers.members[VICTIM], Pauses(brokers, partitions, untiered_bytes)
        rows = [("event", "median pause", "longest pause", "a round without it")]
        rows.append(pauses.measure("kill -9", victim.kill, is_silent=True))
        victim.replace()
        freeze = partial(victim.send_signal, signal.SIGSTOP)
        rows.append(pauses.measure("SIGSTOP", freeze, is_silent=True))
        victim.send_signal(signal.SIGCONT)
        rows.append(pauses.measure("SIGTERM", victim.terminate, is_silent=False))
        victim.replace()
        others = brokers.others(VICTIM)
        rows.append(pauses.measure("reassignment", lambda: pauses.assign(others), is_silent=False))
    print(f"{partitions} partitions with {untiered_bytes // MIB} MiB untiered")
    print(table(rows))


class Pauses:
    def __init__(self, brokers: Brokers, partitions: int, untiered_bytes: int) -> None:
        numbers = (divmod(number, TOPIC_PARTITIONS_MAX) for number in range(partitions))
        self.partitions = [(f"wide-{topic}", index) for topic, index in numbers]
        self.probes = self.partitions[:: max(1, partitions // PROBES)]
        self.untiered_bytes = untiered_bytes
        self.brokers = brokers
        self.small = wire.record_batch(b"probe")
        self.last_by_victim: dict[Partition, float] = {}
        self.pauses: dict[Partition, float] = {}

    def measure(
        self, name: str, event: Callable[[], None], is_silent: bool
    ) -> tuple[str, str, str, str]:
        """`is_silent` says that the victim responds to nothing after the event."""
        self.prepare()
        began = time.monotonic()
        self.write_round(skip_victim=False)
        usual = time.monotonic() - began
        expect(len(self.last_by_victim) == len(self.probes), "the victim does not lead all")
        with ThreadPoolExecutor() as executor:
            happened = executor.submit(event)
            wait_until(
                "all partitions have moved",
                lambda: self.write_round(is_silent),
                interval=ROUND_GAP_SECONDS,
            )
            happened.result()
        median, longest = statistics.median(self.pauses.values()), max(self.pauses.values())
        return name, f"{median:.2f} s", f"{longest:.2f} s", f"{usual:.2f} s"

    def prepare(self) -> None:
        """New topics each time, because a takeover may upload segments."""
        self.brokers.wait_until_settled()
        victim = self.brokers.members[VICTIM]
        for topic, count in Counter(topic for topic, _ in self.partitions).items():
            if self.pauses:
                victim.cli("topic", "delete", topic, f"--broker={victim.address}")
            victim.create_topic(topic, {}, count)
        self.assign([VICTIM])
        self.brokers.wait_until_settled()
        size = self.untiered_bytes // len(self.partitions) // FILL_ROUNDS
        batch = wire.record_batch(random.randbytes(size))
        for _ in range(FILL_ROUNDS):
            pending = set(self.partitions)

            def is_written(pending: set[Partition] = pending) -> bool:
                pending -= wire.produce(victim.address, pending, batch)
                return not pending

            wait_until("every partition has its batch", is_written)
        self.last_by_victim, self.pauses = {}, {}

    def assign(self, nodes: list[int]) -> None:
        for _, partitions in groupby(self.partitions, lambda it: it[0]):
            replicas = {it: [nodes[it[1] % len(nodes)]] for it in partitions}
            errors = wire.reassign(self.brokers.members[VICTIM].address, replicas)
            expect(not errors, f"a reassignment was refused: {errors[:3]}")

    def write_round(self, skip_victim: bool) -> bool:
        """Returns whether all probes have been acknowledged by a new leader."""
        pending = [probe for probe in self.probes if probe not in self.pauses]
        nodes = self.brokers.others(VICTIM) if skip_victim else IDS
        with ThreadPoolExecutor() as executor:
            list(executor.map(partial(self.write, pending), nodes))
        return len(self.pauses) == len(self.probes)

    def write(self, partitions: list[Partition], node: int) -> None:
        with suppress(OSError):
            acknowledged = wire.produce(self.brokers.members[node].address, partitions, self.small)
            now = time.monotonic()
            for partition in acknowledged:
                if node == VICTIM:
                    self.last_by_victim[partition] = now
                else:
                    self.pauses[partition] = now - self.last_by_victim[partition]
