"""Upgrades three brokers of the previous release one at a time under load, and checks the history.

    compat/run upgrade                     all scenarios
    compat/run upgrade rolling             only the procedure of the runbook
    compat/run upgrade --old-binary PATH

Upgrades to HIGHWATER_BIN, or else builds the release binary. Without --old-binary, builds the
previous release from the git history the first time. Installs what the suite `cluster` does.
"""

import argparse
import filecmp
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from harness import stores
from harness.script import progress
from harness.tools import highwater_binary

from suites.cluster import command as cluster
from suites.tiering.command import run_in_work_directory

from . import release
from .scenarios import SCENARIOS, Upgrade


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("scenarios", nargs="*", metavar="SCENARIO", help=", ".join(SCENARIOS))
    add("--old-binary", type=Path, help=f"the binary to start from; default: {release.COMMIT}")
    add("--keep", action="store_true", help="keep the logs after a pass")
    options = parser.parse_args()
    if unknown := set(options.scenarios) - set(SCENARIOS):
        parser.error(f"unknown scenarios: {', '.join(sorted(unknown))}")
    if options.old_binary and not options.old_binary.is_file():
        parser.error("--old-binary must be an existing file")
    old_binary = (options.old_binary or release.binary()).resolve()
    if filecmp.cmp(old_binary, highwater_binary(), shallow=False):
        parser.error("the old binary is the binary under test")
    cluster.install()
    for name in options.scenarios or SCENARIOS:
        progress(name)
        run_in_work_directory(partial(run_scenario, name, old_binary), options.keep)


def run_scenario(name: str, old_binary: Path, work: Path) -> None:
    with ExitStack() as stack:
        (work / "store").mkdir()
        program = stores.install(stores.DEFAULT)
        bucket = stores.start(stack, program, work / "store", work / "store.log")
        upgrade = Upgrade(stack, work, bucket, old_binary)
        SCENARIOS[name](upgrade)
        upgrade.finish()


def install() -> None:
    cluster.install()
    release.binary()


if __name__ == "__main__":
    main()
