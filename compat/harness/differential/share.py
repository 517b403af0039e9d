"""Chapters about share groups.

They are separate from the other chapters, because Kafka needs `share.version` for them, and because
a share request only does something after a heartbeat, a fetch and a produce that fit it.
"""

import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from harness.expect import wait_until

from . import batches
from .compare import errors_in
from .lab import START_SECONDS, Lab, codes
from .requests import Maker, Request
from .restart import query
from .script import Chapter, Finding
from .settle import UNCERTAIN
from .share_evidence import Fields, ShareEvidence, partitions, sender
from .values import GROUP, Focus, records
from .wire import Exchange, Wire
from .world import KAFKA, SIDES, Topic

WEIGHTS = {
    "ShareFetch": 10, "ShareAcknowledge": 6, "ShareGroupHeartbeat": 5, "ShareGroupDescribe": 2,
    "DescribeShareGroupOffsets": 3, "AlterShareGroupOffsets": 2, "DeleteShareGroupOffsets": 2,
    "Produce": 5,
}
GROUP_CONFIGS = {
    "share.auto.offset.reset": "earliest",
    # No timer may run out in a chapter, and an assignment is computed within its heartbeat.
    "share.record.lock.duration.ms": "60000",
    "share.session.timeout.ms": "60000",
    "share.assignment.interval.ms": "0",
    "share.assignor.offload.enable": "false",
}
CHANGE_OFFSETS = ("AlterShareGroupOffsets", "DeleteShareGroupOffsets")
WAIT_MS = 300
"""Kafka loads a partition's state during the first fetch, which is empty if it cannot wait."""
BACKGROUND_SECONDS = 0.1
RELEASE_SECONDS = 0.4
"""For what follows a response and that no API shows: releasing a closed session's records."""


@dataclass
class Worker:
    """A member and its share session. It reads one partition: among several, the brokers may
    choose differently."""

    group: str
    id: str
    topic: Topic
    member_epoch: int = 0
    session_epoch: int = 0
    acquired: list[tuple[int, int]] = field(default_factory=list)


