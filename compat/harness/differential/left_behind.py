"""What an earlier request has left behind in a broker that explains how a later one is answered: told with the oddities of the later
one, so that a reason can ask for it."""

import uuid
from dataclasses import replace

from .world import Member

EARLIER = "earlier in its session: "
REFUSED = "its transaction has refused a batch of the producer there"
TIE = "two assignors with as many votes"
FOREIGN_MARKER = "a marker was written with an epoch that no coordinator gave"


def left_behind(world, request):
    how = LEFT.get(request.api.name)
    return how(world, request.value) if how else []


def for_fetch(world, value):
    told = in_sessions(world, value)
    for topic in value["Topics"] or ():
        if topic.get("TopicId") == uuid.UUID(int=0):
            told.append("TopicId = that of a topic that never was")
    return told


def in_transactions(world, _):
    return [FOREIGN_MARKER] if world.has_foreign_marker else []


def in_sessions(world, value):
    """Partitions that the session remembers as they were asked for."""
    session = next((one for one in world.sessions if one.id == value.get("SessionId")), None)
    return list(session.oddities) if session and value["SessionEpoch"] > 0 else []


def of_session(request):
    """What later requests of its session will be told of this one."""
    told = [one for one in request.oddities if one.startswith(("Topics[", EARLIER))]
    return [EARLIER + one.removeprefix(EARLIER) for one in told]


def in_logs(world, value):
    names = {topic.id: topic.name for topic in world.topics}
    for topic in value["TopicData"] or ():
        for part in topic["PartitionData"] or ():
            place = (names.get(topic.get("TopicId"), topic.get("Name")), part["Index"])
            if any(producer.id == getattr(part["Records"], "producer", None) and place in producer.refused for producer in world.producers):
                return [REFUSED]
    return []


def in_groups(world, value):
    group = world.group(value["GroupId"])
    if group is None:
        return []
    known = next((one for one in group.members if one.id == value["MemberId"]), Member(value["MemberId"]))
    return [TIE] if group.had_tie or group.has_tie(replace(known, assignor=value["ServerAssignor"] or known.assignor)) else []


LEFT = {"Fetch": for_fetch, "Produce": in_logs, "ConsumerGroupHeartbeat": in_groups, "ListTransactions": in_transactions,
        "DescribeTransactions": in_transactions, "InitProducerId": in_transactions}
