"""Kubernetes' API server and its controllers for StatefulSets, on loopback and without nodes."""

import json
import secrets
import ssl
import subprocess
import urllib.request
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from harness.etcd import Etcd
from harness.expect import TIMEOUT_SECONDS, expect, wait_until
from harness.stores import install_from_conda, unused_port
from harness.tools import run


class ControlPlane:
    """Is killed when `stack` closes."""

    def __init__(self, stack: ExitStack, work: Path) -> None:
        work.mkdir()
        self.stack, self.work, self.kubeconfig = stack, work, work / "kubeconfig"
        port, self.token = unused_port(), secrets.token_hex()
        self.url = f"https://127.0.0.1:{port}"
        self.write_credentials()
        self.context = ssl.create_default_context(cafile=work / "tls.crt")
        server = self.start(
            "kube-apiserver",
            f"--etcd-servers={Etcd(stack, work / 'etcd', members=1).urls[0]}",
            *["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", f"--secure-port={port}"],
            *["--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.0.0.0/24"],
            *["--tls-cert-file=tls.crt", "--tls-private-key-file=tls.key"],
            *["--service-account-key-file=tls.key", "--service-account-signing-key-file=tls.key"],
            *[f"--service-account-issuer={self.url}", "--token-auth-file=tokens"],
        )
        wait_until("the API server is ready", lambda: self.is_ready(server))
        self.start(
            "kube-controller-manager",
            *[f"--kubeconfig={self.kubeconfig}", "--secure-port=0", "--leader-elect=false"],
            "--controllers=statefulset,disruption,serviceaccount",
        )

    def write_credentials(self) -> None:
        request = ["openssl", "req", "-x509", "-newkey=rsa:2048", "-nodes", "-subj=/CN=kubernetes"]
        request += ["-addext=subjectAltName=IP:127.0.0.1", "-keyout=tls.key", "-out=tls.crt"]
        run(request, cwd=self.work)
        (self.work / "tokens").write_text(f"{self.token},test,test,system:masters\n")
        cluster = {"server": self.url, "certificate-authority": "tls.crt"}
        config = {
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        self.kubeconfig.write_text(json.dumps(config))

    def start(self, name: str, *flags: str) -> subprocess.Popen[bytes]:
        command = [str(install_from_conda("kubernetes-server", "1.34.3", name)), *flags]
        with open(self.work / f"{name}.log", "wb") as log:
            process = subprocess.Popen(command, cwd=self.work, stdout=log, stderr=log)
        self.stack.enter_context(process)
        self.stack.callback(process.kill)
        return process

    def is_ready(self, server: subprocess.Popen[bytes]) -> bool:
        expect(server.poll() is None, f"the API server has exited; see {self.work}")
        with suppress(OSError):
            return bool(self.call("/api/v1/namespaces/default"))
        return False

    def call(self, path: str, patch: object = None) -> Any:
        """Returns the object at `path`, after applying the merge patch if there is one."""
        headers = {"Authorization": f"Bearer {self.token}"}
        request = urllib.request.Request(self.url + path, headers=headers)
        if patch:
            request.method, request.data = "PATCH", json.dumps(patch).encode()
            request.add_header("Content-Type", "application/merge-patch+json")
        with urllib.request.urlopen(request, timeout=TIMEOUT_SECONDS, context=self.context) as page:
            return json.load(page)
