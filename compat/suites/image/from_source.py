"""Compiles Highwater inside the Dockerfile, as `docker build` does for a user."""

import shutil
import tempfile
from pathlib import Path

from harness.tools import ROOT

from .podman import BASE, BUILD, HOME, IMAGE, podman, run

RUST_IMAGE = "localhost/highwater-rust"
COMPILE_SECONDS = 3 * 3600

RUST_DOCKERFILE = f"""
FROM {BASE}
RUN apt-get update && apt-get install -y --no-install-recommends gcc libc6-dev
ENV CARGO_HOME=/usr/local/cargo
COPY toolchain /usr/local
COPY vendor /vendor
COPY config.toml /usr/local/cargo/
"""
CARGO_CONFIG = """
source.crates-io.replace-with = "vendor"
source.vendor.directory = "/vendor"
"""


def build(profile: str) -> Path:
    """Builds the default image, and returns a copy of its binary."""
    build_rust_image()
    arguments = [f"BUILD_IMAGE={RUST_IMAGE}", f"BASE_IMAGE={BASE}", f"PROFILE={profile}"]
    options = [f"--build-arg={argument}" for argument in arguments]
    run(*BUILD, *options, "-f", ROOT / "docker/Dockerfile", "-t", IMAGE, ROOT,
        timeout=COMPILE_SECONDS)
    container = podman("create", IMAGE)
    binary = HOME / "highwater"
    podman("cp", f"{container}:/usr/local/bin/highwater", binary)
    podman("rm", "--volumes", container)
    return binary


def build_rust_image() -> None:
    """Stands in for Rust's own image, with this machine's compiler. It needs no registry."""
    toolchain = Path(run("rustc", "--print", "sysroot"))
    with tempfile.TemporaryDirectory() as name:
        context = Path(name)
        for directory in ["bin", "lib"]:
            shutil.copytree(toolchain / directory, context / "toolchain" / directory)
        run("cargo", "vendor", "--locked", context / "vendor", cwd=ROOT, timeout=900)
        (context / "config.toml").write_text(CARGO_CONFIG)
        (context / "Dockerfile").write_text(RUST_DOCKERFILE)
        run(*BUILD, "-t", RUST_IMAGE, context, timeout=900)
