"""`highwater dlq redrive` of pointers that alternate between source partitions."""

import time

from harness.differential.batches import Batch
from harness.expect import expect
from harness.tools import run
from harness.wire import record_batch

from .node import Costs, Node

POINTERS = 500
VALUE_BYTES = 4096


def redrive_pointers(node: Node, partitions: int) -> Costs:
    node.create_topic("jobs", partitions)
    node.create_topic("dlq.jobs", configs={"errors.deadletterqueue.group.enable": "true"})
    source = record_batch(bytes(VALUE_BYTES))
    for number in range(POINTERS):
        offset, partition = divmod(number, partitions)
        node.produce("jobs", partition, source)
        node.produce("dlq.jobs", 0, pointer(partition, offset))

    def redrive(_: int) -> None:
        command = node.command("dlq", "redrive", "--group", "workers", "--dlq", "dlq.jobs")
        output = run(command).stdout.decode()
        expect(f"redrove {POINTERS} records" in output, f"incomplete redrive: {output}")

    return {"µs/pointer": node.micros_each(1, redrive) / POINTERS}


def pointer(partition: int, offset: int) -> bytes:
    fields = {
        "topic": "jobs",
        "partition": partition,
        "offset": offset,
        "group": "workers",
        "delivery.count": 1,
        "message": "Offset rejected by client.",
    }
    headers = [
        (f"__dlq.errors.{name}".encode(), str(value).encode()) for name, value in fields.items()
    ]
    return bytes(Batch(((0, None, None, headers),), time.time_ns() // 1_000_000).of(None))
