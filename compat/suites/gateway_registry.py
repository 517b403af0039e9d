"""Checks the schema registry with the clients and serializers of confluent-kafka and franz-go.

    compat/run gateway-registry

Each client writes a record in Avro, Protobuf and JSON Schema, with a schema that has a reference,
to topics that validate schema ids. Python also does so in a context, with metadata, and with GUIDs
in headers. The broker is then killed while schemas are being registered.
After the restart every acknowledged schema must have its id, and both clients and `highwater
consume --decode` must read all records.

Uses HIGHWATER_BIN, or else builds the release binary. Needs Go.
"""

import itertools
import json
import subprocess
import sys
import tempfile
import threading
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPException
from pathlib import Path
from typing import Any

from harness.expect import expect, wait_until
from harness.programs import Go, Python
from harness.tools import CLIENTS, free_port, highwater_binary, run, spare_port

TIMEOUT_SECONDS = 30
WRITERS = 4
SCHEMAS_BEFORE_KILL = 100
PROGRAMS: dict[str, Python | Go] = {
    "python": Python(
        "confluent_registry.py",
        "confluent-kafka[avro,json,protobuf,schemaregistry]==2.16.2",
        "grpcio-tools==1.86.0",
        environment="registry",
    ),
    "go": Go("franz-registry"),
}
ORDERS = {
    f"{client}-{name}": {"item": client, "price": {"cents": 250, "currency": "EUR"}}
    for client in (*PROGRAMS, "lab", "header")
    for name in ("avro", "json", "protobuf")
}


class Broker:
    """A broker with a gateway, which keeps its ports and data when it is started again."""

    def __init__(self, work: Path) -> None:
        port = free_port()
        self.work, self.address = work, f"127.0.0.1:{port}"
        self.url = f"http://127.0.0.1:{spare_port(port)}"

    def start(self) -> None:
        options = [f"--listen={self.address}", f"--gateway={self.url.removeprefix('http://')}"]
        with open(self.work / "log", "ab") as log:
            command = [highwater_binary(), *options]
            self.process = subprocess.Popen(command, cwd=self.work, stdout=log, stderr=log)

    def wait_until_ready(self) -> None:
        log = (self.work / "log").read_text

        def responds() -> bool:
            expect(self.process.poll() is None, f"the broker has exited:\n{log()}")
            try:
                self.request("/subjects")
            except OSError:
                return False
            return True

        wait_until("the registry responds", responds, seconds=TIMEOUT_SECONDS, describe=log)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def request(self, path: str, body: object = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        headers = {"Content-Type": "application/vnd.schemaregistry.v1+json"}
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        request = urllib.request.Request(self.url + path, data, headers)
        with opener.open(request, timeout=TIMEOUT_SECONDS) as response:
            return json.load(response)

    def command(self, *words: str) -> bytes:
        return bytes(run([highwater_binary(), *words, "--broker", self.address]).stdout)

    def client(self, name: str, verb: str) -> bytes:
        command = [*PROGRAMS[name].command(), verb, self.address, self.url]
        return bytes(run(command, cwd=CLIENTS / "schemas").stdout)


def main() -> None:
    install()
    with tempfile.TemporaryDirectory() as work:
        broker = Broker(Path(work))
        broker.start()
        try:
            broker.wait_until_ready()
            write_orders(broker)
            check_kill(broker)
            read_orders(broker)
            for name in PROGRAMS:
                broker.client(name, "manage")
            print("ok: both clients check compatibility, change settings and delete schemas")
        finally:
            broker.kill()


def install() -> None:
    for program in PROGRAMS.values():
        program.prepare()


def write_orders(broker: Broker) -> None:
    for topic in ORDERS:
        broker.command("topic", "create", topic, "--set=highwater.schema.validation.value=subject")
    for name in PROGRAMS:
        broker.client(name, "write")
    print("ok: both clients write all three formats, and a record without a schema is rejected")


def check_kill(broker: Broker) -> None:
    acknowledged: dict[str, int] = {}
    enough = threading.Event()

    def register_until_killed(writer: int) -> None:
        try:
            for count in itertools.count():
                name = f"load_{writer}_{count}"
                acknowledged[name] = register(broker, name)
                if len(acknowledged) >= SCHEMAS_BEFORE_KILL:
                    enough.set()
        except (OSError, HTTPException):
            if not enough.is_set():
                raise

    with ThreadPoolExecutor(WRITERS) as pool:
        writers = [pool.submit(register_until_killed, writer) for writer in range(WRITERS)]
        enough.wait(TIMEOUT_SECONDS)
        broker.kill()
        for writer in writers:
            writer.result()
    broker.start()
    broker.wait_until_ready()
    stored = {it["subject"]: it["id"] for it in broker.request("/schemas?subjectPrefix=load_")}
    if lost := acknowledged.items() - stored.items():
        sys.exit(f"acknowledged schemas are missing or have other ids: {sorted(lost)}")
    if len({*stored.values(), register(broker, "after")}) != len(stored) + 1:
        sys.exit("an id was assigned twice")
    print(f"ok: {len(acknowledged)} acknowledged schemas keep their ids across kill -9")


def register(broker: Broker, name: str) -> int:
    schema = json.dumps({"type": "fixed", "name": name, "size": 1})
    return int(broker.request(f"/subjects/{name}/versions", {"schema": schema})["id"])


def read_orders(broker: Broker) -> None:
    readers = {name: json.loads(broker.client(name, "read")) for name in PROGRAMS}
    decode = ["--decode", "--registry", broker.url]
    readers["consume"] = {it: json.loads(broker.command("consume", it, *decode)) for it in ORDERS}
    for name, orders in readers.items():
        expected = {it: ORDERS[it] for it in ORDERS if name != "go" or it.split("-")[0] in PROGRAMS}
        if orders != expected:
            sys.exit(f"{name} read {orders}")
    print("ok: both clients and `highwater consume --decode` read every record")


if __name__ == "__main__":
    try:
        main()
    except subprocess.CalledProcessError as failure:
        sys.exit(f"{failure}\n{(failure.stdout + failure.stderr).decode()}")