class ShareMaker(Maker):
    """Makes valid share requests, which `Maker.make` then makes unusual."""

    workers: list[Worker]

    def plain(self, api: Any, version: int, **fixed: Any) -> Request:
        if "Share" not in api.name:
            request: Request = super().plain(api, version, **fixed)
            return request
        self.focus = Focus(self.random, self.world, self.broker, self.directory)
        in_session = [one for one in self.workers if one.session_epoch]
        needs_session = api.name == "ShareAcknowledge" and in_session
        worker = self.random.choice(in_session if needs_session else self.workers)
        return Request(api, version, {**self.fields(api.name, version, worker), **fixed})

    def fields(self, name: str, version: int, worker: Worker) -> Fields:
        if name == "ShareGroupHeartbeat":
            return self.heartbeat(worker)
        if name in ("ShareFetch", "ShareAcknowledge"):
            return self.session_request(name, version, worker)
        group = self.random.choice([worker.group, worker.group, f"{self.world.prefix}idle"])
        topic: Fields = {"TopicName": worker.topic.name}
        if name == "ShareGroupDescribe":
            return {"GroupIds": [group], "IncludeAuthorizedOperations": self.focus.often(0.5)}
        if name == "DescribeShareGroupOffsets":
            topics = self.random.choice([None, [{**topic, "Partitions": [0]}]])
            return {"Groups": [{"GroupId": group, "Topics": topics}]}
        if name == "AlterShareGroupOffsets":
            offset = self.random.randint(0, worker.topic.records.get(0, 0))
            topic["Partitions"] = [{"PartitionIndex": 0, "StartOffset": offset}]
        return {"GroupId": group, "Topics": [topic]}

    def heartbeat(self, worker: Worker) -> Fields:
        epoch = self.random.choice([worker.member_epoch] * 8 + [0, -1])
        topics = [worker.topic.name] if epoch == 0 or self.focus.often(0.2) else None
        return {"GroupId": worker.group, "MemberId": worker.id, "MemberEpoch": epoch,
                "RackId": None, "SubscribedTopicNames": topics}

    def session_request(self, name: str, version: int, worker: Worker) -> Fields:
        epoch = self.random.choice([worker.session_epoch] * 18 + [0, -1])
        renews = version >= 2 and epoch > 0 and self.focus.often(0.15)
        types = [1, 1, 2, 2, 3, 0] + [4] * 6 * renews
        ranges = worker.acquired if epoch != 0 else []
        verdicts = [self.acknowledgement(*one, types) for one in ranges if self.focus.often(0.7)]
        partition = {"PartitionIndex": 0, "AcknowledgementBatches": verdicts}
        fields = {"GroupId": worker.group, "MemberId": worker.id, "ShareSessionEpoch": epoch,
                  "Topics": [{"TopicId": worker.topic.id, "Partitions": [partition]}]}
        if version >= 2:
            fields["IsRenewAck"] = renews
        if name == "ShareAcknowledge":
            return fields
        # Only an exact limit is small. Kafka exceeds the other kind by all released records of a
        # stored batch, and Highwater does not.
        is_exact = version >= 2 and self.focus.often(0.6)
        limits = {"MaxWaitMs": WAIT_MS, "MinBytes": 1, "MaxBytes": 1 << 20,
                  "MaxRecords": self.random.choice([1, 3, 500]) if is_exact else 500}
        fields |= dict.fromkeys(limits, 0) if renews else limits
        if version >= 2:
            fields["ShareAcquireMode"] = int(is_exact)
        return {**fields, "BatchSize": self.random.choice([2, 500]), "ForgottenTopicsData": []}

    def acknowledgement(self, first: int, last: int, types: list[int]) -> Fields:
        last = self.random.choice([last, last, self.random.randint(first, last)])
        count = self.random.choice([1, last - first + 1])
        chosen = self.random.choices(types, k=count)
        return {"FirstOffset": first, "LastOffset": last, "AcknowledgeTypes": chosen}


