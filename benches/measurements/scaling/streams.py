"""Heartbeats in a stable streams group."""

from dataclasses import dataclass, field

from harness.expect import expect, wait_until
from harness.session import Fields, Session

from .node import Costs, Node

HEARTBEATS = 3000
TASKS_PER_MEMBER = 10
GROUP = "application"
TOPOLOGY = {"Subtopologies": [{"SubtopologyId": "0", "SourceTopics": ["input"]}]}


@dataclass
class Member:
    session: Session
    member_id: str
    epoch: int = 0
    endpoint_epoch: int = 0
    tasks: list[Fields] = field(default_factory=list)

    def join(self) -> None:
        self.report_tasks(Topology=TOPOLOGY, ProcessId=self.member_id, RebalanceTimeoutMs=600_000)

    def report_tasks(self, **fields: object) -> None:
        self.heartbeat(ActiveTasks=self.tasks, StandbyTasks=[], WarmupTasks=[], **fields)

    def heartbeat(self, **fields: object) -> None:
        response = self.session.checked(
            "StreamsGroupHeartbeat",
            0,
            GroupId=GROUP,
            MemberId=self.member_id,
            MemberEpoch=self.epoch,
            EndpointInformationEpoch=self.endpoint_epoch,
            **fields,
        )
        self.epoch = response["MemberEpoch"]
        self.endpoint_epoch = response["EndpointInformationEpoch"]
        if response["ActiveTasks"] is not None:
            self.tasks = response["ActiveTasks"]


def heartbeat_in_stable_group(node: Node, size: int) -> Costs:
    node.create_topic("input", size * TASKS_PER_MEMBER)
    members = [Member(node.session, f"member-{number}") for number in range(size)]
    for member in members:
        member.join()

    def reconcile() -> bool:
        for member in members:
            member.report_tasks()
        return is_stable(node)

    wait_until("the streams group is stable", reconcile)
    plain = node.micros_each(HEARTBEATS, lambda number: members[number % size].heartbeat())
    reporting = node.micros_each(HEARTBEATS, lambda number: members[number % size].report_tasks())
    expect(is_stable(node), "the streams group rebalanced during the measurement")
    return {"µs/heartbeat": plain, "µs/heartbeat that lists its tasks": reporting}


def is_stable(node: Node) -> bool:
    (group,) = node.session.checked("ListGroups", 5)["Groups"]
    return bool(group["GroupState"] == "Stable")
