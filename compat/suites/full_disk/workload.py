"""The applications that run while the disk fills. Each raises `Failed` at its first error."""

import http.client
import os
import threading
from collections import Counter
from contextlib import closing
from typing import Any

from confluent_kafka import Consumer, Producer  # type: ignore[import-not-found]
from harness.expect import TIMEOUT_SECONDS, Tasks, expect

ORDERS, INVOICES, RUNAWAY = "orders", "invoices", "runaway"
RUNAWAY_RECORD_BYTES = 32 << 10
PAUSE_SECONDS = 0.02


class Workload:
    """Counts what each application has done in `done`."""

    def __init__(self, address: str, gateway: str, tasks: Tasks) -> None:
        self.client = {"bootstrap.servers": address, "log_level": 2}
        self.gateway = gateway
        self.tasks = tasks
        self.done: Counter[str] = Counter()
        self.errors: list[str] = []
        self.stop_runaway = threading.Event()
        self.stop_orders = threading.Event()
        self.stop_readers = threading.Event()

    def consumer(self, group: str, topic: str) -> closing[Any]:
        settings = {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False}
        consumer = Consumer(self.client | settings)
        consumer.subscribe([topic])
        return closing(consumer)

    def is_running(self, stop: threading.Event) -> bool:
        self.tasks.check_cancelled()
        expect(not self.errors, f"a producer has failed: {self.errors[:3]}")
        return not stop.is_set()

    def on_delivery(self, error: Any, message: Any) -> None:
        if error:
            self.errors.append(str(error))
        else:
            self.done[message.topic()] += 1

    def produce_orders(self) -> None:
        producer = Producer(self.client | {"enable.idempotence": True})
        while self.is_running(self.stop_orders):
            producer.produce(ORDERS, str(self.done["sent"]), on_delivery=self.on_delivery)
            self.done["sent"] += 1
            producer.poll(0)
            self.stop_orders.wait(PAUSE_SECONDS)
        expect(producer.flush(TIMEOUT_SECONDS) == 0, "orders were not acknowledged")
        self.done["flushes"] += 1

    def run_away(self) -> None:
        producer = Producer(self.client)
        while self.is_running(self.stop_runaway):
            if len(producer) < 100:
                value = os.urandom(RUNAWAY_RECORD_BYTES)
                producer.produce(RUNAWAY, value, on_delivery=self.on_delivery)
            else:
                producer.poll(PAUSE_SECONDS)
        expect(producer.flush(TIMEOUT_SECONDS) == 0, "the runaway producer did not go on")
        self.done["flushes"] += 1

    def write_invoices(self) -> None:
        """Copies each order exactly once. A transaction that fails raises an exception."""
        producer = Producer(self.client | {"transactional.id": "billing"})
        producer.init_transactions(TIMEOUT_SECONDS)
        with self.consumer("billing", ORDERS) as consumer:
            while self.is_running(self.stop_readers):
                if not (orders := consumer.consume(100, 0.1)):
                    continue
                producer.begin_transaction()
                for order in orders:
                    expect(not order.error(), f"billing: {order.error()}")
                    producer.produce(INVOICES, order.value())
                positions = consumer.position(consumer.assignment())
                group = consumer.consumer_group_metadata()
                producer.send_offsets_to_transaction(positions, group, TIMEOUT_SECONDS)
                producer.commit_transaction(TIMEOUT_SECONDS)
                self.done[INVOICES] += len(orders)

    def archive_slowly(self) -> None:
        """Lags behind the runaway topic, so it has records to commit while the disk is full."""
        last_offset = -1
        with self.consumer("archive", RUNAWAY) as consumer:
            while self.is_running(self.stop_readers):
                if (record := consumer.poll(0.1)) is None:
                    continue
                expect(not record.error(), f"archive: {record.error()}")
                expect(record.offset() > last_offset, f"offset {record.offset()} was read twice")
                last_offset = record.offset()
                (committed,) = consumer.commit(record, asynchronous=False)
                expect(not committed.error, f"a commit has failed: {committed.error}")
                self.done["commits"] += 1
                self.stop_readers.wait(PAUSE_SECONDS)

    def search(self) -> None:
        with closing(http.client.HTTPConnection(self.gateway, timeout=TIMEOUT_SECONDS)) as gateway:
            while self.is_running(self.stop_readers):
                for topic in ORDERS, RUNAWAY:
                    gateway.request("GET", f"/api/v1/topics/{topic}/search?text=1&limit=5")
                    response = gateway.getresponse()
                    body = response.read()
                    expect(response.status == 200, f"a search has failed: {body[:200]!r}")
                self.done["searches"] += 1
                self.stop_readers.wait(PAUSE_SECONDS)

    def read_invoices(self) -> list[int]:
        """Returns the numbers of all committed invoices."""
        numbers: list[int] = []
        settings = {"group.id": "audit", "auto.offset.reset": "earliest"}
        with closing(Consumer(self.client | settings | {"enable.partition.eof": True})) as consumer:
            consumer.subscribe([INVOICES])
            while (record := consumer.poll(TIMEOUT_SECONDS)) is not None and not record.error():
                numbers.append(int(record.value()))
        return numbers
