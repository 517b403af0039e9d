"""A minimal producer for two-phase commit, because the common client libraries lack the API.

It writes to partition 0 of one topic, over one plaintext connection to a broker that leads the
partition and coordinates the transactional id. It uses transaction version 2 (KIP-890).
"""

import socket
import struct
import time

from kafka.record import MemoryRecordsBuilder  # type: ignore[import-untyped]

# API keys with their versions, all of which are flexible.
PRODUCE, FIND_COORDINATOR, INIT_PRODUCER_ID, END_TXN = (0, 12), (10, 3), (22, 6), (26, 5)
# COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, CONCURRENT_TRANSACTIONS
RETRIABLE = (14, 15, 51)
TIMEOUT_SECONDS = 30
NO_TAGS = b"\0"
ONE_ELEMENT = b"\2"


class TwoPhaseProducer:
    def __init__(self, broker: str, transactional_id: str, topic: str) -> None:
        host, port = broker.rsplit(":", 1)
        self.stream = socket.create_connection((host, int(port)), TIMEOUT_SECONDS).makefile("rwb")
        self.transactional_id = compact(transactional_id.encode())
        self.topic = compact(topic.encode())
        self.id = self.epoch = -1
        self.sequence = 0

    def init_keeping_prepared(self) -> str | None:
        """Fences the previous producer. Returns the state of its open transaction, if any."""
        self.call(FIND_COORDINATOR, self.transactional_id + b"\1")
        # The timeout, which is ignored; no current id and epoch; Enable2Pc; KeepPreparedTxn.
        body = self.transactional_id + struct.pack(">iqh??", 60_000, -1, -1, True, True)
        response = self.call(INIT_PRODUCER_ID, body)
        self.id, self.epoch, ongoing_id, ongoing_epoch = struct.unpack_from(">qhqh", response)
        return None if ongoing_id == -1 else f"{ongoing_id}:{ongoing_epoch}"

    def send(self, value: bytes) -> None:
        """Adds a record to the transaction, and waits for its acknowledgement."""
        batch = MemoryRecordsBuilder(2, 0, 1 << 20, 0, True, self.id, self.epoch, self.sequence)
        batch.append(time.time_ns() // 1_000_000, None, value)
        batch.close()
        head = ONE_ELEMENT + self.topic + ONE_ELEMENT + struct.pack(">i", 0)
        acks_and_timeout = struct.pack(">hi", -1, TIMEOUT_SECONDS * 1000)
        records = compact(bytes(batch.buffer())) + NO_TAGS + NO_TAGS
        # The response repeats `head` before its error code.
        self.call(PRODUCE, self.transactional_id + acks_and_timeout + head + records, len(head))
        self.sequence += 1

    def prepare(self) -> str:
        """Returns the state that identifies the transaction. All records are acknowledged."""
        return f"{self.id}:{self.epoch}"

    def end(self, commit: bool) -> None:
        body = self.transactional_id + struct.pack(">qh?", self.id, self.epoch, commit)
        self.id, self.epoch = struct.unpack_from(">qh", self.call(END_TXN, body))
        self.sequence = 0

    def call(self, api: tuple[int, int], body: bytes, error_at: int = 4) -> bytes:
        """Returns what follows the error code, which is usually after the throttle time."""
        request = struct.pack(">hhih", *api, 0, -1) + NO_TAGS + body + NO_TAGS
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while True:
            self.stream.write(struct.pack(">i", len(request)) + request)
            self.stream.flush()
            if len(size := self.stream.read(4)) < 4:
                raise ConnectionError("the broker closed the connection; is version 6 enabled?")
            # The header is a correlation id and tagged fields.
            response = self.stream.read(int.from_bytes(size, "big"))[5 + error_at :]
            (error,) = struct.unpack_from(">h", response)
            if error == 0:
                return response[2:]
            if error not in RETRIABLE or time.monotonic() > deadline:
                raise RuntimeError(f"the request with API key {api[0]} failed with error {error}")
            time.sleep(0.05)


def compact(data: bytes) -> bytes:
    """Prefixes `data` with its length plus one, as a varint."""
    prefix, length = bytearray(), len(data) + 1
    while length >= 0x80:
        prefix.append(length & 0x7F | 0x80)
        length >>= 7
    return bytes([*prefix, length]) + data
