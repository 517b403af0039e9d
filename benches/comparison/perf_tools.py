"""Runs the performance tools of Kafka and of librdkafka against a running broker."""

import functools
import json
import re
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from harness.tools import BUILT, ROOT, kafka_libraries, run
from suites.librdkafka import build_libraries

from .brokers import LoadFailed
from .others import TICKS, process_ticks

PRODUCER_SUMMARY = re.compile(r"(\d+) records sent, ([\d.]+) records/sec.* (\d+) ms 99th,")
LIBRDKAFKA_SUMMARY = re.compile(r"(\d+) delivered .* (\d+) msgs/s")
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


def measure_librdkafka(broker: Any, arguments: list[str]) -> dict[str, float]:
    """Fills a new topic with rdkafka_performance. Takes the same arguments as `measure`."""
    given = dict(zip(arguments[::2], arguments[1::2], strict=True))
    records = int(given["--num-records"])
    name = f"perf-{time.monotonic_ns()}"
    topic = [f"--bootstrap-server={broker.address}", f"--topic={name}"]
    load = ["-P", "-b", broker.address, "-t", name, "-c", records, "-s", given["--record-size"]]
    command = [rdkafka_performance(), *load]
    tool("TopicCommand", *topic, "--create", f"--partitions={given['--partitions']}")
    before = cpu_micros(broker)
    output = output_of("rdkafka_performance", command)
    after = cpu_micros(broker)
    tool("TopicCommand", *topic, "--delete")
    summaries = LIBRDKAFKA_SUMMARY.findall(output)
    if not summaries or int(summaries[-1][0]) != records:
        raise LoadFailed(f"the producer did not deliver {records} records: {output[-500:]}")
    return {
        "produce_records_per_s": float(summaries[-1][1]),
        "produce_broker_us_per_record": (after - before) / records,
    }


@functools.cache
def rdkafka_performance() -> Path:
    """The library comes without its examples, and the crate rdkafka-sys has them."""
    metadata = run(["cargo", "metadata", "--locked", "--format-version=1"], cwd=ROOT)
    packages = json.loads(metadata.stdout)["packages"]
    crate = next(package for package in packages if package["name"] == "rdkafka-sys")
    source = Path(crate["manifest_path"]).parent / "librdkafka/examples/rdkafka_performance.c"
    library = build_libraries() / "src"
    program = Path(BUILT / "rdkafka_performance")
    linking = [f"-L{library}", f"-Wl,-rpath,{library}", "-lrdkafka"]
    run(["cc", "-O2", f"-I{library}", source, "-o", program, *linking])
    return program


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
    return output_of(name, [*java, f"org.apache.kafka.tools.{name}", *words])


def output_of(name: str, command: Sequence[object]) -> str:
    try:
        return str(run(command, text=True).stdout)
    except subprocess.CalledProcessError as error:
        raise LoadFailed(f"{name} failed: {(error.stdout + error.stderr)[-500:]}") from None
    except subprocess.TimeoutExpired as error:
        raise LoadFailed(f"{name} did not finish in {error.timeout} s") from None


def cpu_micros(broker: Any) -> float:
    return float(process_ticks(broker.process.pid)[0] / TICKS * 1e6)
