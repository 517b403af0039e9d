"""Type-checks and lints the web console, and tests it in headless Chromium.

    compat/run console                     the checks and the tests
    compat/run console --large             test the page sizes with 10,000 topics
    compat/run console --from-disk         serve the sources to the browser, without a new build
    compat/run console --screenshots DIR   only capture each page: empty, light, dark, narrow

Uses HIGHWATER_BIN, or else builds the release binary. Needs Node 26 or later. Installs the npm
packages of the console, and Debian's chromium unless it is on the PATH or CHROMIUM names a browser.
"""

import argparse
import os
import shutil
import subprocess
import sys
from pathlib import Path

from harness.tools import ROOT, highwater_binary, need_program

CONSOLE = ROOT / "src/gateway/console"


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--large", action="store_true")
    parser.add_argument("--from-disk", action="store_true")
    parser.add_argument("--screenshots", type=Path, metavar="DIR")
    options = parser.parse_args()

    install_packages()
    environment = os.environ | {
        "HIGHWATER_BIN": str(highwater_binary()),
        "CHROMIUM": install(),
        "CONSOLE_LARGE": "1" if options.large else "",
        "CONSOLE_FROM_DISK": "1" if options.from_disk else "",
    }
    if options.screenshots:
        commands = [["node", "tests/screenshots.js", str(options.screenshots.resolve())]]
    else:
        commands = [["npm", "run", "--silent", script] for script in ("check", "test")]
    results = [subprocess.run(command, cwd=CONSOLE, env=environment) for command in commands]
    sys.exit(any(result.returncode for result in results))


def install_packages() -> None:
    installed = CONSOLE / "node_modules" / ".package-lock.json"
    wanted = CONSOLE / "package-lock.json"
    if not installed.exists() or installed.stat().st_mtime < wanted.stat().st_mtime:
        command = ["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund"]
        subprocess.run(command, cwd=CONSOLE, check=True)


def install() -> str:
    """Returns the browser. Leaves out the npm packages, which go among the sources of a build."""
    if given := os.environ.get("CHROMIUM"):
        return given
    problem = need_program("chromium", "chromium")
    return shutil.which("chromium") or sys.exit(problem)


if __name__ == "__main__":
    main()
