"""Reads what clients can see of a cluster, and compares two clusters.

Only versions that Kafka 2.8 supports are used, except for share groups.
"""

import hashlib
import struct
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from confluent_kafka import (  # type: ignore[import-not-found]
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    TopicPartition,
)
from harness.acls import acl_filter
from harness.differential.batches import HEADER, NAMES
from harness.expect import TIMEOUT_SECONDS, expect, wait_until
from harness.session import Fields, Rejected, Session
from harness.wire import Partition

TOPIC_RESOURCE, GROUP_RESOURCE = 2, 32
DYNAMIC_GROUP_CONFIG = 8
SECURITY_DISABLED = 54
NOT_READY = (3, 5, 6, 14, 15, 16, 35, 78)
"""The errors of a broker that is loading a partition, a coordinator or a feature level."""
FETCH_BYTES = 1 << 20
LOCAL_CONFIGS = ("min.insync.replicas", "unclean.", "remote.", "local.retention.", "highwater.")
REMOVED_CONFIGS = ("message.format.", "message.downconversion.", "message.timestamp.difference.")
"""By Kafka 4.0."""
EXAMPLES = 3


class StoredBatch(NamedTuple):
    """For message formats 0 and 1, only `magic` and `digest` are known."""

    magic: int
    digest: str
    epoch: int = -1
    offsets: int = 1
    records: int = 1


@dataclass
class Snapshot:
    topic_ids: dict[str, object] = field(default_factory=dict)
    configs: dict[tuple[str, str], str] = field(default_factory=dict)
    offsets: dict[Partition, tuple[int, int, int]] = field(default_factory=dict)
    """The log start offset, the last stable offset and the high watermark."""
    batches: dict[tuple[str, int, int], StoredBatch] = field(default_factory=dict)
    committed_records: dict[tuple[str, int, int], object] = field(default_factory=dict)
    epoch_ends: dict[tuple[str, int, int], int] = field(default_factory=dict)
    commits: dict[tuple[str, str, int], tuple[Any, ...]] = field(default_factory=dict)
    """The offset with its epoch and metadata, or only the start offset of a share group."""
    group_configs: dict[tuple[str, str], str] = field(default_factory=dict)
    acls: dict[tuple[object, ...], bool] = field(default_factory=dict)

    def differences(self, address: str) -> dict[str, str]:
        """For each aspect in which that cluster differs: how often, and some examples."""
        copy = take(address, like=self)
        found = {}
        for aspect, expected in vars(self).items():
            actual = getattr(copy, aspect)
            keys = [key for key in expected | actual if expected.get(key) != actual.get(key)]
            examples = [
                f"{key}: {expected.get(key)!r:.200} became {actual.get(key)!r:.200}"
                for key in keys[:EXAMPLES]
            ]
            if keys:
                found[aspect] = f"{len(keys)} differ, such as {'; '.join(examples)}"
        return found

    def expect_at(self, address: str, who: str) -> None:
        differences = self.differences(address)
        expect(not differences, f"{who} differs: {differences}")

    def __str__(self) -> str:
        return ", ".join(f"{len(it)} {name.replace('_', ' ')}" for name, it in vars(self).items())


def take(address: str, like: Snapshot | None = None) -> Snapshot:
    """With `like`, asks for its configs and leader epochs, since a copy may have more of both."""
    errors: list[Rejected] = []

    def read() -> Snapshot | None:
        try:
            with ExitStack() as stack:
                return Reader(stack, address, like).read()
        except Rejected as error:
            if error.code not in NOT_READY:
                raise
            errors.append(error)
            return None

    return wait_until(f"{address} has loaded its partitions", read, describe=lambda: errors[-1])


