"""Records ShareFetch and ShareAcknowledge on a new Kafka 4.4.0 node.

In tests/golden: python3 -m share_delivery.capture PORT
"""

import sys
import time

from steps import Recorder, compact_structs, compact_text, pack

kafka = Recorder(int(sys.argv[1]))
GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
UNKNOWN_TOPIC = b"\7" * 16
Batch = tuple[int, ...]  # The first offset, the last offset and the acknowledge types.


def step(name: str, key: int, version: int, body: bytes) -> bytes:
    kafka.step(name, key, version, body, flexible=True)
    # Kafka releases records and applies metadata after it has responded.
    time.sleep(0.3)
    return bytes.fromhex(kafka.lines[-1].split('"')[-2])


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F63B78 * (crc & 1))
    return crc ^ 0xFFFFFFFF


def produce(count: int) -> None:
    records = b"".join(bytes([12, 0, 0, 2 * delta, 1, 1, 0]) for delta in range(count))
    body = pack("hiqqqhii", 0, count - 1, 1, 1, -1, -1, -1, count) + records
    batch = pack("qiibI", 0, len(body) + 9, 0, 2, crc32c(body)) + body
    length = bytes([(len(batch) + 1) & 0x7F | 0x80, (len(batch) + 1) >> 7])
    topic = compact_text("t") + compact_structs(pack("i", 0) + length + batch)
    step(f"produce {count}", 0, 9, b"\0" + pack("hi", -1, 30000) + compact_structs(topic))


class Member:
    def __init__(self, member: str | None, group: str | None = "g") -> None:
        self.ids, self.epoch = compact_text(group) + compact_text(member), 0

    def head(self, epoch: int | None) -> bytes:
        if epoch is None:
            epoch, self.epoch = self.epoch, self.epoch + 1
        return self.ids + pack("i", epoch)

    def fetch(
        self,
        name: str,
        *batches: Batch,
        records: int = 500,
        batch_size: int = 500,
        strict: bool = False,
        renew: bool = False,
        version: int = 2,
        epoch: int | None = None,
        at: tuple[bytes, int] | None = None,
        forget: bool = False,
        wait_ms: int = 50,
    ) -> None:
        limits = (0, 0, 0, 0) if records == 0 else (wait_ms, 1, 1 << 20, records)
        body = self.head(epoch) + pack("iiiii", *limits, batch_size)
        body += pack("??", strict, renew) if version == 2 else b""
        forgotten = [(at or FIRST)[0] + b"\2" + pack("i", (at or FIRST)[1])] if forget else []
        listed = compact_structs() if forget else topics(batches, at)
        step(name, 78, version, body + listed + compact_structs(*forgotten))

    def acknowledge(
        self,
        name: str,
        *batches: Batch,
        renew: bool = False,
        version: int = 2,
        epoch: int | None = None,
        at: tuple[bytes, int] | None = None,
    ) -> None:
        flag = pack("?", renew) if version == 2 else b""
        step(name, 79, version, self.head(epoch) + flag + topics(batches, at))


def topics(batches: tuple[Batch, ...], at: tuple[bytes, int] | None) -> bytes:
    topic_id, partition = at or FIRST
    encoded = (pack("qq", *it[:2]) + bytes([len(it) - 1, *it[2:]]) for it in batches)
    return compact_structs(
        topic_id + compact_structs(pack("i", partition) + compact_structs(*encoded))
    )


for key_type, key in ((b"\0", "g"), (b"\2", "g:AAAAAAAAAAAAAAAAAAAAAQ:0")):
    kafka.call(10, 6, key_type + b"\2" + compact_text(key) + b"\0", b"\0")
time.sleep(15)
new_topic = compact_text("t") + pack("ih", 2, 1) + compact_structs() * 2
TOPIC = step("create", 19, 7, compact_structs(new_topic) + pack("i?", 30000, False))[7:23]
FIRST = (TOPIC, 0)
time.sleep(3)
start = compact_text("t") + compact_structs(pack("iq", 0, 0), pack("iq", 1, 0))
step("start at 0", 91, 0, compact_text("g") + compact_structs(start))
for _ in range(8):
    produce(5)

