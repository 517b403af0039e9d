"""Installs and upgrades the chart with Kubernetes' own controllers.

No container runs. The test marks one pod as Ready, as its kubelet would for the leader.
"""

from contextlib import ExitStack
from pathlib import Path

from tiered.expect import expect, passed, wait_until

from . import helm
from .control_plane import ControlPlane

NAMESPACE = "/api/v1/namespaces/default"
DEPLOYMENT = "/apis/apps/v1/namespaces/default/deployments/highwater"
RESTRICTED = {"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}}


def run(work: Path) -> None:
    with ExitStack() as stack:
        cluster = ControlPlane(stack, work / "kubernetes")
        cluster.call(NAMESPACE, RESTRICTED)
        upgrade(cluster, {"image": "v1"}, ["v1"] * 3)
        elect(cluster)
        passed("rollouts: the pods meet the restricted Pod Security Standard")

        upgrade(cluster, {"image": "v2"}, ["v2"] * 3)
        leader = elect(cluster)
        passed("rollouts: an upgrade replaces all pods, although no new one is Ready")

        for image in "broken", "v3":
            values = helm.OPTIONAL | {"image": image, "keepLeader": True}
            upgrade(cluster, values, ["v2", *[image] * 3])
            expect(leader in images(cluster), "the leader was replaced despite keepLeader")
        standbys = images(cluster).keys() - {leader}
        upgrade(cluster, values | {"keepLeader": False}, ["v3"] * 3)
        expect(images(cluster).keys() == standbys, "the second step replaced the standbys")
        passed("rollouts: keepLeader replaces the standbys first, and then only the leader")


def upgrade(cluster: ControlPlane, values: dict[str, object], expected: list[str]) -> None:
    """Waits until the pods have the `expected` images, and the controller has seen them."""
    arguments = ["upgrade", "--install", f"--kubeconfig={cluster.kubeconfig}", "highwater"]
    helm.run(helm.REQUIRED | values, *arguments)

    def state() -> tuple[list[str], int, bool]:
        deployment = cluster.call(DEPLOYMENT)
        status = deployment["status"]
        is_current = status.get("observedGeneration") == deployment["metadata"]["generation"]
        return sorted(images(cluster).values()), status.get("replicas", 0), is_current

    goal = sorted(expected), len(expected), True
    wait_until(f"the pods have the images {expected}", lambda: state() == goal, state)


def elect(cluster: ControlPlane) -> str:
    leader, *standbys = images(cluster)
    for pod in leader, *standbys:
        ready = {"type": "Ready", "status": str(pod == leader)}
        status = {"phase": "Running", "conditions": [ready]}
        cluster.call(f"{NAMESPACE}/pods/{pod}/status", {"status": status})
    wait_until("a pod is Ready", lambda: cluster.call(DEPLOYMENT)["status"].get("readyReplicas"))
    return leader


def images(cluster: ControlPlane) -> dict[str, str]:
    """Returns the image of each pod."""
    pods = cluster.call(f"{NAMESPACE}/pods")["items"]
    return {pod["metadata"]["name"]: pod["spec"]["containers"][0]["image"] for pod in pods}
