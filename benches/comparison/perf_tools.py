"""Runs Kafka's kafka-producer-perf-test and kafka-consumer-perf-test against a running broker."""

import re
import subprocess
import time
from typing import Any

from harness.tools import kafka_libraries, run

from .brokers import LoadFailed
from .others import TICKS, process_ticks

PRODUCER_SUMMARY = re.compile(r"(\d+) records sent, ([\d.]+) records/sec.* (\d+) ms 99th,")
CONSUMER_TIMEOUT_MS = 60_000


def measure(broker: Any, arguments: list[str]) -> dict[str, float]:
    """Fills a new topic and reads it back. `arguments` are pairs of an option and its value."""
    given = dict(zip(arguments[::2], arguments[1::2], strict=True))
    records = int(given["--num-records"])
    topic = [f"--bootstrap-server={broker.address}", f"--topic=perf-{time.monotonic_ns()}"]
    tool("TopicCommand", *topic, "--create", f"--partitions={given['--partitions']}")
    before = cpu_micros(broker)
    produced = produce(topic, records, int(given["--record-size"]))
    between = cpu_micros(broker)
    consumed = consume(topic, records)
    after = cpu_micros(broker)
    tool("TopicCommand", *topic, "--delete")
    return {
        **produced,
        **consumed,
        "produce_broker_us_per_record": (between - before) / records,
        "consume_broker_us_per_record": (after - between) / records,
    }


def produce(topic: list[str], records: int, size: int) -> dict[str, float]:
    load = [f"--num-records={records}", f"--record-size={size}", "--throughput=-1"]
    output = tool("ProducerPerformance", *topic, *load)
    summary = PRODUCER_SUMMARY.search(output)
    if not summary or int(summary[1]) != records:
        raise LoadFailed(f"the producer did not send {records} records: {output[-500:]}")
    return {"produce_records_per_s": float(summary[2]), "produce_p99_ms": float(summary[3])}


def consume(topic: list[str], records: int) -> dict[str, float]:
    load = [f"--num-records={records}", f"--timeout={CONSUMER_TIMEOUT_MS}"]
    output = tool("ConsumerPerformance", *topic, *load)
    rows = [line.split(", ") for line in output.splitlines() if line.count(", ") == 9]
    figures = dict(zip(rows[0], rows[-1], strict=True)) if len(rows) > 1 else {}
    if int(figures.get("data.consumed.in.nMsg", 0)) != records:
        raise LoadFailed(f"the consumer did not read {records} records: {output[-500:]}")
    # This rate excludes the time to join the group.
    return {"consume_records_per_s": float(figures["fetch.nMsg.sec"])}


def tool(name: str, *words: str) -> str:
    java = ["java", "-Xms512m", "-Xmx512m", "-Duser.language=en", "-cp", f"{kafka_libraries()}/*"]
    try:
        return str(run([*java, f"org.apache.kafka.tools.{name}", *words], text=True).stdout)
    except subprocess.CalledProcessError as error:
        raise LoadFailed(f"{name} failed: {(error.stdout + error.stderr)[-500:]}") from None
    except subprocess.TimeoutExpired as error:
        raise LoadFailed(f"{name} did not finish in {error.timeout} s") from None


def cpu_micros(broker: Any) -> float:
    return float(process_ticks(broker.process.pid)[0] / TICKS * 1e6)
