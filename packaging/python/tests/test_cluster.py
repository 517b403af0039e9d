"""A cluster, as seen by confluent-kafka."""

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from highwater import BrokerError, TestBroker


def produce(cluster, records):
    producer = Producer(cluster.client_settings)
    for key, value in records:
        producer.produce("orders", value, key)
    assert producer.flush(30) == 0


def test_leaders_follow_the_controls():
    with TestBroker(brokers=3) as cluster:
        admin = AdminClient(cluster.client_settings)
        admin.create_topics([NewTopic("orders", 1, 3)])["orders"].result(30)
        assert cluster.bootstrap_servers == ",".join(cluster.addresses[id] for id in (1, 2, 3))
        cluster.move_leader("orders", 0, 3)
        cluster.isolate(3)
        assert cluster.leader("orders", 0) != 3
        cluster.heal(3)
        cluster.stop(1)
        assert (cluster.leader("orders", 0), cluster.controller) == (3, 2)
        counts = [cluster.count(api="Produce", broker=id) for id in (2, 3)]
        produce(cluster, [("a", "1")])
        assert [count.fired for count in counts] == [0, 1]
        with pytest.raises(BrokerError, match="no broker with id 4"):
            cluster.crash(4)


def test_a_wait_names_what_is_missing():
    settings = {"log.cleanup.policy": "compact"}
    with TestBroker(topics=["orders"], settings=settings, as_version="2.8") as broker:
        produce(broker, [("a", "1"), ("a", "2")])
        broker.compact("orders")
        with pytest.raises(BrokerError, match="has lag in orders-0"):
            broker.wait_until_consumed("billing", "orders", timeout=0)
        with pytest.raises(BrokerError, match="there is no group"):
            broker.wait_until_stable("billing", 1, timeout=0)
