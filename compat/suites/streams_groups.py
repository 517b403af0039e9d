"""Streams groups (KIP-1071) under kills, across a change of broker, and at scale.

- kills: a Kafka Streams word count with exactly_once_v2 and a standby replica counts exactly while
  its instances and the broker are killed.
- cluster: the same on three Highwater brokers, where each broker that is killed loses its disk.
- takeover: that application keeps running while Kafka and Highwater take turns on one directory.
- rebalance: the time until 100 members share 1,000 tasks, and again after 25 more have joined.

With `--broker cluster`, only kills and rebalance run.
"""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from typing import Any

from harness import exactly_once
from harness.brokers import Broker, Highwater, Kafka
from harness.cluster import Cluster
from harness.expect import wait_until
from harness.feed import Failed
from harness.results import Row
from harness.script import progress
from harness.session import Fields, Session
from harness.suite import Lab, Suite
from harness.transactions import CLIENTS
from harness.under_test import CLUSTER, under_test

SETTINGS = (
    "node.id=0",
    "offsets.topic.num.partitions=4",
    "transaction.state.log.num.partitions=4",
    "group.streams.min.session.timeout.ms=6000",
    "group.streams.session.timeout.ms=6000",
    "group.streams.min.heartbeat.interval.ms=500",
    "group.streams.heartbeat.interval.ms=500",
    "group.streams.num.standby.replicas=1",
)
KILL_SECONDS = 120
PATIENCE = 180
THREADS = 2 * exactly_once.INSTANCES
MEMBERS, MORE_MEMBERS, TASKS = 100, 25, 1000
ROLES = ("ActiveTasks", "StandbyTasks", "WarmupTasks")


class StreamsGroups(Suite):
    name = "streams-groups"
    about = "Kafka Streams with group.protocol=streams: kill -9, takeovers and a large rebalance"
    settings = SETTINGS  # type: ignore[assignment]

    def prepare(self, lab: Lab) -> None:
        CLIENTS["confluent-kafka"].prepare()  # type: ignore[attr-defined]
        exactly_once.STREAMS.prepare()

    def run(self, lab: Lab) -> Iterator[Row]:
        more = {"highwater": [cluster, takeover], CLUSTER: []}.get(lab.options.broker, [takeover])
        for test in (kills, *more, rebalance):
            if lab.wants(test.__name__):
                began = time.monotonic()
                try:
                    result, detail = "pass", test(lab)
                except Failed as error:
                    result, detail = "fail", str(error)
                progress(f"{test.__name__}: {detail}")
                yield Row(test.__name__, result, time.monotonic() - began, detail)
        lab.count_requests()


class WordCount(exactly_once.WordCount):
    def commands(self) -> list[list[object]]:
        return [[*command, "streams"] for command in super().commands()]


def kills(lab: Lab) -> str:
    return count_under_kills(lab, lab.server)


def cluster(lab: Lab) -> str:
    with ExitStack() as stack:
        brokers = Cluster(stack, lab.work / "cluster", SETTINGS)
        brokers.start()
        return count_under_kills(lab, brokers)


def count_under_kills(lab: Lab, server: Any) -> str:
    seconds = lab.options.seconds or KILL_SECONDS
    [(_, result, detail)] = exactly_once.run(server, [WordCount(server)], seconds, progress)
    if result != "ok":
        raise Failed(detail)
    return str(detail)


def takeover(lab: Lab) -> str:
    work = lab.work / "takeover"
    work.mkdir()
    # A session outlasts the start of Kafka, so that no member has a reason to rejoin.
    settings = [*SETTINGS, "group.streams.session.timeout.ms=60000"]
    kafka = Kafka(work, settings, None)
    highwater = Highwater(work, settings, kafka.port)
    kafka.start()
    count = WordCount(kafka)
    try:
        before = settled(kafka, count)
        for old, new in ((kafka, highwater), (highwater, kafka)):
            old.stop()
            new.start()
            after = settled(new, count)
            if after != before:
                raise Failed(f"the group changed under {type(new).__name__}: {before} to {after}")
        return f"{count.finish()}; no rebalance in either direction"
    finally:
        count.end()
        kafka.stop()
        highwater.stop()


