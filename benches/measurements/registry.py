"""Measures the broker's CPU time and memory in a large schema registry.

    benches/compare registry            about three minutes
    benches/compare registry --short    only checks that it works

Capacity: 50,000 Avro schemas of 4 KB, each in a subject of its own, are copied into _schemas of a
broker with the default budget. wrk then gets schemas by id on 16 connections: 1,000 that are in
use, and all of them. The first row is for a registry that has only those 1,000.
Transitive: a version is registered under FULL_TRANSITIVE beside N others of the same size.
Each figure is the median of its rounds.
"""

import argparse
import base64
import json
import statistics
import tempfile
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from harness.script import end, table

from .gateway import Gateway, lookups_per_cpu_second, need_wrk, running_gateway, send

COLUMNS = 62
BATCH_RECORDS = 10
POOL_GAUGE = 'highwater_memory_pool_used_bytes{pool="schemas"} '
RANDOM_IDS = """
request = function() return wrk.format("GET", "/schemas/ids/" .. math.random(%d)) end
"""

Row = tuple[str, ...]


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--short", action="store_true")
    is_short = parser.parse_args().short
    schemas, seconds, rounds = (500, 1, 1) if is_short else (50_000, 3, 5)
    need_wrk()
    with running_gateway() as gateway:
        print(table(list(capacity(gateway, schemas, seconds, rounds))))
    with running_gateway() as gateway:
        sizes = (3, 30) if is_short else (100, 300, 1000, 3000)
        print(f"\n{table(list(transitive(gateway, sizes, rounds)))}")
    return 0


def capacity(gateway: Gateway, schemas: int, seconds: int, rounds: int) -> Iterator[Row]:
    in_use = schemas // 50

    def row(stored: int, asked: int) -> Row:
        with tempfile.NamedTemporaryFile("w", suffix=".lua") as script:
            Path(script.name).write_text(RANDOM_IDS % asked)
            target = [f"--script={script.name}", f"http://{gateway.address}"]
            rates = [lookups_per_cpu_second(gateway, seconds, target) for _ in range(rounds)]
        rate = statistics.median(rates)
        return f"{stored:,}", f"{asked:,}", f"{rate:,.0f}", f"{pool_bytes(gateway) / 2**20:.1f}"

    yield "schemas", "in use", "look-ups per CPU second", "pool, MiB"
    register(gateway, "table_1-value", 1)
    copy(gateway, [(f"table_{number}-value", 1, number) for number in range(2, in_use + 1)])
    yield row(in_use, in_use)
    copy(gateway, [(f"table_{number}-value", 1, number) for number in range(in_use + 1, schemas)])
    # A full registry would refuse this one.
    register(gateway, f"table_{schemas}-value", schemas)
    yield row(schemas, in_use)
    yield row(schemas, schemas)


def transitive(gateway: Gateway, sizes: tuple[int, ...], rounds: int) -> Iterator[Row]:
    connection = gateway.connect()
    body = json.dumps({"compatibility": "FULL_TRANSITIVE"})
    connection.request("PUT", "/config", body, {"Content-Type": "application/json"})
    if (status := connection.getresponse().status) != 200:
        raise SystemExit(f"PUT /config: {status}")
    yield "versions", "CPU per registration, ms", "per version, µs"
    for size in sizes:
        subject = f"history_{size}"
        first = 100 * size
        copy(gateway, [(subject, version, first + version) for version in range(1, size + 1)])
        # The first registration also computes the fingerprints of the copied versions.
        numbers = range(first + size + 1, first + size + 2 + rounds)
        times = [gateway.cpu_seconds(partial(register, gateway, subject, new)) for new in numbers]
        cpu = statistics.median(times[1:])
        yield f"{size:,}", f"{cpu * 1e3:.1f}", f"{cpu * 1e6 / size:.0f}"


def schema(number: int) -> str:
    """Any two are fully compatible, and have all columns but one in common."""
    names = [f"shared_column_{index}" for index in range(COLUMNS - 1)] + [f"own_{number}"]
    fields = [{"name": name, "type": ["null", "string"], "default": None} for name in names]
    return json.dumps({"type": "record", "name": "Row", "fields": fields}, separators=(",", ":"))


def register(gateway: Gateway, subject: str, number: int) -> None:
    body = json.dumps({"schema": schema(number)})
    send(gateway.connect(), f"/subjects/{subject}/versions", body)


def copy(gateway: Gateway, versions: list[tuple[str, int, int]]) -> None:
    """Appends a record for each subject, version and id, and waits until they are loaded."""

    def encoded(fields: dict[str, object]) -> str:
        return base64.b64encode(json.dumps(fields, separators=(",", ":")).encode()).decode()

    connection = gateway.connect()
    for start in range(0, len(versions), BATCH_RECORDS):
        records = [
            {
                "key": encoded(
                    {"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1}
                ),
                "value": encoded({"id": number, "schema": schema(number)}),
            }
            for subject, version, number in versions[start : start + BATCH_RECORDS]
        ]
        body = json.dumps({"records": records})
        send(connection, "/topics/_schemas", body, "application/vnd.kafka.binary.v2+json")
    send(connection, f"/schemas/ids/{versions[-1][2]}")


def pool_bytes(gateway: Gateway) -> float:
    connection = gateway.connect()
    connection.request("GET", "/metrics")
    lines = connection.getresponse().read().decode().splitlines()
    return next(float(line.split()[-1]) for line in lines if line.startswith(POOL_GAUGE))


if __name__ == "__main__":
    end(main)
