"""Three brokers on three members of etcd, and waits for the states of their metadata."""

from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

from harness import wire
from harness.etcd import Etcd
from harness.expect import wait_until
from harness.s3 import Bucket

from .member import Member, Routes
from .node import ClusterNode

IDS = (1, 2, 3)
QUERY_SECONDS = 0.25


class BrokerSet:
    """Launches the brokers of a new cluster, by their ids, and waits until it has settled."""

    def __init__(self, members: Mapping[int, ClusterNode]) -> None:
        self.members = members
        self.servers = ",".join(member.address for member in members.values())
        # All find etcd and the store empty.
        for starting in members.values():
            starting.launch()
        self.wait_until_settled()

    def metadata(self, node: int = IDS[0]) -> wire.Metadata:
        """Waits until that broker responds."""
        responses: list[wire.Metadata] = []

        def responds() -> bool:
            self.members[node].check_alive()
            with suppress(OSError):
                responses.append(wire.metadata(self.members[node].address))
            return bool(responses)

        wait_until(f"broker {node} responds to Metadata", responds)
        return responses[0]

    def others(self, node: int) -> list[int]:
        return [other for other in self.members if other != node]

    def wait_until_fenced(self, node: int) -> None:
        witness = self.others(node)[0]
        wait_until(f"broker {node} is fenced", lambda: node not in self.metadata(witness).brokers)

    def wait_for_takeover(self, node: int) -> None:
        def is_taken_over() -> bool:
            metadata = self.metadata(self.others(node)[0])
            return node not in metadata.brokers and metadata.leaders() <= metadata.brokers.keys()

        wait_until(f"other brokers lead the partitions of broker {node}", is_taken_over)

    def wait_until_settled(self) -> None:
        """Waits until all are ready, and each partition is led by the broker that should."""
        wait_until(
            "the cluster has settled",
            lambda: not self.unsettled(),
            interval=QUERY_SECONDS,
            describe=self.unsettled,
        )

    def unsettled(self) -> str:
        for node, member in self.members.items():
            if not member.is_ready():
                return f"broker {node} is not ready"
            metadata = self.metadata(node)
            if metadata.brokers.keys() != self.members.keys():
                return f"broker {node} lists {metadata.brokers}"
            for (topic, index), (leader, _, replicas) in metadata.partitions.items():
                live = [it for it in replicas if it in self.members] or list(self.members)
                # The topics that the controller leads list it first.
                desired = live[0]
                if leader != desired:
                    return f"broker {node} names {leader} the leader of {topic}-{index}: {replicas}"
        return ""


class Brokers(BrokerSet):
    """Also starts etcd. All processes are killed when `stack` closes."""

    members: dict[int, Member]

    def __init__(
        self,
        stack: ExitStack,
        work: Path,
        bucket: Bucket,
        settings: Sequence[str],
        routes: Routes = Routes.RELAYS,
        binary: Path | None = None,
    ) -> None:
        """`binary` replaces the one under test."""
        self.etcd = Etcd(stack, work / "etcd", members=3)

        def member(name: str, *more: str) -> Member:
            created = Member(stack, work / name, (self.etcd, bucket), [*settings, *more], routes)
            created.binary = binary or created.binary
            return created

        members = {node: member(f"broker-{node}", f"node.id={node}") for node in IDS}
        self.spare = member("spare")
        super().__init__(members)
