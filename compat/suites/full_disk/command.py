"""A topic fills the disk of a broker with default settings, and its operator follows the manual.

    compat/run full-disk

The broker has a tmpfs of 256 MiB, and the memory that the manual states for its default budget.
A producer, an exactly-once application, a consumer that commits each record, searches and
Prometheus use it throughout. The alert must fire, no commit may fail, no record may be read twice,
and the producers must go on without a restart.

Uses HIGHWATER_BIN, or else builds the release binary. Needs `unshare`, and installs Prometheus.
"""

import re
import subprocess
import tempfile
import urllib.request
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from harness.expect import Tasks, expect, passed, wait_until
from harness.memory_cap import DEFAULT_RESIDENT_BYTES, memory_cap, peak_resident_mib
from harness.script import end
from harness.stores import unused_port
from harness.tools import highwater_binary, run

from ..monitoring import Prometheus, start
from ..monitoring import install as install
from .workload import INVOICES, ORDERS, RUNAWAY, Workload

ALERT = "HighwaterDiskNearFloor"
# The volume exists only for the broker, and disappears with it.
MOUNT_AND_RUN = 'mount -t tmpfs -o size=256m none "$0" && exec "$@"'
ON_SMALL_VOLUME = ["unshare", "-rm", "sh", "-c", MOUNT_AND_RUN]
STEPS_WHILE_FULL = 50


@dataclass(frozen=True)
class Node:
    process: subprocess.Popen[bytes]
    address: str
    http: str
    gateway: str

    def command(self, *words: str) -> str:
        output: bytes = run([highwater_binary(), *words, "--broker", self.address]).stdout
        return output.decode()

    def readiness(self) -> str:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{self.http}/readyz", timeout=30) as response:
            body: bytes = response.read()
        return body.decode()


def main() -> None:
    install()
    with ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        node = start_node(stack, work)
        prometheus = Prometheus(stack, work, node.http)
        wait_until("Prometheus evaluates its rules", lambda: not prometheus.not_ready())
        for topic in ORDERS, INVOICES, RUNAWAY:
            node.command("topic", "create", topic)
        tasks = Tasks()
        stack.callback(tasks.close)
        workload = Workload(node.address, node.gateway, tasks)

        def wait(what: str, condition: Callable[[], bool]) -> None:
            # `are_done` raises the error of an application that has failed.
            wait_until(what, lambda: tasks.are_done() | condition(), describe=workload.done.copy)

        fill_disk(node, prometheus, workload, wait)
        free_space(node, prometheus, workload, wait)
        expect(node.process.poll() is None, "the broker has exited")
        passed(f"the broker was not restarted, and took {peak_resident_mib(node.process.pid)} MiB")


def start_node(stack: ExitStack, work: Path) -> Node:
    volume = work / "volume"
    volume.mkdir()
    gateway = f"127.0.0.1:{unused_port()}"
    cap = stack.enter_context(memory_cap(DEFAULT_RESIDENT_BYTES))
    options = ["--listen=127.0.0.1:0", "--http=127.0.0.1:0", f"--gateway={gateway}"]
    broker = [str(highwater_binary()), f"--data-dir={volume}/data", *options]
    process = start(stack, work, *cap, *ON_SMALL_VOLUME, str(volume), *broker)
    log = work / f"{cap[0]}.log"
    addresses = wait_until(
        "the broker has started",
        lambda: re.search(r"listening on (\S+), http on (\S+),", log.read_text()),
        describe=log.read_text,
    )
    return Node(process, addresses[1], addresses[2], gateway)


type Wait = Callable[[str, Callable[[], bool]], None]


def fill_disk(node: Node, prometheus: Prometheus, workload: Workload, wait: Wait) -> None:
    done = workload.done
    for application in workload.produce_orders, workload.write_invoices, workload.search:
        workload.tasks.start(application)
    wait("invoices are written", lambda: done[INVOICES] > 0)
    workload.tasks.start(workload.archive_slowly)
    workload.tasks.start(workload.run_away)
    wait("producers are refused", lambda: "producers are refused" in node.readiness())
    wait("the alert fires", lambda: is_firing(prometheus))
    passed(f"{ALERT} fires, and /readyz says: {node.readiness().splitlines()[-1]}")
    before = done.copy()
    wait("commits go on", lambda: (done - before)["commits"] >= STEPS_WHILE_FULL)
    wait("searches go on", lambda: (done - before)["searches"] >= STEPS_WHILE_FULL)
    expect(done["sent"] > done[ORDERS] + 1, "orders are accepted below the floor")
    passed("commits and searches go on while producers wait")


def free_space(node: Node, prometheus: Prometheus, workload: Workload, wait: Wait) -> None:
    """The commands are those of docs/operations/directories.md."""
    done = workload.done
    workload.stop_runaway.set()
    sizes = node.command("topic", "list", "--sizes")
    expect(sizes.splitlines()[1].startswith(RUNAWAY), f"the largest topic is not first:\n{sizes}")
    node.command("topic", "trim", RUNAWAY, "--before", "1s", "--execute")
    sent = done["sent"]
    wait("orders are acknowledged again", lambda: done[ORDERS] > sent + STEPS_WHILE_FULL)
    wait("the alert ends", lambda: ALERT not in prometheus.active_alerts())
    expect(node.readiness() == "ok\n", node.readiness())
    workload.stop_orders.set()
    wait("both producers have flushed", lambda: done["flushes"] == 2)
    wait("all orders have an invoice", lambda: done[INVOICES] >= done["sent"])
    workload.stop_readers.set()
    wait_until("the applications have stopped", workload.tasks.are_done)
    expect(not workload.errors, f"a producer has failed: {workload.errors[:3]}")
    invoices = workload.read_invoices()
    expect(invoices == list(range(done["sent"])), f"{done['sent']} orders have these: {invoices}")
    passed(f"after two commands, each of {len(invoices)} orders has one invoice")


def is_firing(prometheus: Prometheus) -> bool:
    return any(
        alert["labels"]["alertname"] == ALERT
        and alert["labels"]["topic"] == RUNAWAY
        and alert["state"] == "firing"
        for alert in prometheus.get("alerts")["alerts"]
    )


if __name__ == "__main__":
    end(main)