class Reader:
    def __init__(self, stack: ExitStack, address: str, like: Snapshot | None) -> None:
        self.address, self.like = address, like
        self.snapshot = Snapshot()
        self.any = stack.enter_context(Session(address.split(",")[0]))
        self.metadata = self.any.checked("Metadata", 11, Topics=None)
        self.brokers = {
            broker["NodeId"]: stack.enter_context(Session(f"{broker['Host']}:{broker['Port']}"))
            for broker in self.metadata["Brokers"]
        }

    def read(self) -> Snapshot:
        for topic in self.metadata["Topics"]:
            if not topic["IsInternal"]:
                self.read_topic(topic)
        for broker in self.brokers.values():
            self.read_groups(broker)
        self.read_acls()
        for message in committed_messages(self.address, self.snapshot.offsets):
            record = (message.timestamp(), message.key(), message.headers(), message.value())
            key = (message.topic(), message.partition(), message.offset())
            self.snapshot.committed_records[key] = record
        return self.snapshot

    def read_topic(self, topic: Fields) -> None:
        name = topic["Name"]
        self.snapshot.topic_ids[name] = topic["TopicId"]
        for config in self.configs(TOPIC_RESOURCE, name):
            key = (name, config["Name"])
            is_copied = not config["Name"].startswith(LOCAL_CONFIGS + REMOVED_CONFIGS)
            if key in self.like.configs if self.like else is_copied:
                self.snapshot.configs[key] = config["Value"]
        for state in topic["Partitions"]:
            leader = self.brokers[state["LeaderId"]]
            partition = (name, state["PartitionIndex"])
            epochs = self.read_log(leader, partition)
            # An epoch before one with records may have none, and so may the current one.
            epochs |= {epoch - 1 for epoch in epochs} | {state["LeaderEpoch"]}
            if self.like:
                epochs = {key[2] for key in self.like.epoch_ends if key[:2] == partition}
            for epoch in sorted(epoch for epoch in epochs if epoch >= 0):
                self.snapshot.epoch_ends[(*partition, epoch)] = epoch_end(leader, partition, epoch)

    def read_log(self, leader: Session, partition: Partition) -> set[int]:
        """Returns the leader epochs of its batches."""
        earliest = [{"PartitionIndex": partition[1], "Timestamp": -2}]
        topics = [{"Name": partition[0], "Partitions": earliest}]
        listed = leader.checked("ListOffsets", 6, ReplicaId=-1, Topics=topics)
        start = position = listed["Topics"][0]["Partitions"][0]["Offset"]
        epochs = set()
        while True:
            fetched = fetch(leader, partition, position)
            if position >= fetched["HighWatermark"]:
                break
            batches = list(split(fetched["Records"]))
            expect(batches, f"{partition} has no batch at offset {position}")
            for offset, batch in batches:
                self.snapshot.batches[(*partition, offset)] = batch
                epochs.add(batch.epoch)
                position = offset + batch.offsets
        ends = (fetched["LastStableOffset"], fetched["HighWatermark"])
        self.snapshot.offsets[partition] = (start, *ends)
        return epochs

    def read_groups(self, coordinator: Session) -> None:
        for listed in coordinator.checked("ListGroups", 4)["Groups"]:
            group = listed["GroupId"]
            if listed["ProtocolType"] == "share":
                self.read_share_group(coordinator, group)
                continue
            fetched = coordinator.checked("OffsetFetch", 7, GroupId=group, Topics=None)
            for topic in fetched["Topics"]:
                for row in topic["Partitions"]:
                    commit = (row["CommittedOffset"], row["CommittedLeaderEpoch"], row["Metadata"])
                    self.snapshot.commits[group, topic["Name"], row["PartitionIndex"]] = commit

    def read_share_group(self, coordinator: Session, group: str) -> None:
        groups = [{"GroupId": group, "Topics": None}]
        (described,) = coordinator.checked("DescribeShareGroupOffsets", 0, Groups=groups)["Groups"]
        for topic in described["Topics"]:
            for row in topic["Partitions"]:
                key = (group, topic["TopicName"], row["PartitionIndex"])
                self.snapshot.commits[key] = (row["StartOffset"],)
        for config in self.configs(GROUP_RESOURCE, group):
            if config["ConfigSource"] == DYNAMIC_GROUP_CONFIG:
                self.snapshot.group_configs[group, config["Name"]] = config["Value"]

    def read_acls(self) -> None:
        described = self.any.call("DescribeAcls", 2, **acl_filter())
        expect(described["ErrorCode"] in (0, SECURITY_DISABLED), f"DescribeAcls: {described}")
        for resource in described["Resources"]:
            pattern = (resource["ResourceType"], resource["PatternType"], resource["ResourceName"])
            for entry in resource["Acls"]:
                self.snapshot.acls[(*pattern, *entry.values())] = True

    def configs(self, kind: int, name: str) -> list[Fields]:
        resources = [{"ResourceType": kind, "ResourceName": name, "ConfigurationKeys": None}]
        (result,) = self.any.checked("DescribeConfigs", 4, Resources=resources)["Results"]
        return list(result["Configs"])


def fetch(leader: Session, partition: Partition, offset: int) -> Fields:
    wanted = {"Partition": partition[1], "FetchOffset": offset, "PartitionMaxBytes": FETCH_BYTES}
    topics = [{"Topic": partition[0], "Partitions": [wanted]}]
    return dict(leader.checked("Fetch", 12, Topics=topics)["Responses"][0]["Partitions"][0])


def epoch_end(leader: Session, partition: Partition, epoch: int) -> int:
    wanted = {"Partition": partition[1], "LeaderEpoch": epoch}
    topics = [{"Topic": partition[0], "Partitions": [wanted]}]
    response = leader.checked("OffsetForLeaderEpoch", 4, ReplicaId=-1, Topics=topics)
    return int(response["Topics"][0]["Partitions"][0]["EndOffset"])


def split(data: bytes) -> Iterator[tuple[int, StoredBatch]]:
    """The complete batches with their offset fields: in the old formats, the last offset."""
    prefix = struct.Struct(">qiib")
    start = 0
    while start + prefix.size <= len(data):
        offset, length, epoch, magic = prefix.unpack_from(data, start)
        end = start + struct.calcsize(">qi") + length
        if end > len(data):
            return
        digest = hashlib.sha256(data[start:end]).hexdigest()[:16]
        if magic < 2:
            yield offset, StoredBatch(magic, digest)
        else:
            header = dict(zip(NAMES, HEADER.unpack_from(data, start), strict=True))
            offsets = header["LastOffsetDelta"] + 1
            yield offset, StoredBatch(magic, digest, epoch, offsets, header["Count"])
        start = end


def committed_messages(address: str, partitions: Iterable[Partition]) -> Iterator[Any]:
    """What librdkafka reads with `read_committed`."""
    config = {
        "bootstrap.servers": address,
        "group.id": "comparison",
        "enable.auto.commit": False,
        "enable.partition.eof": True,
        "isolation.level": "read_committed",
        "auto.offset.reset": "error",
        "check.crcs": True,
        "fetch.wait.max.ms": 10,
        "log_level": 0,
    }
    unfinished = set(partitions)
    with closing(Consumer(config)) as consumer:
        consumer.assign([TopicPartition(*it, OFFSET_BEGINNING) for it in unfinished])
        while unfinished:
            message = consumer.poll(TIMEOUT_SECONDS)
            expect(message is not None, f"{address} does not serve the end of {unfinished}")
            if error := message.error():
                expect(error.code() == KafkaError._PARTITION_EOF, f"{address}: {error}")
                unfinished.discard((message.topic(), message.partition()))
            else:
                yield message
