"""A broker of a cluster, with its own routes to etcd and to the store, and from its peers."""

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
from tiered.stores import unused_port

from .etcd import Etcd
from .relay import Relay

PREFIX = "cluster"
# A broker advertises the port on which it listens for peers, so its relay needs another address.
PEER_RELAY_HOST = "127.0.0.2"
# The relay accepts connections for a dead broker, so its peers wait for the end of its lease.
WITHOUT_PEER_RELAY = "highwater.cluster.advertised.host=127.0.0.1"


class Member(Node):
    def __init__(
        self, stack: ExitStack, work: Path, etcd: Etcd, bucket: Bucket, settings: Sequence[str]
    ) -> None:
        self.proxy = stack.enter_context(closing(Proxy(bucket.port, affected=f"/{PREFIX}/")))
        peer_port = unused_port()
        self.to_store = Relay(stack, self.proxy.port)
        self.to_etcd = [Relay(stack, port) for port in etcd.ports]
        self.from_peers = Relay(stack, peer_port, (PEER_RELAY_HOST, peer_port))
        settings = [
            "highwater.etcd=" + ",".join(f"http://127.0.0.1:{it.port}" for it in self.to_etcd),
            f"highwater.cluster.listen=127.0.0.1:{peer_port}",
            f"highwater.cluster.advertised.host={PEER_RELAY_HOST}",
            *settings,
        ]
        super().__init__(work, bucket.url(PREFIX), self.to_store.port, settings)
        stack.callback(lambda: self.process and self.kill())

    def launch(self) -> None:
        """Does not wait until the broker has started."""
        with open(self.work / "broker.log", "ab") as log:
            command, variables = self.command(), self.variables
            self.process = subprocess.Popen(command, stdout=log, stderr=log, env=variables)

    def replace(self) -> None:
        """Launches the broker on an empty disk."""
        shutil.rmtree(self.data)
        self.launch()

    def is_ready(self) -> bool:
        self.check_alive()
        with suppress(OSError), urllib.request.urlopen(f"http://{self.http}/readyz", timeout=2):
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
