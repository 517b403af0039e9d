"""Builds both container images with podman and checks them. Needs root on Debian.

    compat/run image                 all checks
    compat/run image java compose    selected checks
    compat/run image --from-source   all checks, on an image that has compiled its binary
    compat/run image benchmark       time until ready, compared with Apache Kafka

The default image holds the `dist` binary, or the one that HIGHWATER_BIN names. The minimal one
holds that of the profile `small` without the gateway, or HIGHWATER_SMALL_BIN. That binary has no
clients for object stores, so the check `store` uses a minimal image with the default binary. The
containers run in a separate network namespace, so podman's bridges and firewall rules do not touch
the host's.
"""

import argparse
import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from harness import nginx
from harness.expect import Failed
from harness.tools import ROOT, highwater_binary, need_program

from . import benchmark, cluster, controls, from_source, modules, podman, runs, trust

CHECKS: dict[str, Callable[[], None]] = {
    "port": runs.published_port,
    "volumes": runs.volumes_and_users,
    "format": runs.format_and_start,
    "file": runs.mounted_file,
    "setup": runs.setup_script,
    "arguments": runs.arguments,
    "sasl": runs.sasl_is_refused,
    "controls": controls.check,
    "roots": trust.public_roots,
    "store": trust.https_store,
    "size": runs.size,
    "compose": modules.compose,
    "cluster": cluster.check,
    "java": modules.java,
    "python": modules.python,
    "go": modules.go,
    "node": modules.node,
    "benchmark": benchmark.benchmark,
}
INSTALLS: dict[str, Callable[[], None]] = {
    "store": nginx.install_with_store,
    "compose": modules.install_compose,
    "cluster": cluster.install,
    "java": modules.install_java,
    "python": modules.install_python,
    "go": modules.install_go,
    "node": modules.install_node,
    "benchmark": benchmark.install,
}
PROGRAMS = {
    "podman": "podman", "runc": "runc", "debootstrap": "debootstrap", "strip": "binutils",
    "ip": "iproute2", "iptables": "iptables", "/usr/lib/podman/netavark": "netavark",
    "/usr/lib/podman/aardvark-dns": "aardvark-dns",
}


def install_programs() -> None:
    for program, package in PROGRAMS.items():
        if problem := need_program(program, package):
            sys.exit(problem)


def prepare(names: list[str], source_profile: str | None) -> None:
    """Does everything that needs the network."""
    install_programs()
    podman.build_base()
    if source_profile:
        os.environ["HIGHWATER_BIN"] = str(from_source.build(source_profile))
    else:
        if not os.environ.get("HIGHWATER_BIN"):
            os.environ["HIGHWATER_BIN"] = str(podman.build_binary("dist"))
        podman.build_from_binary(Path(highwater_binary()), "-t", podman.IMAGE)
    podman.build_other_images()
    for name in names:
        if name in INSTALLS:
            INSTALLS[name]()


def passes(name: str) -> bool:
    try:
        CHECKS[name]()
    except (Failed, subprocess.SubprocessError, OSError) as error:
        print(f"fail {name}: {error}", flush=True)
        return False
    finally:
        podman.remove_containers()
    print(f"pass {name}", flush=True)
    return True


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("checks", nargs="*", help=", ".join(CHECKS))
    parser.add_argument("--from-source", nargs="?", const="dist", metavar="PROFILE",
                        help="compile inside the Dockerfile; put it after the checks")
    parser.add_argument("--in-namespace", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    names = arguments.checks or [name for name in CHECKS if name != "benchmark"]
    if unknown := set(names) - set(CHECKS):
        parser.error(f"unknown checks: {', '.join(sorted(unknown))}")
    podman.configure()
    if not arguments.in_namespace:
        prepare(names, arguments.from_source)
        return subprocess.call(["unshare", "--net", "env", f"HIGHWATER_BIN={highwater_binary()}",
                                ROOT / "compat/run", "image", "--in-namespace", *names])
    podman.run("ip", "link", "set", "lo", "up")
    with podman.api_socket():
        return 0 if all([passes(name) for name in names]) else 1


if __name__ == "__main__":
    sys.exit(main())
