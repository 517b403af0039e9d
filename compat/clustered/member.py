"""A broker of a cluster, with its own routes to etcd and to the store."""

import shutil
import signal
import subprocess
import urllib.request
from collections.abc import Sequence
from contextlib import ExitStack, closing, suppress
from pathlib import Path

from tiered.expect import expect, wait_until
from tiered.node import Node
from tiered.proxy import Proxy
from tiered.s3 import Bucket

from .etcd import Etcd, Relay

PREFIX = "cluster"


class Member(Node):
    def __init__(
        self, stack: ExitStack, work: Path, etcd: Etcd, bucket: Bucket, settings: Sequence[str]
    ) -> None:
        self.proxy = stack.enter_context(closing(Proxy(bucket.port, affected=f"/{PREFIX}/")))
        self.relays = [Relay(stack, port) for port in etcd.ports]
        endpoints = ",".join(f"http://127.0.0.1:{relay.port}" for relay in self.relays)
        settings = [f"highwater.etcd={endpoints}", *settings]
        super().__init__(work, bucket.url(PREFIX), self.proxy.port, settings)
        stack.callback(lambda: self.process and self.kill())

    def launch(self) -> None:
        """Starts on an empty disk, and does not wait, because the broker may stand by."""
        shutil.rmtree(self.data)
        with open(self.work / "broker.log", "ab") as log:
            command, variables = self.command(), self.variables
            self.process = subprocess.Popen(command, stdout=log, stderr=log, env=variables)

    def is_leader(self) -> bool:
        return self.passes("readyz")

    def passes(self, probe: str) -> bool:
        self.check_alive()
        with suppress(OSError), urllib.request.urlopen(f"http://{self.http}/{probe}", timeout=1):
            return True
        return False

    def send_signal(self, number: signal.Signals) -> None:
        self.check_alive().send_signal(number)

    def terminate(self) -> None:
        process = self.check_alive()
        process.terminate()
        wait_until("the broker has stopped", lambda: process.poll() is not None)
        expect(process.returncode == 0, f"the broker exited with {process.returncode}")
        expect("panicked" not in (self.work / "broker.log").read_text(), "the broker panicked")
        self.process = None

    def cut_etcd(self, is_cut: bool) -> None:
        for relay in self.relays:
            relay.is_cut = is_cut
