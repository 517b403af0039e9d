"""Runs etcd and the brokers as the Compose file describes them."""

import json
import os
import re
import subprocess
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

from harness import tools
from harness.etcd import Etcd
from harness.expect import TIMEOUT_SECONDS, expect, passed, wait_until
from harness.stores import compose_program, unused_port

from .container import Container, fail_over

FILE = tools.ROOT / "docker/compose.cluster.yaml"
BROKERS = (1, 2, 3)
INTERNAL_PORT, HTTP_PORT = 19092, 9644


def run(work: Path) -> None:
    services = load_services()
    for name, service in services.items():
        is_private = all(port.get("host_ip") == "127.0.0.1" for port in service.get("ports", []))
        expect(is_private, f"{name} publishes a port beyond loopback")
    with ExitStack() as stack:
        (work / "volumes/store").mkdir(parents=True)
        etcd = {advertised_url(services["etcd"]): Etcd(stack, work / "etcd", members=1).urls[0]}
        brokers = {n: Broker(stack, work, f"broker-{n}", services, etcd) for n in BROKERS}
        for broker in brokers.values():
            wait_until("the broker is healthy and ready", broker.is_ready)
        containers = {node: broker.container for node, broker in brokers.items()}
        fail_over(containers, ",".join(it.address for it in containers.values()))
        healthy = sum(broker.is_healthy() for broker in brokers.values())
        expect(healthy == 1, f"{healthy} health checks pass with one broker left")
    passed("Compose: all brokers are healthy and ready, and records survive two failovers")


def load_services() -> Any:
    """Each published port is an unused one, so that a broker can listen on it directly."""
    program = compose_program()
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
        self.image_variables = {"HIGHWATER_ADDRESS_FILE": str(work / name / "address")}
        self.container = Container(stack, work / name, [], variables | self.image_variables, ports)
        self.check = work / name / "highwater-health"
        self.check.symlink_to(tools.highwater_binary())

    def is_ready(self) -> bool:
        return self.container.get(HTTP_PORT, "/readyz") == 200 and self.is_healthy()

    def is_healthy(self) -> bool:
        """Runs the health check of the image."""
        done = subprocess.run(
            [self.check], env=self.image_variables, capture_output=True, timeout=TIMEOUT_SECONDS
        )
        return done.returncode == 0


def on_loopback(ports: dict[int, int], address: re.Match[str]) -> str:
    return f"127.0.0.1:{ports[int(address[1])]}"
