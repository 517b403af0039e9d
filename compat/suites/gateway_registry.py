"""Checks the schema registry with Confluent's Python and JavaScript serializers, and franz-go's.

    compat/run gateway-registry

Each client writes a record in Avro, Protobuf and JSON Schema, with a schema that has a reference,
to topics that validate schema ids. Confluent's also do so in a context, with metadata, and with
GUIDs in headers. The leader of `_schemas` is then killed while schemas are being registered. Every
acknowledged schema must keep its id, the clients must write again with the same schemas, and they
and `highwater consume --decode` must read each other's records.

This runs on a single node, and then on three brokers. There the clients register through different
brokers, write again while the killed one is down, and read through another one than they wrote to.

Uses HIGHWATER_BIN, or else builds the release binary. Needs Go and Node, and installs etcd.
"""

import itertools
import json
import subprocess
import sys
import tempfile
import threading
import urllib.request
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from http.client import HTTPException
from pathlib import Path
from typing import Any

from harness import etcd, wire
from harness.brokers import Broker, Highwater
from harness.cluster import BROKERS, Cluster
from harness.expect import expect, passed, wait_until
from harness.programs import Go, Node, Python
from harness.script import leave
from harness.stores import unused_port
from harness.tools import CLIENTS, highwater_binary, run

TIMEOUT_SECONDS = 30
WRITERS = 4
SCHEMAS_BEFORE_KILL = 100
SCHEMAS = CLIENTS / "schemas"
PYTHON = Python(
    "confluent_registry.py",
    "confluent-kafka[avro,json,protobuf,schemaregistry]==2.16.2",
    "grpcio-tools==1.86.1",
    environment="registry",
)
JAVASCRIPT = Node("confluent-javascript-registry", "client.mjs")
PROGRAMS: dict[str, Python | Node | Go] = {
    "python": PYTHON,
    "javascript": JAVASCRIPT,
    "go": Go("franz-registry"),
}
VARIANTS = ("plain", "context", "header")
ITEMS = ["go-plain", *map("-".join, itertools.product(("python", "javascript"), VARIANTS))]
ORDERS = {
    f"{item}-{name}": {"item": item, "price": {"cents": 250, "currency": "EUR"}}
    for item in ITEMS
    for name in ("avro", "json", "protobuf")
}
"""The record that each topic gets twice: before and after the kill."""


