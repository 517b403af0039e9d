"""Tags that rules of reasons.tsv require of share requests.

A rule that accepts any difference in acquired records would hide a lost or repeated record. Each
tag therefore states exactly how the two responses differ.
"""

from collections.abc import Iterator
from itertools import cycle, pairwise
from typing import Any

from .evidence import ILLEGAL_TOPIC, is_legal_topic
from .requests import Request
from .wire import Exchange
from .world import HIGHWATER, KAFKA, World, resolved

Fields = dict[str, Any]

RELEASE_TYPE = 2
FINAL_TYPES = {0, 1, 3}
"""Gap, accept and reject."""
DELIVERY_LIMIT = 5
RECORDS_MAX = 1000
"""More than a chapter writes."""
THROTTLED_FROM = 4
"""The first delivery count at which records are sent in smaller pieces, with the default limit."""
REDELIVERED_SOONER = "only Highwater returns records that this fetch releases"
STILL_LOADING = "Kafka has not yet listed the partition in this session"
OTHER_PIECE = "one broker returns a shorter piece of records that failed often"
OVERLAP = "its acknowledgements overlap"
NOTHING_ACQUIRED = "neither broker acquired records"
FAILED_RESET = "only a reset without a valid partition has named the group"
START_TRAILS = "only finished records lie between the start offsets"
EPOCH_OF_RESET = "leader epochs differ only after a reset that no fetch has followed"


class ShareEvidence:
    """Follows one chapter."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.reset_groups: set[str] = set()
        self.groups_with_state: set[str] = set()
        self.loaded_sessions: set[tuple[str, str]] = set()
        self.finished: dict[tuple[str, str], set[int]] = {}
        """By group and topic name: the offsets that will not be delivered again. There is an
        entry once the group has fetched from the topic's only partition."""
        self.reset_topics: set[tuple[str, str]] = set()
        self.subscriptions: dict[tuple[str, str], list[str]] = {}

    def tags(self, exchange: Exchange) -> list[str]:
        name, value = exchange.request.api.name, exchange.request.value
        kafka, highwater = exchange.answers[KAFKA], exchange.answers[HIGHWATER]
        if not isinstance(kafka, dict) or not isinstance(highwater, dict):
            return []
        groups = {value.get("GroupId"), *(value.get("GroupIds") or ())}
        holds = {FAILED_RESET: bool(groups & self.reset_groups - self.groups_with_state)}
        if "ShareSessionEpoch" in value:
            holds[OVERLAP] = acknowledgements_overlap(value)
            self.note_finished(value, kafka)
        if name == "ShareFetch":
            holds |= of_fetch(value, kafka, highwater)
            self.note_session(exchange.request, kafka)
            holds[STILL_LOADING] = sender(exchange.request) not in self.loaded_sessions
        elif name == "DescribeShareGroupOffsets":
            holds[START_TRAILS] = self.only_trails(differing("StartOffset", kafka, highwater))
            epochs = differing("LeaderEpoch", kafka, highwater)
            holds[EPOCH_OF_RESET] = epochs.keys() <= self.reset_topics - self.finished.keys()
        elif name == "ShareGroupHeartbeat":
            holds[ILLEGAL_TOPIC] = self.adds_or_drops_illegal_topic(exchange.request, kafka)
        elif name in ("AlterShareGroupOffsets", "DeleteShareGroupOffsets"):
            self.note_reset(value["GroupId"], kafka)
        self.note_group(name, value, kafka)
        return [tag for tag, is_true in holds.items() if is_true]

    def adds_or_drops_illegal_topic(self, heartbeat: Request, kafka: Fields) -> bool:
        names = heartbeat.value["SubscribedTopicNames"]
        if names is None:
            return False
        previous = self.subscriptions.get(sender(heartbeat), [])
        if not kafka["ErrorCode"]:
            self.subscriptions[sender(heartbeat)] = names
        return not all(map(is_legal_topic, [*names, *previous]))

    def only_trails(self, start_offsets: dict[Any, tuple[int, int]]) -> bool:
        """Kafka's -1 stands for offset 0, because the groups start at the earliest offset."""
        return all(
            key in self.finished
            and kafka < highwater
            and all(offset in self.finished[key] for offset in range(max(kafka, 0), highwater))
            for key, (kafka, highwater) in start_offsets.items()
        )

    def note_finished(self, request: Fields, kafka: Fields) -> None:
        if kafka["ErrorCode"]:
            return
        for topic in request["Topics"] or ():
            self.finished_in(request["GroupId"], resolved(topic["TopicId"], KAFKA))
        for topic in kafka["Responses"]:
            finished = self.finished_in(request["GroupId"], topic["TopicId"])
            for one in topic["Partitions"]:
                if not one.get("AcknowledgeErrorCode", one["ErrorCode"]):
                    finished.update(finally_acknowledged(request))
            last_deliveries = deliveries({"Responses": [topic]})
            finished.update(offset for offset, count in last_deliveries if count >= DELIVERY_LIMIT)

    def finished_in(self, group: str, topic_id: Any) -> set[int]:
        names = {resolved(topic.id, KAFKA): topic.name for topic in self.world.topics}
        return self.finished.setdefault((group, names.get(topic_id, "")), set())

    def note_session(self, fetch: Request, kafka: Fields) -> None:
        if fetch.value["ShareSessionEpoch"] == 0 and not kafka["ErrorCode"]:
            self.loaded_sessions.discard(sender(fetch))
        if any(not one["ErrorCode"] for one in partitions(kafka["Responses"])):
            self.loaded_sessions.add(sender(fetch))

    def note_group(self, name: str, value: Fields, kafka: Fields) -> None:
        if name == "ShareGroupHeartbeat" and not kafka["ErrorCode"]:
            self.groups_with_state.add(value["GroupId"])
        if name == "AlterShareGroupOffsets" and not kafka["ErrorCode"]:
            self.reset_groups.add(value["GroupId"])
            if any(not one["ErrorCode"] for one in partitions(kafka["Responses"])):
                self.groups_with_state.add(value["GroupId"])

    def note_reset(self, group: str, kafka: Fields) -> None:
        for topic in kafka["Responses"]:
            if any(not one["ErrorCode"] for one in topic.get("Partitions", [topic])):
                self.finished.pop((group, topic["TopicName"]), None)
                self.reset_topics.add((group, topic["TopicName"]))


