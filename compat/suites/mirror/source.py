"""Fills a Kafka cluster with the logs, groups and ACLs that are hard to copy."""

import time
from collections.abc import Iterable, Mapping
from typing import Any

from confluent_kafka import Producer  # type: ignore[import-not-found]
from harness import acls, wire
from harness.expect import TIMEOUT_SECONDS, expect, wait_until
from harness.session import Fields, Session

from .snapshot import TOPIC_RESOURCE, committed_messages, take

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
BATCH_RECORDS = 10
LARGE_BYTES = 1_500_000
DAY_MS = 86_400_000
SEGMENT_MS = 60_000
CLEANED = ("compacted", "formerly-compacted")
OLD_FORMATS = ("0.9.0", "0.10.2")
"""The values of `message.format.version` for magic 0 and 1."""


class Writer:
    """A librdkafka producer that writes one batch in each call."""

    def __init__(self, address: str, config: Mapping[str, object] = {}) -> None:
        common = {"bootstrap.servers": address, "linger.ms": 10_000, "log_level": 0}
        self.producer = Producer({**common, "message.max.bytes": 2 * LARGE_BYTES, **config})
        if "transactional.id" in config:
            self.producer.init_transactions(TIMEOUT_SECONDS)

    def write(
        self, topic: str, partition: int = 0, keys: Iterable[object] | None = None, **fields: Any
    ) -> None:
        """`fields` are arguments of `produce`, for all records."""
        errors = []
        # Records that are queued before the leader is known could be split into several batches.
        self.producer.list_topics(topic, TIMEOUT_SECONDS)
        for key in range(BATCH_RECORDS) if keys is None else keys:
            record = {"key": str(key), "value": f"{topic}-{key}" * 10, **fields}
            report = {"on_delivery": lambda error, _: errors.append(error)}
            self.producer.produce(topic, partition=partition, **record, **report)
        unsent = self.producer.flush(TIMEOUT_SECONDS)
        expect(not unsent and not any(errors), f"cannot write to {topic}: {errors}")


