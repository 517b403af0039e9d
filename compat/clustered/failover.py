"""Takes the leader away in every way that we can, while clients write and read."""

import random
import signal
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path

from tiered.expect import Tasks, expect, passed, wait_until
from tiered.node import Node
from tiered.proxy import Fault
from tiered.reader import Reader
from tiered.s3 import Bucket
from tiered.workload import MIB, CompactedTopic, Topic, TransactionalTopic

from .clients import Clients
from .etcd import Etcd
from .member import PREFIX, Member

SETTINGS = ["highwater.wal.replay.bytes=16MiB"]
UNLIMITED = 1 << 60
# One request is attempted five times before the broker sees an error.
FAULTS_IN_A_ROW = 12


def run(bucket: Bucket, work: Path, seconds: int, seed: int) -> None:
    with ExitStack() as stack:
        etcd = Etcd(stack, work / "etcd", members=3)
        members = [Member(stack, work / name, etcd, bucket, SETTINGS) for name in "ab"]
        test = Failover(etcd, members, stack.enter_context(closing(Tasks())))
        for fault in test.faults:
            test.inject(fault)
        print(f"seed {seed}", flush=True)
        choices, end = random.Random(seed), time.monotonic() + seconds
        while time.monotonic() < end:
            test.inject(choices.choice(test.faults))
        topics = test.finish()
        for member in test.standby, test.leader:
            member.terminate()
        verify_export(test.leader, bucket, work, topics)
        test.delete_topics(bucket)


class Failover:
    def __init__(self, etcd: Etcd, members: list[Member], tasks: Tasks) -> None:
        self.etcd, self.tasks = etcd, tasks
        self.leader, self.standby = members
        self.faults: list[Callable[[], None]] = [
            self.kill_and_lose_disk,
            self.stop_cleanly,
            self.freeze_beyond_lease,
            self.cut_responses_of_etcd,
            self.deliver_put_after_takeover,
            self.fail_store_requests,
            self.lose_quorum_of_etcd,
        ]
        self.takeover = ""
        # Both find etcd and the store empty.
        for member in members:
            member.launch()
        self.find_leader()
        self.topics = [
            Topic("plain", 1, 8 * MIB, UNLIMITED),
            CompactedTopic("compacted", 2, MIB, UNLIMITED),
            TransactionalTopic("transactional", 2, MIB, UNLIMITED),
        ]
        for topic in self.topics:
            policy = "compact" if isinstance(topic, CompactedTopic) else "delete"
            configs = {"segment.bytes": topic.segment_bytes, "cleanup.policy": policy}
            self.leader.create_topic(topic.name, configs, topic.partitions)
        self.clients = Clients(",".join(member.address for member in members), self.topics, tasks)
        self.wait_for_clients()

    def inject(self, fault: Callable[[], None]) -> None:
        began, self.takeover = time.monotonic(), ""
        fault()
        self.wait_for_clients()
        self.find_leader()
        resumed = time.monotonic() - began
        passed(f"{fault.__name__}: {self.takeover}all clients made progress after {resumed:.1f} s")

    def kill_and_lose_disk(self) -> None:
        self.leader.kill()
        self.wait_for_takeover().launch()

    def stop_cleanly(self) -> None:
        self.leader.terminate()
        self.wait_for_takeover().launch()

    def freeze_beyond_lease(self) -> None:
        self.leader.send_signal(signal.SIGSTOP)
        self.wait_for_takeover().send_signal(signal.SIGCONT)

    def cut_responses_of_etcd(self) -> None:
        self.leader.cut_etcd(True)
        self.wait_for_takeover().cut_etcd(False)

    def deliver_put_after_takeover(self) -> None:
        self.plan([Fault.STALL] * 2)
        self.leader.kill()
        deposed = self.wait_for_takeover()
        deposed.proxy.release()
        deposed.launch()

    def fail_store_requests(self) -> None:
        for fault in Fault.UNAVAILABLE, Fault.DROPPED_RESPONSE:
            self.plan([fault] * FAULTS_IN_A_ROW)

    def lose_quorum_of_etcd(self) -> None:
        self.etcd.signal_majority(signal.SIGSTOP)
        wait_until("the leader has stepped down", lambda: not self.leader.answers())
        self.etcd.signal_majority(signal.SIGCONT)

    def plan(self, faults: list[Fault]) -> None:
        self.leader.proxy.plan("PUT", faults)
        wait_until("the faults are injected", lambda: not self.leader.proxy.planned)

    def wait_for_takeover(self) -> Member:
        """Returns the former leader."""
        began = time.monotonic()
        wait_until("the standby leads", self.standby.is_leader)
        self.takeover = f"takeover after {time.monotonic() - began:.1f} s, "
        self.leader, self.standby = self.standby, self.leader
        return self.standby

    def find_leader(self) -> None:
        def has_one_leader() -> bool:
            if self.standby.is_leader():
                self.leader, self.standby = self.standby, self.leader
            return self.leader.is_leader() and not self.standby.is_leader()

        wait_until("exactly one broker leads", has_one_leader)
        wait_until("the standby reports that it is alive", lambda: self.standby.passes("healthz"))

    def wait_for_clients(self) -> None:
        """Twice, because the first progress may be from before the fault."""
        for _ in range(2):
            before = self.clients.progress()

            def lagging(before: list[int] = before) -> list[int]:
                now = self.clients.progress()
                return [number for number, count in enumerate(now) if count == before[number]]

            wait_until("every client has made progress", lambda: not lagging(), lagging)

    def finish(self) -> list[Topic]:
        self.clients.stopped.set()
        wait_until("the clients have stopped", self.tasks.are_done)
        self.kill_and_lose_disk()
        topics = self.clients.written()
        passed(f"{verify(self.leader, topics)} records verified after a last takeover")
        return topics

    def delete_topics(self, bucket: Bucket) -> None:
        def bytes_stored() -> int:
            return sum(bucket.sizes(f"{PREFIX}/log/").values())

        self.leader.start()
        expect(bytes_stored() > 8 * MIB, "nothing was tiered")
        names = [topic.name for topic in self.topics]
        self.leader.cli("topic", "delete", *names, f"--broker={self.leader.address}")
        # The coordinators' topics may have small segments.
        wait_until("the deleted topics have no objects", lambda: bytes_stored() < MIB, bytes_stored)
        passed("deleting the topics deletes their objects")
        self.leader.terminate()


def verify(node: Node, topics: list[Topic]) -> int:
    with closing(Tasks()) as tasks:
        readers = [Reader(node, topic, tasks) for topic in topics]
        for reader in readers:
            tasks.start(reader.verify)
        wait_until("the topics are read", tasks.are_done, lambda: [it.received for it in readers])
    return sum(reader.received for reader in readers)


def verify_export(leader: Member, bucket: Bucket, work: Path, topics: list[Topic]) -> None:
    node = Node(work / "exported", "", bucket.port)
    node.data.rmdir()
    leader.cli("cluster", "export", str(node.data), f"--config={leader.work}/highwater.properties")
    with node.running():
        passed(f"{verify(node, topics)} records verified in an export")
