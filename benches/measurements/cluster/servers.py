"""The options of a case, and the servers that it starts."""

import random
import re
import tempfile
import urllib.request
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path
from threading import Event

from harness import stores, wire
from harness.etcd import Etcd
from harness.expect import TIMEOUT_SECONDS, expect, wait_until
from suites.cluster import postgres_pair
from suites.cluster.brokers import BrokerSet
from suites.cluster.member import PREFIX
from suites.cluster.node import ClusterNode
from suites.tiering.proxy import Fault, Proxy

# The logarithm of 2.5, divided by the 99th percentile of the normal distribution.
DELAY_SIGMA = 0.394
# The tests of a cluster run the background jobs more often than a broker does, on fewer shards.
DEFAULTS = [
    "log.cleaner.backoff.ms=15000",
    "log.retention.check.interval.ms=300000",
    "log.segment.delete.delay.ms=60000",
    "offsets.topic.num.partitions=50",
    "transaction.state.log.num.partitions=50",
]
RACKS = "a", "b", "c"
FIND_COORDINATOR = 10, 3
COORDINATOR_KEY_TYPES = {"__consumer_offsets": b"\0", "__transaction_state": b"\1"}

Row = tuple[str, ...]


@dataclass(frozen=True)
class Run:
    stack: ExitStack
    """Kills the servers when the case has ended."""
    work: Path
    put_ms: float
    lease_seconds: int
    is_short: bool
    broker_counts: Sequence[int]
    figures: Path

    def seconds(self, full: int) -> int:
        return min(full, 2) if self.is_short else full

    def new_directory(self, name: str) -> Path:
        directory = Path(tempfile.mkdtemp(prefix=f"{name}-", dir=self.work))
        directory.chmod(0o711)
        return directory


class StoreProxy(Proxy):
    """Delays the PUTs of one broker, and counts its requests by operation."""

    def __init__(self, store_port: int, put_ms: float) -> None:
        self.operations: Counter[str] = Counter()
        super().__init__(store_port)
        self.put_delay_seconds = lambda: put_ms / 1000 * random.lognormvariate(0, DELAY_SIGMA)

    def next_fault(self, method: str, path: str) -> tuple[Fault, Event]:
        with self.lock:
            self.operations["LIST" if "list-type=" in path else method] += 1
        return super().next_fault(method, path)


class Cluster(BrokerSet):
    """Brokers in three racks, with their own etcd and bucket, and with the coordinators' topics."""

    def __init__(self, run: Run, settings: Sequence[str] = (), count: int = 3) -> None:
        self.work = run.new_directory("cluster")
        minio = stores.install("minio")
        self.bucket = stores.start(run.stack, minio, self.work, self.work / "store.log")
        self.etcd = Etcd(run.stack, self.work / "etcd", members=3)
        self.proxies: dict[int, StoreProxy] = {}
        super().__init__({node: self.add(run, node, settings) for node in range(1, count + 1)})
        wait_until("the coordinators' topics exist", self.finds_coordinators)
        self.wait_until_settled()

    def add(self, run: Run, node: int, more: Sequence[str]) -> ClusterNode:
        proxy = run.stack.enter_context(closing(StoreProxy(self.bucket.port, run.put_ms)))
        self.proxies[node] = proxy
        settings = [
            *DEFAULTS,
            f"node.id={node}",
            f"broker.rack={RACKS[(node - 1) % len(RACKS)]}",
            f"highwater.etcd={','.join(self.etcd.urls)}",
            f"highwater.etcd.lease.ms={run.lease_seconds * 1000}",
            f"highwater.cluster.listen=127.0.0.1:{stores.unused_port()}",
            *more,
        ]
        work = self.work / f"broker-{node}"
        member = ClusterNode(work, self.bucket.url(PREFIX), proxy.port, settings)
        run.stack.callback(lambda: member.process and member.kill())
        return member

    def finds_coordinators(self) -> bool:
        for key_type in COORDINATOR_KEY_TYPES.values():
            request = wire.string("measured") + key_type
            wire.call(self.members[1].address, FIND_COORDINATOR, request, TIMEOUT_SECONDS)
        return COORDINATOR_KEY_TYPES.keys() <= {topic for topic, _ in self.metadata().partitions}

    def leaders(self, topic: str) -> dict[int, int]:
        """Returns the leader of each partition."""
        partitions = self.metadata().partitions.items()
        return {index: state.leader for (name, index), state in partitions if name == topic}

    def metrics(self, name: str) -> list[float]:
        """Returns each broker's value."""
        return [total(scrape(f"http://{member.http}"), name) for member in self.members.values()]

    def departures(self) -> int:
        """Returns how often a broker has left the cluster."""
        logs = (member.work / "broker.log" for member in self.members.values())
        return sum(log.read_text().count("leaving the cluster") for log in logs)


class PostgresCluster(Cluster):
    """Its WAL store is a primary with a synchronous standby."""

    def __init__(self, run: Run) -> None:
        postgres_pair.install()
        self.pair = postgres_pair.Pair(run.stack, run.new_directory("postgres"))
        super().__init__(run, self.pair.settings)

    def attached(self) -> int:
        return int(sum(self.metrics("highwater_wal_store_attached")))

    def wait_until_attached(self) -> None:
        wait_until("all brokers use PostgreSQL", lambda: self.attached() == len(self.members))

    def detachments(self) -> int:
        return int(sum(self.metrics("highwater_wal_store_detachments_total")))


def scrape(server: str) -> str:
    with urllib.request.urlopen(f"{server}/metrics", timeout=TIMEOUT_SECONDS) as page:
        return str(page.read().decode())


def total(metrics: str, pattern: str) -> float:
    """Returns the sum of the series whose name and labels match `pattern`."""
    values = re.findall(rf"^{pattern} (\S+)$", metrics, re.M)
    expect(values, f"there is no metric {pattern}")
    return sum(map(float, values))
