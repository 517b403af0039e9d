"""The steps of an upgrade, under the load and the checker of the suite `cluster`."""

import random
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path

from harness.expect import Tasks, expect, passed, wait_until
from harness.s3 import Bucket
from harness.tools import highwater_binary

from suites.cluster.brokers import Brokers
from suites.cluster.failover import SETTINGS, Failover
from suites.cluster.load import Load
from suites.cluster.member import PREFIX, Routes


class Upgrade:
    """A cluster of the old release under load. All processes are killed when `stack` closes."""

    def __init__(self, stack: ExitStack, work: Path, bucket: Bucket, old_binary: Path) -> None:
        self.work = work
        self.brokers = Brokers(stack, work, bucket, SETTINGS, Routes.DIRECT, old_binary)
        load = Load(self.brokers, stack.enter_context(closing(Tasks())))
        self.failover = Failover(self.brokers, load, random.Random(0))
        wait_until("the old release has uploaded segments", lambda: bucket.sizes(f"{PREFIX}/log/"))

    def controller(self) -> int:
        return self.brokers.metadata().controller

    def old_brokers(self) -> list[int]:
        members = self.brokers.members
        return [node for node, member in members.items() if member.binary != highwater_binary()]

    def upgrade(self, node: int) -> None:
        """Returns when the cluster has settled and every client has made progress."""
        self.failover.inject(self.restart_with_new_binary, node)

    def crash(self, node: int) -> None:
        """The broker keeps its release."""
        self.failover.inject(self.failover.faults.kill_and_lose_disk, node)

    def restart_with_new_binary(self, node: int) -> None:
        """The log directory stays, as it does on an operator's machine."""
        member = self.brokers.members[node]
        member.terminate()
        member.binary = highwater_binary()
        member.launch()

    def finish(self) -> None:
        """The checker reads what is left after all brokers have lost their disks."""
        expect(not self.old_brokers(), f"the brokers {self.old_brokers()} were not upgraded")
        self.failover.finish(self.work)
        for member in self.brokers.members.values():
            member.terminate()
        member.cli("cluster", "check", f"--config={member.work}/highwater.properties")
        passed("cluster check finds nothing lost")


def rolling(test: Upgrade) -> None:
    """The oldest running broker is the controller, so that role moves with each later step."""
    test.upgrade(test.brokers.others(test.controller())[0])
    for _ in range(len(test.old_brokers())):
        test.upgrade(test.controller())


def crashes(test: Upgrade) -> None:
    """Each release takes over from a killed broker of the other, and joins under its controller."""
    first = test.controller()
    test.upgrade(first)
    test.crash(first)
    test.upgrade(test.controller())
    [last] = test.old_brokers()
    test.crash(last)
    expect(test.controller() != last, "the controller still has the old release")
    test.upgrade(last)


SCENARIOS: dict[str, Callable[[Upgrade], None]] = {"rolling": rolling, "crashes": crashes}
