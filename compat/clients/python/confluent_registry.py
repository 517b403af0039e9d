"""confluent-kafka's registry client and serializers, for compat/run gateway-registry.

    confluent_registry.py write BROKER REGISTRY                one order to each of its topics
    confluent_registry.py read BROKER REGISTRY COUNT TOPIC...  prints records as [topic, order]
    confluent_registry.py manage BROKER REGISTRY               checks the rest of the client

Its topics are python-{variant}-{format}. The variants `context` and `header` use the context .lab
and metadata, and the latter GUIDs in headers.
"""

# mypy: disable-error-code="import-not-found,import-untyped"

import importlib
import json
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.schema_registry import (
    Metadata,
    MetadataProperties,
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    ServerConfig,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import json_format
from grpc_tools import protoc

SCHEMAS = Path(__file__).resolve().parents[1] / "schemas"
ORDER: dict[str, Any] = {"price": {"cents": 250, "currency": "EUR"}}
TIMEOUT_SECONDS = 20

Headers = list[tuple[str, bytes]]


def write(broker: str, url: str) -> None:
    write_orders(broker, SchemaRegistryClient({"url": url}), "plain", {})
    lab = SchemaRegistryClient({"url": f"{url}/contexts/.lab"})
    owner = MetadataProperties({"owner": "lab"})
    lab.set_config(config=ServerConfig(default_metadata=Metadata(None, owner, None)))
    # No schema has the id that it has in the default context.
    lab.register_schema("first", Schema('"int"', "AVRO"))
    write_orders(broker, lab, "context", {})
    write_orders(broker, lab, "header", {"schema.id.serializer": header_schema_id_serializer})
    latest = lab.get_latest_with_metadata("python-context-avro-value", owner.properties)
    expect(latest.schema.metadata.properties, owner)


def write_orders(broker: str, registry: Any, variant: str, conf: dict[str, Any]) -> None:
    def with_money(extension: str, schema_type: str, name: str) -> Any:
        subject = f"money.{extension}"
        registry.register_schema(subject, Schema((SCHEMAS / subject).read_text(), schema_type))
        text = (SCHEMAS / f"order.{extension}").read_text()
        return Schema(text, schema_type, [SchemaReference(name, subject, 1)])

    order_class = compile_order()
    # This serializer registers the import by itself.
    protobuf = ProtobufSerializer(order_class, registry, conf)
    avro_schema = with_money("avsc", "AVRO", "shop.Money")
    json_schema = with_money("json", "JSON", "money.json")
    prefix = f"python-{variant}"
    order = ORDER | {"item": prefix}
    cases = {
        "avro": (AvroSerializer(registry, avro_schema, conf=conf), order),
        "json": (JSONSerializer(json_schema, registry, conf=conf), order),
        "protobuf": (protobuf, json_format.ParseDict(order, order_class())),
    }
    producer = Producer({"bootstrap.servers": broker})
    for name, (serializer, message) in cases.items():
        topic = f"{prefix}-{name}"
        headers: Headers = []
        value = serializer(message, SerializationContext(topic, MessageField.VALUE, headers))
        expect(len(headers), len(conf))
        expect(deliver(producer, topic, value, headers), None)
        expect(deliver(producer, topic, b"no schema", []), KafkaError.INVALID_RECORD)
        other = f"{prefix}-{'json' if name == 'avro' else 'avro'}"
        expect(deliver(producer, other, value, headers), KafkaError.INVALID_RECORD)


def read(broker: str, url: str, count: str, *topics: str) -> None:
    # A consumer does not need to know the context.
    registry = SchemaRegistryClient({"url": url})
    protobuf = ProtobufDeserializer(compile_order(), schema_registry_client=registry)
    deserializers = {
        "avro": AvroDeserializer(registry),
        "json": JSONDeserializer(None, schema_registry_client=registry),
        "protobuf": lambda *arguments: json_format.MessageToDict(protobuf(*arguments)),
    }
    consumer = Consumer({"bootstrap.servers": broker, "group.id": "python"})
    consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING) for topic in topics])
    for message in consumer.consume(int(count), TIMEOUT_SECONDS):
        topic = message.topic()
        context = SerializationContext(topic, MessageField.VALUE, message.headers())
        order = deserializers[topic.split("-")[-1]](message.value(), context)
        print(json.dumps([topic, order]))
    consumer.close()


def manage(_: str, url: str) -> None:
    registry = SchemaRegistryClient({"url": url})

    def user(*fields: dict[str, Any]) -> Any:
        return Schema(json.dumps({"type": "record", "name": "User", "fields": fields}), "AVRO")

    name, age = {"name": "name", "type": "string"}, {"name": "age", "type": "int"}
    subject = "users/v1-value"
    first = registry.register_schema(subject, user(name), normalize_schemas=True)
    expect(registry.test_compatibility(subject, user(name, age)), False)
    expect(error_of(registry.register_schema, subject, user(name, age)), (409, 409))
    expect(registry.test_compatibility(subject, user(name, age | {"default": 0})), True)
    registry.set_compatibility(subject, "FORWARD")
    expect(registry.get_compatibility(subject), "FORWARD")
    expect(registry.get_compatibility(), "BACKWARD")
    second = registry.register_schema(subject, user(name, age))
    expect(registry.get_versions(subject), [1, 2])
    expect(registry.get_latest_version(subject).schema_id, second)
    expect(registry.get_version(subject, 1).schema_id, first)
    expect(registry.lookup_schema(subject, user(name)).version, 1)
    expect(subject in registry.get_subjects(), True)
    expect(registry.delete_version(subject, 1), 1)
    expect(registry.delete_subject(subject), [2])
    expect(registry.delete_subject(subject, permanent=True), [1, 2])
    registry.clear_caches()
    expect(error_of(registry.get_schema, second), (404, 40403))
    expect(error_of(registry.get_versions, subject), (404, 40401))


def compile_order() -> Any:
    with tempfile.TemporaryDirectory() as directory:
        options = [f"-I{SCHEMAS}", f"--python_out={directory}", "money.proto", "order.proto"]
        expect(protoc.main(["protoc", *options]), 0)
        sys.path.append(directory)
        return importlib.import_module("order_pb2").Order


def deliver(producer: Any, topic: str, value: bytes, headers: Headers) -> int | None:
    """Returns the error code, if there is one."""
    errors: list[Any] = []
    producer.produce(
        topic, value, headers=headers, on_delivery=lambda error, _: errors.append(error)
    )
    expect(producer.flush(TIMEOUT_SECONDS), 0)
    return None if errors[0] is None else int(errors[0].code())


def error_of(call: Callable[..., object], *arguments: object) -> tuple[int, int] | None:
    try:
        call(*arguments)
    except SchemaRegistryError as error:
        return error.http_status_code, error.error_code
    return None


def expect(actual: object, expected: object) -> None:
    if actual != expected:
        raise AssertionError(f"expected {expected!r}, got {actual!r}")


if __name__ == "__main__":
    verbs: dict[str, Callable[..., None]] = {"write": write, "read": read, "manage": manage}
    verbs[sys.argv[1]](*sys.argv[2:])
