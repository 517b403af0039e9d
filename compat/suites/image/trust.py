"""Checks the images' CA certificates, and that they can use an object store over HTTPS."""

import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path

from harness.expect import expect
from harness.nginx import Nginx

from .podman import IMAGE, MINIMAL, MINIMAL_WITH_STORE, TIMEOUT_SECONDS, podman

SYSTEM_ROOTS = "/etc/ssl/certs/ca-certificates.crt"
PRIVATE_ROOT = "/mnt/ca.crt"


def public_roots() -> None:
    """Both flavours can verify the certificates of the public clouds."""
    for image in [IMAGE, MINIMAL]:
        container = podman("create", image).split()[-1]
        with tempfile.TemporaryDirectory() as work:
            podman("cp", f"{container}:{SYSTEM_ROOTS}", work)
            count = Path(work, "ca-certificates.crt").read_text().count("BEGIN CERTIFICATE")
        expect(count > 100, f"{image} has {count} CA certificates")
        podman("rm", "--volumes", container)


def https_store() -> None:
    """Both flavours pass `store check` on MinIO behind nginx, but only if they trust its CA.

    With that CA in place of the public roots, a pass shows that the binary reads their file.
    """
    with ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        nginx = Nginx(stack, work / "nginx")
        authority = nginx.authority.certificate
        authority.chmod(0o644)
        as_bundle = [f"--volume={authority}:{PRIVATE_ROOT}:ro"]
        as_bundle += [f"--env=AWS_CA_BUNDLE={PRIVATE_ROOT}"]
        as_system_roots = [f"--volume={authority}:{SYSTEM_ROOTS}:ro"]
        for image in [IMAGE, MINIMAL_WITH_STORE]:
            for options in as_bundle, as_system_roots:
                done = store_check(image, nginx, options)
                expect(done.returncode == 0, str(done))
            done = store_check(image, nginx, [])
            expect(done.returncode == 1 and "is not trusted" in done.stderr, str(done))


def store_check(image: str, nginx: Nginx, options: list[str]) -> subprocess.CompletedProcess[str]:
    variables = [
        f"--env={name}={value}"
        for name, value in nginx.store.variables.items()
        if name != "AWS_CA_BUNDLE"
    ]
    # The host's network is the suite's namespace, on whose loopback nginx listens.
    command = ["podman", "run", "--rm", "--network=host", "--http-proxy=false"]
    command += [*variables, *options, image, "store", "check", nginx.store.url("image")]
    return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
