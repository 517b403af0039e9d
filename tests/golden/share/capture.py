"""Records share group membership and administration on a new Kafka 4.4.0 node with id 0 and
`group.share.assignment.interval.ms=0`, `group.share.max.size=3`.

In tests/golden: python3 -m share.capture PORT
"""

import sys
import time

from steps import Recorder, compact_structs, compact_text, pack

kafka = Recorder(int(sys.argv[1]))
NULL = b"\0"


def step(name: str, key: int, version: int, body: bytes) -> None:
    kafka.step(name, key, version, body, flexible=True)
    # Kafka changes share state and applies metadata after it has responded.
    time.sleep(0.4)


def compact_list(*elements: bytes) -> bytes:
    return bytes([len(elements) + 1]) + b"".join(elements)


def texts(*values: str) -> bytes:
    return compact_list(*map(compact_text, values))


def create_topic(name: str, partitions: int) -> None:
    topic = compact_text(name) + pack("ih", partitions, 1) + compact_structs() * 2
    step(f"create {name}", 19, 7, compact_structs(topic) + pack("i?", 30000, False))


def heartbeat(
    name: str, group: str, member: str, epoch: int, *topics: str, rack: str | None = None
) -> None:
    head = compact_text(group) + compact_text(member) + pack("i", epoch) + compact_text(rack)
    step(name, 76, 1, head + (texts(*topics) if topics else NULL))


def describe(name: str, group: str) -> None:
    step(name, 77, 1, texts(group) + b"\1")


def offsets(name: str, group: str, topics: dict[str, list[int]] | None = None) -> None:
    listed = NULL
    if topics is not None:
        listed = compact_structs(
            *(
                compact_text(topic) + compact_list(*(pack("i", index) for index in partitions))
                for topic, partitions in topics.items()
            )
        )
    for version in (0, 1):
        step(name, 90, version, compact_structs(compact_text(group) + listed))


def alter(name: str, group: str, topics: dict[str, dict[int, int]]) -> None:
    listed = (
        compact_text(topic) + compact_structs(*(pack("iq", *it) for it in partitions.items()))
        for topic, partitions in topics.items()
    )
    step(name, 91, 0, compact_text(group) + compact_structs(*listed))


def delete_offsets(name: str, group: str, *topics: str) -> None:
    step(name, 92, 0, compact_text(group) + compact_structs(*map(compact_text, topics)))


def commit(name: str, group: str) -> None:
    head = compact_text(group) + pack("i", -1) + compact_text("") + NULL
    partition = pack("iqi", 0, 0, -1) + compact_text("")
    step(name, 8, 9, head + compact_structs(compact_text("one") + compact_structs(partition)))


def use_as_other_type(group: str) -> None:
    name, member = compact_text(group), compact_text("m")
    protocols = compact_structs(compact_text("range") + b"\1")
    join = pack("ii", 30000, 30000) + compact_text("") + NULL + compact_text("consumer")
    step("join as classic", 11, 9, name + join + protocols + NULL)
    step("classic heartbeat", 12, 4, name + pack("i", 1) + member + NULL)
    step("classic sync", 14, 5, name + pack("i", 1) + member + NULL * 3 + compact_structs())
    step("classic leave", 13, 5, name + compact_structs(member + NULL + NULL))
    subscription = pack("i", 30000) + texts("one") + NULL * 2 + compact_structs()
    step("join as consumer", 68, 1, name + member + pack("i", 0) + NULL * 2 + subscription)
    for version in (5, 6):
        step("describe as classic", 15, version, texts(group) + b"\0")
    step("describe as consumer", 69, 1, texts(group) + b"\0")
    commit("commit offsets", group)
    step("fetch offsets", 9, 8, compact_structs(name + NULL) + b"\0")


def find_coordinator(name: str, version: int, key: str) -> None:
    step(name, 10, version, b"\2" + texts(key))


SHARE_KEY = "q:AAAAAAAAAAAAAAAAAAAAAQ:0"
for key_type, key in ((b"\0", "q"), (b"\2", SHARE_KEY)):
    kafka.call(10, 6, key_type + texts(key) + NULL, NULL)
time.sleep(20)
create_topic("one", 1)
create_topic("two", 2)
find_coordinator("find the share coordinator", 6, SHARE_KEY)
find_coordinator("find it in an old version", 5, SHARE_KEY)
find_coordinator("find it with an invalid key", 6, "q")

