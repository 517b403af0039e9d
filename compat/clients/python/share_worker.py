"""A confluent-kafka worker for the suite share-groups, whose module describes the output.

    share_worker.py BOOTSTRAP TOPIC GROUP
"""

import os
import sys

from confluent_kafka import (  # type: ignore[import-not-found]
    AcknowledgeType,
    KafkaException,
    ShareConsumer,
)

RELEASE_EVERY = 10


def report(event: str, record: str) -> None:
    os.write(1, f"{event} confluent-kafka {record}\n".encode())


def work(consumer: ShareConsumer) -> None:
    """Handles the records of one poll."""
    accepted: dict[int, list[str]] = {}
    for message in consumer.poll(0.1):
        record = f"{message.partition()} {message.offset()} {message.value().decode()}"
        if message.offset() % RELEASE_EVERY == 0 and message.delivery_count() == 1:
            report("released", record)
            consumer.acknowledge(message, AcknowledgeType.RELEASE)
        else:
            report("processed", record)
            consumer.acknowledge(message, AcknowledgeType.ACCEPT)
            accepted.setdefault(message.partition(), []).append(record)
    for partition, error in consumer.commit_sync(10).items():
        if error is None:
            for record in accepted.get(partition.partition, []):
                report("confirmed", record)


def main(bootstrap: str, topic: str, group: str) -> None:
    consumer = ShareConsumer({
        "bootstrap.servers": bootstrap,
        "group.id": group,
        "share.acknowledgement.mode": "explicit",
        "max.poll.records": 50,
        "reconnect.backoff.max.ms": 200,
    })
    consumer.subscribe([topic])
    while True:
        try:
            work(consumer)
        except KafkaException as error:
            if error.args[0].fatal():
                raise
            print(error, file=sys.stderr)


if __name__ == "__main__":
    main(*sys.argv[1:])
