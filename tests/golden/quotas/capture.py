"""Records the quota APIs of an empty Kafka 4.4.0, and its first responses to a client over quota.

In tests/golden: python3 -m quotas.capture PORT
"""

import sys
import time

from steps import Recorder, compact_structs, compact_text, pack

PORT = int(sys.argv[1])
PRODUCE, FETCH, CONNECTIONS = "producer_byte_rate", "consumer_byte_rate", "connection_creation_rate"
EXACT, DEFAULT, ANY = 0, 1, 2
Entity = list[tuple[str, str | None]]
Changes = list[tuple[str, float | None]]
recorded = Recorder(PORT)


def step(name: str, key: int, version: int, body: bytes) -> None:
    kafka = Recorder(PORT)
    kafka.step(name, key, version, body, flexible=True)
    recorded.lines += kafka.lines
    if key != 48:
        # The broker learns of a change after the controller has responded.
        time.sleep(0.3)


def entry(entity: Entity, changes: Changes) -> bytes:
    parts = (compact_text(kind) + compact_text(name) for kind, name in entity)
    ops = (compact_text(key) + pack("d?", value or 0, value is None) for key, value in changes)
    return compact_structs(*parts) + compact_structs(*ops)


def alter(name: str, *entries: tuple[Entity, Changes], validate_only: bool = False) -> None:
    body = compact_structs(*(entry(*one) for one in entries)) + pack("?", validate_only)
    step(name, 49, 1, body)


def describe(name: str, *parts: tuple[str, int, str | None], strict: bool = False) -> None:
    encoded = (compact_text(kind) + pack("b", how) + compact_text(it) for kind, how, it in parts)
    step(name, 48, 1, compact_structs(*encoded) + pack("?", strict))


def create(name: str, version: int, *topics: tuple[str, int], validate_only: bool = False) -> None:
    encoded = (compact_text(topic) + pack("ih", count, 1) + b"\1\1" for topic, count in topics)
    step(name, 19, version, compact_structs(*encoded) + pack("i?", 30000, validate_only))


alice: Entity = [("user", "alice")]
address: Entity = [("ip", "192.0.2.1")]
describe("describe nothing")
alter("nothing")
alter(
    "create",
    (alice, [(PRODUCE, 1e9), ("request_percentage", 812.5)]),
    ([("user", None)], [(FETCH, 2e9)]),
    ([("user", "alice"), ("client-id", "a b/%")], [(PRODUCE, 3e9)]),
    ([("client-id", None), ("user", "bob")], [("controller_mutation_rate", 0.5)]),
    ([("client-id", "<default>")], [(FETCH, 4e9)]),
    (address, [(CONNECTIONS, 5)]),
    ([("ip", None)], [(CONNECTIONS, 1e6)]),
)
alter("validate only", (alice, [(PRODUCE, 7)]), validate_only=True)
alter("no changes", (alice, []))
alter("remove what is not set", (alice, [(FETCH, None)]))
alter("remove an unknown key", (alice, [("bad", None)]))
alter("unknown key", (alice, [("bad", 1), (FETCH, 1e9)]))
alter("key of an address", (alice, [(CONNECTIONS, 1)]))
alter("key of a user", (address, [(PRODUCE, 1)]))
alter("zero", (alice, [(PRODUCE, 0)]))
alter("negative", (alice, [("request_percentage", -1)]))
alter("fraction", (alice, [(PRODUCE, 1.5)]))
alter("too large", (alice, [(PRODUCE, 1e19)]))
alter("fraction of a connection", (address, [(CONNECTIONS, 1.5)]))
alter("too many connections", (address, [(CONNECTIONS, 3e9)]))
alter("empty entity", ([], [(PRODUCE, 1)]))
alter("empty name", ([("user", "")], [(PRODUCE, 1)]))
alter("unknown type", ([("group", "g")], [(PRODUCE, 1)]))
alter("user and address", (alice + address, [(PRODUCE, 1)]))
alter("key twice", (alice, [(FETCH, 1e9), (FETCH, 2e9)]))
alter("type twice", ([("user", "x"), ("user", "y")], []))
alter("entity twice", ([("user", "carol")], []), ([("user", "carol")], []))
describe("all")
describe("strict without components", strict=True)
for strict in (False, True):
    describe(f"exact, strict={strict}", ("user", EXACT, "alice"), strict=strict)
    describe(f"default, strict={strict}", ("client-id", DEFAULT, None), strict=strict)
    describe(f"any, strict={strict}", ("user", ANY, None), strict=strict)
describe("two components", ("client-id", ANY, None), ("user", EXACT, "bob"))
describe("addresses", ("ip", ANY, None))
describe("filter of an unknown type", ("group", ANY, None))
describe("filter of an empty type", ("", ANY, None))
describe("filter with a type twice", ("user", ANY, None), ("user", ANY, None))
describe("filter of user and address", ("user", ANY, None), ("ip", ANY, None))
describe("exact without a name", ("user", EXACT, None))
describe("default with a name", ("user", DEFAULT, "x"))
describe("any with a name", ("user", ANY, "x"))
describe("unknown match type", ("user", 3, None))
alter("remove", (alice, [(PRODUCE, None), ("request_percentage", None)]))
describe("removed", ("user", EXACT, "alice"))

# The bucket holds 1.1 partitions, and each further one is a debt of ten seconds.
alter("mutations", ([("client-id", "test")], [("controller_mutation_rate", 0.1)]))
create("validating", 7, ("v", 5), validate_only=True)
create("overdrawing", 7, ("a", 11), ("b", 1), ("in valid", 1))
create("rejected", 7, ("c", 1))
create("old version", 5, ("d", 10))
grow = compact_structs(compact_text("d") + pack("i", 11) + b"\0") + pack("i?", 30000, False)
step("growing", 37, 3, grow)
delete = compact_structs(compact_text("d") + bytes(16), compact_text("x") + bytes(16))
step("deleting", 20, 6, delete + pack("i", 30000))
recorded.save("quotas/responses.jsonl.gz")
