"""Topics and configs, checked against kcat's view of them."""

import json
from typing import Any

from highwater.v1 import admin_pb2 as admin
from highwater.v1.common_pb2 import NewRecord
from highwater.v1.producer_pb2 import ProduceRequest
from support import Broker, fails


def partition_counts(broker: Broker) -> dict[str, int]:
    topics = json.loads(broker.kcat("-L", "-J"))["topics"]
    return {topic["topic"]: len(topic["partitions"]) for topic in topics}


def test_the_cluster_has_the_address_for_kafka_clients(broker: Broker) -> None:
    cluster = broker.admin.DescribeCluster(admin.DescribeClusterRequest())
    brokers = [{"id": it.id, "name": f"{it.host}:{it.port}"} for it in cluster.brokers]
    assert brokers == json.loads(broker.kcat("-L", "-J"))["brokers"]
    assert (len(cluster.cluster_id), cluster.controller_id) == (22, brokers[0]["id"])


def test_a_topic_is_created_grown_and_deleted(broker: Broker, name: str) -> None:
    broker.admin.CreateTopic(admin.CreateTopicRequest(topic=name, dry_run=True))
    assert name not in partition_counts(broker)
    broker.create(name, 2)
    with fails("ALREADY_EXISTS"):
        broker.create(name)
    with fails("INVALID_ARGUMENT"):
        broker.create("not a name")
    broker.admin.CreatePartitions(admin.CreatePartitionsRequest(topic=name, partition_count=3))
    counts = partition_counts(broker)
    assert counts[name] == 3
    for include_internal in False, True:
        request = admin.ListTopicsRequest(include_internal=include_internal)
        listed = {it.name: it.partition_count for it in broker.admin.ListTopics(request).topics}
        expected = {k: v for k, v in counts.items() if include_internal or not k.startswith("__")}
        assert listed == expected

    broker.produce(name, b"a", b"b", partition=1)
    described = broker.admin.DescribeTopic(admin.DescribeTopicRequest(topic=name))
    assert [it.end_offset for it in described.partitions] == [0, 2, 0]
    assert described.partitions[1].size_bytes > 0
    broker.admin.DeleteTopic(admin.DeleteTopicRequest(topic=name))
    assert name not in partition_counts(broker)
    with fails("NOT_FOUND"):
        broker.admin.DescribeTopic(admin.DescribeTopicRequest(topic=name))


def test_offsets_are_found_by_boundary_and_time(broker: Broker, name: str) -> None:
    def offsets(**fields: Any) -> list[int | None]:
        listed = broker.admin.ListOffsets(admin.ListOffsetsRequest(topic=name, **fields)).offsets
        return [it.offset if it.HasField("offset") else None for it in listed]

    broker.create(name, 2, {"retention.ms": "-1"})
    sent = [NewRecord(partition=0, timestamp=timestamp) for timestamp in (10, 20)]
    broker.producer.Produce(ProduceRequest(topic=name, records=sent))
    assert offsets(boundary="BOUNDARY_LATEST") == [2, 0]
    assert offsets(boundary="BOUNDARY_EARLIEST", partitions=[0]) == [0]
    assert offsets(timestamp=15) == [1, None]
    with fails("NOT_FOUND"):
        offsets(timestamp=15, partitions=[2])
    with fails("INVALID_ARGUMENT"):
        offsets()


def test_configs_are_set_and_unset(broker: Broker, name: str) -> None:
    def config(resource: dict[str, Any], key: str) -> tuple[str, str]:
        request = admin.DescribeConfigsRequest(resource=resource)
        configs = broker.admin.DescribeConfigs(request).configs
        return next((it.value, it.source) for it in configs if it.name == key)

    def alter(resource: dict[str, Any], **fields: Any) -> None:
        broker.admin.AlterConfigs(admin.AlterConfigsRequest(resource=resource, **fields))

    topic = {"topic": broker.create(name, configs={"retention.ms": "5000"})}
    alter(topic, set={"retention.ms": "7000"}, dry_run=True)
    with fails("INVALID_ARGUMENT", "cleanup.policy"):
        alter(topic, set={"retention.ms": "7000", "cleanup.policy": "never"})
    assert config(topic, "retention.ms") == ("5000", "DYNAMIC_TOPIC_CONFIG")
    alter(topic, set={"cleanup.policy": "compact"}, unset=["retention.ms"])
    assert config(topic, "retention.ms") == ("604800000", "DEFAULT_CONFIG")
    assert config(topic, "cleanup.policy")[0] == "compact"

    alter({"all_brokers": {}}, set={"log.cleaner.backoff.ms": "16000"})
    node = broker.admin.DescribeCluster(admin.DescribeClusterRequest()).brokers[0].id
    expected = ("16000", "DYNAMIC_DEFAULT_BROKER_CONFIG")
    assert config({"broker": node}, "log.cleaner.backoff.ms") == expected
