"""Runs the broker and the service `backup` as the Compose file of a single node describes them."""

import json
import os
import re
import subprocess
import urllib.request
from contextlib import ExitStack
from pathlib import Path

from harness import tools
from harness.expect import TIMEOUT_SECONDS, expect, passed, wait_until
from harness.stores import compose_program, unused_port

from .compose import HTTP_PORT
from .container import KAFKA_PORT, Container

FILE = tools.ROOT / "docker/compose.yaml"
KEEP = 2
NEWEST = r"^highwater_backup_newest_timestamp_seconds (\S+)$"


def run(work: Path) -> None:
    variables = os.environ | {"BACKUP_KEEP": str(KEEP), "BACKUP_EVERY": "1s"}
    command = [compose_program(), "--file", FILE, "config", "--format=json"]
    done = tools.run(command, env=variables)
    services = json.loads(done.stdout)["services"]
    broker, backup = services["highwater"], services["backup"]
    volumes = {volume["target"]: work / volume["source"] for volume in backup["volumes"]}
    seen = {volume["target"]: work / volume["source"] for volume in broker["volumes"]}
    expect(seen == volumes, "the broker and the backup mount different volumes")
    for directory in volumes.values():
        directory.mkdir(parents=True)

    def on_host(text: str) -> str:
        return re.sub("|".join(volumes), lambda path: str(volumes[path[0]]), text)

    ports = {KAFKA_PORT: unused_port(), HTTP_PORT: unused_port()}
    paths = ("KAFKA_LOG_DIRS", "HIGHWATER_BACKUP_DIR")
    settings = {name: on_host(broker["environment"][name]) for name in paths} | {
        "KAFKA_LISTENERS": f"PLAINTEXT://127.0.0.1:{ports[KAFKA_PORT]}",
        "HIGHWATER_HTTP_LISTEN": f"127.0.0.1:{ports[HTTP_PORT]}",
        "HIGHWATER_ADDRESS_FILE": str(work / "address"),
    }
    archives = volumes[broker["environment"]["HIGHWATER_BACKUP_DIR"]]
    with ExitStack() as stack:
        container = Container(stack, work / "broker", [], settings, ports)
        wait_until("the broker is ready", lambda: container.get(HTTP_PORT, "/readyz") == 200)
        arguments = [on_host(word) for word in backup["entrypoint"][1:] + backup["command"]]
        log = stack.enter_context(open(work / "backup.log", "wb"))
        process = subprocess.Popen([tools.highwater_binary(), *arguments], stdout=log, stderr=log)
        stack.enter_context(process)
        stack.callback(process.kill)
        wait_until("a backup is complete", lambda: bool(complete(archives)))
        oldest = min(complete(archives))
        wait_until("the oldest backup is removed", lambda: not oldest.exists())
        wait_until("the number to keep remains", lambda: len(complete(archives)) == KEEP)
        wait_until("the broker reports a backup", lambda: newest_backup(ports[HTTP_PORT]) > 0)
    passed("Compose: backups are repeated and pruned, and the broker reports the newest")


def complete(archives: Path) -> list[Path]:
    return list(archives.glob("*.tar.zst"))


def newest_backup(port: int) -> float:
    url = f"http://127.0.0.1:{port}/metrics"
    with urllib.request.urlopen(url, timeout=TIMEOUT_SECONDS) as response:
        found = re.search(NEWEST, response.read().decode(), re.MULTILINE)
    return float(found[1]) if found else 0
