"""Runs etcd and the brokers as the Compose file describes them."""

import json
import os
import re
import subprocess
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

from clustered.etcd import Etcd
from harness import tools
from tiered.expect import TIMEOUT_SECONDS, expect, passed, wait_until
from tiered.stores import install_from_conda, unused_port

from .container import Container, fail_over, only_ready

FILE = tools.ROOT / "docker/compose.cluster.yaml"
BROKERS = (1, 2, 3)
KAFKA_PORT, INTERNAL_PORT, HTTP_PORT = 9092, 19092, 9644


def run(work: Path) -> None:
    services = load_services()
    for name, service in services.items():
        is_private = all(port.get("host_ip") == "127.0.0.1" for port in service.get("ports", []))
        expect(is_private, f"{name} publishes a port beyond loopback")
    with ExitStack() as stack:
        (work / "volumes/store").mkdir(parents=True)
        etcd = {advertised_url(services["etcd"]): Etcd(stack, work / "etcd", members=1).urls[0]}
        brokers = [Broker(stack, work, f"broker-{n}", services, etcd) for n in BROKERS]
        health = {broker.container: broker.is_healthy for broker in brokers}

        def find_leader(running: list[Container]) -> Container:
            leader = only_ready(running, lambda it: it.get(HTTP_PORT, "/readyz") == 200)
            for container in running:
                wait_until("the health check passes", health[container])
            return leader

        servers = ",".join(f"127.0.0.1:{container.ports[KAFKA_PORT]}" for container in health)
        fail_over(list(health), servers, find_leader)
        healthy = sum(is_healthy() for is_healthy in health.values())
        expect(healthy == 1, f"{healthy} health checks pass with one broker left")
    passed("Compose: all brokers are healthy, one is ready, and records survive two failovers")


def load_services() -> Any:
    """Each published port is an unused one, so that a broker can listen on it directly."""
    program = install_from_conda("docker-compose", "5.5.1", "docker-compose")
    names = [f"{kind}_{number}_PORT" for kind in ("BROKER", "METRICS") for number in BROKERS]
    variables = os.environ | {name: str(unused_port()) for name in names}
    done = tools.run([program, "--file", FILE, "config", "--format=json"], env=variables)
    return json.loads(done.stdout)["services"]


def advertised_url(etcd: Any) -> str:
    flags: dict[str, str] = dict(flag.split("=") for flag in etcd["command"][1:])
    return flags["--advertise-client-urls"]


class Broker:
    def __init__(
        self, stack: ExitStack, work: Path, name: str, services: Any, etcd: dict[str, str]
    ) -> None:
        """`etcd` maps its URL in the file to the one on loopback."""
        service = services[name]
        ports = {port["target"]: int(port["published"]) for port in service["ports"]}
        ports[INTERNAL_PORT] = unused_port()
        variables: dict[str, str] = {
            key: re.sub(rf"(?:^|(?<=//))(?:{name})?:(\d+)", partial(on_loopback, ports), value)
            for key, value in service["environment"].items()
        }
        [volume] = service["volumes"]
        stores = {f"file://{volume['target']}": f"file://{work}/volumes/{volume['source']}"}
        variables["HIGHWATER_STORE"] = stores[variables["HIGHWATER_STORE"]]
        variables["HIGHWATER_ETCD"] = etcd[variables["HIGHWATER_ETCD"]]
        variables["KAFKA_LOG_DIRS"] = f"{work / name}{variables['KAFKA_LOG_DIRS']}"
        self.container = Container(stack, work / name, [], variables, ports)
        _, *check = service["healthcheck"]["test"]
        self.check = [word.replace(str(HTTP_PORT), str(ports[HTTP_PORT])) for word in check]

    def is_healthy(self) -> bool:
        done = subprocess.run(self.check, capture_output=True, timeout=TIMEOUT_SECONDS)
        return done.returncode == 0


def on_loopback(ports: dict[int, int], address: re.Match[str]) -> str:
    return f"127.0.0.1:{ports[int(address[1])]}"
