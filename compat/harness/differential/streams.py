"""Chapters about streams groups (KIP-1071).

The brokers may break ties between equally good assignments differently. So one group has a single
member, which gets all tasks of a topology with internal topics, and the other has two members that
share one task and its standby copy. These two report different offsets for the task, which decide
when both have it as a standby, or neither has it.
"""

import struct
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from .evidence import list_groups
from .lab import Lab
from .requests import Maker, Request
from .restart import BEFORE, query
from .schema import Undecodable
from .script import Chapter, Finding
from .values import GROUP, Focus
from .wire import Exchange
from .world import HIGHWATER, KAFKA, SIDES, Pair, Topic, resolved

Fields = dict[str, Any]

HEARTBEAT = "StreamsGroupHeartbeat"
WEIGHTS = {
    HEARTBEAT: 14, "StreamsGroupDescribe": 4, "StreamsGroupTopologyDescriptionUpdate": 1,
    "OffsetCommit": 2, "OffsetFetch": 1,
}
GROUP_CONFIGS = {
    "streams.num.standby.replicas": "1",
    # No timer may run out in a chapter, and an assignment is computed within its heartbeat.
    "streams.session.timeout.ms": "60000",
    "streams.initial.rebalance.delay.ms": "0",
    "streams.assignment.interval.ms": "0",
    "streams.assignor.offload.enable": "false",
    # Otherwise Kafka caches the target, and moves a static member's part of the cache to the id of
    # a successor even if it then rejects the successor's join. Neither broker assigns warm-ups.
    "streams.num.warmup.replicas": "0",
}
ROLES = ("ActiveTasks", "StandbyTasks", "WarmupTasks")
JOIN, LEAVE, STATIC_LEAVE = 0, -1, -2
FENCED = (25, 110)
"""UNKNOWN_MEMBER_ID and FENCED_MEMBER_EPOCH."""
MISSING_INTERNAL_TOPICS = 3
HOST_BYTES_MAX = 255
ALTERED = "another byte"
REBALANCING = "the group is rebalancing on Kafka"
CREATES_TOPICS = "internal topics are missing on Kafka"
OTHER_TASKS = "it reports other tasks than it was assigned"
CURRENT_ENDPOINTS = "Highwater's endpoint epoch stands for the endpoints that Kafka describes"
SAME_TOPOLOGIES = "Highwater has the topologies that Kafka described before the restart"


@dataclass
class Instance:
    """A member of a streams group, with what Kafka has told it."""

    group: str
    id: str
    source: Topic
    repartitions: bool
    instance_id: str | None = None
    offset: int | None = None
    """The task offset in each of its heartbeats after the join."""
    epoch: int = JOIN
    endpoint_epoch: Pair = Pair(0, 0)
    tasks: Fields = field(default_factory=dict)

    def topology(self) -> Fields:
        store = internal_topic(f"{self.group}-changelog")
        sources = [self.source.name]
        if not self.repartitions:
            only = subtopology("0", SourceTopics=sources, StateChangelogTopics=[store])
            return {"Epoch": 1, "Subtopologies": [only]}
        middle = internal_topic(f"{self.group}-repartition")
        first = subtopology("0", SourceTopics=sources, RepartitionSinkTopics=[middle["Name"]])
        joined = {"SourceTopics": [0], "RepartitionSourceTopics": [0]}
        second = subtopology(
            "1", SourceTopics=sources, RepartitionSourceTopics=[middle],
            StateChangelogTopics=[store], CopartitionGroups=[joined],
        )
        return {"Epoch": 1, "Subtopologies": [first, second]}


def subtopology(name: str, **given: list[Any]) -> Fields:
    return {"SubtopologyId": name, **given}


def internal_topic(name: str) -> Fields:
    configs = [{"Key": "cleanup.policy", "Value": "compact"}]
    return {"Name": name, "Partitions": 0, "ReplicationFactor": 1, "TopicConfigs": configs}


def sent_endpoint(entry: Fields) -> tuple[Any, ...]:
    return endpoint(entry["UserEndpoint"], entry["ActivePartitions"], entry["StandbyPartitions"])