class ShareChapter(Chapter):
    maker: ShareMaker

    def __init__(self, seed: int, number: int, lab: Lab) -> None:
        super().__init__(seed, number, lab)
        self.connections: dict[tuple[str, str], Wire] = {}
        self.evidence = ShareEvidence(self.world)

    @staticmethod
    def enable(lab: Lab) -> None:
        lab.add(WEIGHTS)
        lab.raise_feature("share.version", 2)
        ShareChapter.wait_for_coordinators(lab)

    @staticmethod
    def wait_for_coordinators(lab: Lab) -> None:
        key = "awake:AAAAAAAAAAAAAAAAAAAAAg:0"
        find = Request(lab.by_name["FindCoordinator"], 6, {"KeyType": 2, "CoordinatorKeys": [key]})
        wait_until(
            "the share coordinators are available",
            lambda: not any(any(codes(one)) for one in lab.wire.ask(find).answers.values()),
            seconds=START_SECONDS,
            error=SystemExit,
        )

    def step(self, request: Request) -> Iterator[Any]:
        """Each member has its own connection, as with real clients. When a connection with several
        sessions ends, Kafka releases the records of only one."""
        if may_drop_partition(request):
            # When the new session ends, Kafka would keep the member's locks in that partition.
            self.disconnect([sender(request)])
        if "ShareSessionEpoch" in request.value:
            new = Wire(self.lab.wire.addresses)
            self.lab.client = self.connections.setdefault(sender(request), new)
        yield from super().step(request)
        self.lab.client = self.lab.wire

    def before_restart(self) -> None:
        # Whether a shutdown stores the release of a session's records depends on timing.
        self.disconnect(list(self.connections))
        super().before_restart()

    def after_restart(self) -> None:
        super().after_restart()
        self.wait_for_coordinators(self.lab)
        self.settler.until(
            self.describe_offsets(), lambda answers: not UNCERTAIN & set(errors_in(answers))
        )

    def state_requests(self) -> Iterator[Request]:
        yield from super().state_requests()
        yield query(self, "ShareGroupDescribe", 1, GroupIds=self.group_names())
        yield self.describe_offsets()

    def describe_offsets(self) -> Request:
        groups = [{"GroupId": group, "Topics": None} for group in self.group_names()]
        return query(self, "DescribeShareGroupOffsets", 1, Groups=groups)

    def group_names(self) -> list[str]:
        return sorted({f"{self.world.prefix}idle", *(one.group for one in self.maker.workers)})

    def clear(self) -> None:
        for connection in self.connections.values():
            connection.close()
        super().clear()

    def requests(self, count: int) -> Iterator[Request]:
        self.maker = ShareMaker(self.random, self.world, self.lab.broker, self.lab.directory)
        yield from self.beginning()
        while self.asked < count:
            api, version = self.choose(WEIGHTS)
            yield self.produce() if api.name == "Produce" else self.maker.make(api, version)

    def beginning(self) -> Iterator[Request]:
        """Two topics with records, and two groups in which two workers and one have joined."""
        for _ in range(2):
            topic = {"Name": self.world.new_name(), "NumPartitions": 1, "ReplicationFactor": 1}
            yield self.maker.plain(self.api("CreateTopics"), 7, Topics=[topic], validateOnly=False)
        prefix, topics = self.world.prefix, self.world.topics
        self.maker.workers = [
            Worker(f"{prefix}share-{number // 2}", f"{prefix}m{number}", topics[number // 2])
            for number in range(3)
        ]
        configs = [{"Name": name, "Value": value} for name, value in GROUP_CONFIGS.items()]
        for worker in self.maker.workers:
            resource = {"ResourceType": GROUP, "ResourceName": worker.group, "Configs": configs}
            yield self.settler.request("AlterConfigs", 2, Resources=[resource], ValidateOnly=False)
            join = {"MemberEpoch": 0, "SubscribedTopicNames": [worker.topic.name]}
            fields = self.maker.heartbeat(worker) | join
            yield Request(self.api("ShareGroupHeartbeat"), 1, fields)
            yield self.produce()

    def api(self, name: str) -> Any:
        return self.lab.by_name[name]

    def produce(self) -> Request:
        focus = Focus(self.random, self.world, self.lab.broker, self.lab.directory)
        partition = {"Index": 0, "Records": records(focus)}
        topic = {"Name": focus.topic.name, "PartitionData": [partition]}
        fields = {"TransactionalId": None, "Acks": -1, "TimeoutMs": 30_000, "TopicData": [topic]}
        return Request(self.api("Produce"), 12, fields)

    def compared(self, exchange: Exchange) -> list[Finding]:
        request, answer = exchange.request, exchange.answers[KAFKA]
        if request.api.name == "ShareFetch":
            normalize(exchange)
        request.oddities += self.evidence.tags(exchange)
        findings: list[Finding] = super().compared(exchange)
        if "Share" not in request.api.name:
            return findings
        for worker in self.maker.workers:
            if (worker.group, worker.id) == sender(request):
                follow(worker, request, answer)
        epoch = request.value.get("ShareSessionEpoch")
        if epoch is not None and (epoch == -1 or not isinstance(answer, dict)):
            time.sleep(RELEASE_SECONDS)
        elif epoch == 0:
            time.sleep(BACKGROUND_SECONDS)
        if request.api.name == "ShareGroupHeartbeat":
            self.wait_for_state(request, answer)
        if request.api.name in CHANGE_OFFSETS and isinstance(answer, dict) and answer["Responses"]:
            # While a session is open, Kafka goes on delivering from the state that was replaced.
            self.disconnect([key for key in self.connections if key[0] == request.value["GroupId"]])
        return findings

    def disconnect(self, senders: list[tuple[str, str]]) -> None:
        """Ends their share sessions."""
        for key in self.connections.keys() & senders:
            self.connections.pop(key).close()
            time.sleep(RELEASE_SECONDS)
        for worker in self.maker.workers:
            if (worker.group, worker.id) in senders:
                worker.session_epoch = 0

    def wait_for_state(self, heartbeat: Request, answer: Any) -> None:
        """Both brokers create the state of a subscribed topic after they have responded."""
        names = set(heartbeat.value["SubscribedTopicNames"] or ())
        names &= {topic.name for topic in self.world.topics}
        if not isinstance(answer, dict) or answer["ErrorCode"] or answer["MemberEpoch"] < 0:
            return
        groups = [{"GroupId": heartbeat.value["GroupId"], "Topics": None}]
        time.sleep(BACKGROUND_SECONDS)
        self.settler.until(
            self.settler.request("DescribeShareGroupOffsets", 1, Groups=groups),
            lambda answers: all(
                names <= {topic["TopicName"] for topic in answers[side]["Groups"][0]["Topics"]}
                for side in SIDES
            ),
        )


def may_drop_partition(request: Request) -> bool:
    """Whether it could replace a share session by one without the member's partition."""
    is_altered = request.mangle or any(one.startswith("Topics") for one in request.oddities)
    return request.value.get("ShareSessionEpoch") == 0 and bool(is_altered)


def normalize(fetch: Exchange) -> None:
    """Removes the differences between ShareFetch responses that no client can observe."""
    for side, response in fetch.answers.items():
        for partition in partitions(response["Responses"] if isinstance(response, dict) else None):
            join_ranges(partition)
            if side == KAFKA:
                drop_unacquired_batches(partition)


def join_ranges(partition: Fields) -> None:
    """Joins adjacent acquired ranges with one delivery count: their borders mean nothing."""
    joined: list[Fields] = []
    for one in partition["AcquiredRecords"]:
        before = (one["FirstOffset"] - 1, one["DeliveryCount"])
        if joined and (joined[-1]["LastOffset"], joined[-1]["DeliveryCount"]) == before:
            joined[-1]["LastOffset"] = one["LastOffset"]
        else:
            joined.append(one)
    partition["AcquiredRecords"] = joined


def drop_unacquired_batches(partition: Fields) -> None:
    """Kafka also sends the batches between acquired ranges, which clients skip."""
    data, kept, start = partition["Records"], b"", 0
    ranges = [(one["FirstOffset"], one["LastOffset"]) for one in partition["AcquiredRecords"]]
    for batch in batches.taken_apart(data)[0]:
        end = start + batches.BEFORE_LENGTH_ENDS + batch["Length"]
        base, last = batch["BaseOffset"], batch["BaseOffset"] + batch["LastOffsetDelta"]
        if any(low <= last and base <= high for low, high in ranges):
            kept += data[start:end]
        start = end
    partition["Records"] = data and kept + data[start:]


def follow(worker: Worker, request: Request, answer: Fields | str) -> None:
    """Updates the worker's epochs and records from Kafka's response."""
    if "MemberEpoch" in request.value:
        if isinstance(answer, dict) and not answer["ErrorCode"]:
            worker.member_epoch = max(answer["MemberEpoch"], 0)
        return
    if isinstance(answer, str) or answer["ErrorCode"]:
        # The session may be gone, so the next fetch starts a new one.
        worker.session_epoch = 0
        return
    worker.session_epoch = request.value["ShareSessionEpoch"] + 1
    acquired = [
        (one["FirstOffset"], one["LastOffset"])
        for partition in partitions(answer["Responses"])
        for one in partition.get("AcquiredRecords", ())
    ]
    worker.acquired = worker.acquired if request.value.get("IsRenewAck") else sorted(acquired)
