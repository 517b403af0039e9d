"""What the gateway reads for the console: the lag of groups, exports and searches."""

import json
import time
from collections.abc import Callable
from contextlib import closing
from typing import Any

from harness.differential.batches import Batch
from harness.expect import expect

from .node import Costs, Node

GROUPS = 5_000
EXPORTED_RECORDS = 40_000
BATCH_RECORDS = 20
SEARCHED_RECORDS = 10_000
REPEATS = 5


def list_groups(node: Node, partitions: int) -> Costs:
    """Each group has one offset, in a topic with that many partitions."""
    node.create_topic("orders", partitions)
    topics = [{"Name": "orders", "Partitions": [{"PartitionIndex": 0, "CommittedOffset": 0}]}]
    node.session.call("FindCoordinator", 3, Key="any")
    node.wait_until_idle()
    for number in range(GROUPS):
        node.session.checked("OffsetCommit", 8, GroupId=f"group-{number}", Topics=topics)
    return {
        f"{path}, µs": node.micros_each(REPEATS, repeated_get(node, path))
        for path in ["/api/v1/groups?limit=10", "/metrics"]
    }


def export_interleaved(node: Node, partitions: int) -> Costs:
    return export(node, partitions, lambda partition, offset: offset * partitions + partition)


def export_simultaneous(node: Node, partitions: int) -> Costs:
    """All partitions have the same timestamps."""
    return export(node, partitions, lambda _, offset: offset)


def export(node: Node, partitions: int, delay_ms: Callable[[int, int], int]) -> Costs:
    node.create_topic("orders", partitions)
    start = time.time_ns() // 10**6 - 100_000
    value = json.dumps({"note": "x" * 200}).encode()
    batches = EXPORTED_RECORDS // partitions // BATCH_RECORDS
    for partition in range(partitions):
        for first in range(0, batches * BATCH_RECORDS, BATCH_RECORDS):
            offsets = range(first, first + BATCH_RECORDS)
            records = tuple((delay_ms(partition, offset), None, value, ()) for offset in offsets)
            node.produce("orders", partition, Batch(records, start).of(None))

    def read_all(_: int) -> None:
        count = search_all(node, "format=readable&limit=1000")
        expect(count == batches * BATCH_RECORDS * partitions, f"{count} records were exported")

    return {"all pages, µs": node.micros_each(REPEATS, read_all)}


def search_unknown_id(node: Node, contexts: int) -> Costs:
    """Every record has a schema id that is not registered."""
    for number in range(contexts):
        request(node, "POST", f"/subjects/:.team{number}:other-value/versions", {"schema": '"int"'})
    node.create_topic("orders")
    records = ((0, None, b"\0\x7f\0\0\x07\x02", ()),) * SEARCHED_RECORDS
    node.produce("orders", 0, Batch(records, time.time_ns() // 10**6).of(None))
    query = "format=readable&where=n%3E5"
    return {"all pages, µs": node.micros_each(REPEATS, lambda _: search_all(node, query))}


def search_all(node: Node, query: str) -> int:
    """Returns the number of matches on all pages."""
    path = f"/api/v1/topics/orders/search?{query}"
    page = json.loads(request(node, "GET", path))
    count = len(page["records"])
    while page["cursor"] is not None:
        page = json.loads(request(node, "GET", f"{path}&cursor={page['cursor']}"))
        count += len(page["records"])
    return count


def repeated_get(node: Node, path: str) -> Callable[[int], bytes]:
    return lambda _: request(node, "GET", path)


def request(node: Node, method: str, path: str, body: Any = None) -> bytes:
    with closing(node.gateway.connect()) as connection:
        headers = {"Content-Type": "application/json"}
        connection.request(method, path, body and json.dumps(body), headers)
        response = connection.getresponse()
        text = response.read()
    expect(response.status == 200, f"{path}: {text[:200]!r}")
    return text
