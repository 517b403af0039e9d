"""Checks the chart's values, and runs brokers as its Deployment and Service describe them."""

import re
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

from clustered.etcd import Etcd, Relay
from tiered import stores
from tiered.expect import expect, passed, wait_until
from tiered.s3 import CREDENTIALS
from tiered.stores import unused_port

from . import helm
from .container import Container, fail_over, only_ready

SECRETS = {"credentials": CREDENTIALS}
# Values, and what the error must mention.
INVALID: list[tuple[dict[str, object], str]] = [
    ({"image": ""}, "set image"),
    ({"store": ""}, "set store"),
    ({"etcd": []}, "set etcd"),
    ({"store": "file:///data"}, "/store"),
    ({"etcd": ["etcd:2379"]}, "/etcd/0"),
    ({"replicaCount": 2}, "replicaCount"),
    ({"settings": {"log.dirs": "/tmp"}}, "remove log.dirs"),
    ({"settings": {"log.retention.bytes": 2**63 - 1}}, "log.retention.bytes"),
]


def run(work: Path) -> None:
    check_values()
    with ExitStack() as stack:
        (work / "bucket").mkdir()
        bucket = stores.start(stack, stores.install("minio"), work / "bucket", work / "store.log")
        values = helm.REQUIRED | {
            "store": bucket.url("chart"),
            "etcd": Etcd(stack, work / "chart-etcd", members=1).urls,
            "env": {
                "AWS_ENDPOINT_URL": f"http://127.0.0.1:{bucket.port}",
                "AWS_EC2_METADATA_DISABLED": True,
            },
            "envSecret": "credentials",
            "gateway": True,
            "settings": {"log.segment.bytes": 1 << 30, "offsets.topic.num.partitions": 1},
        }
        release = Release(stack, helm.render(values))
        pods = [release.start_pod(stack, work / f"pod-{n}") for n in range(release.replicas)]
        fail_over(pods, release.address, release.route_to_leader)
    passed("chart: all pods are live, one is ready, and records survive two failovers")


def check_values() -> None:
    for values in helm.REQUIRED, helm.REQUIRED | helm.OPTIONAL:
        helm.run(values, "lint", "--strict")
    for values, mention in INVALID:
        done = helm.attempt(helm.REQUIRED | values, "template")
        is_refused = done.returncode != 0 and mention in done.stderr
        expect(is_refused, f"{values} was not refused with '{mention}': {done.stderr}")
    passed("chart: it passes helm lint, and refuses missing and invalid values")


class Release:
    """Does the work of the kubelet and of the Service for the rendered manifests."""

    def __init__(self, stack: ExitStack, manifests: dict[str, Any]) -> None:
        deployment, service = manifests["Deployment"]["spec"], manifests["Service"]
        self.replicas: int = deployment["replicas"]
        self.pod = deployment["template"]["spec"]
        [self.container] = self.pod["containers"]
        self.ports = {port["name"]: port["containerPort"] for port in self.container["ports"]}
        labels = deployment["template"]["metadata"]["labels"]
        expect(service["spec"]["selector"].items() <= labels.items(), "the Service selects no pod")
        expect(self.pod["enableServiceLinks"] is False, "Service variables would become settings")
        targets = {it["port"]: self.ports[it["targetPort"]] for it in service["spec"]["ports"]}
        self.name, self.target = f"{service['metadata']['name']}.prod.svc:9092", targets[9092]
        self.relay = Relay(stack, target_port=0)
        self.address = f"127.0.0.1:{self.relay.port}"

    def start_pod(self, stack: ExitStack, work: Path) -> Container:
        ports = {port: unused_port() for port in self.ports.values()}
        [cache] = [mount["mountPath"] for mount in self.container["volumeMounts"]]
        arguments = " ".join(self.container["args"])
        expect(self.name in arguments, f"the brokers do not advertise {self.name}")

        def localize(text: str) -> str:
            text = text.replace(self.name, self.address).replace(f"={cache}", f"={work}{cache}")
            return re.sub(r"(?<=[=/]):(\d+)", lambda m: f"127.0.0.1:{ports[int(m[1])]}", text)

        variables = {variable["name"]: variable["value"] for variable in self.container["env"]}
        for source in self.container["envFrom"]:
            variables |= SECRETS[source["secretRef"]["name"]]
        return Container(stack, work, [*map(localize, self.container["args"])], variables, ports)

    def passes(self, probe: str, pod: Container) -> bool:
        request = self.container[probe]["httpGet"]
        return pod.get(self.ports[request["port"]], request["path"]) == 200

    def route_to_leader(self, pods: list[Container]) -> Container:
        for pod in pods:
            wait_until("the pod has started", partial(self.passes, "startupProbe", pod))
        leader = only_ready(pods, partial(self.passes, "readinessProbe"))
        expect(all(self.passes("livenessProbe", pod) for pod in pods), "a pod is not live")
        expect(leader.get(self.ports["http"], "/metrics") == 200, "the leader has no metrics")
        expect(leader.get(self.ports["gateway"], "/topics") == 200, "the leader has no gateway")
        self.relay.target_port = leader.ports[self.target]
        return leader
