"""A podman with its own storage and configuration, and the images built in it."""

import contextlib
import json
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from harness.expect import expect, wait_until
from harness.tools import BUILT, ROOT, TARGET, highwater_binary

HOME = BUILT / "image"
RUN_ROOT = Path("/run/highwater-compat-image")
BASE = "localhost/highwater-base"
# Testcontainers for Python and Node compare the tag with Confluent's versions.
IMAGE = "localhost/highwater:8.0.0"
OLD_TAG = "localhost/highwater:0.1.0"
MINIMAL = "localhost/highwater:minimal"
# The small binary in MINIMAL has no clients for object stores. This image has the default binary.
MINIMAL_WITH_STORE = "localhost/highwater:minimal-with-store"
TIMEOUT_SECONDS = 180
# The OCI format has no health check.
BUILD = ["podman", "build", "--format", "docker", "--isolation", "chroot", "--pull=never"]

# These need neither systemd nor the right to raise resource limits.
CONTAINERS_CONF = f"""
[containers]
default_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]
log_driver = "k8s-file"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "runc"
tmp_dir = "{RUN_ROOT}/libpod"
[network]
network_backend = "netavark"
network_config_dir = "{HOME}/networks"
"""
STORAGE_CONF = f"""
[storage]
driver = "{os.environ.get("STORAGE_DRIVER", "overlay")}"
graphroot = "{HOME}/storage"
runroot = "{RUN_ROOT}/storage"
"""


def run(*command: str | Path, cwd: Path | None = None, timeout: int = TIMEOUT_SECONDS) -> str:
    """Returns standard output and standard error, and fails unless the exit code is 0."""
    done = subprocess.run(command, cwd=cwd, timeout=timeout, text=True, stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    expect(done.returncode == 0, f"{command} exited with {done.returncode}:\n{done.stdout}")
    return done.stdout.strip()


def podman(*arguments: str | Path) -> str:
    return run("podman", *arguments)


def run_with_health_checks(*command: str | Path, timeout: int = TIMEOUT_SECONDS) -> None:
    """Runs a command that waits for health checks. Without systemd, podman schedules none."""
    deadline = time.monotonic() + timeout
    # A pipe would block the command once it is full.
    with tempfile.TemporaryFile("w+") as log:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        while process.poll() is None and time.monotonic() < deadline:
            pin_bridge_addresses()
            for container in podman("ps", "--quiet").split():
                subprocess.run(["podman", "healthcheck", "run", container], capture_output=True)
            time.sleep(0.5)
        code = process.poll()
        process.kill()
        process.wait()
        log.seek(0)
        outcome = f"timed out after {timeout} s" if code is None else f"exited with {code}"
        expect(code == 0, f"{command} {outcome}:\n{log.read()}")


def pin_bridge_addresses() -> None:
    """Works around netavark 1.4, which lets a bridge take the lowest MAC address of its ports.

    A new container can thus change the gateway's address, and the running ones then cannot resolve
    names until their ARP entries expire. The kernel keeps an address that was set explicitly.
    """
    for bridge in json.loads(run("ip", "-json", "link", "show", "up", "type", "bridge")):
        if bridge.get("operstate") == "UP":
            # This fails if podman has removed the bridge meanwhile.
            subprocess.run(["ip", "link", "set", bridge["ifname"], "address", bridge["address"]],
                           capture_output=True)


def configure() -> None:
    HOME.mkdir(parents=True, exist_ok=True)
    RUN_ROOT.mkdir(exist_ok=True)
    os.environ["DISABLE_HC_SYSTEMD"] = "true"
    files = {"CONTAINERS_CONF": CONTAINERS_CONF, "CONTAINERS_STORAGE_CONF": STORAGE_CONF}
    for variable, text in files.items():
        (HOME / variable.lower()).write_text(text)
        os.environ[variable] = str(HOME / variable.lower())


def build_base() -> None:
    """Makes a Debian base image without an image registry."""
    if podman("images", "--quiet", BASE):
        return
    with tempfile.TemporaryDirectory() as work:
        root, archive = Path(work, "root"), Path(work, "root.tar")
        run("debootstrap", "--variant=minbase", "bookworm", root, timeout=900)
        unneeded = ["var/cache/apt/archives/*.deb", "var/lib/apt/lists/*_*", "usr/share/locale/*"]
        run("tar", "-cf", archive, "-C", root, *(f"--exclude={path}" for path in unneeded), ".")
        podman("import", archive, BASE)


def small_binary() -> Path:
    if given := os.environ.get("HIGHWATER_SMALL_BIN"):
        return Path(given).resolve()
    return build_binary("small", "--no-default-features", "--features", "cli")


def build_binary(profile: str, *options: str) -> Path:
    run("cargo", "build", "--locked", "--profile", profile, "-p", "highwater", "--bin", "highwater",
        *options, "--manifest-path", ROOT / "Cargo.toml", timeout=3600)
    return Path(TARGET, profile, "highwater")


def build_from_binary(binary: Path, *options: str) -> None:
    with prebuilt_context(binary) as context:
        run(*BUILD, "--build-arg", f"BASE_IMAGE={BASE}", "--build-arg", "BINARY=prebuilt",
            "-f", context / "docker/Dockerfile", *options, context, timeout=900)


@contextlib.contextmanager
def prebuilt_context(binary: Path) -> Iterator[Path]:
    """A build context for `BINARY=prebuilt`."""
    with tempfile.TemporaryDirectory() as context:
        shutil.copytree(ROOT / "docker", Path(context, "docker"))
        for name in ["LICENSE", "NOTICE"]:
            shutil.copy(ROOT / name, context)
        run("strip", "-o", Path(context, "highwater"), binary)
        yield Path(context)


def build_other_images() -> None:
    """The default image must exist."""
    podman("tag", IMAGE, OLD_TAG)
    build_from_binary(Path(highwater_binary()), "-t", MINIMAL_WITH_STORE, "--target", "minimal")
    build_from_binary(small_binary(), "-t", MINIMAL, "--target", "minimal")


@contextlib.contextmanager
def api_socket() -> Iterator[None]:
    """Serves Docker's API, and points Testcontainers and Compose at it."""
    socket = RUN_ROOT / "api.sock"
    socket.unlink(missing_ok=True)
    with (HOME / "service.log").open("w") as log:
        command = ["podman", "system", "service", "--time=0", f"unix://{socket}"]
        service = subprocess.Popen(command, stderr=log)
    os.environ.update(DOCKER_HOST=f"unix://{socket}", TESTCONTAINERS_RYUK_DISABLED="true",
                      TESTCONTAINERS_CHECKS_DISABLE="true",
                      TESTCONTAINERS_CONNECTION_MODE="docker_host",
                      TESTCONTAINERS_HOST_OVERRIDE="127.0.0.1")
    try:
        wait_until("podman's API socket exists", socket.exists, seconds=TIMEOUT_SECONDS)
        yield
    finally:
        service.terminate()
        service.wait()


def remove_containers() -> None:
    podman("rm", "--all", "--force", "--volumes", "--time=0")
    podman("volume", "rm", "--all")
    podman("network", "prune", "--force")
