"""Runs Helm on the chart."""

import json
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml  # type: ignore[import-untyped]
from harness.expect import TIMEOUT_SECONDS, expect
from harness.stores import install_from_conda
from harness.tools import ROOT

CHART = ROOT / "packaging/charts/highwater"
REQUIRED: dict[str, object] = {
    "image": "highwater:1",
    "store": "s3://bucket/prod",
    "etcd": ["http://127.0.0.1:2379"],
}
# Takes the other branch of each condition in the templates.
OPTIONAL: dict[str, object] = {
    "advertisedHost": "kafka-{id}.example.com",
    "cache": {"storageClassName": "fast"},
    "env": {"AWS_REGION": "eu-central-1", "AWS_ALLOW_HTTP": True},
    "envSecret": "credentials",
    "filesSecret": "certificates",
    "gateway": True,
    "imagePullSecrets": [{"name": "registry"}],
    "keepLeader": True,
    "nodeSelector": {"disk": "ssd"},
    "podAnnotations": {"team": "events"},
    "podLabels": {"team": "events"},
    "rackLabel": "topology.kubernetes.io/zone",
    "serviceAccountName": "default",
    "settings": {"num.partitions": 6},
    "tolerations": [{"key": "dedicated", "operator": "Exists"}],
}


def install() -> Path:
    return install_from_conda("kubernetes-helm", "4.2.0", "helm")


def attempt(values: Mapping[str, object], *arguments: str) -> subprocess.CompletedProcess[str]:
    program = install()
    command = [str(program), *arguments, str(CHART), "--values=-"]
    return subprocess.run(
        command, input=json.dumps(values), capture_output=True, text=True, timeout=TIMEOUT_SECONDS
    )


def run(values: Mapping[str, object], *arguments: str) -> str:
    done = attempt(values, *arguments)
    expect(done.returncode == 0, f"helm {arguments[0]} failed:\n{done.stdout}{done.stderr}")
    return done.stdout


def render(values: Mapping[str, object]) -> dict[str, Any]:
    """Returns the manifests by `KIND/NAME`."""
    text = run(values, "template", "events", "--namespace=prod")
    return {f"{it['kind']}/{it['metadata']['name']}": it for it in yaml.safe_load_all(text)}
