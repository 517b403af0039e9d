"""Facts about both brokers that a rule of reasons.tsv can require, as tags on the request.

A rule that accepts an extra topic, for example, would also hide a deleted topic that came back.
Such rules require a tag, which is given only after asking the brokers.
"""

import re
from collections.abc import Callable
from typing import Any

from .compare import errors_in
from .world import HIGHWATER, KAFKA

CLASSIC_GROUP = "the group is a classic group"
ILLEGAL_TOPIC = "it subscribes to an illegal topic name"
ONLY_ILLEGAL_TOPICS = "only illegal topic names are missing"
AUTO_CREATION = "it may create topics that neither broker has"
TOPIC_DELETED = "a topic was deleted in this chapter"
KAFKA_FAILED = "Kafka failed with UNKNOWN_SERVER_ERROR"
BOTH_DENIED = "both brokers denied it"
KAFKA_DENIED = "Kafka denied it"
NO_PARTITIONS = "it has a topic without partitions"
UNKNOWN_SERVER_ERROR = -1
DENIALS = {29, 30, 31, 53}


def before(chapter: Any, request: Any) -> list[str]:
    """The tags that hold just before `request` is sent."""
    name = request.api.name
    if name == "ConsumerGroupHeartbeat":
        return of_heartbeat(chapter, request.value)
    if name in ("ConsumerGroupDescribe", "Fetch"):
        return [TOPIC_DELETED] if chapter.world.deleted else []
    if name == "Metadata":
        return [AUTO_CREATION] if may_create_topics(chapter, request) else []
    return []


def after(exchange: Any) -> list[str]:
    """The tags that follow from the responses."""
    failed = UNKNOWN_SERVER_ERROR in errors_in(exchange.answers[KAFKA])
    denying = {side for side, one in exchange.answers.items() if DENIALS & set(errors_in(one))}
    holds = {
        KAFKA_FAILED: failed,
        KAFKA_DENIED: KAFKA in denying,
        BOTH_DENIED: denying == {KAFKA, HIGHWATER},
        NO_PARTITIONS: lacks_partitions(exchange.request.value),
        ONLY_ILLEGAL_TOPICS: lacks_only_illegal_topics(exchange),
    }
    return [tag for tag, is_true in holds.items() if is_true]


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
    names = value["SubscribedTopicNames"] or ()
    if not all(map(is_legal_topic, names)):
        tags.append(ILLEGAL_TOPIC)
    return tags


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