@dataclass(frozen=True)
class Gateway:
    broker: Broker
    address: str

    @property
    def url(self) -> str:
        return f"http://{self.address}"

    def wait_until_ready(self) -> None:
        def responds() -> bool:
            with suppress(OSError):
                return self.request("/subjects") is not None
            return False

        wait_until(f"the registry at {self.url} responds", responds, seconds=TIMEOUT_SECONDS)

    def request(self, path: str, body: object = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        headers = {"Content-Type": "application/vnd.schemaregistry.v1+json"}
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        request = urllib.request.Request(self.url + path, data, headers)
        with opener.open(request, timeout=TIMEOUT_SECONDS) as response:
            return json.load(response)

    def command(self, *words: str) -> bytes:
        return bytes(run([highwater_binary(), *words, "--broker", self.broker.address]).stdout)

    def client(self, name: str, verb: str, *operands: str) -> bytes:
        command = [*PROGRAMS[name].command(), verb, self.broker.address, self.url, *operands]
        return bytes(run(command, cwd=SCHEMAS).stdout)


def main() -> None:
    install()
    work = Path(tempfile.mkdtemp(prefix="highwater-registry-"))
    has_failed = True
    try:
        for check in check_single_node, check_cluster:
            with ExitStack() as stack:
                check(stack, work)
        has_failed = False
    finally:
        leave(work, has_failed)


def install() -> None:
    etcd.install()
    for program in PROGRAMS.values():
        program.prepare()
    protoc = [PYTHON.python, "-m", "grpc_tools.protoc", "-I.", "--include_imports"]
    descriptors = JAVASCRIPT.folder / "order.binpb"
    run([*protoc, f"--descriptor_set_out={descriptors}", "order.proto"], cwd=SCHEMAS)


def check_single_node(stack: ExitStack, work: Path) -> None:
    print("a single node")
    address = f"127.0.0.1:{unused_port()}"
    broker = Highwater(work, [f"highwater.gateway.listen={address}"], unused_port())
    stack.callback(broker.stop)
    gateway = Gateway(broker, address)
    broker.start()
    schemas = write_first_orders([gateway])
    acknowledged = kill_while_registering(broker, gateway)
    broker.start()
    check_recovery([gateway], schemas, acknowledged)
    read_orders([gateway])
    manage([gateway])


def check_cluster(stack: ExitStack, work: Path) -> None:
    print("a cluster")
    cluster = Cluster(stack, work, [])
    addresses = [f"127.0.0.1:{unused_port()}" for _ in range(BROKERS)]
    cluster.start_afresh(per_broker=[[f"highwater.gateway.listen={it}"] for it in addresses])
    gateways = list(map(Gateway, cluster.members, addresses, strict=True))
    schemas = write_first_orders(gateways)
    leader = gateways[schemas_leader(gateways[0])]
    survivors = [gateway for gateway in gateways if gateway != leader]
    acknowledged = kill_while_registering(leader.broker, survivors[0])
    cluster.controller()
    check_recovery(survivors, schemas, acknowledged)
    cluster.start()
    leader.wait_until_ready()
    read_orders([*gateways[1:], gateways[0]])
    manage([leader, survivors[1]])
    cluster.check_alive()


def schemas_leader(gateway: Gateway) -> int:
    """Also checks that other brokers validate GUIDs in headers, for which they must call it."""
    partitions = wire.metadata(gateway.broker.address).partitions
    leader = partitions["_schemas", 0].leader
    others = {partitions[topic, 0].leader for topic in ORDERS if "-header-" in topic} - {leader}
    expect(others, "the leader of _schemas leads all topics with GUIDs in headers")
    return leader


def write_first_orders(gateways: Sequence[Gateway]) -> Any:
    """Returns the schemas that the clients have registered."""
    for gateway in gateways:
        gateway.wait_until_ready()
    validation = "--set=highwater.schema.validation.value=subject"
    for topic in ORDERS:
        gateways[0].command("topic", "create", topic, validation)
    write_orders(gateways)
    passed("all clients write all three formats, and records of other subjects are rejected")
    return schemas_of_clients(gateways[0])


def write_orders(gateways: Sequence[Gateway]) -> None:
    for name, gateway in zip(PROGRAMS, itertools.cycle(gateways)):
        gateway.client(name, "write")


def schemas_of_clients(gateway: Gateway) -> Any:
    """The versions in all contexts, with their ids, GUIDs and metadata."""
    versions = gateway.request("/schemas?subjectPrefix=:*:")
    return [version for version in versions if not version["subject"].startswith("load_")]


def kill_while_registering(leader: Broker, gateway: Gateway) -> dict[str, int]:
    """Returns the acknowledged ids by subject."""
    acknowledged: dict[str, int] = {}
    enough, killed = threading.Event(), threading.Event()

    def register_until_killed(writer: int) -> None:
        try:
            for count in itertools.takewhile(lambda _: not killed.is_set(), itertools.count()):
                name = f"load_{writer}_{count}"
                acknowledged[name] = register(gateway, name)
                if len(acknowledged) >= SCHEMAS_BEFORE_KILL:
                    enough.set()
        except (OSError, HTTPException):
            if not enough.is_set():
                raise

    with ThreadPoolExecutor(WRITERS) as pool:
        writers = [pool.submit(register_until_killed, writer) for writer in range(WRITERS)]
        enough.wait(TIMEOUT_SECONDS)
        leader.kill()
        killed.set()
        for writer in writers:
            writer.result()
    expect(enough.is_set(), f"only {len(acknowledged)} schemas were registered before the kill")
    return acknowledged


def register(gateway: Gateway, name: str) -> int:
    schema = json.dumps({"type": "fixed", "name": name, "size": 1})
    return int(gateway.request(f"/subjects/{name}/versions", {"schema": schema})["id"])


def check_recovery(gateways: Sequence[Gateway], schemas: Any, acknowledged: dict[str, int]) -> None:
    gateway = gateways[-1]
    gateway.wait_until_ready()
    stored = {it["subject"]: it["id"] for it in gateway.request("/schemas?subjectPrefix=load_")}
    lost = sorted(acknowledged.items() - stored.items())
    expect(not lost, f"acknowledged schemas are missing or have other ids: {lost}")
    ids = {*stored.values(), register(gateway, "load_after")}
    expect(len(ids) == len(stored) + 1, "an id was assigned twice")
    passed(f"{len(acknowledged)} acknowledged schemas keep their ids across kill -9")

    write_orders(gateways)
    found = schemas_of_clients(gateway)
    changed = [it for it in (*schemas, *found) if it not in schemas or it not in found]
    expect(not changed, f"these versions differ before and after the kill: {changed}")
    passed(f"all clients write again, and their {len(schemas)} versions are unchanged")


def read_orders(gateways: Sequence[Gateway]) -> None:
    for name, gateway in zip(PROGRAMS, itertools.cycle(gateways)):
        # franz-go's Serde knows neither contexts nor headers.
        topics = sorted(topic for topic in ORDERS if name != "go" or "-plain-" in topic)
        lines = gateway.client(name, "read", str(2 * len(topics)), *topics).splitlines()
        records = sorted(map(json.loads, lines), key=lambda record: record[0])
        expected = [[topic, ORDERS[topic]] for topic in topics for _ in range(2)]
        expect(records == expected, f"{name} read {records}")
    for topic, gateway in zip(ORDERS, itertools.cycle(gateways)):
        decode = ["--decode", "--registry", gateway.url]
        lines = gateway.command("consume", topic, *decode).splitlines()
        expect(list(map(json.loads, lines)) == [ORDERS[topic]] * 2, f"{topic} has {lines}")
    passed("all clients and `highwater consume --decode` read each other's records")


def manage(gateways: Sequence[Gateway]) -> None:
    for name, gateway in zip(("python", "go"), itertools.cycle(gateways)):
        gateway.client(name, "manage")
    passed("Python and Go check compatibility, change settings and delete schemas")


if __name__ == "__main__":
    try:
        main()
    except subprocess.CalledProcessError as failure:
        sys.exit(f"{failure}\n{(failure.stdout + failure.stderr).decode()}")
