"""Installs and starts the S3 servers."""

import os
import shutil
import sys
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from .expect import expect, wait_until
from .s3 import ACCESS_KEY, SECRET_KEY, Bucket
from .servers import launch
from .tools import BUILT, free_port, run, spare_port

# The conda-forge package of each store, its version and its program.
PACKAGES = {
    "minio": ("minio-server", "2025.01.20.14.49.07", "minio"),
    "seaweedfs": ("seaweedfs", "4.18", "weed"),
}
DEFAULT = "minio"
MINIO_VARIABLES = {
    "MINIO_ROOT_USER": ACCESS_KEY,
    "MINIO_ROOT_PASSWORD": SECRET_KEY,
    "MINIO_UPDATE": "off",
    "MINIO_BROWSER": "off",
    "MINIO_CALLHOME_ENABLE": "off",
}


@dataclass(frozen=True)
class Store:
    """What a broker needs to use a store: the endpoint and static credentials are variables."""

    root: str
    port: int
    variables: Mapping[str, str]

    def url(self, prefix: str) -> str:
        return f"{self.root}/{prefix}"


def install(store: str) -> Path:
    """Returns the program."""
    return install_from_conda(*PACKAGES[store])


def compose_program() -> Path:
    return install_from_conda("docker-compose", "5.5.1", "docker-compose")


def install_from_conda(package: str, version: str, name: str) -> Path:
    """Returns the program `name` of a conda-forge package."""
    prefix = BUILT / f"{package}-{version}"
    program = prefix / "bin" / name
    if not program.exists():
        if not shutil.which("micromamba"):
            sys.exit(f"micromamba is missing: install it, or put {package} at {program}")
        channel = ["--override-channels", "--channel", "conda-forge"]
        run(["micromamba", "create", "--yes", "--prefix", prefix, *channel, f"{package}={version}"])
    return program


def unused_port() -> int:
    """Returns a port that stays reserved while its server is down."""
    port: int = spare_port(free_port())
    return port


def start(stack: ExitStack, program: Path, data: Path, log: Path) -> Bucket:
    """Returns an empty bucket in a server that is killed when `stack` closes."""
    bucket = Bucket(unused_port())
    arguments = minio_arguments if program.name == "minio" else seaweedfs_arguments
    command = [str(program), *arguments(bucket.port)]
    endpoint = {"AWS_ENDPOINT_URL": f"http://127.0.0.1:{bucket.port}"}
    variables = os.environ | MINIO_VARIABLES | endpoint
    process = launch(stack, command, data, log, variables)

    def accepts(method: str, key: str = "", body: bytes = b"") -> bool:
        expect(process.poll() is None, f"the store has exited; see {log}")
        try:
            bucket.request(method, key, body=body)
        except OSError:
            return False
        return True

    wait_until("the bucket exists", lambda: accepts("HEAD") or accepts("PUT"))
    # SeaweedFS serves buckets before it has a volume, and keeps small objects without one.
    wait_until("the store accepts objects", lambda: accepts("PUT", "ready", bytes(1 << 20)))
    bucket.request("DELETE", "ready")
    return bucket


def minio_arguments(port: int) -> list[str]:
    return ["server", "--quiet", f"--address=127.0.0.1:{port}", "--certs-dir=certs", "objects"]


def seaweedfs_arguments(port: int) -> list[str]:
    listeners = ["master.port", "volume.port", "filer.port"]
    listeners += [f"{name}.grpc" for name in [*listeners, "s3.port"]]
    return [
        *["server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"],
        *["-master.volumeSizeLimitMB=1024", "-volume.max=256", "-filer"],
        *["-s3", f"-s3.port={port}", "-s3.port.iceberg=0"],
        *[f"-{name}={unused_port()}" for name in listeners],
    ]
