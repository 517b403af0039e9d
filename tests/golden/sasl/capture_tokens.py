"""Records the delegation token APIs of Kafka 4.4.0.

The node is that of capture.py, with delegation.token.secret.key=golden-token-secret and an
authorizer whose only super user is ANONYMOUS. Each step names its PLAIN user, or none for the
plaintext listener.

In tests/golden: python3 -m sasl.capture_tokens PORT
"""

import json
import sys
import time

from steps import Recorder, array, compact_structs, compact_text, pack, text

PORT = int(sys.argv[1])
HOUR = 3_600_000
OWNER, RENEWER, STRANGER = "testuser", "plain-user1", "plain-admin"
PASSWORDS = {OWNER: "testpass", RENEWER: "plain-user1-secret", STRANGER: "plain-admin-secret"}
lines: list[str] = []


def step(name: str, user: str | None, key: int, version: int, body: bytes) -> bytes:
    kafka = Recorder(PORT if user is None else PORT + 1)
    if user is not None:
        login = f"\0{user}\0{PASSWORDS[user]}".encode()
        kafka.call(17, 1, text("PLAIN"))
        kafka.call(36, 1, pack("i", len(login)) + login)
    kafka.step(name, key, version, body, flexible=version >= 2)
    line = json.loads(kafka.lines[0]) | {"user": user}
    lines.append(json.dumps(line) + "\n")
    # The broker learns of a change after the controller has responded.
    time.sleep(0 if key == 41 else 0.7)
    return bytes.fromhex(line["response"])


def principals(names: list[str], version: int) -> bytes:
    pairs = [name.split(":", 1) for name in names]
    if version < 2:
        return array(*(text(kind) + text(name) for kind, name in pairs))
    return compact_structs(*(compact_text(kind) + compact_text(name) for kind, name in pairs))


def create(
    name: str,
    user: str | None,
    renewers: list[str],
    hours: int = -1,
    version: int = 3,
    owner: tuple[str | None, str | None] = (None, None),
) -> bytes:
    """Returns the HMAC."""
    body = compact_text(owner[0]) + compact_text(owner[1]) if version == 3 else b""
    body += principals(renewers, version) + pack("q", hours * HOUR)
    response = step(name, user, 38, version, body)
    return response[-69:-5] if version >= 2 else response[-68:-4]


def change(
    name: str, user: str | None, key: int, hmac: bytes, hours: int, version: int = 2
) -> None:
    length = bytes([len(hmac) + 1]) if version == 2 else pack("i", len(hmac))
    step(name, user, key, version, length + hmac + pack("q", hours * HOUR))


def describe(name: str, user: str | None, owners: list[str] | None, version: int = 3) -> None:
    null = b"\0" if version >= 2 else pack("i", -1)
    step(name, user, 41, version, null if owners is None else principals(owners, version))


def allow(user: str, operation: int, resource_type: int, resource: str) -> None:
    acl = pack("b", resource_type) + text(resource) + pack("b", 3) + text(f"User:{user}")
    step("allow", None, 30, 1, array(acl + text("*") + pack("bb", operation, 3)))


RENEW, EXPIRE = 39, 40
for v in (1, 2, 3):
    create("create without a login", None, [], version=v)
    describe("describe without a login", None, None, v)
create("create for another without a login", None, [], owner=("User", "bob"))
for api in (RENEW, EXPIRE):
    change("change without a login", None, api, bytes(64), 1)
    change("unknown token", OWNER, api, bytes(64), 1, 1)
    change("short HMAC", OWNER, api, b"x", 1)
plain = create("defaults", OWNER, [], version=1)
short = create("short lifetime", OWNER, [f"User:{RENEWER}"], 5, version=2)
long = create("long lifetime", OWNER, [f"User:{RENEWER}", "User:x", "User:x"], 1000, owner=("", ""))
create("own name", STRANGER, [], 0, owner=("User", STRANGER))
create("renewer of another type", OWNER, ["User:a", "Group:b"])
create("for another without the right", OWNER, ["Group:b"], owner=("User", "bob"))
create("for another type without the right", OWNER, [], owner=("Group", OWNER))
allow(OWNER, 13, 7, "User:bob")
bobs = create("for another", OWNER, [], owner=("User", "bob"))
for v in (1, 2, 3):
    describe("describe own", OWNER, None, v)
describe("describe as renewer", RENEWER, None)
describe("describe as stranger", STRANGER, None)
describe("describe nobody", OWNER, [])
for whose in ("User:bob", f"User:{RENEWER}", f"User:{OWNER}", "Group:bob"):
    describe(f"describe {whose}", OWNER, [whose])
allow(STRANGER, 14, 7, "User:bob")
describe("describe with DescribeTokens", STRANGER, None)
allow(RENEWER, 8, 6, "*")
describe("describe with Describe", RENEWER, None)
for api in (RENEW, EXPIRE):
    change("by a stranger", STRANGER, api, long, 1)
    change("by the requester", OWNER, api, bobs, 1)
    change("by the renewer", RENEWER, api, long, 2, 1)
    change("for more than the expiry time", OWNER, api, long, 50)
    change("beyond the lifetime", OWNER, api, short, 20)
change("renew by the default", OWNER, RENEW, long, -1)
change("renew by zero", OWNER, RENEW, long, 0)
change("remove by a stranger", STRANGER, EXPIRE, short, -1)
change("remove", RENEWER, EXPIRE, short, -1)
change("remove again", OWNER, EXPIRE, short, -1)
change("expire now", OWNER, EXPIRE, plain, 0)
for api in (RENEW, EXPIRE):
    change("expired", OWNER, api, plain, 1)
    change("expired, by a stranger", STRANGER, api, plain, 1)
describe("describe with an expired one", OWNER, None)
change("remove an expired one", OWNER, EXPIRE, plain, -1)
describe("describe the result", OWNER, None)
recorder = Recorder(PORT)
recorder.lines = lines
recorder.save("sasl/tokens.jsonl.gz")
