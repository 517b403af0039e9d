"""Three Highwater brokers on etcd and a shared directory, with the interface of a single broker."""

import shutil
import urllib.request
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

from clustered.etcd import Etcd
from tiered.stores import unused_port

from .brokers import START_SECONDS, BrokerFailed, Highwater
from .workers import until

BROKERS = 3


class Member(Highwater):
    def answers(self) -> bool:
        """A standby has started too, although its Kafka ports are closed."""
        return self.passes("healthz")

    def is_leader(self) -> bool:
        if self.process and self.process.poll() is not None:
            raise BrokerFailed(f"a broker exited by itself; see {self.work}/broker.log")
        return self.process is not None and self.passes("readyz")

    def passes(self, probe: str) -> bool:
        with suppress(OSError), urllib.request.urlopen(f"http://{self.http}/{probe}", timeout=5):
            return True
        return False


class Cluster:
    """Each broker has its own addresses. All processes end when `stack` closes."""

    def __init__(
        self, stack: ExitStack, work: Path, settings: Sequence[str], protocols: Sequence[str] = ()
    ) -> None:
        self.work = work
        store = work / "store"
        store.mkdir(parents=True)
        etcd = Etcd(stack, work / "etcd", members=1)
        settings = [*settings, f"highwater.store={store.as_uri()}"]
        settings.append(f"highwater.etcd={etcd.urls[0]}")
        self.members = [
            Member(work / f"broker-{number}", settings, unused_port(), protocols)
            for number in range(BROKERS)
        ]
        for member in self.members:
            member.work.mkdir()
            stack.callback(member.stop)
        self.addresses = {
            protocol: ",".join(member.addresses[protocol] for member in self.members)
            for protocol in ("PLAINTEXT", *protocols)
        }
        self.address = self.addresses["PLAINTEXT"]

    def start(self) -> None:
        """Starts the brokers that are down, on empty disks, and waits for a leader."""
        for member in self.members:
            if member.process is None:
                shutil.rmtree(member.work / "data", ignore_errors=True)
                member.start()
        self.leader()

    def kill(self) -> None:
        """Kills the leader with SIGKILL, and waits until a standby has taken over."""
        self.leader().kill()
        self.leader()

    def leader(self) -> Member:
        leaders: list[Member] = []

        def find_leader() -> bool:
            leaders.extend(filter(Member.is_leader, self.members))
            return bool(leaders)

        if not until(find_leader, START_SECONDS):
            raise BrokerFailed(f"no broker became the leader; see {self.work}")
        return leaders[0]

    def requests_since(self) -> Counter[tuple[str, int]]:
        return sum((member.requests_since() for member in self.members), Counter())
