"""The paths of the build, and the programs that it calls."""

import os
import subprocess
import tomllib
from collections.abc import Mapping
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TARGET_DIRECTORY = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
WORK = TARGET_DIRECTORY / "packaging"


class BuildError(Exception):
    pass


def run(*command: str | Path, variables: Mapping[str, str] | None = None) -> str:
    """Runs a program in the repository, and returns its standard output."""
    environment = {**os.environ, **(variables or {})}
    try:
        done = subprocess.run(command, cwd=ROOT, env=environment, text=True, stdout=subprocess.PIPE)
    except FileNotFoundError:
        raise BuildError(f"{command[0]} is missing; install it") from None
    if done.returncode != 0:
        words = " ".join(map(str, command))
        raise BuildError(f"`{words}` exited with {done.returncode}\n{done.stdout}")
    return done.stdout.strip()


def host_target() -> str:
    return run("rustc", "--print", "host-tuple")


def version() -> str:
    manifest = tomllib.loads((ROOT / "Cargo.toml").read_text())
    return str(manifest["workspace"]["package"]["version"])
