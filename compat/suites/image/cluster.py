"""Runs docker/compose.cluster.yaml through the loss of a broker and a full restart.

cluster.override.yaml changes only the inputs of the builds, so that they need neither an image
registry nor a compiler. The containers' network namespace has no route to a package mirror, so
`up --build` relies on the layers that podman has cached from the suite's image and from `install`.
"""

import json
import os
import subprocess
import urllib.request
from contextlib import suppress
from pathlib import Path

from harness import wire
from harness.expect import Failed, expect, passed, wait_until
from harness.stores import compose_program
from harness.tools import ROOT, highwater_binary

from .podman import (
    BASE,
    BUILD,
    IMAGE,
    TIMEOUT_SECONDS,
    podman,
    prebuilt_context,
    run,
    run_with_health_checks,
)

FILE = ROOT / "docker/compose.cluster.yaml"
OVERRIDE = Path(__file__).resolve().with_name("cluster.override.yaml")
PROJECT = "highwater-cluster"
BROKER_SERVICES = ["broker-1", "broker-2", "broker-3"]
# The addresses that docs/operations/cluster.md gives.
BROKERS = {1: "127.0.0.1:9092", 2: "127.0.0.1:9093", 3: "127.0.0.1:9094"}
INTERNAL_ADDRESSES = [f"{service}:19092" for service in BROKER_SERVICES]
HTTP_PORTS = [9644, 9645, 9646]
BUILD_SECONDS = 900

TOPIC = "orders"
PARTITIONS = 6
RECORDS_PER_PARTITION = 100
RECORD_FORMAT = r"--format=%p %o %s\n"
HOST_BOOTSTRAP = f"--broker={','.join(BROKERS.values())}"


def install() -> None:
    """Installs Compose, and caches the layers of etcd's image."""
    compose_program()
    run(*BUILD, f"--build-arg=BASE_IMAGE={BASE}", "--tag=localhost/highwater-etcd",
        ROOT / "docker/etcd", timeout=BUILD_SECONDS)


def check() -> None:
    with prebuilt_context(Path(highwater_binary())) as context:
        os.environ.update(PREBUILT_CONTEXT=str(context), BASE_IMAGE=BASE)
        try:
            records = create_cluster()
            replace_controller(records)
            restart_cluster(records)
            stop()
        except (Failed, subprocess.SubprocessError, OSError) as error:
            raise Failed(f"{error}\n{compose('logs', '--tail=40')}") from error


def create_cluster() -> Records:
    """Runs the two commands of the manual, and passes records through every broker."""
    start("--build")
    records = Records()
    topics = run(highwater_binary(), "topic", "list", HOST_BOOTSTRAP)
    expect(TOPIC in topics.split(), f"`topic list` omits {TOPIC}:\n{topics}")
    expect_all_lead(BROKERS)
    records.produce("first")
    records.expect_on_host()
    records.expect_in_network()
    passed("the cluster starts, and records pass through all brokers")
    return records


def replace_controller(records: Records) -> None:
    """The controller loses its container and its cache, and then rejoins."""
    node = wire.metadata(BROKERS[1]).controller
    survivors = {other: address for other, address in BROKERS.items() if other != node}
    volumes = set(podman("volume", "ls", "--quiet").split())
    records.produce("before-kill")
    compose("kill", f"broker-{node}")
    compose("rm", "--force", "--volumes", f"broker-{node}")
    removed = volumes - set(podman("volume", "ls", "--quiet").split())
    expect(len(removed) == 1, f"expected to remove only the cache, but removed {removed}")
    expect_all_lead(survivors)
    records.expect_on_host()
    records.produce("after-kill")

    running = set(podman("ps", "--quiet").split())
    # On podman 4.3, a plain `up` also replaces the containers that are running.
    start("--no-recreate")
    expect(running < set(podman("ps", "--quiet").split()), "`up` has replaced running containers")
    expect_all_lead(BROKERS)
    records.produce("after-rejoin")
    records.expect_on_host()
    records.expect_in_network()
    passed("records survive the loss of the controller's container, and a new one rejoins")


