"""Builds the binary of the previous release from the git history."""

import os
import shutil
import tempfile
from pathlib import Path

from harness.script import progress
from harness.tools import BUILT, ROOT, run

COMMIT = "4bb4109"
BUILD_SECONDS = 3600


def binary() -> Path:
    """Returns a debug build, which is made the first time."""
    cached: Path = BUILT / f"highwater-{COMMIT}"
    if not cached.exists():
        progress(f"building release {COMMIT}")
        with tempfile.TemporaryDirectory(prefix=f"highwater-{COMMIT}-") as work:
            build(Path(work), cached)
    return cached


def build(work: Path, destination: Path) -> None:
    """Has its own target directory, so that it neither replaces nor waits for this tree's build."""
    source = work / "src"
    source.mkdir(exist_ok=True)
    run(["tar", "-x", "-C", source], input=run(["git", "archive", COMMIT], cwd=ROOT).stdout)
    variables = os.environ | {
        "CARGO_TARGET_DIR": str(work / "target"),
        "CARGO_INCREMENTAL": "0",
        "CARGO_PROFILE_DEV_DEBUG": "false",
    }
    command = ["nice", "-n", "10", "cargo", "build", "--locked", "--bin", "highwater"]
    run(command, cwd=source, env=variables, timeout=BUILD_SECONDS)
    destination.parent.mkdir(parents=True, exist_ok=True)
    # An interrupted copy must not be taken for the binary.
    partial = destination.with_suffix(".partial")
    shutil.copy(work / "target/debug/highwater", partial)
    partial.rename(destination)
