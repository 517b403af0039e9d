"""The steps of an upgrade, under the load and the checker of the suite `cluster`."""

import os
import random
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path

from harness.expect import TIMEOUT_SECONDS, Tasks, expect, passed, wait_until
from harness.s3 import Bucket
from harness.tools import highwater_binary

from suites.cluster.brokers import Brokers
from suites.cluster.failover import SETTINGS, Failover
from suites.cluster.load import Load
from suites.cluster.member import PREFIX, Routes
from suites.tiering.node import run_program


class Upgrade:
    """A cluster of the old release under load. All processes are killed when `stack` closes."""

    def __init__(self, stack: ExitStack, work: Path, bucket: Bucket, old_binary: Path) -> None:
        self.work = work
        self.old_binary = old_binary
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

    def go_back(self, node: int) -> None:
        self.failover.inject(self.restart_with_old_binary, node)

    def crash(self, node: int) -> None:
        """The broker keeps its release."""
        self.failover.inject(self.failover.faults.kill_and_lose_disk, node)

    def restart_with_new_binary(self, node: int) -> None:
        self.restart(node, highwater_binary())

    def restart_with_old_binary(self, node: int) -> None:
        self.restart(node, self.old_binary)

    def restart(self, node: int, binary: Path) -> None:
        """The log directory stays, as it does on an operator's machine."""
        member = self.brokers.members[node]
        member.terminate()
        member.binary = binary
        member.launch()

    def raise_version(self) -> str:
        """Returns the output of `cluster upgrade`, whether or not that succeeds."""
        command = [str(highwater_binary()), "cluster", "upgrade", "--broker", self.brokers.servers]
        return str(run_program(command, dict(os.environ), TIMEOUT_SECONDS).stdout)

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
    output = test.raise_version()
    expect("version 3 already" in output, output)


def back(test: Upgrade) -> None:
    """Both releases have the same cluster version, so the brokers can go back."""
    first = test.controller()
    last, second = test.brokers.others(first)
    test.upgrade(second)
    test.upgrade(first)
    test.upgrade(last)
    for node in test.brokers.members:
        test.go_back(node)
    for node in test.brokers.members:
        test.upgrade(node)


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


SCENARIOS: dict[str, Callable[[Upgrade], None]] = {
    "rolling": rolling,
    "back": back,
    "crashes": crashes,
}
