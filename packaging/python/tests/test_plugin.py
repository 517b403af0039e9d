"""The fixtures, in pytest runs of their own."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from highwater import find_binary


def test_markers_override_the_configuration_file(pytester):
    pytester.makeini("""
        [pytest]
        highwater_topics = a b:5
        highwater_settings =
            num.partitions = 2
    """)
    pytester.makepyfile("""
        import pytest
        from confluent_kafka import Producer

        def partitions(broker):
            producer = Producer({"bootstrap.servers": broker.bootstrap_servers})
            topics = producer.list_topics(timeout=30).topics
            return {name: len(topic.partitions) for name, topic in topics.items()}

        def test_file(highwater_broker, highwater_session_broker):
            assert partitions(highwater_broker) == {"a": 2, "b": 5}
            assert partitions(highwater_session_broker) == {"a": 2, "b": 5}

        @pytest.mark.highwater(topics=["c"], settings={"num.partitions": 3})
        class TestMarked:
            def test_class(self, highwater_broker):
                assert partitions(highwater_broker) == {"c": 3}

            @pytest.mark.highwater(settings={"num.partitions": 4})
            def test_function(self, highwater_broker):
                assert partitions(highwater_broker) == {"c": 4}
    """)
    pytester.runpytest_subprocess("--strict-markers", "-Werror").assert_outcomes(passed=3)


def test_each_test_and_each_xdist_worker_has_its_own_broker(pytester):
    pytester.makepyfile("""
        import pytest

        @pytest.mark.parametrize("round", range(3))
        def test_record(highwater_broker, highwater_session_broker, round):
            open(f"own-{highwater_broker.pid}", "w").close()
            open(f"shared-{highwater_session_broker.pid}", "w").close()
    """)
    pytester.runpytest_subprocess("-n2", "--dist=each").assert_outcomes(passed=6)
    assert len(list(pytester.path.glob("own-*"))) == 6
    assert len(list(pytester.path.glob("shared-*"))) == 2


def test_only_failed_tests_show_the_log(pytester):
    pytester.makepyfile("""
        import pytest
        from confluent_kafka import Producer

        @pytest.mark.parametrize("passes", [True, False])
        def test_logs_a_warning(highwater_broker, passes):
            highwater_broker.inject(disconnect=True, api="Produce")
            producer = Producer({"bootstrap.servers": highwater_broker.bootstrap_servers})
            producer.produce("orders", b"retried")
            producer.flush(30)
            highwater_broker.close()  # Flushes the log.
            assert passes
    """)
    result = pytester.runpytest_subprocess("-rA")
    result.assert_outcomes(passed=1, failed=1)
    result.stdout.fnmatch_lines(["*Captured log of <TestBroker*", "*injected fault*", "*PASSES*"])
    assert result.stdout.str().count("injected fault") == 1


def test_strict_fails_only_a_test_that_loses_records_and_shows_the_report(pytester):
    pytester.makeini("""
        [pytest]
        highwater_topics = orders
        highwater_strict = true
    """)
    pytester.makepyfile("""
        import pytest
        from confluent_kafka import Consumer, TopicPartition

        def lose(broker):
            broker.produce("orders", "lost")
            consumer = Consumer({**broker.consumer_settings, "group.id": "late"})
            consumer.commit(offsets=[TopicPartition("orders", 0, 1)], asynchronous=False)
            consumer.close()

        def test_loses(highwater_broker):
            lose(highwater_broker)

        @pytest.mark.highwater(strict=False)
        def test_may_lose(highwater_broker):
            lose(highwater_broker)

        def test_loses_nothing(highwater_broker):
            assert highwater_broker.report()["chaos"]["seed"] == 0
            highwater_broker.close()
    """)
    result = pytester.runpytest_subprocess("-o", "highwater_chaos=0")
    result.assert_outcomes(passed=2, failed=1)
    lines = ["strict: *skipped 1 record*", "*Captured report of <TestBroker*", "*0 of 1 delivered"]
    result.stdout.fnmatch_lines(lines)


def test_killed_pytest_leaves_no_process_and_no_data(pytester, monkeypatch):
    # A wrapper gives the broker the only write end of this pipe, which thus closes when it exits.
    os.mkfifo("alive")
    wrapper = pytester.path / "wrapper"
    wrapper.write_text(f'#!/bin/sh\nexec "{find_binary()}" "$@" 3> alive\n')
    wrapper.chmod(0o755)
    monkeypatch.setenv("HIGHWATER_BIN", str(wrapper))
    pytester.makepyfile("""
        import os, pathlib, signal

        def test_is_killed(highwater_broker):
            assert highwater_broker.data_dir.is_dir()
            pathlib.Path("data_dir").write_text(str(highwater_broker.data_dir))
            os.killpg(0, signal.SIGKILL)
    """)
    with open(os.open("alive", os.O_RDONLY | os.O_NONBLOCK), "rb") as alive:
        run = subprocess.run([sys.executable, "-m", "pytest"], start_new_session=True, timeout=120)
        assert run.returncode == -signal.SIGKILL
        os.set_blocking(alive.fileno(), True)
        assert alive.read() == b""
    assert not Path(Path("data_dir").read_text()).exists()


@pytest.mark.skipif("HIGHWATER_BIN" in os.environ, reason="needs the installed wheel")
def test_binary_of_the_wheel_is_found_without_path(monkeypatch):
    monkeypatch.setenv("PATH", "")
    assert find_binary() == (Path(sys.prefix) / "bin" / "highwater").resolve()


def test_confluent_kafka_connects_with_the_client_settings_of_a_secured_broker(pytester):
    pytester.makeini("""
        [pytest]
        highwater_topics = orders
        highwater_tls = true
        highwater_users = alice:se:cret
    """)
    pytester.makepyfile("""
        import pytest
        from confluent_kafka import Producer

        def check(broker, protocol):
            assert broker.java_client_settings["security.protocol"] == protocol
            assert protocol in broker.command_config.read_text()
            assert "orders" in Producer(broker.client_settings).list_topics(timeout=30).topics

        def test_file(highwater_session_broker):
            check(highwater_session_broker, "SASL_SSL")

        @pytest.mark.highwater(settings={"sasl.enabled.mechanisms": "SCRAM-SHA-512"})
        def test_scram(highwater_broker):
            check(highwater_broker, "SASL_SSL")

        @pytest.mark.highwater(users={}, settings={"ssl.client.auth": "required"})
        def test_client_certificate(highwater_broker):
            check(highwater_broker, "SSL")
    """)
    pytester.runpytest_subprocess().assert_outcomes(passed=3)