def restart_cluster(records: Records) -> None:
    """Only the named volumes carry over: new containers get new anonymous ones."""
    stop()
    start()
    expect_all_lead(BROKERS)
    records.expect_on_host()
    records.produce("after-restart")
    records.expect_in_network()
    passed("records survive `down` and `up`")


def start(*options: str) -> None:
    run_with_health_checks(*compose_command(), "up", *options, "--wait", timeout=BUILD_SECONDS)
    # `--wait` also accepts a running container that has no health check.
    for service in BROKER_SERVICES:
        health = inspect(service, "{{.State.Health.Status}}")
        expect(health == "healthy", f"the health of {service} is {health!r}")
    for port in HTTP_PORTS:
        # Any status but success raises an OSError.
        urllib.request.urlopen(f"http://127.0.0.1:{port}/readyz", timeout=TIMEOUT_SECONDS).close()
    wait_until("each broker lists all three",
               lambda: all(wire.metadata(address).brokers == BROKERS
                           for address in BROKERS.values()))


def stop() -> None:
    """The restart policy would hide a crash, and `down` an unclean shutdown."""
    compose("stop")
    for service in [*BROKER_SERVICES, "etcd"]:
        state = inspect(service, "{{.RestartCount}} restarts, exit code {{.State.ExitCode}}")
        expect(state == "0 restarts, exit code 0", f"{service}: {state}")
    compose("down")


def expect_all_lead(brokers: dict[int, str]) -> None:
    """Waits until each of `brokers` reports that they, and no others, lead the topic."""

    def reports_them(address: str) -> bool:
        with suppress(OSError):
            metadata = wire.metadata(address)
            leaders = {leadership.leader for (topic, _), leadership in metadata.partitions.items()
                       if topic == TOPIC}
            return metadata.brokers == brokers and leaders == set(brokers)
        return False

    wait_until(f"brokers {list(brokers)} lead the partitions",
               lambda: all(map(reports_them, brokers.values())))


class Records:
    """Creates the topic, and compares what clients consume with what was acknowledged."""

    def __init__(self) -> None:
        run(highwater_binary(), "topic", "create", TOPIC, f"--partitions={PARTITIONS}",
            HOST_BOOTSTRAP)
        self.values: list[str] = []

    def produce(self, label: str) -> None:
        """Appends the same values to every partition, from the host."""
        values = [f"{label}-{number}" for number in range(RECORDS_PER_PARTITION)]
        lines = [json.dumps({"partition": partition, "value": value}) + "\n"
                 for value in values for partition in range(PARTITIONS)]
        done = subprocess.run([highwater_binary(), "produce", TOPIC, "--json", HOST_BOOTSTRAP],
                              input="".join(lines), text=True, capture_output=True,
                              timeout=TIMEOUT_SECONDS)
        expect(done.returncode == 0, f"cannot produce the records {label}: {done.stderr}")
        self.values += values

    def expect_on_host(self) -> None:
        self.expect_from(highwater_binary(), "consume", TOPIC, RECORD_FORMAT, HOST_BOOTSTRAP)

    def expect_in_network(self) -> None:
        """Another container bootstraps from each broker. It cannot reach the published ports."""
        for address in INTERNAL_ADDRESSES:
            self.expect_from("podman", "run", "--rm", f"--network={PROJECT}_default", IMAGE,
                             "consume", TOPIC, RECORD_FORMAT, f"--broker={address}")

    def expect_from(self, *consumer: str | Path) -> None:
        expected = [f"{partition} {offset} {value}" for partition in range(PARTITIONS)
                    for offset, value in enumerate(self.values)]
        consumed = run(*consumer).splitlines()
        differing = sorted(set(consumed) ^ set(expected))
        expect(sorted(consumed) == sorted(expected),
               f"{consumer} printed {len(consumed)} lines for {len(expected)} records; "
               f"the first that are missing or unexpected: {differing[:10]}")


def compose(*arguments: str) -> str:
    return run(*compose_command(), *arguments)


def compose_command() -> list[str | Path]:
    return [compose_program(), "--file", FILE, "--file", OVERRIDE]


def inspect(service: str, template: str) -> str:
    return podman("inspect", "--format", template, f"{PROJECT}-{service}-1")