def settled(server: Broker, count: WordCount) -> object:
    """Waits until the group is stable and commits progress. Returns its epoch and assignment."""
    connection = Session(server.address, client_id="observer")

    def committed() -> int:
        request = {"Groups": [{"GroupId": count.group, "Topics": None}]}
        topics = connection.call("OffsetFetch", 8, **request)["Groups"][0]["Topics"]
        return sum(it["CommittedOffset"] for topic in topics for it in topic["Partitions"])

    wait_for("a stable group", lambda: is_stable(describe(connection, count.group), THREADS))
    start = committed()
    wait_for("progress", lambda: committed() > start + 200)
    group = describe(connection, count.group)
    connection.close()
    return group["GroupEpoch"], {it["MemberId"]: it["Assignment"] for it in group["Members"]}


def describe(connection: Session, group: str) -> Fields:
    described: Fields = connection.call("StreamsGroupDescribe", 1, GroupIds=[group])
    return dict(described["Groups"][0])


def is_stable(group: Fields, members: int) -> bool:
    return bool(group["GroupState"] == "Stable" and len(group["Members"]) == members)


def wait_for(what: str, condition: Callable[[], bool]) -> None:
    wait_until(f"the broker reports {what}", condition, seconds=PATIENCE)


class Member(threading.Thread):
    """Heartbeats like a stream thread: at the interval it is told, and to confirm an assignment."""

    def __init__(self, address: str, number: int, stopping: threading.Event) -> None:
        super().__init__(daemon=True)
        self.connection = Session(address, client_id="member")
        self.number, self.stopping = number, stopping
        self.active = 0

    def run(self) -> None:
        subtopologies = [{"SubtopologyId": str(n), "SourceTopics": [f"in-{n}"]} for n in range(10)]
        identity = {"GroupId": "large", "MemberId": f"member-{self.number}"}
        request: Fields = {
            "RebalanceTimeoutMs": 300000,
            "ProcessId": f"process-{self.number // 4}",
            "Topology": {"Subtopologies": subtopologies},
            **{role: [] for role in ROLES},
        }
        while not self.stopping.is_set():
            response = self.connection.call("StreamsGroupHeartbeat", 1, **identity, **request)
            if response["ErrorCode"]:
                self.stopping.wait(0.1)
                continue
            request = {"MemberEpoch": response["MemberEpoch"]}
            if response["ActiveTasks"] is None:
                self.stopping.wait(response["HeartbeatIntervalMs"] / 1000)
            else:
                request |= {role: response[role] for role in ROLES}
                self.active = sum(len(it["Partitions"]) for it in response["ActiveTasks"])
        self.connection.close()


def rebalance(lab: Lab) -> str:
    work = lab.work / "rebalance"
    work.mkdir()
    server = under_test(lab, work, ["node.id=0"])
    server.start()
    stopping = threading.Event()
    members: list[Member] = []
    try:
        connection = Session(server.address, client_id="observer")
        shape = {"NumPartitions": TASKS // 10, "ReplicationFactor": 1}
        topics = [{"Name": f"in-{n}", **shape} for n in range(10)]
        connection.call("CreateTopics", 7, Topics=topics, timeoutMs=60000)
        address = find_coordinator(connection, "large")
        connection.close()
        connection = Session(address, client_id="observer")
        wait_for("a coordinator", lambda: describe(connection, "large")["ErrorCode"] == 69)
        total = MEMBERS + MORE_MEMBERS
        members += [Member(address, number, stopping) for number in range(total)]
        seconds = []
        for first, end in ((0, MEMBERS), (MEMBERS, total)):
            began = time.monotonic()
            for member in members[first:end]:
                member.start()
            wait_for_even_shares(connection, members[:end])
            seconds.append(time.monotonic() - began)
        return f"{MEMBERS} members stable in {seconds[0]:.1f} s, {total} in {seconds[1]:.1f} s"
    finally:
        stopping.set()
        for member in filter(Member.is_alive, members):
            member.join()
        server.stop()


def find_coordinator(connection: Session, group: str) -> str:
    def find() -> Fields:
        return connection.call("FindCoordinator", 3, Key=group)

    wait_for("a coordinator", lambda: find()["ErrorCode"] == 0)
    found = find()
    return f"{found['Host']}:{found['Port']}"


def wait_for_even_shares(connection: Session, members: list[Member]) -> None:
    share = TASKS // len(members)
    wait_for("even shares", lambda: all(member.active == share for member in members))
    wait_for("a stable group", lambda: is_stable(describe(connection, "large"), len(members)))