def described_endpoint(member: Fields) -> tuple[Any, ...]:
    active, standby, warmup = (member["Assignment"][role] for role in ROLES)
    return endpoint(member["UserEndpoint"], active, standby + warmup)


def endpoint(address: Fields, *roles: list[Fields]) -> tuple[Any, ...]:
    """The address, and the partition numbers of each role: a task has those of its topics."""
    numbers = (sorted({index for one in role for index in one["Partitions"]}) for role in roles)
    return (address["Host"], address["Port"], *numbers)


def as_received(request: Request) -> Fields:
    """The fields that Highwater reads. An altered byte may have changed any, such as the group."""
    fields: Fields = resolved(request.value, HIGHWATER)
    if ALTERED in request.oddities:
        api: Any = request.api
        body = api.request.write(fields, request.version)
        with suppress(Undecodable, struct.error):
            altered = request.frame(HIGHWATER, 0)[-len(body):]
            fields = api.request.read(altered, request.version)
    return fields


class StreamsMaker(Maker):
    """Makes valid requests of streams members, which `Maker.make` then makes unusual."""

    instances: list[Instance]

    def plain(self, api: Any, version: int, **fixed: Any) -> Request:
        if api.name not in WEIGHTS:
            request: Request = super().plain(api, version, **fixed)
            return request
        self.focus = Focus(self.random, self.world, self.broker, self.directory)
        member = self.random.choice(self.instances)
        request = self.given(api, version, {**self.fields(api.name, member), **fixed})
        return request

    def fields(self, name: str, member: Instance) -> Fields:
        sender = {"GroupId": member.group, "MemberId": member.id}
        if name == HEARTBEAT:
            leave = STATIC_LEAVE if member.instance_id and self.focus.often(0.5) else LEAVE
            return self.heartbeat(member, self.random.choice([member.epoch] * 10 + [JOIN, leave]))
        if name == "StreamsGroupDescribe":
            return {"GroupIds": [member.group],
                    "IncludeAuthorizedOperations": self.focus.often(0.5),
                    "IncludeTopologyDescription": self.focus.often(0.5)}
        if name == "OffsetCommit":
            partition = {"PartitionIndex": 0, "CommittedOffset": self.random.randint(0, 100)}
            topic = {"Name": member.source.name, "TopicId": member.source.id,
                     "Partitions": [partition]}
            epoch = member.epoch - self.random.choice([0, 0, 1])
            return {**sender, "GenerationIdOrMemberEpoch": epoch, "Topics": [topic]}
        if name == "OffsetFetch":
            group = {**sender, "MemberEpoch": member.epoch, "Topics": None}
            return {"GroupId": member.group, "Topics": None, "Groups": [group]}
        node = {"Name": "source", "NodeType": 1, "SourceTopics": [member.source.name]}
        description = {"Subtopologies": [{"SubtopologyId": "0", "Nodes": [node]}]}
        return {**sender, "TopologyEpoch": 1, "TopologyDescription": description}

    def heartbeat(self, member: Instance, epoch: int) -> Fields:
        fields: Fields = {
            "GroupId": member.group, "MemberId": member.id, "MemberEpoch": epoch,
            "InstanceId": member.instance_id, "EndpointInformationEpoch": member.endpoint_epoch,
        }
        if epoch == JOIN:
            return fields | {role: [] for role in ROLES} | {
                "RebalanceTimeoutMs": 60_000, "Topology": member.topology(),
                "ProcessId": f"{member.id}-process", "ClientTags": [{"Key": "zone", "Value": "a"}],
                "UserEndpoint": {"Host": member.id, "Port": 8080},
            }
        if self.focus.often(0.7):
            fields |= {role: member.tasks.get(role, []) for role in ROLES}
        if member.offset or self.focus.often(0.2):
            offset = {"SubtopologyId": "0", "Partition": 0, "Offset": member.offset or 5}
            fields |= {"TaskOffsets": [offset], "TaskEndOffsets": [offset]}
        return fields | {"ShutdownApplication": self.focus.often(0.02)}


