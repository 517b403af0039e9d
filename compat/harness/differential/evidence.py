"""Facts about both brokers that a rule of reasons.tsv can require, as tags on the request.

A rule that accepts an extra topic, for example, would also hide a deleted topic that came back.
Such rules require a tag, which is given only after asking the brokers.
"""

import re
from collections.abc import Callable
from typing import Any

from .batches import CONTROL, taken_apart
from .changed_byte import as_received
from .compare import errors_in, is_today
from .world import HIGHWATER, KAFKA, resolved

CLASSIC_GROUP = "the group is a classic group"
ILLEGAL_TOPIC = "it subscribes to an illegal topic name"
ONLY_ILLEGAL_TOPICS = "only illegal topic names are missing"
AUTO_CREATION = "it may create topics that neither broker has"
TOPIC_DELETED = "a topic was deleted in this chapter"
KAFKA_FAILED = "Kafka failed with UNKNOWN_SERVER_ERROR"
BOTH_DENIED = "both brokers denied it"
KAFKA_DENIED = "Kafka denied it"
THREAD_COUNT = "Kafka refused a thread count"
STABLE_BELOW_START = "only Kafka's last stable offsets are below the log start offsets"
ENDS_BEFORE_ABORT = "Highwater's records end before an abort marker"
SAME_TIME = "the records at both offsets have the same timestamp"
NO_PARTITIONS = "it has a topic without partitions"
TRIMMED_LOGS = "only logs with deleted records are smaller"
UNKNOWN_SERVER_ERROR = -1
DENIALS = {29, 30, 31, 53}
STABLE_OFFSETS = {"Fetch": "LastStableOffset", "ListOffsets": "Offset"}
ABORT_KEY = "0800000000"
"""The length, version and type in the key of an abort marker, in hexadecimal."""


def before(chapter: Any, request: Any) -> list[str]:
    """The tags that hold just before `request` is sent."""
    name = request.api.name
    if name == "ConsumerGroupHeartbeat":
        return of_heartbeat(chapter, as_received(request))
    if name in ("ConsumerGroupDescribe", "Fetch"):
        return [TOPIC_DELETED] if chapter.world.deleted else []
    if name == "Metadata":
        return [AUTO_CREATION] if may_create_topics(chapter, request) else []
    return []


def after(chapter: Any, exchange: Any) -> list[str]:
    """The tags that follow from the responses."""
    failed = UNKNOWN_SERVER_ERROR in errors_in(exchange.answers[KAFKA])
    denying = {side for side, one in exchange.answers.items() if DENIALS & set(errors_in(one))}
    holds = {
        KAFKA_FAILED: failed,
        KAFKA_DENIED: KAFKA in denying,
        THREAD_COUNT: exchange.request.api.name.endswith("AlterConfigs")
        and "Dynamic thread count update" in str(exchange.answers[KAFKA]),
        BOTH_DENIED: denying == {KAFKA, HIGHWATER},
        NO_PARTITIONS: lacks_partitions(exchange.request.value),
        ONLY_ILLEGAL_TOPICS: lacks_only_illegal_topics(exchange),
        STABLE_BELOW_START: is_stable_below_start(chapter.world, exchange),
        ENDS_BEFORE_ABORT: ends_before_abort(chapter.world, exchange),
        SAME_TIME: is_tie_of_timestamps(chapter, exchange),
        TRIMMED_LOGS: only_trimmed_logs_are_smaller(chapter.world, exchange),
    }
    return [tag for tag, is_true in holds.items() if is_true]


def only_trimmed_logs_are_smaller(world: Any, exchange: Any) -> bool:
    """Internal topics are left out, because their sizes are not compared."""
    if exchange.request.api.name != "DescribeLogDirs":
        return False
    kafka = log_sizes(exchange.answers[KAFKA])
    highwater = log_sizes(exchange.answers[HIGHWATER])
    differing = [key for key in kafka.keys() & highwater.keys() if kafka[key] != highwater[key]]
    return bool(differing) and all(
        key in world.cut and highwater[key] < kafka[key] for key in differing
    )


def log_sizes(response: Any) -> dict[tuple[str, int], int]:
    directories = response["Results"] if isinstance(response, dict) else []
    return {
        (topic["Name"], partition["PartitionIndex"]): partition["PartitionSize"]
        for directory in directories
        for topic in directory["Topics"]
        for partition in topic["Partitions"]
        if not topic["Name"].startswith("__")
    }


def is_stable_below_start(world: Any, exchange: Any) -> bool:
    """True if the offsets differ, and each of Highwater's is Kafka's, raised to the log start."""
    field = STABLE_OFFSETS.get(exchange.request.api.name)
    pairs = by_partition(world, exchange, field) if field else {}
    differing = {key: pair for key, pair in pairs.items() if pair[0] != pair[1]}
    return bool(differing) and all(
        0 <= kafka < highwater == world.cut.get(key)
        for key, (kafka, highwater) in differing.items()
    )


def ends_before_abort(world: Any, exchange: Any) -> bool:
    """True if Highwater returns some batches, and Kafka's go on with an abort marker."""
    if exchange.request.api.name != "Fetch":
        return False
    records = by_partition(world, exchange, "Records").values()
    pairs = [(taken_apart(kafka)[0], taken_apart(highwater)[0]) for kafka, highwater in records]
    shorter = [(kafka, len(highwater)) for kafka, highwater in pairs if len(kafka) > len(highwater)]
    return bool(shorter) and all(count > 0 and is_abort(kafka[count]) for kafka, count in shorter)


