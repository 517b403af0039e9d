"""Requests in old versions without tagged fields, which Python encodes quickly enough."""

import itertools
import struct
import time
from collections.abc import Iterable, Sequence

from harness.connection import Connection
from harness.differential.batches import Batch
from harness.expect import TIMEOUT_SECONDS, wait_until

PRODUCE, FETCH, OFFSET_COMMIT, FIND_COORDINATOR = (0, 3), (1, 4), (8, 2), (10, 0)
CREATE_TOPICS, INIT_PRODUCER_ID, CREATE_ACLS = (19, 2), (22, 0), (30, 1)
PIPELINED = 200
NO_PRODUCER = -1


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def array(items: Sequence[bytes]) -> bytes:
    return struct.pack(">i", len(items)) + b"".join(items)


def frame(api: tuple[int, int], body: bytes) -> bytes:
    request = struct.pack(">hhi", *api, 0) + string("memory") + body
    return struct.pack(">i", len(request)) + request


def fetch_frame(topic: str, partitions: int, wait_ms: int) -> bytes:
    """Without a session, as librdkafka sends it."""
    positions = [struct.pack(">iqi", index, 0, 1 << 20) for index in range(partitions)]
    limits = struct.pack(">iiiib", -1, wait_ms, 1, 50 << 20, 0)
    return frame(FETCH, limits + array([string(topic) + array(positions)]))


class Client(Connection):
    def __init__(self, address: str) -> None:
        super().__init__(address, TIMEOUT_SECONDS)

    def exchange(self, request: bytes) -> bytes:
        """Returns the response without its correlation id."""
        self.socket.sendall(request)
        return self.read_frame()[4:]

    def create_topic(self, name: str, partitions: int) -> bool:
        topic = string(name) + struct.pack(">ih", partitions, 1) + array([]) + array([])
        body = array([topic]) + struct.pack(">i?", 60_000, False)
        response = self.exchange(frame(CREATE_TOPICS, body))
        return response[10 + len(name) :].startswith(b"\0\0")

    def create_topic_with_leaders(self, name: str, partitions: int) -> None:
        self.create_topic(name, partitions)
        wait_until("all partitions have a leader", lambda: self.produce(name, partitions) == 0)

    def producer_id(self) -> int:
        request = frame(INIT_PRODUCER_ID, struct.pack(">hi", -1, 60_000))

        def allocated() -> tuple[int] | None:
            _, error, producer, _ = struct.unpack(">ihqh", self.exchange(request))
            return None if error else (producer,)

        return wait_until("a producer id is allocated", allocated)[0]

    def produce(
        self, topic: str, partitions: int, producer: int = NO_PRODUCER, sequence: int = -1
    ) -> int:
        """Writes a batch to each partition, and returns the number of refusals."""
        epoch = -1 if producer == NO_PRODUCER else 0
        now = time.time_ns() // 10**6
        batch = Batch(((0, None, b"x", ()),), now, 0, producer, epoch, sequence).of(None)
        batches = [struct.pack(">ii", index, len(batch)) + batch for index in range(partitions)]
        body = struct.pack(">hhi", -1, -1, 60_000) + array([string(topic) + array(batches)])
        results = self.exchange(frame(PRODUCE, body))[10 + len(topic) : -4]
        return sum(error != 0 for _, error, _, _ in struct.iter_unpack(">ihqq", results))

    def await_coordinators(self, topic: str) -> None:
        self.exchange(frame(FIND_COORDINATOR, string("any")))
        groups = [f"first-{number}" for number in range(1_000)]
        wait_until("the coordinators are loaded", lambda: self.commit(groups, topic, 1) == 0)

    def commit(self, groups: Iterable[str], topic: str, partitions: int, metadata: str = "") -> int:
        """Commits offsets for each group, and returns the number of refusals."""
        offsets = [struct.pack(">iq", index, 0) + string(metadata) for index in range(partitions)]
        rest = struct.pack(">ihq", -1, 0, -1) + array([string(topic) + array(offsets)])
        refused = 0
        for some in itertools.batched(groups, PIPELINED, strict=False):
            requests = (frame(OFFSET_COMMIT, string(name) + rest) for name in some)
            self.socket.sendall(b"".join(requests))
            refused += sum(not self.read_frame().endswith(b"\0\0") for _ in some)
        return refused

    def create_acls(self, names: Iterable[str]) -> bool:
        """Allows a user of each name to read the topic of that name."""
        topic, literal, read, allow = b"\2", b"\3", b"\3", b"\3"
        acls = [
            topic + string(name) + literal + string(f"User:{name}") + string("*") + read + allow
            for name in names
        ]
        return self.exchange(frame(CREATE_ACLS, array(acls)))[8:10] == b"\0\0"
