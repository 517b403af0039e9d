"""`TestBroker`, as seen by confluent-kafka."""

import os
import socket
import subprocess
from datetime import timedelta

import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec
from highwater import BrokerError, NewRecord, TestBroker, find_binary


@pytest.fixture
def broker():
    with TestBroker(topics=["orders"]) as broker:
        yield broker


def produce(broker, value, **config):
    """Returns the error code of the delivery, or None."""
    errors = []
    producer = Producer({"bootstrap.servers": broker.bootstrap_servers, **config})
    producer.produce("orders", value, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(30) == 0
    return None if errors[0] is None else errors[0].code()


def offset(broker, spec):
    admin = AdminClient({"bootstrap.servers": broker.bootstrap_servers})
    [result] = admin.list_offsets({TopicPartition("orders", 0): spec}).values()
    return result.result(30).offset


def connect(broker):
    host, port = broker.bootstrap_servers.split(":")
    socket.create_connection((host, port)).close()


@pytest.mark.parametrize("topics", [{"a": 3, "b": 2}, ["a:3", "b"]])
def test_topics_and_settings_are_applied(topics):
    settings = {"num.partitions": 2, "auto.create.topics.enable": False}
    with TestBroker(topics=topics, settings=settings) as broker:
        producer = Producer({"bootstrap.servers": broker.bootstrap_servers})
        unknown = producer.list_topics("c", timeout=30).topics["c"]
        assert unknown.error.code() == KafkaError.UNKNOWN_TOPIC_OR_PART
        found = producer.list_topics(timeout=30).topics
        assert {name: len(topic.partitions) for name, topic in found.items()} == {"a": 3, "b": 2}


def test_close_removes_the_process_and_the_data_but_keeps_the_log(broker):
    broker.inject(disconnect=True, api="Produce")
    assert produce(broker, b"retried") is None
    assert broker.data_dir.is_dir()
    broker.close()
    assert not broker.data_dir.exists()
    with pytest.raises(ProcessLookupError):
        os.kill(broker.pid, 0)
    assert "injected fault" in broker.log()


def test_exception_in_a_with_block_gets_the_log_and_the_report():
    with pytest.raises(KeyError) as raised, TestBroker(topics=["orders"]) as broker:
        broker.inject(disconnect=True, api="Produce")
        produce(broker, b"retried")
        raise KeyError
    assert "injected fault" in raised.value.__notes__[0]
    assert "no group has read a topic" in raised.value.__notes__[1]


def test_strict_with_block_fails_after_a_loss():
    with pytest.raises(AssertionError, match="skipped 1 record") as raised:
        with TestBroker(topics=["orders"], strict=True) as broker:
            broker.produce("orders", "lost")
            reset = ["group", "reset-offsets", "late", "--topic=orders", "--to-latest", "--execute"]
            subprocess.run([find_binary(), *reset, "-b", broker.bootstrap_servers], check=True)
    assert "0 of 1 delivered" in raised.value.__notes__[-1]
    assert not broker.data_dir.exists()


def test_topics_in_a_dict_have_configs():
    topics = {"a": {"partitions": 2, "cleanup.policy": "compact"}, "b": {"max.message.bytes": 100}}
    with TestBroker(topics=topics) as broker:
        broker.produce("a", NewRecord("old", "é", partition=1), NewRecord("new", "é", partition=1))
        broker.compact("a")
        [kept] = broker.records("a")
        assert (kept.key, kept.value) == (b"\xc3\xa9", b"new")
        with pytest.raises(BrokerError, match="cannot write to b-0"):
            broker.produce("b", bytes(200))


def test_attach_reads_the_variables_and_leaves_the_broker_running(broker, monkeypatch):
    monkeypatch.setenv("HIGHWATER_CONTROL_URL", broker.control_url)
    monkeypatch.setenv("KAFKA_BOOTSTRAP_SERVERS", broker.bootstrap_servers)
    with TestBroker.attach() as attached:
        assert produce(attached, b"hello") is None
    assert broker.records("orders")[0].value == b"hello"
    monkeypatch.delenv("HIGHWATER_CONTROL_URL")
    with pytest.raises(BrokerError, match="needs both addresses"):
        TestBroker.attach()


def test_failed_start_reports_the_error_of_the_broker():
    with pytest.raises(BrokerError, match=r"(?s)failed to start.*num\.partitions"):
        TestBroker(settings={"num.partitions": "many"})


def test_missing_binary_is_named(monkeypatch, tmp_path):
    monkeypatch.setenv("HIGHWATER_BIN", str(tmp_path / "absent"))
    with pytest.raises(BrokerError, match="cannot run .*absent"):
        TestBroker()


def test_start_that_hangs_times_out(monkeypatch, tmp_path):
    binary = tmp_path / "silent"
    binary.write_text("#!/bin/sh\nread line\n")
    binary.chmod(0o755)
    monkeypatch.setenv("HIGHWATER_BIN", str(binary))
    with pytest.raises(BrokerError, match="after 0.5 s"):
        TestBroker(timeout=0.5)


@pytest.mark.parametrize("end", [TestBroker.stop, TestBroker.crash])
def test_restart_keeps_the_port_and_the_records(broker, end):
    assert produce(broker, b"kept") is None
    end(broker)
    assert not broker.is_running
    with pytest.raises(ConnectionRefusedError):
        connect(broker)
    broker.restart()
    assert broker.is_running
    consumer = Consumer({"bootstrap.servers": broker.bootstrap_servers, "group.id": "test"})
    consumer.assign([TopicPartition("orders", 0, 0)])
    assert consumer.poll(30).value() == b"kept"
    consumer.close()


def test_clock_advance_applies_the_default_retention_of_seven_days(broker):
    assert produce(broker, b"old") is None
    broker.advance_clock(timedelta(days=6))
    assert offset(broker, OffsetSpec.earliest()) == 0
    broker.advance_clock(2 * 24 * 3600)
    assert offset(broker, OffsetSpec.earliest()) == 1
    assert broker.clock_offset == timedelta(days=8)


def test_injected_error_reaches_only_the_matching_client_until_it_is_removed(broker):
    fault = broker.inject(error="INVALID_RECORD", api="Produce", client_id="a", times="always")
    assert produce(broker, b"1", **{"client.id": "a"}) == KafkaError.INVALID_RECORD
    assert produce(broker, b"2", **{"client.id": "b"}) is None
    assert fault.fired == 1
    fault.remove()
    assert produce(broker, b"3", **{"client.id": "a"}) is None


def test_disconnect_after_the_effect_duplicates_a_record(broker):
    broker.inject(disconnect=True, api="Produce", topic="orders", after_effect=True)
    assert produce(broker, b"twice") is None
    assert offset(broker, OffsetSpec.latest()) == 2


def test_delay_holds_requests_until_the_faults_are_cleared(broker):
    broker.inject(delay=timedelta(hours=1), api="Produce", times="always")
    impatient = {"message.timeout.ms": 500}
    assert produce(broker, b"late", **impatient) == KafkaError._MSG_TIMED_OUT
    broker.clear_faults()
    assert produce(broker, b"in time") is None


def test_invalid_fault_reports_the_error_of_the_broker(broker):
    with pytest.raises(BrokerError, match="NO_SUCH_CODE"):
        broker.inject(error="NO_SUCH_CODE")


def test_controls_ignore_proxy_variables(broker, monkeypatch):
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        monkeypatch.setenv("http_proxy", f"http://127.0.0.1:{refusing.getsockname()[1]}")
        monkeypatch.setenv("no_proxy", "")
        assert broker.is_running
