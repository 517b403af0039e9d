"""Measures the broker's CPU time for producing, schema look-ups and search through the gateway.

    benches/compare gateway            about two minutes
    benches/compare gateway --short    only checks that it works

Produce: 100-byte records without keys, 1,000 in a batch, to one partition with the default
durability. The Kafka client is librdkafka (confluent-kafka), and the gRPC client is grpcio.
Look-ups: wrk gets one schema by id on 16 connections. Search: for a text that no record has.
Each figure is the median of alternating rounds, and rates are per second of the broker's CPU.
"""

import argparse
import base64
import http.client
import json
import re
import statistics
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from harness.brokers import Highwater
from harness.programs import python_environment
from harness.script import end, table
from harness.tools import need_program, run, spare_port

from .security import cpu_seconds

BATCH_RECORDS = 1000
TEXT = "the quick brown fox jumps over the lazy dog, " * 3
VALUE = {"id": 123456, "status": "shipped", "note": TEXT[:58]}
VALUE_BYTES = json.dumps(VALUE, separators=(",", ":")).encode()
SCHEMA = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}
CLIENT = Path(__file__).with_name("gateway_client.py")
CLIENT_PACKAGES = ("confluent-kafka==2.16.2", "grpcio==1.86.1")


@dataclass(frozen=True)
class Gateway:
    broker: Any
    address: str

    def connect(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection(self.address, timeout=120)

    def cpu_seconds(self, action: Callable[[], object]) -> float:
        return cpu_seconds(self.broker, action)


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--short", action="store_true")
    batches, seconds, rounds = (5, 1, 1) if parser.parse_args().short else (1000, 3, 5)
    python = install()
    with running_gateway() as gateway:
        print(compare_produce(gateway, python, batches, rounds))
        lookups = statistics.median(lookup_rate(gateway, seconds) for _ in range(rounds))
        print(f"\nschema look-ups per CPU second: {lookups:,.0f}")
        searched = statistics.median(search_rate(gateway, "kafka") for _ in range(rounds))
        print(f"search, MB per CPU second: {searched / 1e6:,.0f}")
    return 0


@contextmanager
def running_gateway() -> Iterator[Gateway]:
    with tempfile.TemporaryDirectory(prefix="highwater-gateway-") as work:
        broker = Highwater(Path(work), [], None)
        gateway = Gateway(broker, f"127.0.0.1:{spare_port(broker.port)}")
        broker.settings.append(f"highwater.gateway.listen={gateway.address}")
        try:
            broker.start()
            yield gateway
        finally:
            broker.stop()


def install() -> Path:
    """Returns the interpreter of the client."""
    need_wrk()
    return Path(python_environment("gateway-bench", CLIENT_PACKAGES))


def need_wrk() -> None:
    if problem := need_program("wrk", "wrk"):
        sys.exit(problem)


def compare_produce(gateway: Gateway, python: Path, batches: int, rounds: int) -> str:
    client = [python, CLIENT]
    load = [VALUE_BYTES.decode(), BATCH_RECORDS, batches]
    encoded = base64.b64encode(VALUE_BYTES).decode()
    cases: dict[str, Callable[[], object]] = {
        "Kafka protocol": partial(run, [*client, "kafka", gateway.broker.address, *load]),
        "REST v2, binary": partial(produce_rest, gateway, "binary", encoded, batches),
        "REST v2, JSON": partial(produce_rest, gateway, "json", VALUE, batches),
        "gRPC stream": partial(run, [*client, "grpc", gateway.address, *load]),
    }
    measured = [[gateway.cpu_seconds(case) for case in cases.values()] for _ in range(rounds)]
    rows = [("produce", "broker CPU, µs/record", "ratio")]
    for index, name in enumerate(cases):
        micros = statistics.median(one[index] for one in measured) * 1e6 / batches / BATCH_RECORDS
        ratio = statistics.median(one[index] / one[0] for one in measured)
        rows.append((name, f"{micros:.3f}", f"{ratio:.2f}"))
    return str(table(rows))


def produce_rest(gateway: Gateway, embedded: str, value: object, batches: int) -> None:
    body = json.dumps({"records": [{"value": value}] * BATCH_RECORDS}, separators=(",", ":"))
    media_type = f"application/vnd.kafka.{embedded}.v2+json"
    connection = gateway.connect()
    for _ in range(batches):
        response = send(connection, f"/topics/{embedded}", body, media_type)
        if any(result.get("error") for result in response["offsets"]):
            sys.exit(f"a record was not written: {response}")
    connection.close()


def lookup_rate(gateway: Gateway, seconds: int) -> float:
    schema = json.dumps({"schema": json.dumps(SCHEMA)})
    schema_id = send(gateway.connect(), "/subjects/orders-value/versions", schema)["id"]
    url = f"http://{gateway.address}/schemas/ids/{schema_id}"
    return lookups_per_cpu_second(gateway, seconds, [url])


def lookups_per_cpu_second(gateway: Gateway, seconds: int, target: list[str]) -> float:
    """`target` is the end of wrk's command line."""
    reports: list[str] = []
    command = ["wrk", "--threads=1", "--connections=16", f"--duration={seconds}", *target]
    cpu = gateway.cpu_seconds(lambda: reports.append(run(command).stdout.decode()))
    count = re.search(r"(\d+) requests in", reports[0])
    if not count or "Non-2xx" in reports[0] or "errors" in reports[0]:
        sys.exit(f"look-ups failed:\n{reports[0]}")
    return int(count[1]) / cpu


def search_rate(gateway: Gateway, topic: str) -> float:
    connection, path = gateway.connect(), f"/api/v1/topics/{topic}/search?text=refunded"
    pages: list[Any] = []

    def search() -> None:
        pages.append(send(connection, path))
        while cursor := pages[-1]["cursor"]:
            pages.append(send(connection, f"{path}&cursor={cursor}"))

    cpu = gateway.cpu_seconds(search)
    return float(sum(page["scanned_bytes"] for page in pages) / cpu)


def send(
    connection: http.client.HTTPConnection,
    path: str,
    body: str | None = None,
    media_type: str = "application/json",
) -> Any:
    connection.request("POST" if body else "GET", path, body, {"Content-Type": media_type})
    response = connection.getresponse()
    content = response.read()
    if response.status != 200:
        sys.exit(f"{path}: {response.status} {content.decode()}")
    return json.loads(content)


if __name__ == "__main__":
    end(main)
