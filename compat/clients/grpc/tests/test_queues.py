"""Queues and their dead letters."""

from typing import Any

from highwater.v1 import dead_letters_pb2 as letters
from highwater.v1 import queues_pb2 as queues
from highwater.v1.common_pb2 import ERROR_CODE_FAILED_PRECONDITION
from highwater.v1.queues_pb2_grpc import QueuesStub
from support import Broker, Stream, eventually, fails


def create_queue(broker: Broker, name: str, *values: bytes) -> None:
    """Creates the queue `name` for the topic `name`. It has no back-off."""
    broker.create(name)
    broker.configure_group(name, {"highwater.share.redelivery.backoff.ms": "0"})
    if values:
        broker.produce(name, *values)
    request = queues.ResetQueueRequest(group=name, topics=[{"topic": name}], offset=0)
    assert [it.new_offset for it in broker.queues.ResetQueue(request).partitions] == [0]


def receive(broker: Broker, name: str, count: int) -> Any:
    request = queues.ReceiveRequest(
        group=name, topics=[name], max_records=count, max_wait_ms=20_000
    )
    return broker.queues.Receive(request).deliveries


def verdicts(deliveries: Any, *types: str) -> list[dict[str, str]]:
    return [
        {"receipt": delivery.receipt, "type": f"ACKNOWLEDGE_TYPE_{type}"}
        for delivery, type in zip(deliveries, types, strict=True)
    ]


def acknowledge(broker: Broker, name: str, deliveries: Any, *types: str) -> Any:
    request = queues.AcknowledgeRequest(group=name, acknowledgements=verdicts(deliveries, *types))
    return broker.queues.Acknowledge(request).results


def summary(deliveries: Any) -> list[tuple[bytes, int]]:
    return [(it.record.value, it.delivery_count) for it in deliveries]


def describe(broker: Broker, name: str) -> Any:
    return broker.queues.DescribeQueue(queues.DescribeQueueRequest(group=name)).queue


def test_only_a_released_record_is_delivered_again(broker: Broker, name: str) -> None:
    create_queue(broker, name, b"a", b"b", b"c", b"d")
    deliveries = receive(broker, name, 4)
    assert summary(deliveries) == [(b"a", 1), (b"b", 1), (b"c", 1), (b"d", 1)]
    assert describe(broker, name).partitions[0].in_flight == 4
    with fails("INVALID_ARGUMENT", "type"):
        acknowledge(broker, name, deliveries[:2], "REJECT", "UNSPECIFIED")
    results = acknowledge(broker, name, deliveries, "ACCEPT", "RELEASE", "REJECT", "RENEW")
    assert not any(result.HasField("error") for result in results)
    assert results[3].lock_expires_at >= deliveries[3].lock_expires_at
    assert summary(receive(broker, name, 4)) == [(b"b", 2)]
    (stale,) = acknowledge(broker, name, deliveries[1:2], "ACCEPT")
    assert stale.error.code == ERROR_CODE_FAILED_PRECONDITION


def test_a_receive_that_passes_its_deadline_locks_nothing(broker: Broker, name: str) -> None:
    create_queue(broker, name)
    request = queues.ReceiveRequest(group=name, topics=[name], max_wait_ms=60_000)
    with fails("DEADLINE_EXCEEDED"):
        QueuesStub(broker.channel).Receive(request, timeout=0.5)
    broker.produce(name, b"a")
    assert summary(receive(broker, name, 1)) == [(b"a", 1)]


def test_a_stream_obeys_credits_and_releases_at_its_end(broker: Broker, name: str) -> None:
    def open_stream(credits: int) -> Stream:
        stream = Stream(broker.queues.ReceiveStream, queues.ReceiveStreamRequest)
        return stream.send(open={"group": name, "topics": [name], "credits": credits})

    create_queue(broker, name, b"a", b"b", b"c")
    stream = open_stream(1)
    deliveries = stream.expect("received").deliveries
    assert summary(deliveries) == [(b"a", 1)]
    stream.send(acknowledge={"acknowledgements": verdicts(deliveries, "ACCEPT")})
    assert not stream.expect("acknowledged").results[0].HasField("error")
    assert summary(stream.send(credit={"records": 1}).expect("received").deliveries) == [(b"b", 1)]
    with fails("FAILED_PRECONDITION"):
        broker.queues.DeleteQueue(queues.DeleteQueueRequest(group=name))
    assert stream.finish() == []
    assert not describe(broker, name).members

    cancelled = open_stream(1)
    assert summary(cancelled.expect("received").deliveries) == [(b"b", 2)]
    cancelled.call.cancel()
    eventually(lambda: not describe(broker, name).members)
    (listed,) = [
        it for it in broker.queues.ListQueues(queues.ListQueuesRequest()).queues if it.group == name
    ]
    assert (listed.partitions[0].lag, listed.partitions[0].in_flight) == (2, 0)
    broker.queues.DeleteQueue(queues.DeleteQueueRequest(group=name))
    with fails("NOT_FOUND"):
        describe(broker, name)


def test_dead_letters_are_listed_redriven_and_purged(broker: Broker, name: str) -> None:
    def listed(**fields: Any) -> Any:
        request = letters.ListDeadLettersRequest(group=name, **fields)
        return broker.dead_letters.ListDeadLetters(request)

    def redrive(**fields: Any) -> dict[str, int]:
        request = letters.RedriveDeadLettersRequest(group=name, **fields)
        return dict(broker.dead_letters.RedriveDeadLetters(request).redriven)

    topic = broker.create(f"dlq.{name}", configs={"errors.deadletterqueue.group.enable": "true"})
    broker.configure_group(name, {"errors.deadletterqueue.topic.name": topic})
    create_queue(broker, name, b"a", b"b")
    acknowledge(broker, name, receive(broker, name, 2), "REJECT", "REJECT")
    eventually(lambda: len(listed().dead_letters) == 2)
    first = listed(page_size=1)
    (letter,) = listed(page_token=first.next_page_token).dead_letters
    assert (letter.record.value, letter.source.topic, letter.source.offset) == (b"b", name, 1)
    assert (letter.cause, letter.delivery_count) == (letters.DEAD_LETTER_CAUSE_REJECTED, 1)

    assert redrive(dry_run=True) == {name: 2}
    assert redrive(filter={"value_contains": "a"}) == {name: 1}
    assert redrive(filter={"value_contains": "a"}) == {}
    assert broker.kcat("-C", "-t", name, "-e") == b"a\nb\na\n"
    assert [it.record.value for it in listed(state="DEAD_LETTER_STATE_PENDING").dead_letters] == [
        b"b"
    ]

    request = letters.PurgeDeadLettersRequest(group=name, only_redriven=True)
    purged = broker.dead_letters.PurgeDeadLetters(request)
    assert (purged.deleted, purged.kept[0].position.offset) == (1, 1)
    assert [it.record.value for it in listed().dead_letters] == [b"b"]
