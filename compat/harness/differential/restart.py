"""Restarts of both brokers within chapters, and the requests that compare the state around them.

Kafka always shuts down cleanly, which makes its state the reference. Highwater shuts down cleanly
or is killed, and must come back with the same state either way. Kafka starts slowly, so the
chapters of a round share one restart: each runs up to its own position, and continues afterwards.
"""

import random
from collections.abc import Iterator
from typing import Any

from harness.acls import acl_filter

from .batches import Batch
from .requests import Request
from .values import BROKER, BROKER_CONFIGS, GROUP, GROUP_CONFIGS, THEN, TOPIC

ROUND = 5
"""The number of chapters in a round."""
EVERY = 10
"""One in so many rounds has a restart."""
FIRST_POSITION, LAST_POSITION = 30, 80
BEFORE, AFTER = "just before the restart", "just after the restart"
RESTARTED = "the brokers were restarted in this chapter"
LATEST, EARLIEST, MAX_TIMESTAMP = -1, -2, -3
READ_UNCOMMITTED, READ_COMMITTED = 0, 1


def is_planned(chapter: int, every: int) -> bool:
    """The second round is the first with a restart, so that short runs have one too."""
    return every > 0 and (chapter // ROUND - 1) % every == 0


def position(seed: int, chapter: int) -> int:
    """The number of requests before the restart. They are the same as without a restart."""
    return random.Random(f"{seed}:{chapter}:restart").randint(FIRST_POSITION, LAST_POSITION)


def kills(seed: int, chapter: int) -> bool:
    return random.Random(f"{seed}:{chapter // ROUND}:kill").random() < 0.5


def refill_trimmed_partitions(chapter: Any) -> None:
    """Appends a record to each partition from which records were deleted. A restart of Kafka
    discards a producer snapshot at the log start offset, and so all producers of an emptied log."""
    batch = Batch(((0, b"key", b"value", ()),), THEN)
    for topic, index in sorted(chapter.world.cut):
        data = [{"Name": topic, "PartitionData": [{"Index": index, "Records": batch}]}]
        produce = query(chapter, "Produce", 9, Acks=-1, TimeoutMs=30_000, TopicData=data)
        chapter.lab.wire.ask(produce)


def state_requests(chapter: Any) -> Iterator[Request]:
    """Requests that read everything a chapter can have stored, and change nothing."""
    yield from of_topics(chapter)
    yield from of_coordinators(chapter)
    yield from of_metadata(chapter)


def of_topics(chapter: Any) -> Iterator[Request]:
    def partitions(key: str, **fields: int) -> list[dict[str, Any]]:
        return [
            {"Name": topic.name, "Topic": topic.name,
             "PartitionIndexes": list(range(topic.partitions)),
             "Partitions": [{key: index, **fields} for index in range(topic.partitions)]}
            for topic in chapter.world.topics
        ]

    yield query(chapter, "Metadata", 12, Topics=None, AllowAutoTopicCreation=False)
    for isolation in (READ_UNCOMMITTED, READ_COMMITTED):
        for timestamp in (LATEST, EARLIEST, MAX_TIMESTAMP):
            topics = partitions("PartitionIndex", Timestamp=timestamp)
            yield query(chapter, "ListOffsets", 7, ReplicaId=-1, IsolationLevel=isolation,
                        Topics=topics)
        topics = partitions("Partition", PartitionMaxBytes=1 << 20)
        for topic in topics:
            for one in topic["Partitions"]:
                one["FetchOffset"] = chapter.world.cut.get((topic["Name"], one["Partition"]), 0)
        yield query(chapter, "Fetch", 12, IsolationLevel=isolation, Topics=topics)
    topics = partitions("Partition", LeaderEpoch=0)
    yield query(chapter, "OffsetForLeaderEpoch", 4, Topics=topics)
    yield query(chapter, "DescribeProducers", 0, Topics=partitions("Partition"))


def of_coordinators(chapter: Any) -> Iterator[Request]:
    producers = chapter.world.producers
    ids = [one.transactional_id for one in producers if one.transactional_id]
    yield query(chapter, "DescribeTransactions", 0, TransactionalIds=ids)
    yield query(chapter, "ListTransactions", 1)
    groups = chapter.group_names()
    yield query(chapter, "ListGroups", 5)
    yield query(chapter, "DescribeGroups", 5, Groups=groups)
    yield query(chapter, "ConsumerGroupDescribe", 1, GroupIds=groups)
    for is_stable in (False, True):
        yield query(chapter, "OffsetFetch", 8, RequireStable=is_stable,
                    Groups=[{"GroupId": group, "Topics": None} for group in groups])


def of_metadata(chapter: Any) -> Iterator[Request]:
    def resource(kind: int, name: str, configs: list[Any] | None) -> dict[str, Any]:
        keys = configs and [key for key, _ in configs]
        return {"ResourceType": kind, "ResourceName": name, "ConfigurationKeys": keys}

    resources = [
        *(resource(TOPIC, topic.name, None) for topic in chapter.world.topics),
        *(resource(GROUP, group, GROUP_CONFIGS) for group in chapter.group_names()),
        *(resource(BROKER, name, BROKER_CONFIGS) for name in ("", str(chapter.lab.broker))),
    ]
    yield query(chapter, "DescribeConfigs", 4, Resources=resources, IncludeSynonyms=True)
    yield query(chapter, "DescribeAcls", 3, **acl_filter())
    yield query(chapter, "DescribeClientQuotas", 1)
    yield query(chapter, "DescribeUserScramCredentials", 0, Users=None)
    yield query(chapter, "ApiVersions", 4, ClientSoftwareName="differential",
                ClientSoftwareVersion="1")


def query(chapter: Any, api: str, version: int, **fields: Any) -> Request:
    request: Request = chapter.maker.given(chapter.lab.known[api], version, fields)
    return request
