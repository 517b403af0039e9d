"""A broker of a cluster, with its own routes to etcd and to the store, and from its peers."""

import enum
from collections.abc import Sequence
from contextlib import ExitStack, closing
from pathlib import Path

from harness.etcd import Etcd
from harness.s3 import Bucket
from harness.stores import unused_port

from suites.tiering.proxy import Proxy

from .node import ClusterNode
from .relay import Relay

PREFIX = "cluster"
# A broker advertises the port on which it listens for peers, so its relay needs another address.
PEER_RELAY_HOST = "127.0.0.2"


class Routes(enum.Enum):
    """What lies between a broker and the other servers. Measurements avoid the relays: they are
    slow, and accept connections for a dead broker, whose peers then wait for its lease."""

    RELAYS = enum.auto()
    STORE_PROXY = enum.auto()
    DIRECT = enum.auto()


class Member(ClusterNode):
    def __init__(
        self,
        stack: ExitStack,
        work: Path,
        servers: tuple[Etcd, Bucket],
        settings: Sequence[str],
        routes: Routes = Routes.RELAYS,
    ) -> None:
        etcd, bucket = servers
        self.proxy = stack.enter_context(closing(Proxy(bucket.port, affected=f"/{PREFIX}/")))
        peer_port = unused_port()
        self.to_store = Relay(stack, self.proxy.port)
        self.to_etcd = [Relay(stack, port) for port in etcd.ports]
        self.from_peers = Relay(stack, peer_port, (PEER_RELAY_HOST, peer_port))
        relayed_etcd = [relay.port for relay in self.to_etcd]
        store_port, etcd_ports, peer_host = {
            Routes.RELAYS: (self.to_store.port, relayed_etcd, PEER_RELAY_HOST),
            Routes.STORE_PROXY: (self.proxy.port, etcd.ports, "127.0.0.1"),
            Routes.DIRECT: (bucket.port, etcd.ports, "127.0.0.1"),
        }[routes]
        settings = [
            "highwater.etcd=" + ",".join(f"http://127.0.0.1:{port}" for port in etcd_ports),
            f"highwater.cluster.listen=127.0.0.1:{peer_port}",
            f"highwater.cluster.advertised.host={peer_host}",
            *settings,
        ]
        super().__init__(work, bucket.url(PREFIX), store_port, settings)
        stack.callback(lambda: self.process and self.kill())
