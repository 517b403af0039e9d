"""Stores orders in PostgreSQL and publishes them to Kafka, atomically (KIP-939).

    pip install -r requirements.txt
    python orders.py localhost:9092 'dbname=shop' order-1 order-2

The broker needs unstable.api.versions.enable and transaction.two.phase.commit.enable, and the
topic `orders`. After any error or crash, run the program again: it first recovers.
"""

import sys
from collections.abc import Callable

import psycopg  # type: ignore[import-not-found]
from two_phase_producer import TwoPhaseProducer

TOPIC = "orders"
TRANSACTIONAL_ID = "orders-writer"

SCHEMA = """
CREATE TABLE IF NOT EXISTS orders (id text PRIMARY KEY);
CREATE TABLE IF NOT EXISTS kafka_transactions (transactional_id text PRIMARY KEY, prepared text);
"""
READ_DECISION = "SELECT prepared FROM kafka_transactions WHERE transactional_id = %s"
WRITE_DECISION = """
INSERT INTO kafka_transactions VALUES (%s, %s)
ON CONFLICT (transactional_id) DO UPDATE SET prepared = excluded.prepared
"""


class Orders:
    """The only writer for its transactional id. `on_step` is told of each completed step."""

    def __init__(self, broker: str, database: str, on_step: Callable[[str], None]) -> None:
        self.on_step = on_step
        self.database = psycopg.connect(database, autocommit=True)
        # The lock lasts as long as the session. Once it is ours, the previous instance can no
        # longer commit, so the decision that `recover` reads is final.
        self.database.execute("SELECT pg_advisory_lock(hashtext(%s))", [TRANSACTIONAL_ID])
        self.database.execute(SCHEMA)
        self.producer = TwoPhaseProducer(broker, TRANSACTIONAL_ID, TOPIC)
        self.recover()

    def recover(self) -> None:
        """Ends the transaction that the previous instance left open, as the database says."""
        ongoing = self.producer.init_keeping_prepared()
        self.on_step("initialized")
        if ongoing is not None:
            decision = self.database.execute(READ_DECISION, [TRANSACTIONAL_ID]).fetchone()
            self.producer.end(commit=decision == (ongoing,))
        self.on_step("recovered")

    def place(self, order: str) -> None:
        """Stores and publishes an order, unless it exists already."""
        with self.database.transaction():
            insert = "INSERT INTO orders VALUES (%s) ON CONFLICT DO NOTHING"
            if self.database.execute(insert, [order]).rowcount == 0:
                return
            self.on_step("row inserted")
            self.producer.send(order.encode())
            self.on_step("record sent")
            self.database.execute(WRITE_DECISION, [TRANSACTIONAL_ID, self.producer.prepare()])
            self.on_step("decision written")
        # From here on the Kafka transaction is certain to commit, now or in `recover`.
        self.on_step("database committed")
        self.producer.end(commit=True)
        self.on_step("kafka committed")


if __name__ == "__main__":
    orders = Orders(sys.argv[1], sys.argv[2], print)
    for argument in sys.argv[3:]:
        orders.place(argument)
