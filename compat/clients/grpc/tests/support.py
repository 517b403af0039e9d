"""A broker process, and the clients that the tests use with it."""

import os
import queue
import re
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import grpc
import pytest
from highwater.v1 import (
    admin_pb2,
    admin_pb2_grpc,
    common_pb2,
    consumer_pb2,
    consumer_pb2_grpc,
    dead_letters_pb2_grpc,
    groups_pb2_grpc,
    producer_pb2,
    producer_pb2_grpc,
    queues_pb2_grpc,
    schedules_pb2_grpc,
    transactions_pb2_grpc,
)

ROOT = Path(__file__).resolve().parents[4]
TIMEOUT = 30
CALLED: set[str] = set()
"""The methods that have been called, such as /highwater.v1.Admin/ListTopics."""


class Recorder(grpc.UnaryUnaryClientInterceptor, grpc.StreamStreamClientInterceptor):
    """Notes each method, and gives each call a deadline."""

    def intercept_unary_unary(self, proceed: Any, details: Any, request: Any) -> Any:
        CALLED.add(details.method)
        return proceed(details._replace(timeout=TIMEOUT), request)

    intercept_stream_stream = intercept_unary_unary


class Broker:
    def __init__(self, directory: Path, *options: str) -> None:
        self.directory, self.options = directory, options
        self.start()

    def start(self) -> None:
        """Starts on new ports, with the data of the previous run."""
        command = [os.environ["HIGHWATER_BIN"], "--gateway=127.0.0.1:0"]
        command += [f"--data-dir={self.directory}/data", *self.options]
        if not any(option.startswith("--listen") for option in self.options):
            command.append("--listen=127.0.0.1:0")
        self.log = self.directory / "log"
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log)
        try:
            self.kafka, self.address = eventually(self.addresses)
        except BaseException:
            self.process.kill()
            raise
        self.channel = grpc.insecure_channel(self.address)
        channel = grpc.intercept_channel(self.channel, Recorder())
        self.admin = admin_pb2_grpc.AdminStub(channel)
        self.consumer = consumer_pb2_grpc.ConsumerStub(channel)
        self.dead_letters = dead_letters_pb2_grpc.DeadLettersStub(channel)
        self.groups = groups_pb2_grpc.GroupsStub(channel)
        self.producer = producer_pb2_grpc.ProducerStub(channel)
        self.queues = queues_pb2_grpc.QueuesStub(channel)
        self.schedules = schedules_pb2_grpc.SchedulesStub(channel)
        self.transactions = transactions_pb2_grpc.TransactionsStub(channel)

    def addresses(self) -> tuple[str, ...] | None:
        text = self.log.read_text()
        assert self.process.poll() is None, text
        found = re.search(r"listening on (\S+),.* gateway on (?:\w+://)?([\d.:]+),", text)
        return found.groups() if found else None

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
        self.channel.close()

    def create(self, topic: str, partitions: int = 1, configs: dict[str, str] | None = None) -> str:
        request = admin_pb2.CreateTopicRequest(
            topic=topic, partition_count=partitions, configs=configs
        )
        self.admin.CreateTopic(request)
        return topic

    def configure_group(self, group: str, configs: dict[str, str]) -> None:
        self.admin.AlterConfigs(
            admin_pb2.AlterConfigsRequest(resource={"group": group}, set=configs)
        )

    def produce(self, topic: str, *values: bytes, partition: int = 0) -> None:
        request = producer_pb2.ProduceRequest(
            topic=topic, records=records(*values, partition=partition)
        )
        assert not any(it.HasField("error") for it in self.producer.Produce(request).results)

    def fetch(self, topic: str, **options: Any) -> Any:
        return self.consumer.Fetch(consumer_pb2.FetchRequest(topic=topic, **options))

    def values(self, topic: str, **options: Any) -> list[bytes]:
        return [record.value for record in self.fetch(topic, **options).records]

    def kcat(self, *arguments: str, input: bytes = b"") -> bytes:
        command = ["kcat", "-q", "-b", self.kafka, "-X", "fetch.wait.max.ms=10", *arguments]
        return subprocess.run(
            command, input=input, stdout=subprocess.PIPE, check=True, timeout=TIMEOUT
        ).stdout


class Stream:
    """A bidirectional call that a test drives step by step."""

    def __init__(self, method: Any, request_type: Any) -> None:
        self.request_type = request_type
        self.requests: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self.call = method(iter(self.requests.get, None))

    def send(self, **fields: Any) -> Stream:
        self.requests.put(self.request_type(**fields))
        return self

    def expect(self, kind: str) -> Any:
        """Returns the next response, which must be of this kind."""
        response = next(self.call)
        assert response.WhichOneof("response") == kind, response
        return getattr(response, kind)

    def finish(self) -> list[Any]:
        """Closes the sending side, and returns the remaining responses."""
        self.requests.put(None)
        return list(self.call)


def records(*values: bytes, partition: int = 0) -> list[Any]:
    return [common_pb2.NewRecord(value=value, partition=partition) for value in values]


@contextmanager
def fails(code: str, text: str = "") -> Iterator[None]:
    with pytest.raises(grpc.RpcError) as raised:
        yield
    assert raised.value.code().name == code, raised.value.details()
    assert text in raised.value.details()


def eventually[T](attempt: Callable[[], T | None]) -> T:
    """Polls for a state that has no notification, until `attempt` returns something true."""
    deadline = time.monotonic() + TIMEOUT
    while not (result := attempt()):
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.01)
    return result
