"""Produce, ShareFetch and accept one record, beside idle partitions or waiting workers."""

import contextlib
import selectors

from harness.expect import expect
from harness.session import SECONDS, Session
from harness.wire import record_batch

from .node import Costs, Node
from .worker import Worker

RECORDS = 500
WAIT_MS = 600_000
TOPIC = "jobs"


def beside_idle_partitions(node: Node, idle: int) -> Costs:
    topic_id = node.create_topic(TOPIC, idle + 1)
    batch = record_batch(b"job")
    with Session(node.broker.address) as session:
        worker = Worker(session, "workers", "worker", topic_id)
        worker.join(TOPIC, idle + 1)

        def produce_then_fetch(_: int) -> None:
            node.produce(TOPIC, 0, batch)
            worker.send_fetch(WAIT_MS)
            worker.receive_and_accept()

        def fetch_then_produce(_: int) -> None:
            worker.send_fetch(WAIT_MS)
            node.produce(TOPIC, 0, batch)
            worker.receive_and_accept()

        return {
            "µs/record, produced first": node.micros_each(RECORDS, produce_then_fetch),
            "µs/record, fetch waits": node.micros_each(RECORDS, fetch_then_produce),
        }


def beside_waiting_workers(node: Node, workers: int) -> Costs:
    topic_id = node.create_topic(TOPIC)
    batch = record_batch(b"job")
    with contextlib.ExitStack() as stack, selectors.DefaultSelector() as waiting:
        for number in range(workers):
            session = stack.enter_context(Session(node.broker.address))
            worker = Worker(session, "workers", f"worker-{number}", topic_id)
            worker.join(TOPIC, 1)
            worker.send_fetch(WAIT_MS)
            waiting.register(session.socket, selectors.EVENT_READ, worker)

        def deliver(_: int) -> None:
            node.produce(TOPIC, 0, batch)
            ready = waiting.select(SECONDS)
            expect(len(ready) == 1, f"{len(ready)} workers got a response for one record")
            receiver: Worker = ready[0][0].data
            receiver.receive_and_accept()
            receiver.send_fetch(WAIT_MS)

        return {"µs/record": node.micros_each(RECORDS, deliver)}