heartbeat("no member id", "q", "", 0, "one")
heartbeat("blank member id", "q", " ", 0, "one")
heartbeat("long member id", "q", "m" * 37, 0, "one")
heartbeat("no group id", "", "a", 0, "one")
heartbeat("empty rack", "q", "a", 0, "one", rack="")
heartbeat("join without topics", "q", "a", 0)
heartbeat("invalid epoch", "q", "a", -2)
heartbeat("stay in an unknown group", "q", "a", 1)
heartbeat("leave an unknown group", "q", "a", -1)
describe("describe an unknown group", "q")
describe("describe no group", "")
offsets("offsets of an unknown group", "q")
offsets("some offsets of an unknown group", "q", {"one": [0, 1], "absent": [0]})
offsets("offsets of no group", "")
delete_offsets("delete offsets of an unknown group", "q", "one")
delete_offsets("delete offsets of no group", "", "one")
alter("alter no group", "", {"one": {0: 0}})

heartbeat("join", "q", "a", 0, "one", rack="rack")
heartbeat("get the assignment", "q", "a", 2)
heartbeat("stay", "q", "a", 3)
heartbeat("repeat with the previous epoch", "q", "a", 2)
heartbeat("send a full request", "q", "a", 3, "one")
heartbeat("rejoin", "q", "a", 0, "one")
heartbeat("send a future epoch", "q", "a", 9)
heartbeat("send an old epoch", "q", "a", 1)
heartbeat("stay as an unknown member", "q", "z", 3)
heartbeat("leave as an unknown member", "q", "z", -1)
describe("describe one member", "q")
offsets("offsets before the first fetch", "q")
offsets("offsets of no topics", "q", {})
heartbeat("share the partition", "q", "b", 0, "one")
heartbeat("subscribe to a missing topic", "q", "c", 0, "later")
heartbeat("join a full group", "q", "d", 0, "one")
heartbeat("follow the epoch", "q", "a", 3)
create_topic("later", 1)
heartbeat("see the new topic", "q", "c", 5)
heartbeat("get the new topic", "q", "c", 6)
grow = compact_text("later") + pack("i", 2) + NULL
step("add a partition", 37, 3, compact_structs(grow) + pack("i?", 30000, False))
heartbeat("see the new partition", "q", "c", 7)
heartbeat("get the new partition", "q", "c", 8)
step("delete the topic", 20, 5, texts("later") + pack("i", 30000))
heartbeat("lose the topic", "q", "c", 9)
heartbeat("change the subscription", "q", "c", 10, "one")
describe("describe three members", "q")
offsets("offsets without the deleted topic", "q")

use_as_other_type("q")
alter("alter a group with members", "q", {"one": {0: 0}})
delete_offsets("delete offsets of a group with members", "q", "one")
step("delete a group with members", 42, 2, texts("q"))
step("list all groups", 16, 5, texts() + texts())
step("list stable share groups", 16, 5, texts("stable") + texts("Share"))
step("list consumer groups", 16, 5, texts() + texts("consumer"))
for leaving in "abc":
    heartbeat("leave", "q", leaving, -1)
describe("describe an empty group", "q")
use_as_other_type("q")

alter("alter", "q", {"one": {0: 0, 1: 0}, "absent": {0: 0}})
describe("describe after altering", "q")
offsets("altered offsets", "q")
delete_offsets("delete offsets", "q", "absent", "two", "one")
offsets("deleted offsets", "q")
offsets("named deleted offsets", "q", {"one": [0]})
describe("describe after deleting offsets", "q")
heartbeat("join again", "q", "a", 0, "one")
heartbeat("leave again", "q", "a", -1)
step("delete the group", 42, 2, texts("q"))
describe("describe the deleted group", "q")
offsets("offsets of the deleted group", "q", {"one": [0]})

alter("create a group by altering", "r", {"two": {1: 0}})
describe("describe the created group", "r")
offsets("offsets of the created group", "r", {"two": [0, 1]})
alter("alter nothing", "s", {})
describe("describe after altering nothing", "s")

commit("create a classic group", "c")
heartbeat("join a classic group", "c", "a", 0, "one")
heartbeat("leave a classic group", "c", "a", -1)
describe("describe a classic group", "c")
offsets("offsets of a classic group", "c")
alter("alter a classic group", "c", {"one": {0: 0}})
delete_offsets("delete offsets of a classic group", "c", "one")
kafka.save("share/steps.jsonl.gz")
