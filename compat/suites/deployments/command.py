"""Tests the Helm chart and the Compose files without containers.

    compat/run deployments               runs brokers on loopback with their settings, as in CI
    compat/run deployments --rollouts    also upgrades the chart on a Kubernetes control plane

Uses HIGHWATER_BIN, or else builds the release binary. Installs confluent-kafka, PyYAML, Debian's
etcd, and the other programs with micromamba.
"""

import argparse
from pathlib import Path

from harness import etcd, stores

from suites.tiering.command import run_in_work_directory

from . import chart, compose, compose_backup, helm, rollouts


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--rollouts", action="store_true", help="also test upgrades with Kubernetes' controllers")
    add("--keep", action="store_true", help="keep the logs after a pass")
    options = parser.parse_args()

    def run_tests(work: Path) -> None:
        chart.run(work)
        compose.run(work)
        compose_backup.run(work / "single")
        if options.rollouts:
            rollouts.run(work)

    run_in_work_directory(run_tests, options.keep)


def install() -> None:
    etcd.install()
    stores.install(stores.DEFAULT)
    helm.install()
    stores.compose_program()


if __name__ == "__main__":
    main()