class StreamsChapter(Chapter):
    maker: StreamsMaker
    has_stranger = False
    """True once an altered heartbeat may have added a member, which allows ties."""

    def __init__(self, seed: int, number: int, lab: Lab) -> None:
        super().__init__(seed, number, lab)
        self.endpoints: dict[tuple[str, int], list[Any]] = {}
        """The lists that Highwater has sent, by group and endpoint epoch."""
        self.topologies: dict[str, Any] = {}
        """By group, as Kafka described them just before the restart."""

    @staticmethod
    def enable(lab: Lab) -> None:
        lab.add(WEIGHTS)
        lab.raise_feature("streams.version", 1)

    def requests(self, count: int) -> Iterator[Request]:
        self.maker = StreamsMaker(self.random, self.world, self.lab.broker, self.lab.directory)
        yield from self.beginning()
        while self.asked < count and not self.has_stranger:
            request = self.maker.make(*self.choose(WEIGHTS))
            if request.api.name == HEARTBEAT:
                self.keep_comparable(request.value)
            yield request

    def keep_comparable(self, heartbeat: Fields) -> None:
        """Avoids two differences that docs/guides/streams.md lists."""
        if (address := heartbeat["UserEndpoint"]) and address["Host"]:
            address["Host"] = address["Host"][:HOST_BYTES_MAX]
        if self.shuts_down_empty_group(heartbeat):
            heartbeat["ShutdownApplication"] = False

    def shuts_down_empty_group(self, heartbeat: Fields) -> bool:
        """Kafka rejects such a leave, but then tells the group's next members to shut down."""
        if not heartbeat["ShutdownApplication"] or heartbeat["MemberEpoch"] >= JOIN:
            return False
        group = list_groups(self)[KAFKA].get(heartbeat["GroupId"])
        return group is not None and group["GroupState"] == "Empty"

    def beginning(self) -> Iterator[Request]:
        """Two source topics, and two groups that one member and two have joined."""
        for partitions in (3, 1):
            topic = {"Name": self.world.new_name(), "NumPartitions": partitions,
                     "ReplicationFactor": 1}
            create = self.lab.by_name["CreateTopics"]
            yield self.maker.plain(create, 7, Topics=[topic], validateOnly=False)
        prefix, (wide, narrow) = self.world.prefix, self.world.topics
        self.maker.instances = [
            Instance(f"{prefix}alone", f"{prefix}m0", wide, repartitions=True),
            Instance(f"{prefix}pair", f"{prefix}m2", narrow, repartitions=False, offset=7),
            Instance(f"{prefix}pair", f"{prefix}m1", narrow, repartitions=False, offset=5,
                     instance_id=f"{prefix}static"),
        ]
        configs = [{"Name": name, "Value": value} for name, value in GROUP_CONFIGS.items()]
        for member in self.maker.instances:
            resource = {"ResourceType": GROUP, "ResourceName": member.group, "Configs": configs}
            yield self.settler.request("AlterConfigs", 2, Resources=[resource], ValidateOnly=False)
            for _ in range(2):  # The first has the internal topics created.
                fields = self.maker.heartbeat(member, member.epoch)
                yield self.maker.given(self.lab.by_name[HEARTBEAT], 1, fields)

    def compared(self, exchange: Exchange) -> list[Finding]:
        request, answer = exchange.request, exchange.answers[KAFKA]
        is_answered = all(isinstance(one, dict) for one in exchange.answers.values())
        if request.api.name == "StreamsGroupDescribe" and is_answered:
            request.oddities += self.topology_tags(exchange)
        if request.api.name != HEARTBEAT or not is_answered:
            findings: list[Finding] = super().compared(exchange)
            return findings
        sender = (request.value["GroupId"], request.value["MemberId"])
        member = next((one for one in self.maker.instances if (one.group, one.id) == sender), None)
        received = as_received(request)
        request.oddities += self.tags(received, answer, member)
        if self.has_current_endpoints(received, exchange.answers[HIGHWATER]):
            request.oddities.append(CURRENT_ENDPOINTS)
        findings = super().compared(exchange)
        is_stranger = member is None or ALTERED in request.oddities
        self.has_stranger |= is_stranger and answer["MemberEpoch"] > 0
        if member:
            self.follow(member, exchange)
        if CREATES_TOPICS in request.oddities:
            # Kafka creates them after it has responded.
            place = f"{self.number}:{self.asked}"
            findings += [Finding(place, request, *one) for one in self.settler.topics(self.world)]
            self.wait_for_coordinator()
        return findings

    def state_requests(self) -> Iterator[Request]:
        yield from super().state_requests()
        yield query(self, "StreamsGroupDescribe", 1, GroupIds=self.group_names())

    def group_names(self) -> list[str]:
        return sorted({member.group for member in self.maker.instances})

    def topology_tags(self, describe: Exchange) -> list[str]:
        kafka, highwater = (
            {one["GroupId"]: one["Topology"] for one in describe.answers[side]["Groups"]}
            for side in SIDES
        )
        if BEFORE in describe.request.oddities:
            self.topologies = kafka
        are_same = all(
            not any(self.lab.comparison.values("", "Topology", self.topologies.get(group), one))
            for group, one in highwater.items()
        )
        return [SAME_TOPOLOGIES] if self.has_restarted and are_same else []

    def has_current_endpoints(self, heartbeat: Fields, highwater: Fields) -> bool:
        """Whether the member is up to date after Highwater's response. The epoch itself is opaque:
        without a list it must be the member's own, and stand for a list that is still right."""
        group, epoch = heartbeat["GroupId"], highwater["EndpointInformationEpoch"]
        if highwater["ErrorCode"]:
            return False
        if (sent := highwater["PartitionsByUserEndpoint"]) is not None:
            self.endpoints[group, epoch] = sorted(map(sent_endpoint, sent))
        elif epoch != heartbeat["EndpointInformationEpoch"]:
            return False
        describe = query(self, "StreamsGroupDescribe", 1, GroupIds=[group])
        members = self.lab.wire.ask(describe).answers[KAFKA]["Groups"][0]["Members"]
        described = sorted(described_endpoint(one) for one in members if one["UserEndpoint"])
        return self.endpoints.get((group, epoch), []) == described

    def wait_for_coordinator(self) -> None:
        """Kafka shows a metadata change before it passes it to the coordinator, but has done so
        once it shows the next one."""
        config = {"Name": "streams.initial.rebalance.delay.ms", "Value": str(self.asked)}
        resource = {"ResourceType": GROUP, "ResourceName": f"{self.world.prefix}barrier",
                    "Configs": [config]}
        change = self.settler.request("AlterConfigs", 2, Resources=[resource])
        self.lab.wire.ask(change)
        self.settler.configs(change.value)

    def tags(self, heartbeat: Fields, answer: Fields, member: Instance | None) -> list[str]:
        """The facts that rules of reasons.tsv require."""
        states = {one["GroupState"] for name, one in list_groups(self)[KAFKA].items()
                  if name == heartbeat["GroupId"]}
        statuses = {one["StatusCode"] for one in answer["Status"] or ()}
        reports_other_tasks = member is not None and any(
            heartbeat[role] not in (None, member.tasks.get(role, [])) for role in ROLES
        )
        holds = {
            REBALANCING: bool(states & {"Assigning", "Reconciling"}),
            CREATES_TOPICS: MISSING_INTERNAL_TOPICS in statuses,
            OTHER_TASKS: reports_other_tasks,
        }
        return [tag for tag, is_true in holds.items() if is_true]

    def follow(self, member: Instance, exchange: Exchange) -> None:
        """Updates the sender's epochs and tasks from Kafka's response."""
        answer = exchange.answers[KAFKA]
        if answer["ErrorCode"]:
            is_fenced = answer["ErrorCode"] in FENCED
            member.epoch = JOIN if is_fenced and self.random.random() < 0.5 else member.epoch
            return
        member.epoch = max(answer["MemberEpoch"], JOIN)
        epochs = (exchange.answers[side]["EndpointInformationEpoch"] for side in SIDES)
        member.endpoint_epoch = Pair(*epochs)
        member.tasks |= {role: answer[role] for role in ROLES if answer[role] is not None}