def of_fetch(request: Fields, kafka: Fields, highwater: Fields) -> dict[str, bool]:
    on_kafka, on_highwater = deliveries(kafka), deliveries(highwater)
    extra, missing = on_highwater - on_kafka, on_kafka - on_highwater
    # Records are acquired lowest first, so the released ones can displace only later ones.
    is_sooner = (
        bool(extra)
        and all(releases(request, offset) for offset, _ in extra)
        and all(offset > max(on_highwater)[0] for offset, _ in missing)
    )
    shorter, longer = sorted((sorted(on_kafka), sorted(on_highwater)), key=len)
    is_throttled = any(count >= THROTTLED_FROM for _, count in shorter)
    return {
        REDELIVERED_SOONER: is_sooner,
        OTHER_PIECE: is_throttled and shorter != longer and shorter == longer[: len(shorter)],
        NOTHING_ACQUIRED: not longer,
    }


def deliveries(response: Fields) -> set[tuple[int, int]]:
    """The offset and delivery count of each acquired record."""
    return {
        (offset, one["DeliveryCount"])
        for partition in partitions(response["Responses"])
        for one in partition.get("AcquiredRecords", ())
        for offset in range(one["FirstOffset"], one["LastOffset"] + 1)
    }


def releases(request: Fields, offset: int) -> bool:
    for batch in acknowledgements(request):
        first, types = batch["FirstOffset"], batch["AcknowledgeTypes"] or []
        own = types if len(types) == 1 else types[offset - first :][:1]
        if first <= offset <= batch["LastOffset"] and own == [RELEASE_TYPE]:
            return True
    return False


def finally_acknowledged(request: Fields) -> Iterator[int]:
    for batch in acknowledgements(request):
        types = batch["AcknowledgeTypes"] or []
        offsets = range(batch["FirstOffset"], batch["LastOffset"] + 1)[:RECORDS_MAX]
        each = cycle(types)
        yield from (one for one, kind in zip(offsets, each, strict=False) if kind in FINAL_TYPES)


def differing(field: str, kafka: Fields, highwater: Fields) -> dict[Any, tuple[int, int]]:
    """Kafka's and Highwater's value, where two DescribeShareGroupOffsets responses differ."""
    left, right = described(field, kafka), described(field, highwater)
    return {key: (left[key], right[key]) for key in left if right.get(key, left[key]) != left[key]}


def described(field: str, response: Fields) -> dict[Any, int]:
    """Of partition 0, by group and topic name."""
    return {
        (group["GroupId"], topic["TopicName"]): partition[field]
        for group in response["Groups"]
        for topic in group["Topics"]
        for partition in topic["Partitions"]
        if partition["PartitionIndex"] == 0
    }


def acknowledgements_overlap(request: Fields) -> bool:
    pairs = pairwise(acknowledgements(request))
    return any(later["FirstOffset"] <= earlier["LastOffset"] for earlier, later in pairs)


def acknowledgements(request: Fields) -> Iterator[Fields]:
    for partition in partitions(request["Topics"]):
        yield from partition["AcknowledgementBatches"] or ()


def sender(request: Request) -> tuple[str, str]:
    return str(request.value.get("GroupId")), str(request.value.get("MemberId"))


def partitions(topics: list[Fields] | None) -> Iterator[Fields]:
    for topic in topics or ():
        yield from topic["Partitions"] or ()
