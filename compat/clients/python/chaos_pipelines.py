"""Six small applications of confluent-kafka, each with a classic mistake that can be switched on.

    chaos_pipelines.py PIPELINE mistaken|corrected CONSUMER_SETTING=VALUE...

A producer prints `ready` and sends each line of its standard input, and a consumer runs, until an
empty line arrives. The last line of output is `done`, followed by the rows of the database.
`java/chaos/Pipelines.java` has the same applications.
"""

import select
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import dataclass, field

from confluent_kafka import (  # type: ignore[import-not-found, unused-ignore]
    Consumer,
    KafkaException,
    Message,
    Producer,
    TopicPartition,
)

POLL_SECONDS = 0.05
BATCH_SECONDS = 0.25


@dataclass
class Application:
    name: str
    is_mistaken: bool
    consumer_settings: dict[str, str]
    database: list[bytes] = field(default_factory=list)

    def producer(self, settings: dict[str, object]) -> Producer:
        servers = self.consumer_settings["bootstrap.servers"]
        return Producer({"bootstrap.servers": servers, "client.id": self.name, **settings})

    def consumer(self, settings: dict[str, object]) -> closing[Consumer]:
        own = {"client.id": self.name, "group.id": self.name, "enable.auto.commit": False}
        return closing(Consumer({**self.consumer_settings, **own, **settings}))

    def incoming_orders(self) -> Iterator[str]:
        print("ready", flush=True)
        while order := sys.stdin.readline().strip():
            yield order

    def is_running(self) -> bool:
        readable, _, _ = select.select([sys.stdin], [], [], 0)
        return not readable


def no_idempotence(app: Application) -> None:
    """Publishes orders. Without idempotence, a retry can write an order twice."""
    publish(app, app.producer({"enable.idempotence": not app.is_mistaken}))


def no_acks(app: Application) -> None:
    """Publishes orders. Without acknowledgements, nothing retries a failed write."""
    publish(app, app.producer({"acks": 0} if app.is_mistaken else {"enable.idempotence": True}))


def early_commit(app: Application) -> None:
    """Stores orders in batches. One that is committed on arrival can be dropped with its batch."""
    batch: list[Message] = []
    with app.consumer({"auto.offset.reset": "earliest"}) as consumer:
        # The next owner of the partitions reads these orders again.
        consumer.subscribe(["orders"], on_revoke=lambda *_: batch.clear())
        while app.is_running():
            for order in poll_for(consumer, BATCH_SECONDS):
                batch.append(order)
                if app.is_mistaken:
                    commit(consumer)
            app.database.extend(order.value() for order in batch)
            if batch and not app.is_mistaken:
                commit(consumer)
            batch.clear()


def offsets_outside(app: Application) -> None:
    """Bills each order in a transaction. A separate commit of its offset can fail on its own."""
    producer = app.producer({"transactional.id": app.name})
    producer.init_transactions()
    with app.consumer({"auto.offset.reset": "earliest"}) as consumer:
        consumer.subscribe(["orders"])
        while app.is_running():
            if (order := poll(consumer)) is None:
                continue
            producer.begin_transaction()
            try:
                producer.produce("invoices", key=order.key(), value=order.value())
                if app.is_mistaken:
                    producer.commit_transaction()
                    commit(consumer)
                else:
                    send_offsets(producer, consumer, [order])
                    producer.commit_transaction()
            except KafkaException as error:
                abort(error, producer, consumer, [order])


def ignored_revocation(app: Application) -> None:
    """Bills orders in batches. A batch that outlives its partitions gets their orders again."""
    batch: list[Message] = []
    producer = app.producer({"transactional.id": app.name})
    producer.init_transactions()
    with app.consumer({"auto.offset.reset": "earliest"}) as consumer:
        if app.is_mistaken:
            consumer.subscribe(["orders"])
        else:
            consumer.subscribe(["orders"], on_revoke=lambda *_: batch.clear())
        while app.is_running():
            for order in poll_for(consumer, BATCH_SECONDS):
                batch.append(order)
            if not batch:
                continue
            producer.begin_transaction()
            try:
                for order in batch:
                    producer.produce("invoices", key=order.key(), value=order.value())
                send_offsets(producer, consumer, batch)
                producer.commit_transaction()
            except KafkaException as error:
                abort(error, producer, consumer, batch)
            batch.clear()


def latest(app: Application) -> None:
    """Stores the orders of a growing topic. `latest` skips the first ones of a new partition."""
    reset = "latest" if app.is_mistaken else "earliest"
    settings = {"auto.offset.reset": reset, "topic.metadata.refresh.interval.ms": 1000}
    with app.consumer(settings) as consumer:
        consumer.subscribe(["orders"])
        while app.is_running():
            if (order := poll(consumer)) is not None:
                app.database.append(order.value())
                commit(consumer)


def publish(app: Application, producer: Producer) -> None:
    for order in app.incoming_orders():
        producer.produce("orders", key=order, value=order, on_delivery=check_delivery)
        producer.poll(0)
    producer.flush()


def check_delivery(error: object, _message: Message) -> None:
    if error:
        raise KafkaException(error)


def poll(consumer: Consumer) -> Message | None:
    message = consumer.poll(POLL_SECONDS)
    if message is None or not message.error():
        return message
    if message.error().fatal():
        raise KafkaException(message.error())
    print(f"poll failed: {message.error()}", file=sys.stderr)
    return None


def poll_for(consumer: Consumer, seconds: float) -> Iterator[Message]:
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        if (message := poll(consumer)) is not None:
            yield message


def commit(consumer: Consumer) -> None:
    """A commit fails in a rebalance, after which the group resumes at the previous one."""
    try:
        consumer.commit(asynchronous=False)
    except KafkaException as error:
        print(f"commit failed: {error}", file=sys.stderr)


def send_offsets(producer: Producer, consumer: Consumer, orders: list[Message]) -> None:
    ends = {order.partition(): order.offset() + 1 for order in orders}
    offsets = [TopicPartition("orders", partition, end) for partition, end in ends.items()]
    producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())


def abort(
    error: KafkaException, producer: Producer, consumer: Consumer, orders: list[Message]
) -> None:
    """Aborts the transaction, and rewinds the consumer to the orders that were in it."""
    if not error.args[0].txn_requires_abort():
        raise error
    producer.abort_transaction()
    starts = {order.partition(): order.offset() for order in reversed(orders)}
    for assigned in consumer.assignment():
        if assigned.partition in starts:
            consumer.seek(TopicPartition("orders", assigned.partition, starts[assigned.partition]))


PIPELINES: dict[str, Callable[[Application], None]] = {
    "no-idempotence": no_idempotence,
    "no-acks": no_acks,
    "early-commit": early_commit,
    "offsets-outside": offsets_outside,
    "ignored-revocation": ignored_revocation,
    "latest": latest,
}


def main(name: str, form: str, *settings: str) -> None:
    app = Application(name, form == "mistaken", dict(pair.split("=", 1) for pair in settings))
    PIPELINES[name](app)
    print("done", *(row.decode() for row in app.database), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
