"""Three members of etcd that require TLS, a client certificate and a password."""

import base64
import ssl
import urllib.error
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from harness import etcd
from harness.certificates import Authority
from harness.expect import Failed, expect

PROGRAMS: dict[str, Callable[[], Path]] = {
    "3.4": etcd.install,
    "3.6": partial(etcd.build, "3.6.17"),
}
PREFIX = "/secured"
USER = "broker"
PASSWORD = "secret"


class SecuredEtcd(etcd.Etcd):
    """`settings` log a broker in as a user who has rights only below the cluster's prefix."""

    def __init__(self, stack: ExitStack, work: Path, series: str) -> None:
        authority = Authority(work / "etcd-certificates")
        server = authority.issue("etcd")
        client = authority.issue("broker")
        context = ssl.create_default_context(cafile=authority.certificate)
        context.load_cert_chain(client)
        flags = [f"--cert-file={server}", f"--key-file={server}", "--client-cert-auth"]
        flags += [f"--trusted-ca-file={authority.certificate}", "--bcrypt-cost=4"]
        super().__init__(stack, work / "etcd", 3, (context, flags), PROGRAMS[series]())
        is_series = self.metric(rf'etcd_server_version{{server_version="{series}\..*"}}')
        expect(is_series, f"{self.commands[0][0]} is not etcd {series}")
        self.enable_authentication()
        self.expect_login_required()
        self.settings = [
            f"highwater.etcd={','.join(self.urls)}",
            f"highwater.etcd.prefix={PREFIX}",
            f"highwater.etcd.ca.file={authority.certificate}",
            f"highwater.etcd.certificate.file={client}",
            f"highwater.etcd.username={USER}",
            f"highwater.etcd.password={PASSWORD}",
        ]

    def enable_authentication(self) -> None:
        for name in "root", USER:
            options = {"no_password": False}
            self.call("auth/user/add", {"name": name, "password": PASSWORD, "options": options})
            self.call("auth/role/add", {"name": name})
            self.call("auth/user/grant", {"user": name, "role": name})
        # "0" is the character after "/".
        keys = {"key": encoded(f"{PREFIX}/"), "range_end": encoded(f"{PREFIX}0")}
        self.call("auth/role/grant", {"name": USER, "perm": {"permType": "READWRITE", **keys}})
        self.call("auth/enable", {})

    def expect_login_required(self) -> None:
        try:
            self.call("kv/range", {"key": encoded(f"{PREFIX}/state")})
        except urllib.error.HTTPError as refusal:
            reason = refusal.read().decode()
            is_denied = "permission denied" in reason or "user name is empty" in reason
            expect(is_denied, f"etcd refused for another reason: {reason}")
        else:
            raise Failed("etcd allows reads without a login")


def encoded(key: str) -> str:
    return base64.b64encode(key.encode()).decode()