a, b = Member("a"), Member("b")
Member("a", None).fetch("no group id")
Member(None).fetch("no member id")
Member("").fetch("empty member id")
Member("m" * 37).acknowledge("long member id", epoch=1)
a.fetch("no session", epoch=1)
a.fetch("close no session", epoch=-1)
a.acknowledge("acknowledge without a session", (0, 0, ACCEPT), epoch=1)
a.acknowledge("open by acknowledging", (0, 0, ACCEPT), epoch=0)
a.fetch("open with acknowledgements", (0, 0, ACCEPT), epoch=0)
a.fetch("open without fetching", records=0)
a.acknowledge("acknowledge before fetching", (0, 0, ACCEPT))
a.fetch("round up to a batch", records=12, batch_size=6, wait_ms=5000)
a.fetch("old epoch", epoch=1)
a.acknowledge("future epoch", epoch=9)
a.fetch("negative epoch", epoch=-2)
b.fetch("exact limit", records=3, strict=True)
b.fetch("rest of the batch", records=2, version=1)

a.acknowledge("backwards", (3, 2, ACCEPT))
a.acknowledge("descending", (5, 6, ACCEPT), (0, 1, ACCEPT))
a.acknowledge("no types", (0, 1))
a.acknowledge("too few types", (0, 2, ACCEPT, ACCEPT))
a.acknowledge("unknown type", (0, 0, 5))
a.acknowledge("renew without the flag", (0, 0, RENEW))
a.acknowledge("renew in version 1", (0, 0, RENEW), version=1)
a.acknowledge("never acquired", (30, 31, ACCEPT))
a.acknowledge("of another member", (0, 0, ACCEPT), (15, 15, ACCEPT))
a.acknowledge("unknown topic", (0, 0, ACCEPT), at=(UNKNOWN_TOPIC, 0))
a.acknowledge("unknown partition", (0, 0, ACCEPT), at=(TOPIC, 7))
a.acknowledge("nothing")
a.acknowledge("each type", (0, 4, ACCEPT, GAP, RELEASE, REJECT, RENEW), renew=True)
a.acknowledge("again below the start", (0, 1, ACCEPT), version=1)
a.acknowledge("again above the start", (3, 3, REJECT))
a.acknowledge("released", (2, 2, ACCEPT))
a.fetch("renew and fetch", (4, 4, RENEW), renew=True, epoch=a.epoch)
a.fetch("renew", (4, 4, RENEW), renew=True, records=0)
b.fetch("redeliver", records=1, strict=True)
b.fetch("acknowledge and fetch", (2, 2, ACCEPT), (15, 19, ACCEPT))
b.fetch("fail to acknowledge", (4, 4, ACCEPT))
b.fetch("nothing left")
b.fetch("add an empty partition", at=(TOPIC, 1))
b.fetch("add an unknown partition", at=(TOPIC, 7))
b.fetch("forget it", at=(TOPIC, 7), forget=True)
b.fetch("add an unknown topic", at=(UNKNOWN_TOPIC, 0))
b.fetch("forget that", at=(UNKNOWN_TOPIC, 0), forget=True)
a.acknowledge("close", (4, 9, ACCEPT), epoch=-1)
a.fetch("after closing")
b.fetch("take over", (20, 39, ACCEPT))
b.fetch("close by fetching", (10, 14, ACCEPT), epoch=-1)

produce(8)
c = Member("c")
for attempt in range(1, 5):
    c.fetch(f"attempt {attempt}")
    c.acknowledge("release", (40, 47 if attempt < 4 else 43, RELEASE))
for offset in range(40, 44):
    c.fetch("last attempt")
    c.acknowledge("release for good", (offset, offset, RELEASE))
c.fetch("the other half")
Member("a", "other").fetch("no state", wait_ms=5000)
kafka.save("share_delivery/steps.jsonl.gz")