def is_tie_of_timestamps(chapter: Any, exchange: Any) -> bool:
    """True if the offsets differ only where the broker with the lower one has given its time to the
    batch at the higher one too."""
    if exchange.request.api.name != "ListOffsets":
        return False
    times = by_partition(chapter.world, exchange, "Timestamp")

    def is_tie(key: Any, offsets: tuple[int, int]) -> bool:
        lower = offsets.index(min(offsets))
        if not all(map(is_today, times[key])):
            return False
        position = {"Partition": key[1], "FetchOffset": max(offsets), "PartitionMaxBytes": 1 << 20}
        topics = [{"Topic": key[0], "Partitions": [position]}]
        fetch = chapter.maker.given(chapter.lab.known["Fetch"], 12, {"Topics": topics})
        response = chapter.lab.wire.ask(fetch).answers[(KAFKA, HIGHWATER)[lower]]
        batches = taken_apart(response["Responses"][0]["Partitions"][0]["Records"])[0]
        return bool(batches) and batches[0]["MaxTime"] == times[key][lower]

    pairs = by_partition(chapter.world, exchange, "Offset")
    differing = {key: pair for key, pair in pairs.items() if pair[0] != pair[1]}
    return bool(differing) and all(is_tie(key, pair) for key, pair in differing.items())


def is_abort(batch: dict[str, Any]) -> bool:
    return bool(batch["Attributes"] & CONTROL) and batch["Payload"][8:].startswith(ABORT_KEY)


def by_partition(world: Any, exchange: Any, field: str) -> dict[Any, tuple[Any, Any]]:
    """Kafka's and Highwater's value of a field, for each partition in both responses."""
    def of(side: str) -> dict[Any, Any]:
        response = exchange.answers[side] if isinstance(exchange.answers[side], dict) else {}
        names = {resolved(topic.id, side): topic.name for topic in world.topics}
        return {
            (topic.get("Name") or topic.get("Topic") or names.get(topic.get("TopicId")),
             partition["PartitionIndex"]): partition[field]
            for topic in response.get("Responses") or response.get("Topics") or ()
            for partition in topic["Partitions"] if field in partition
        }

    kafka, highwater = of(KAFKA), of(HIGHWATER)
    return {key: (kafka[key], highwater[key]) for key in kafka.keys() & highwater.keys()}


def lacks_only_illegal_topics(exchange: Any) -> bool:
    kafka, highwater = exchange.answers[KAFKA], exchange.answers[HIGHWATER]
    if exchange.request.api.name not in ("ConsumerGroupDescribe", "ShareGroupDescribe"):
        return False
    if not isinstance(kafka, dict) or not isinstance(highwater, dict):
        return False
    return subscriptions(kafka, is_legal_topic) == subscriptions(highwater, lambda _: True)


def subscriptions(response: Any, is_kept: Callable[[str], bool]) -> list[list[str]]:
    groups = {group["GroupId"]: group for group in response["Groups"]}
    members = (member for group in groups.values() for member in group["Members"])
    return sorted(sorted(filter(is_kept, member["SubscribedTopicNames"])) for member in members)


def lacks_partitions(value: Any) -> bool:
    if isinstance(value, list):
        return any(map(lacks_partitions, value))
    if not isinstance(value, dict):
        return False
    is_empty = [] in (value.get("Partitions"), value.get("PartitionIndexes"), value.get("Topics"))
    return is_empty or lacks_partitions(list(value.values()))


def of_heartbeat(chapter: Any, value: dict[str, Any]) -> list[str]:
    # Both brokers replace the bytes of a name that are not UTF-8.
    name = (value["GroupId"] or "").encode(errors="surrogateescape").decode(errors="replace")
    group = list_groups(chapter)[KAFKA].get(name)
    tags = [CLASSIC_GROUP] if group and group["GroupType"].lower() == "classic" else []
    names = value["SubscribedTopicNames"]
    # Kafka also bumps the epoch when such a name is dropped from a subscription.
    if names is not None and not all(map(is_legal_topic, [*names, *subscribed(chapter, value)])):
        tags.append(ILLEGAL_TOPIC)
    return tags


def subscribed(chapter: Any, heartbeat: dict[str, Any]) -> list[str]:
    group = chapter.world.group(heartbeat["GroupId"])
    members = group.members if group else []
    return [name for one in members if one.id == heartbeat["MemberId"] for name in one.topics]


def is_legal_topic(name: str | None) -> bool:
    return re.fullmatch(r"(?!\.\.?$)[A-Za-z0-9._-]{1,249}", name or "") is not None


def may_create_topics(chapter: Any, request: Any) -> bool:
    allowed = request.mangle or request.value.get("AllowAutoTopicCreation", True)
    if not allowed or not (request.mangle or request.value["Topics"]):
        return False
    answers = ask(chapter, "Metadata", 12, Topics=None, AllowAutoTopicCreation=False)
    names = {side: {topic["Name"] for topic in one["Topics"]} for side, one in answers.items()}
    return all(name.startswith("__") for name in names[HIGHWATER] - names[KAFKA])


def list_groups(chapter: Any) -> dict[str, dict[str, Any]]:
    answers = ask(chapter, "ListGroups", 5, StatesFilter=[], TypesFilter=[])
    return {side: {one["GroupId"]: one for one in got["Groups"]} for side, got in answers.items()}


def ask(chapter: Any, api: str, version: int, **fields: Any) -> dict[str, Any]:
    exchange = chapter.lab.wire.ask(chapter.settler.request(api, version, **fields))
    return dict(exchange.answers)
