"""Several Highwater brokers on etcd and a shared directory, with the interface of one broker."""

import shutil
from collections import Counter
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import cached_property
from itertools import count
from pathlib import Path

from . import wire
from .brokers import START_SECONDS, Broker, BrokerFailed, Highwater
from .etcd import Etcd
from .expect import wait_until
from .stores import unused_port
from .tools import SPARE_PORTS

BROKERS = 3


class Cluster:
    """The id of a broker is its index in `members`. All processes end when `stack` closes."""

    def __init__(
        self, stack: ExitStack, work: Path, settings: Sequence[str], protocols: Sequence[str] = ()
    ) -> None:
        work.mkdir(parents=True, exist_ok=True)
        self.stack, self.work, self.protocols = stack, work, protocols
        self.suite_settings = list(settings)
        self.generations, self.kills = count(), count()
        self.allocated: list[Broker] = []
        self.configure((), [()] * BROKERS)
        self.addresses = self.bootstrap_addresses()
        self.address = self.addresses["PLAINTEXT"]

    @cached_property
    def etcd(self) -> Etcd:
        return Etcd(self.stack, self.work / "etcd", members=1)

    def bootstrap_addresses(self) -> dict[str, str]:
        return {
            protocol: ",".join(member.addresses[protocol] for member in self.members)
            for protocol in ("PLAINTEXT", *self.protocols)
        }

    def configure(self, common: Sequence[str], per_broker: Sequence[Sequence[str]]) -> None:
        """Sets up a new, empty cluster with one broker for each element of `per_broker`."""
        location = self.location()
        while len(self.allocated) < len(per_broker):
            self.allocated.append(self.allocate(len(self.allocated)))
        self.members = self.allocated[: len(per_broker)]
        for node, (member, own) in enumerate(zip(self.members, per_broker, strict=True)):
            # Of several values for one key, the last one counts.
            member.settings = [*self.suite_settings, *common, *own, *location, f"node.id={node}"]
        self.has_suite_settings = not (common or any(per_broker)) and len(per_broker) == BROKERS

    def location(self) -> list[str]:
        """The settings with which brokers find a new, empty cluster."""
        store = self.work / "store"
        shutil.rmtree(store, ignore_errors=True)
        store.mkdir()
        return [
            f"highwater.store={store.as_uri()}",
            f"highwater.etcd={self.etcd.urls[0]}",
            f"highwater.etcd.prefix=/cluster-{next(self.generations)}",
        ]

    def allocate(self, node: int) -> Broker:
        """A broker keeps its ports in all clusters that `start_afresh` creates."""
        work = self.work / f"broker-{node}"
        work.mkdir()
        member = self.create_member(node, work)
        ports = [int(address.rpartition(":")[2]) for address in member.reserved_addresses()]
        self.stack.callback(SPARE_PORTS.difference_update, ports)
        self.stack.callback(member.stop)
        return member

    def create_member(self, node: int, work: Path) -> Broker:
        return Highwater(work, (), unused_port(), self.protocols)

    def start(self) -> None:
        """Starts the brokers that are down."""
        self.start_brokers(range(len(self.members)))

    def start_brokers(self, nodes: Sequence[int]) -> None:
        self.launch([self.members[node] for node in nodes if node not in self.running()])
        self.controller()

    def launch(self, members: Sequence[Broker]) -> None:
        """The first one starts before the others, so it is the controller of a new cluster."""
        with ThreadPoolExecutor() as threads:
            for together in (members[:1], members[1:]):
                list(threads.map(start_on_empty_disk, together))

    def start_afresh(
        self, more: Sequence[str] = (), per_broker: Sequence[Sequence[str]] = ((),) * BROKERS
    ) -> None:
        """Replaces the cluster with an empty one, whose settings override those of the suite."""
        for member in self.running().values():
            member.kill()
        self.configure(more, per_broker)
        self.start()

    def start_as_wanted(self) -> None:
        if not self.has_suite_settings:
            self.start_afresh()

    def kill(self) -> None:
        """Kills the controller and another broker by turns, and waits for the failover."""
        victim = controller = self.controller()
        if next(self.kills) % 2:
            victim = self.members[(self.members.index(controller) + 1) % len(self.members)]
        victim.kill()
        self.controller()

    def stop(self) -> None:
        """Stops all brokers. The store and etcd stay."""
        for member in self.members:
            member.stop()

    def stop_broker(self, node: int) -> None:
        self.members[node].stop()
        if self.running():
            self.controller()

    def running(self) -> dict[int, Broker]:
        return {node: member for node, member in enumerate(self.members) if member.process}

    def controller(self) -> Broker:
        """Waits until the running brokers agree on it, and have leaders for all partitions."""

        def agreed() -> Broker | None:
            self.check_alive()
            running = self.running()
            named = {self.controller_named_by(member, running) for member in running.values()}
            if len(named) == 1 and (node := named.pop()) is not None:
                return running[node]
            return None

        what = f"the brokers in {self.work} have complete metadata"
        return wait_until(what, agreed, seconds=START_SECONDS, error=BrokerFailed)

    def controller_named_by(self, member: Broker, running: Mapping[int, Broker]) -> int | None:
        """None unless `member` lists exactly the running brokers, and they lead all partitions."""
        try:
            metadata = wire.metadata(member.address)
        except OSError:
            return None
        nodes = set(running)
        is_complete = set(metadata.brokers) == nodes >= {metadata.controller, *metadata.leaders()}
        return metadata.controller if is_complete else None

    def check_alive(self) -> None:
        """Clients would hide the crash of a broker, by using the others."""
        for member in self.running().values():
            if member.process and member.process.poll() is not None:
                member.process = None
                raise BrokerFailed(f"a broker exited by itself; see {member.work}/broker.log")

    def requests_since(self) -> Counter[tuple[str, int]]:
        self.check_alive()
        return sum((Counter(member.requests_since()) for member in self.allocated), Counter())

    def version(self) -> str:
        return str(self.members[0].version())


def start_on_empty_disk(member: Broker) -> None:
    shutil.rmtree(member.work / "data", ignore_errors=True)
    member.start()
