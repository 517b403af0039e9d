"""What a cluster must survive on each kind of server."""

import time
from contextlib import ExitStack
from pathlib import Path

from harness import azurite
from harness.etcd import Etcd
from harness.expect import passed, wait_until
from harness.nginx import Nginx, Outage
from harness.stores import Store

from suites.cluster.brokers import IDS

from .deployment import Deployment
from .secured_etcd import SecuredEtcd

OUTAGE_SECONDS = 4


def on_etcd(series: str, stack: ExitStack, work: Path) -> None:
    etcd = SecuredEtcd(stack, work, series)
    deployment = Deployment(stack, work, Nginx(stack, work / "nginx").store, etcd.settings)
    kill_controller(deployment)
    # A broker tries the endpoints in turn, so the position of the missing member matters.
    for member, node in enumerate(IDS):
        with etcd.member_down(member):
            deployment.write()
            deployment.brokers.members[node].terminate()
            deployment.brokers.members[node].launch()
            deployment.brokers.wait_until_settled()
            count = deployment.verify(node)
        passed(f"broker {node} restarts while etcd member {member} is down: {count} records")
    deployment.stop()


def behind_nginx(stack: ExitStack, work: Path) -> None:
    nginx = Nginx(stack, work / "nginx")
    deployment = deploy_on_plain_etcd(stack, work, nginx.store)
    kill_controller(deployment)
    for outage in Outage:
        kill_during_outage(deployment, nginx, outage)
    deployment.stop()


def on_azurite(stack: ExitStack, work: Path) -> None:
    deployment = deploy_on_plain_etcd(stack, work, azurite.start(stack, work / "azurite"))
    kill_controller(deployment)
    deployment.stop()


def deploy_on_plain_etcd(stack: ExitStack, work: Path, store: Store) -> Deployment:
    etcd = Etcd(stack, work / "etcd", members=1)
    return Deployment(stack, work, store, [f"highwater.etcd={etcd.urls[0]}"])


def kill_controller(deployment: Deployment) -> None:
    node = deployment.brokers.metadata().controller
    deployment.prepare_takeover(node)
    deployment.brokers.members[node].kill()
    count = deployment.finish_takeover(node)
    passed(f"store check, and a takeover after kill -9 of the controller: {count} records")


def kill_during_outage(deployment: Deployment, nginx: Nginx, outage: Outage) -> None:
    brokers = deployment.brokers
    node = brokers.others(brokers.metadata().controller)[0]
    deployment.prepare_takeover(node)
    with nginx.outage(outage):
        brokers.members[node].kill()
        wait_until("nginx has failed a request of the takeover", lambda: has_hit_takeover(nginx))
        # This is the length of the fault, not a wait for a result.
        time.sleep(OUTAGE_SECONDS)
    failed = len(nginx.refused())
    count = deployment.finish_takeover(node)
    passed(f"a takeover while nginx responds {outage.value} ({failed} times): {count} records")


def has_hit_takeover(nginx: Nginx) -> bool:
    """A takeover first writes an entry of the metadata, and then reads the write-ahead log."""
    return any("/meta/" in request or "/wal/" in request for request in nginx.refused())
