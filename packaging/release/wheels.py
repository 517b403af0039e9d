"""Compiles the binary as part of a wheel. The other packages take it from there.

For Linux, Zig links against the symbols of an old glibc, and Maturin refuses a binary that needs a
newer one.
"""

import os
import shutil
import sys
import tempfile
from pathlib import Path

from . import licenses
from .tools import ROOT, WORK, BuildError, run

TOOLS = ["maturin>=1.17,<2", "wheel", "ziglang==0.15.2"]
LINUX_OPTIONS = ["--zig", "--compatibility", "manylinux_2_28"]


def build(target: str, profile: str, output: Path) -> Path:
    """Returns a directory that is named after the target, and has the binary and the licences."""
    tools = install_tools()
    files = WORK / "files" / target
    shutil.rmtree(files, ignore_errors=True)
    files.mkdir(parents=True)
    shutil.copy(ROOT / "LICENSE", files)
    shutil.copy(ROOT / "NOTICE", files)
    (files / licenses.FILE_NAME).write_text(licenses.text_for(target))
    with tempfile.TemporaryDirectory() as work:
        wheel = compile_wheel(tools, target, profile, Path(work))
        run(tools / "wheel", "unpack", "--dest", work, wheel)
        (metadata,) = Path(work).glob("*/*.dist-info")
        shutil.copytree(files, metadata / "licenses", dirs_exist_ok=True)
        run(tools / "wheel", "pack", "--dest-dir", output, metadata.parent)
        (binary,) = metadata.parent.glob("*.data/scripts/highwater")
        shutil.copy(binary, files)
    return files


def install_tools() -> Path:
    environment = WORK / "tools"
    if not environment.exists():
        run(sys.executable, "-m", "venv", environment)
    run(environment / "bin/pip", "install", "--quiet", *TOOLS)
    return environment / "bin"


def compile_wheel(tools: Path, target: str, profile: str, directory: Path) -> Path:
    options = ["--profile", profile, "--target", target, "--out", str(directory)]
    path = [str(tools), os.environ["PATH"]]
    if "linux" in target:
        options += LINUX_OPTIONS
    elif sys.platform == "linux":
        options.append("--zig")
    if not Path(run("rustc", "--print", "target-libdir", "--target", target)).exists():
        path.insert(0, install_toolchain(target))
        options.append("--ignore-rust-version")
    variables = {
        "PATH": os.pathsep.join(path),
        "CARGO_TARGET_DIR": str(WORK / "build"),
        # The binary is stripped.
        f"CARGO_PROFILE_{profile.upper()}_DEBUG": "false",
    }
    run(tools / "maturin", "build", *options, variables=variables)
    (wheel,) = directory.glob("*.whl")
    return wheel


def install_toolchain(target: str) -> str:
    if not shutil.which("micromamba"):
        raise BuildError(f"Rust has no standard library for {target}: `rustup target add {target}`")
    return run(ROOT / "packaging/cross-toolchain", target, WORK / target)
