"""The librdkafka client of the suite `logins`: BOOTSTRAP CA_FILE, with one login per input line.

With `--transactional` before them, it also commits the consumed offset in a transaction. The topic,
the group and the transactional id have the same name.
"""

import sys
import time
from typing import Any

from confluent_kafka import (  # type: ignore[import-not-found]
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
)

SECONDS = 60


def main() -> None:
    *options, bootstrap, authority = sys.argv[1:]
    for line in sys.stdin:
        topic, mechanism, user, secret, _ = line.split("\t")
        config = {
            "bootstrap.servers": bootstrap,
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": authority,
            "sasl.mechanism": mechanism,
            "error_cb": fail_on_refusal,
            **credentials(mechanism, user, secret),
        }
        try:
            produce(config, topic)
            consume(config, topic, is_transactional="--transactional" in options)
            print("ok")
        except KafkaException as failure:
            error = failure.args[0]
            print("refused" if error.code() == KafkaError._AUTHENTICATION else error.name())


def credentials(mechanism: str, user: str, secret: str) -> dict[str, Any]:
    if mechanism == "OAUTHBEARER":
        return {"oauth_cb": lambda _: (secret, time.time() + 3600)}
    return {"sasl.username": user, "sasl.password": secret}


def fail_on_refusal(error: Any) -> None:
    if error.code() == KafkaError._AUTHENTICATION:
        raise KafkaException(error)


def produce(config: dict[str, Any], topic: str) -> None:
    producer = Producer({**config, "enable.idempotence": True})
    errors: list[Any] = []
    producer.produce(topic, topic, on_delivery=lambda error, _: errors.append(error))
    # Unlike flush, poll returns as soon as the error callback raises.
    deadline = time.monotonic() + SECONDS
    while not errors and time.monotonic() < deadline:
        producer.poll(0.1)
    if not errors or errors[0] is not None:
        raise KafkaException(errors[0] if errors else KafkaError(KafkaError._TIMED_OUT))


def consume(config: dict[str, Any], topic: str, *, is_transactional: bool) -> None:
    consumer = Consumer({**config, "group.id": topic, "auto.offset.reset": "earliest"})
    try:
        consumer.subscribe([topic])
        message = consumer.poll(SECONDS)
        if message is None or message.error():
            raise KafkaException(message.error() if message else KafkaError(KafkaError._TIMED_OUT))
        if message.value() != topic.encode():
            raise KafkaException(KafkaError(KafkaError._BAD_MSG))
        consumer.commit(message, asynchronous=False)
        if is_transactional:
            transact(Producer({**config, "transactional.id": topic}), consumer, topic)
    finally:
        consumer.close()


def transact(producer: Any, consumer: Any, topic: str) -> None:
    producer.init_transactions(SECONDS)
    producer.begin_transaction()
    producer.produce(topic, topic)
    positions = consumer.position(consumer.assignment())
    producer.send_offsets_to_transaction(positions, consumer.consumer_group_metadata(), SECONDS)
    producer.commit_transaction(SECONDS)


if __name__ == "__main__":
    main()
