"""The cases whose source is one broker."""

from contextlib import ExitStack
from pathlib import Path

from harness import wire
from harness.brokers import Highwater, Kafka
from harness.expect import TIMEOUT_SECONDS, expect, passed
from harness.kafka_zookeeper import ZooKeeperKafka
from harness.stores import unused_port

from suites.profile import PROFILE

from .applications import Group, ShareGroup
from .cutover import (
    KEEP_FOREVER,
    PARTITIONS,
    SETTINGS,
    await_copy,
    move_group,
    start,
    start_mirror,
)
from .snapshot import committed_messages, take
from .source import BATCH_RECORDS, LARGE_BYTES, Source, Writer


def comparison(stack: ExitStack, work: Path) -> None:
    """Each aspect of the comparison must reject a copy that a consumer and a producer have made."""
    source = start_kafka(stack, work)
    ShareGroup(stack, work, "queue").prepare(source)
    kafka = take(source.address)
    kafka.expect_at(source.address, "Kafka itself")
    (work / "copy").mkdir()
    copy = Highwater(work / "copy", SETTINGS, unused_port())
    start(stack, copy)
    for topic in kafka.topic_ids:
        partitions = sum(name == topic for name, _ in kafka.offsets)
        Source(copy.address).create(topic, partitions, {"max.message.bytes": 2 * LARGE_BYTES})
    producer = Writer(copy.address).producer
    for it in committed_messages(source.address, kafka.offsets):
        fields = {"timestamp": it.timestamp()[1], "headers": it.headers() or []}
        producer.produce(it.topic(), it.value(), it.key(), it.partition(), **fields)
    expect(producer.flush(TIMEOUT_SECONDS) == 0, "the copy is incomplete")
    copied = take(copy.address).committed_records
    expect(len(copied) == len(kafka.committed_records), "the copy lacks records")
    unnoticed = vars(kafka).keys() - kafka.differences(copy.address).keys()
    expect(not unnoticed, f"the comparison accepts the copy's {unnoticed}")
    passed(f"the comparison rejects a copy of the {len(copied)} committed records, in each aspect")


def from_one_broker(stack: ExitStack, work: Path) -> None:
    source = start_kafka(stack, work)
    source.create("events", PARTITIONS)
    transaction = source.open_transaction()
    mirror = start_mirror(stack, work, {"bootstrap.servers": source.address})
    await_copy(source, mirror)
    refusal = mirror.call("stop", "--wait=2s")
    is_named = "transactions-0" in refusal.stderr and "is open" in refusal.stderr
    expect(refusal.returncode == 1 and is_named, f"stop ignores an open transaction: {refusal}")
    passed("mirror stop refuses while a transaction is open")
    transaction.commit_transaction(TIMEOUT_SECONDS)
    move_group(stack, source, mirror, Group(stack, work, "confluent-kafka", "events"))


def from_zookeeper(stack: ExitStack, work: Path) -> None:
    broker = ZooKeeperKafka(stack, work / "kafka", [*PROFILE[1:], KEEP_FOREVER])
    start(stack, broker)
    source = Source(broker.address)
    source.write_old_formats("upgraded")
    source.create("events", PARTITIONS)
    source.fill()
    old_reader = Group(stack, work, "java", "upgraded")
    # Both offsets are inside compressed messages of format 0.
    source.delete_records(("upgraded", 0), BATCH_RECORDS + 3)
    source.commit(old_reader.name, "upgraded", 2 * BATCH_RECORDS + 5)
    mirror = start_mirror(stack, work, {"bootstrap.servers": source.address}, PROFILE)
    await_copy(source, mirror)
    # While it starts, the broker lists no topics, which must not count as their deletion.
    broker.stop()
    broker.start()
    await_copy(source, mirror)
    # This raises the leader epoch, which the Java group then commits.
    expect(not wire.reassign(broker.address, {("events", 0): [0]}), "the reassignment failed")
    kafka = move_group(stack, source, mirror, Group(stack, work, "java", "events"))
    expect(kafka.commits["events-group", "events", 0][1] > 0, "the group has committed no epoch")
    formats = {batch.magic for key, batch in kafka.batches.items() if "upgraded" in key}
    expect(formats == {0, 1, 2}, f"Kafka has stored the message formats {formats}")
    old_reader.start(mirror.address)
    old_reader.check_resumed(kafka, source.ends("upgraded", 1))


def start_kafka(stack: ExitStack, work: Path) -> Source:
    (work / "kafka").mkdir()
    broker = Kafka(work / "kafka", [*SETTINGS, KEEP_FOREVER], unused_port())
    start(stack, broker)
    source = Source(broker.address)
    source.fill()
    source.add_acls()
    return source