class Source:
    def __init__(self, address: str) -> None:
        self.address = address
        self.brokers = address.split(",")

    def call(self, api: str, version: int, **fields: object) -> Fields:
        with Session(self.brokers[0]) as session:
            return session.checked(api, version, **fields)

    def create(
        self, topic: str, partitions: int = 1, configs: Mapping[str, object] = {}, replicas: int = 0
    ) -> None:
        """With a replica on each broker, by default. Returns when all partitions are served."""
        created = {
            "Name": topic,
            "NumPartitions": partitions,
            "ReplicationFactor": replicas or len(self.brokers),
            "Configs": [{"Name": name, "Value": str(value)} for name, value in configs.items()],
        }
        self.call("CreateTopics", 7, Topics=[created], timeoutMs=TIMEOUT_SECONDS * 1000)
        wait_until(f"{topic} is served", lambda: len(self.ends(topic, partitions)) == partitions)

    def ends(self, topic: str, partitions: int) -> dict[int, int]:
        """The high watermarks of the partitions that have a leader."""
        wanted = [(topic, index) for index in range(partitions)]
        listed = (wire.list_offsets(broker, wanted, wire.LATEST) for broker in self.brokers)
        return {index: offset for offsets in listed for (_, index), offset in offsets.items()}

    def alter(self, name: str, configs: Mapping[str, object], kind: int = TOPIC_RESOURCE) -> None:
        changes = [{"Name": key, "Value": str(value)} for key, value in configs.items()]
        resource = {"ResourceType": kind, "ResourceName": name, "Configs": changes}
        self.call("IncrementalAlterConfigs", 1, Resources=[resource])

    def commit(self, group: str, topic: str, offset: int) -> None:
        """For partition 0, with metadata."""
        row = {"PartitionIndex": 0, "CommittedOffset": offset, "CommittedMetadata": "checkpoint"}
        topics = [{"Name": topic, "Partitions": [row]}]

        def is_committed() -> bool:
            with Session(self.brokers[0]) as session:
                found = session.call("FindCoordinator", 3, Key=group)
            if found["ErrorCode"]:
                return False
            with Session(f"{found['Host']}:{found['Port']}") as coordinator:
                response = coordinator.call("OffsetCommit", 8, GroupId=group, Topics=topics)
            return not response["Topics"][0]["Partitions"][0]["ErrorCode"]

        wait_until(f"the coordinator of {group} accepts a commit", is_committed)

    def delete_records(self, partition: wire.Partition, offset: int) -> None:
        starts = [wire.delete_records(broker, {partition: offset}) for broker in self.brokers]
        expect({partition: offset} in starts, f"DeleteRecords failed for {partition}")

    def fill(self) -> None:
        self.write_plain()
        self.write_transactions()
        for topic in CLEANED:
            self.write_cleaned(topic)
        # A broker's cleaner must not change what is compared, neither here nor in the copy.
        self.alter("compacted", {"min.compaction.lag.ms": DAY_MS})
        self.alter("formerly-compacted", {"cleanup.policy": "delete"})
        self.commit("archive", "plain", BATCH_RECORDS + 7)
        self.check_gaps()

    def add_acls(self) -> None:
        allowed = acls.acl("alice", acls.READ, acls.TOPIC, "pla", ResourcePatternType=acls.PREFIXED)
        denied = acls.acl("bob", acls.ALL, acls.GROUP, "archive", PermissionType=acls.DENY)
        self.call("CreateAcls", 2, Creations=[allowed, denied | {"Host": "127.0.0.1"}])

    def write_plain(self) -> None:
        """Partition 0 starts inside a batch, 1 at its end, and 3 has never had a record."""
        self.create("plain", 4, {"max.message.bytes": 2 * LARGE_BYTES})
        self.create("stamped", 1, {"message.timestamp.type": "LogAppendTime"})
        for codec in CODECS:
            writer = Writer(self.address, {"compression.type": codec, "enable.idempotence": True})
            for partition in range(3):
                writer.write("plain", partition, headers=[("codec", codec), ("null", None)])
            writer.write("stamped")
        Writer(self.address).write("plain", 2, ["large"], value=bytes(LARGE_BYTES))
        self.alter("plain", {"max.message.bytes": LARGE_BYTES // 10})
        self.delete_records(("plain", 0), BATCH_RECORDS + 3)
        self.delete_records(("plain", 1), BATCH_RECORDS * len(CODECS))

    def write_transactions(self) -> None:
        """An aborted and a committed transaction overlap in both partitions, twice."""
        self.create("transactions", 2)
        writers = [Writer(self.address, {"transactional.id": name}) for name in ("one", "two")]
        for aborting, committing in (writers, writers[::-1]):
            for writer in writers:
                writer.producer.begin_transaction()
            for partition in (0, 1, 0, 1):
                for writer in writers:
                    writer.write("transactions", partition)
            aborting.producer.abort_transaction(TIMEOUT_SECONDS)
            committing.producer.commit_transaction(TIMEOUT_SECONDS)

    def open_transaction(self) -> Any:
        """Returns its producer. Other records follow it, above the last stable offset."""
        config = {"transactional.id": "open", "transaction.timeout.ms": 900_000}
        writer = Writer(self.address, config)
        writer.producer.begin_transaction()
        writer.write("transactions")
        Writer(self.address).write("transactions")
        return writer.producer

    def write_cleaned(self, topic: str) -> None:
        """One replica, because each replica is cleaned on its own, to other bytes."""
        configs = {"segment.ms": SEGMENT_MS, "min.cleanable.dirty.ratio": 0}
        self.create(topic, 1, configs | {"min.compaction.lag.ms": 0}, replicas=1)
        now = time.time_ns() // 1_000_000
        earlier = now - 2 * SEGMENT_MS
        plain = Writer(self.address)
        plain.write(topic, 0, "abc", timestamp=earlier)
        plain.write(topic, 0, "daebf", timestamp=earlier)
        plain.write(topic, 0, "abc", timestamp=earlier)
        # The cleaner keeps the header of a producer's last batch.
        Writer(self.address, {"enable.idempotence": True}).write(topic, 0, "ab", timestamp=earlier)
        plain.write(topic, 0, "abc", timestamp=earlier)
        plain.write(topic, 0, "f", timestamp=earlier, value=None)
        plain.write(topic, 0, "z", timestamp=now)
        self.alter(topic, {"cleanup.policy": "compact"})

        def keys() -> bytes:
            return b"".join(it.key() for it in committed_messages(self.address, [(topic, 0)]))

        wait_until(f"Kafka has cleaned {topic}", lambda: keys() == b"deabcfz", describe=keys)

    def check_gaps(self) -> None:
        batches = take(self.address).batches
        for topic in CLEANED:
            log = {key[2]: batch for key, batch in batches.items() if topic in key}
            shapes = [(offset, batch.offsets, batch.records) for offset, batch in log.items()]
            # Gaps before the first batch, inside it and behind it; then a batch without records.
            expect(shapes[:2] == [(3, 5, 2), (11, 2, 0)], f"{topic} lacks its gaps: {shapes}")

    def write_old_formats(self, topic: str) -> None:
        """Kafka 2.8 converts each batch to the topic's format. The last format is the current."""
        self.create(topic, 1, {"message.format.version": OLD_FORMATS[0]})
        writers = [Writer(self.address, {"compression.type": codec}) for codec in CODECS[:-1]]
        for version in (*OLD_FORMATS[1:], "2.8"):
            for writer in writers:
                writer.write(topic)
            self.alter(topic, {"message.format.version": version})
            self.await_format(topic, version)
        writers[0].write(topic)

    def await_format(self, topic: str, version: str) -> None:
        resource = {
            "ResourceType": TOPIC_RESOURCE,
            "ResourceName": topic,
            "ConfigurationKeys": ["message.format.version"],
        }

        def is_applied() -> bool:
            (result,) = self.call("DescribeConfigs", 4, Resources=[resource])["Results"]
            return bool(result["Configs"][0]["Value"].startswith(version))

        wait_until(f"{topic} has format {version}", is_applied)
