"""Tests takeovers on secured etcd 3.4 and 3.6, on MinIO behind nginx over HTTPS, and on Azurite.

    compat/run real-servers                   all checks
    compat/run real-servers nginx etcd-3.6    selected checks

All servers listen on loopback. Uses HIGHWATER_BIN, or else builds the release binary. Installs
confluent-kafka, Debian's etcd and nginx, MinIO with micromamba and Azurite with npm, and builds
etcd 3.6 with Go.
"""

from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from harness import azurite, etcd, nginx
from harness.cases import parse_cases
from harness.script import progress

from suites.tiering.command import run_in_work_directory

from . import checks, secured_etcd

CHECKS: dict[str, Callable[[ExitStack, Path], None]] = {
    **{f"etcd-{series}": partial(checks.on_etcd, series) for series in secured_etcd.PROGRAMS},
    "nginx": checks.behind_nginx,
    "azurite": checks.on_azurite,
}


def main() -> None:
    names, keep = parse_cases(__doc__, CHECKS)
    # The installers need the caller's proxy settings, which the checks run without.
    install()
    for name in names:
        progress(name)
        run_in_work_directory(partial(run_check, name), keep)


def run_check(name: str, work: Path) -> None:
    with ExitStack() as stack:
        CHECKS[name](stack, work)


def install() -> None:
    etcd.install()
    for program in secured_etcd.PROGRAMS.values():
        program()
    nginx.install_with_store()
    azurite.install()


if __name__ == "__main__":
    main()
