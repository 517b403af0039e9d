"""Commits and cancellations in one partition of a schedule topic."""

import json
import time

from harness.differential.batches import TRANSACTIONAL, Batch
from harness.expect import expect, wait_until
from harness.session import Fields
from harness.tools import need_program, run

from ..gateway import send
from .node import Costs, Node

TOPIC = "reminders"
ROUTE = f"/api/v1/schedules/{TOPIC}"
TRANSACTION_BYTES = 16 * 1024
SCHEDULES_PER_REQUEST = 5000
CANCELLATIONS = 50
GNU_TIME = "/usr/bin/time"


def commit_overlapping(node: Node, count: int) -> Costs:
    create_topics(node)
    wait_until("the transaction coordinator is available", lambda: has_coordinator(node))
    transactions = [open_transaction(node, f"producer-{number}") for number in range(count)]

    def commit(number: int) -> None:
        node.session.checked("EndTxn", 3, Committed=True, **transactions[number])

    micros = node.micros_each(count, commit)
    expect(pending(node) == count, "the scheduler has not applied every commit")
    return {"µs/commit": micros}


def has_coordinator(node: Node) -> bool:
    """The first request creates the coordinator's topic."""
    return not node.session.call("FindCoordinator", 3, Key="producer-0", KeyType=1)["ErrorCode"]


def open_transaction(node: Node, name: str) -> Fields:
    """Writes one schedule, and returns the fields that identify its transaction."""
    producer = node.session.checked(
        "InitProducerId", 4, TransactionalId=name, TransactionTimeoutMs=600_000
    )
    producer_id = producer["ProducerId"]
    epoch = producer["ProducerEpoch"]
    node.session.checked(
        "AddPartitionsToTxn",
        3,
        V3AndBelowTransactionalId=name,
        V3AndBelowProducerId=producer_id,
        V3AndBelowProducerEpoch=epoch,
        V3AndBelowTopics=[{"Name": TOPIC, "Partitions": [0]}],
    )
    record = (0, None, bytes(TRANSACTION_BYTES), [(b"x-deliver-after", b"P1D")])
    now_ms = time.time_ns() // 1_000_000
    batch = Batch((record,), now_ms, TRANSACTIONAL, producer_id, epoch, sequence=0)
    node.produce(TOPIC, 0, batch.of(None), name)
    return {"TransactionalId": name, "ProducerId": producer_id, "ProducerEpoch": epoch}


def cancel_by_id(node: Node, others: int) -> Costs:
    if missing := need_program(GNU_TIME, "time"):
        raise SystemExit(missing)
    create_topics(node)
    # The cancelled ones come last, where a scan of the log finds them latest.
    create_schedules(node, [f"other-{number}" for number in range(others)])
    create_schedules(node, ["cli", *(f"rest-{number}" for number in range(CANCELLATIONS))])
    wait_until("all schedules are pending", lambda: pending(node) == others + CANCELLATIONS + 1)
    connection = node.gateway.connect()
    peak_kib: list[int] = []

    def cancel_by_rest(number: int) -> None:
        connection.request("DELETE", f"{ROUTE}/ids/rest-{number}")
        response = connection.getresponse()
        content = response.read().decode()
        expect(response.status == 200, f"cancellation failed: {response.status} {content}")

    def cancel_by_cli(_: int) -> None:
        # A direct child would inherit the peak of this process.
        command = node.command("schedule", "cancel", TOPIC, "--id", "cli")
        peak_kib.append(int(run([GNU_TIME, "--format=%M", *command]).stderr.split()[-1]))

    return {
        "µs/cancellation by REST": node.micros_each(CANCELLATIONS, cancel_by_rest),
        "µs/cancellation by the CLI": node.micros_each(1, cancel_by_cli),
        "peak MiB of the CLI": peak_kib[0] / 1024,
    }


def create_topics(node: Node) -> None:
    node.create_topic("orders")
    configs = {"highwater.delivery.mode": "schedule", "highwater.delivery.target.topic": "orders"}
    node.create_topic(TOPIC, configs=configs)


def create_schedules(node: Node, ids: list[str]) -> None:
    for start in range(0, len(ids), SCHEDULES_PER_REQUEST):
        chunk = ids[start : start + SCHEDULES_PER_REQUEST]
        schedules = [{"after": "P1D", "id": name, "value": 1} for name in chunk]
        response = send(node.gateway.connect(), ROUTE, json.dumps({"schedules": schedules}))
        expect(not response["failed"], f"{response['failed']} schedules were rejected")


def pending(node: Node) -> int:
    (topic,) = send(node.gateway.connect(), "/api/v1/schedules")["topics"]
    return int(topic["pending"] or 0)
