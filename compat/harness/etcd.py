"""Installs and starts etcd."""

import json
import os
import re
import shutil
import signal
import ssl
import subprocess
import tempfile
import urllib.request
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from .debian import unpack
from .expect import wait_until
from .servers import launch
from .stores import unused_port
from .tools import BUILT, run

GO_MODULE = "go.etcd.io/etcd/server/v3"
BUILD_SECONDS = 1800


def install() -> Path:
    """Returns the etcd on the PATH, or else Debian's."""
    if installed := shutil.which("etcd"):
        return Path(installed)
    return unpack("etcd-server", "usr/bin/etcd")


def build(version: str) -> Path:
    """Builds a release that Debian and conda-forge lack from its Go module, the first time."""
    program: Path = BUILT / f"etcd-{version}" / "etcd"
    if not program.exists():
        # Without optimization the build takes a fraction of the time.
        flags = ["-gcflags=all=-N -l -dwarf=false", "-ldflags=-s -w"]
        with tempfile.TemporaryDirectory() as module:
            options = {"cwd": module, "timeout": BUILD_SECONDS}
            run(["go", "mod", "init", "etcd-build"], **options)
            run(["go", "get", f"{GO_MODULE}@v{version}"], **options)
            variables = os.environ | {"CGO_ENABLED": "0"}
            run(["go", "build", *flags, "-o", program, GO_MODULE], env=variables, **options)
    return program


class Etcd:
    """A cluster whose members are killed when `stack` closes."""

    def __init__(
        self,
        stack: ExitStack,
        work: Path,
        members: int,
        tls: tuple[ssl.SSLContext, Sequence[str]] | None = None,
        program: Path | None = None,
    ) -> None:
        self.stack, self.work = stack, work
        self.context: ssl.SSLContext | None = tls[0] if tls else None
        flags = tls[1] if tls else []
        self.ports = [unused_port() for _ in range(members)]
        self.urls = [f"{'https' if tls else 'http'}://127.0.0.1:{port}" for port in self.ports]
        peers = {f"m{number}": f"http://127.0.0.1:{unused_port()}" for number in range(members)}
        self.commands = [
            [
                *[str(program or install()), f"--name={name}", f"--data-dir={name}", *flags],
                *[f"--listen-client-urls={url}", f"--advertise-client-urls={url}"],
                *[f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"],
                "--initial-cluster=" + ",".join(map("=".join, peers.items())),
            ]
            for (name, peer), url in zip(peers.items(), self.urls, strict=True)
        ]
        work.mkdir()
        self.processes = [self.launch(member) for member in range(members)]
        wait_until("etcd has a leader", self.is_ready)

    def launch(self, member: int) -> subprocess.Popen[bytes]:
        log = self.work / f"m{member}.log"
        return launch(self.stack, self.commands[member], self.work, log)

    @contextmanager
    def member_down(self, member: int) -> Iterator[None]:
        """Kills the member, and afterwards waits until it has rejoined."""
        self.processes[member].kill()
        self.processes[member].wait()
        yield
        self.processes[member] = self.launch(member)
        wait_until(f"etcd member {member} has rejoined", lambda: self.has_leader(member))

    def has_leader(self, member: int) -> bool:
        with suppress(OSError):
            return bool(self.metric("etcd_server_has_leader", member))
        return False

    def call(self, method: str, request: object) -> object:
        url, body = f"{self.urls[0]}/v3/{method}", json.dumps(request).encode()
        with urllib.request.urlopen(url, body, timeout=30, context=self.context) as response:
            return json.load(response)

    def is_ready(self) -> bool:
        with suppress(OSError):
            return bool(self.call("kv/range", {"key": "eA=="}))
        return False

    def signal_majority(self, number: signal.Signals) -> None:
        for process in self.processes[: len(self.processes) // 2 + 1]:
            process.send_signal(number)

    def leader(self) -> subprocess.Popen[bytes]:
        def leaders() -> list[int]:
            members = range(len(self.urls))
            return [it for it in members if self.metric("etcd_server_is_leader", it)]

        wait_until("etcd has one leader", lambda: len(leaders()) == 1)
        return self.processes[leaders()[0]]

    def metric(self, pattern: str, member: int = 0) -> float:
        """Returns the sum of the series whose name and labels match `pattern`."""
        url = f"{self.urls[member]}/metrics"
        with urllib.request.urlopen(url, timeout=30, context=self.context) as page:
            return sum(map(float, re.findall(rf"^{pattern} (\S+)$", page.read().decode(), re.M)))
