"""Three brokers on given servers, with one topic whose every record is verified."""

from collections.abc import Sequence
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path

from harness.expect import Tasks, expect, wait_until
from harness.stores import Store

from suites.cluster.brokers import IDS, BrokerSet
from suites.cluster.clients import FAILOVER
from suites.cluster.failover import verify
from suites.cluster.load import UNLIMITED
from suites.cluster.node import ClusterNode
from suites.tiering.workload import MIB, Topic, Writer

PREFIX = "cluster"
TOPIC = Topic("records", len(IDS), MIB, UNLIMITED)
# Segments are uploaded when the write-ahead log reaches this size, so each write causes uploads.
SETTINGS = ["highwater.wal.replay.bytes=1MiB"]
# One and a half segments for each partition.
RECORDS_PER_WRITE = 72


class Deployment:
    """All brokers are killed when `stack` closes. Each of them leads one partition."""

    def __init__(self, stack: ExitStack, work: Path, store: Store, etcd: Sequence[str]) -> None:
        """`etcd` has the brokers' settings for it. The store must pass `store check` first."""
        members = {node: create_broker(stack, work, node, store, etcd) for node in IDS}
        first = members[IDS[0]]
        first.cli("store", "check", store.url(PREFIX))
        self.brokers = BrokerSet(members)
        first.create_topic(TOPIC.name, {"segment.bytes": TOPIC.segment_bytes}, TOPIC.partitions)
        wait_until("each broker leads a partition", lambda: self.leaders() == set(IDS))
        self.tasks = stack.enter_context(closing(Tasks()))
        self.writer = Writer(self.brokers.servers, TOPIC, self.tasks, FAILOVER)

    def leaders(self) -> set[int]:
        partitions = self.brokers.metadata().partitions
        return {state.leader for (topic, _), state in partitions.items() if topic == TOPIC.name}

    def write(self, records: int = RECORDS_PER_WRITE) -> None:
        """Returns when all are acknowledged."""
        end = self.writer.sent + records
        self.tasks.start(lambda: self.writer.write(end))
        wait_until("the records are acknowledged", self.tasks.are_done, self.acknowledged)

    def acknowledged(self) -> int:
        return self.writer.acknowledged

    def prepare_takeover(self, node: int) -> None:
        """Leaves the broker with uploaded segments, and with records only in its WAL objects."""
        expect(node in self.leaders(), f"broker {node} leads no partition")
        self.write()
        member = self.brokers.members[node]
        wait_until("a segment is uploaded", lambda: member.metric("tier_remote_bytes") > 0)
        self.write(TOPIC.partitions)

    def finish_takeover(self, node: int) -> int:
        """Verifies the records without the killed broker, and again with it on an empty disk."""
        self.brokers.wait_for_takeover(node)
        successor = self.brokers.others(node)[0]
        self.verify(successor)
        self.write(TOPIC.partitions)
        self.brokers.members[node].replace()
        self.brokers.wait_until_settled()
        return self.verify(node)

    def verify(self, bootstrap: int) -> int:
        """Requires exactly the acknowledged records, in order, and returns their number."""
        written = replace(TOPIC, records=self.acknowledged())
        return verify(self.brokers.members[bootstrap], [written])

    def stop(self) -> None:
        """Requires clean shutdowns, and that no broker has panicked."""
        for member in self.brokers.members.values():
            member.terminate()


def create_broker(
    stack: ExitStack, work: Path, node: int, store: Store, etcd: Sequence[str]
) -> ClusterNode:
    settings = [*SETTINGS, *etcd, f"node.id={node}"]
    broker = ClusterNode(work / f"broker-{node}", store.url(PREFIX), store.port, settings)
    broker.variables.update(store.variables)
    stack.callback(lambda: broker.process and broker.kill())
    return broker
