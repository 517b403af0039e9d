"""The brokers' CPU time at full speed, beside three Kafka nodes with replication factor 3."""

import time
from contextlib import ExitStack
from dataclasses import replace

from .clients import RECORD_BYTES, create_topic, produce_with_own_client
from .kafka_nodes import start_kafka_nodes
from .servers import Cluster, Row, Run

RECORDS, SHORT_RECORDS = 2_000_000, 10_000


def per_gigabyte(run: Run) -> list[Row]:
    records = SHORT_RECORDS if run.is_short else RECORDS
    rows: list[Row] = [("", "broker CPU per GB produced", "throughput")]
    with ExitStack() as stack:
        cluster = Cluster(replace(run, stack=stack))
        pids = [member.check_alive().pid for member in cluster.members.values()]
        rows.append(("Highwater", *measure(cluster.servers, pids, records)))
    servers, pids = start_kafka_nodes(run.stack, run.new_directory("kafka"))
    return [*rows, ("Kafka", *measure(servers, pids, records))]


def measure(servers: str, pids: list[int], records: int) -> Row:
    """The same load runs once before, to warm up."""

    def cpu_seconds() -> float:
        # Linux's id for the CPU clock of a process, as clock_getcpuclockid(3) computes it.
        return sum(time.clock_gettime((~pid << 3) | 2) for pid in pids)

    create_topic(servers)
    produce_with_own_client(servers, records)
    before = cpu_seconds()
    began = time.monotonic()
    produce_with_own_client(servers, records)
    used = cpu_seconds() - before
    elapsed = time.monotonic() - began
    gigabytes = records * RECORD_BYTES / 1e9
    return f"{used / gigabytes:.2f} s", f"{gigabytes * 1000 / elapsed:.0f} MB/s"
