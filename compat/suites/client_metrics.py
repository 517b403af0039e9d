"""Subscribes with kafka-client-metrics.sh, and reads the metrics of real clients at /metrics.

    compat/run client-metrics

A Java producer, a Java consumer and a librdkafka producer push every 100 ms. The Java
clients' totals must equal the number of records, and Prometheus' parser must accept the page.

Uses HIGHWATER_BIN, or else builds the release binary.
"""

import re
import subprocess
import tempfile
import urllib.request
from pathlib import Path

from harness.brokers import Highwater
from harness.expect import wait_until
from harness.kafka_path import kafka_path
from harness.programs import python_environment

RECORDS = 500
TIMEOUT_SECONDS = 120

# Runs until its standard input is closed.
LIBRDKAFKA = """
import sys
from confluent_kafka import Producer
producer = Producer({"bootstrap.servers": sys.argv[1], "client.id": "rdkafka", "log_level": 3})
producer.produce("other", b"value")
producer.flush()
sys.stdin.read()
"""
PARSE = """
import sys
from prometheus_client.parser import text_string_to_metric_families as parse
series = [(it.name, *it.labels.items()) for of in parse(sys.stdin.read()) for it in of.samples]
assert len(series) == len(set(series)), "a series is listed twice"
"""


def scrape(broker: Highwater) -> str:
    with urllib.request.urlopen(f"http://{broker.http}/metrics", timeout=10) as response:
        return str(response.read().decode())


def expect(broker: Highwater, name: str, client_id: str, value: str) -> None:
    """Waits until a series of the client has a value that matches the pattern `value`."""
    series = rf'^{name}{{.*client_id="{client_id}".*}} '
    wait_until(
        f"{name} of {client_id} is {value}",
        lambda: re.search(f"{series}{value}$", scrape(broker), re.MULTILINE),
        seconds=TIMEOUT_SECONDS,
        describe=lambda: re.findall(f"{series}.*", scrape(broker), re.MULTILINE),
    )
    print(f"ok: {name} of {client_id}", flush=True)


def tool(broker: Highwater, name: str, arguments: str) -> list[str]:
    script = kafka_path() / "bin" / f"{name}.sh"
    return [str(script), "--bootstrap-server", broker.address, *arguments.split()]


def subscriptions(broker: Highwater, arguments: str) -> str:
    command = tool(broker, "kafka-client-metrics", arguments)
    return subprocess.check_output(command, text=True, timeout=TIMEOUT_SECONDS)


def check_java(broker: Highwater) -> None:
    produce = tool(broker, "kafka-console-producer", "--topic t --command-property client.id=p")
    with subprocess.Popen(produce, stdin=subprocess.PIPE, text=True) as producer:
        assert producer.stdin
        # Each half is reported as a delta in another push.
        for sent in (RECORDS // 2, RECORDS):
            print("value\n" * (RECORDS // 2), end="", file=producer.stdin, flush=True)
            expect(broker, "kafka_client_producer_topic_record_send_total", "p", str(sent))
    arguments = "--topic t --group g --from-beginning --command-property client.id=c"
    consume = tool(broker, "kafka-console-consumer", arguments)
    with subprocess.Popen(consume, stdout=subprocess.DEVNULL) as consumer:
        try:
            consumed = "kafka_client_consumer_fetch_manager_records_consumed_total"
            expect(broker, consumed, "c", str(RECORDS))
            expect(broker, "highwater_telemetry_client_info", 'c".*group_id="g', "1")
        finally:
            consumer.terminate()


def check(broker: Highwater) -> None:
    match = "--match client_software_name=apache-kafka-java|confluent-kafka-python"
    subscriptions(broker, f"--alter --name all --metrics * --interval 100 {match}")
    assert subscriptions(broker, "--list").split() == ["all"]
    assert "interval.ms=100" in subscriptions(broker, "--describe --name all")
    # The subscription is in the metadata log.
    broker.kill()
    broker.start()
    check_java(broker)
    command = [python_environment(), "-c", LIBRDKAFKA, broker.address]
    with subprocess.Popen(command, stdin=subprocess.PIPE):
        expect(broker, "kafka_client_producer_connection_creation_total", "rdkafka", r"\d+")
    python = python_environment("prometheus-client", ("prometheus-client==0.27.0",))
    page = scrape(broker)
    subprocess.run([python, "-c", PARSE], input=page, text=True, check=True)
    print(*re.findall(r"^highwater_telemetry_\w+ .*", page, re.MULTILINE), sep="\n")
    subscriptions(broker, "--delete --name all")
    assert subscriptions(broker, "--list").split() == []


def main() -> None:
    with tempfile.TemporaryDirectory() as work:
        broker = Highwater(Path(work), [], None)
        try:
            broker.start()
            check(broker)
        finally:
            broker.stop()


if __name__ == "__main__":
    main()
