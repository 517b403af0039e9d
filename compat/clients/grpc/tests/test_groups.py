"""Consumer groups, shared with kcat."""

from typing import Any

from highwater.v1.common_pb2 import ERROR_CODE_INVALID_ARGUMENT
from highwater.v1.consumer_pb2 import ConsumeRequest
from highwater.v1.groups_pb2 import (
    DeleteGroupRequest,
    DescribeGroupRequest,
    ListGroupsRequest,
    ResetOffsetsRequest,
)
from support import Broker, Stream, eventually, fails


def join(broker: Broker, name: str, **fields: Any) -> Stream:
    """Joins the group `name` for the topic `name`."""
    defaults = {"group": name, "topics": [name], "offset_reset": "OFFSET_RESET_EARLIEST"}
    return Stream(broker.consumer.Consume, ConsumeRequest).send(open=defaults | fields)


def partitions(member: Stream, kind: str) -> set[int]:
    return {it.partition for it in member.expect(kind).partitions}


def values(member: Stream, count: int) -> list[bytes]:
    received: list[bytes] = []
    while len(received) < count:
        received += [record.value for record in member.expect("batch").records]
    return received


def commit(member: Stream, topic: str, offset: int, partition: int = 0) -> Any:
    offsets = [{"topic": topic, "partition": partition, "offset": offset}]
    committed = member.send(commit={"offsets": offsets, "correlation_id": 9}).expect("committed")
    assert committed.correlation_id == 9
    return committed


def test_records_are_delivered_only_for_credits(broker: Broker, name: str) -> None:
    broker.produce(broker.create(name), b"a", b"b", b"c", b"d", b"e")
    member = join(broker, name, credits=2)
    assert partitions(member, "assigned") == {0}
    assert values(member, 2) == [b"a", b"b"]
    # A further batch would arrive before the response to the commit.
    assert not commit(member, name, 2).HasField("error")
    assert values(member.send(credit={"records": 4}), 3) == [b"c", b"d", b"e"]
    broker.produce(name, b"f", b"g")
    assert values(member, 1) == [b"f"]
    assert commit(member, name, -4).error.code == ERROR_CODE_INVALID_ARGUMENT
    assert member.finish() == []


def test_commits_are_shared_with_kcat(broker: Broker, name: str) -> None:
    broker.produce(broker.create(name), b"a", b"b", b"c")
    first = join(broker, name, credits=10)
    first.expect("assigned")
    assert values(first, 3) == [b"a", b"b", b"c"]
    commit(first, name, 1)
    first.finish()
    assert broker.kcat("-G", name, "-e", name) == b"b\nc\n"
    broker.produce(name, b"d")
    second = join(broker, name, credits=10, topics=[], topic_pattern=f"{name[:-1]}.")
    second.expect("assigned")
    assert values(second, 1) == [b"d"]
    second.finish()


def test_a_partition_is_handed_over_after_its_commit(broker: Broker, name: str) -> None:
    broker.create(name, 2)
    for partition in 0, 1:
        broker.produce(name, b"old", partition=partition)
    first = join(broker, name, credits=10)
    assert partitions(first, "assigned") == {0, 1}
    assert values(first, 2) == [b"old", b"old"]
    second = join(broker, name, credits=10)
    (moved,) = partitions(first, "revoked")
    broker.produce(name, b"new", partition=moved)
    assert not commit(first, name, 1, moved).HasField("error")
    assert partitions(second, "assigned") == {moved}
    assert values(second, 1) == [b"new"]

    # A cancelled call leaves the group too, and what it has not committed is delivered again.
    second.call.cancel()
    assert partitions(first, "assigned") == {moved}
    assert values(first, 1) == [b"new"]
    first.finish()


def test_a_stream_must_be_opened_once(broker: Broker, name: str) -> None:
    broker.create(name)
    with fails("INVALID_ARGUMENT", "open"):
        Stream(broker.consumer.Consume, ConsumeRequest).send(credit={"records": 1}).finish()
    with fails("INVALID_ARGUMENT", "open"):
        join(broker, name).send(open={}).finish()
    with fails("INVALID_ARGUMENT", "topic_pattern"):
        join(broker, name, topics=[]).finish()


def test_groups_are_described_reset_and_deleted(broker: Broker, name: str) -> None:
    def describe() -> Any:
        return broker.groups.DescribeGroup(DescribeGroupRequest(group=name))

    def listed(**filters: list[str]) -> bool:
        groups = broker.groups.ListGroups(ListGroupsRequest(**filters)).groups
        return name in [group.name for group in groups]

    def reset(**fields: Any) -> tuple[int, int]:
        (change,) = broker.groups.ResetOffsets(ResetOffsetsRequest(group=name, **fields)).partitions
        return change.old_offset, change.new_offset

    broker.produce(broker.create(name), b"a", b"b", b"c")
    member = join(broker, name)
    member.expect("assigned")
    commit(member, name, 1)
    eventually(lambda: describe().group.state == "Stable")
    described = describe()
    assert (described.group.type, described.group.lag) == ("consumer", 2)
    assert described.partitions[0].member_id == described.members[0].member_id
    assert listed(states=["stable"], types=["consumer"]) and not listed(states=["Empty"])
    with fails("FAILED_PRECONDITION"):
        reset(boundary="BOUNDARY_LATEST")
    with fails("FAILED_PRECONDITION"):
        broker.groups.DeleteGroup(DeleteGroupRequest(group=name))

    member.finish()
    assert reset(boundary="BOUNDARY_LATEST", dry_run=True) == (1, 3)
    assert reset(shift=1, topics=[{"topic": name}]) == (1, 2)
    assert broker.kcat("-G", name, "-e", name) == b"c\n"
    broker.groups.DeleteGroup(DeleteGroupRequest(group=name))
    with fails("NOT_FOUND"):
        describe()
