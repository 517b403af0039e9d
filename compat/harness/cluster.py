"""Three Highwater brokers on etcd and a shared directory, with the interface of a single broker."""

import shutil
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

from clustered import wire
from clustered.etcd import Etcd
from tiered.stores import unused_port

from .brokers import START_SECONDS, BrokerFailed, Highwater
from .workers import until

BROKERS = 3


class Cluster:
    """The id of a broker is its index in `members`. All processes end when `stack` closes."""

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
            Highwater(work / f"broker-{n}", [*settings, f"node.id={n}"], unused_port(), protocols)
            for n in range(BROKERS)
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
        """Starts the brokers that are down, on empty disks."""
        for member in self.members:
            if member.process is None:
                shutil.rmtree(member.work / "data", ignore_errors=True)
                member.start()
        self.controller()

    def kill(self) -> None:
        """Kills the controller, which has the coordinators, and waits for its successor."""
        self.controller().kill()
        self.controller()

    def controller(self) -> Highwater:
        """Waits until the running brokers agree on one of them."""
        named: set[int | None] = set()

        def agree() -> bool:
            running = {n: member for n, member in enumerate(self.members) if member.process}
            named.clear()
            named.update(map(controller_named_by, running.values()))
            return len(named) == 1 and named <= running.keys()

        if not until(agree, START_SECONDS):
            raise BrokerFailed(f"the brokers name the controllers {named}; see {self.work}")
        return next(member for n, member in enumerate(self.members) if n in named)

    def requests_since(self) -> Counter[tuple[str, int]]:
        return sum((member.requests_since() for member in self.members), Counter())


def controller_named_by(member: Highwater) -> int | None:
    if member.process and member.process.poll() is not None:
        raise BrokerFailed(f"a broker exited by itself; see {member.work}/broker.log")
    with suppress(OSError):
        return wire.metadata(member.address).controller
    return None
