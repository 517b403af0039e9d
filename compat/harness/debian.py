"""Unpacks Debian's packages of servers, because installing them would start a service."""

import subprocess
from pathlib import Path

from .tools import BUILT, run


def unpack(package: str, path: str) -> Path:
    """Returns the package's program at `path`. Its shared libraries must be installed."""
    root: Path = BUILT / package
    program = root / path
    if not program.exists():
        root.mkdir(parents=True, exist_ok=True)
        download = ["apt-get", "download", package]
        if subprocess.run(download, cwd=root, capture_output=True).returncode != 0:
            run(["apt-get", "update"])
            subprocess.run(download, cwd=root, check=True)
        run(["dpkg-deb", "--extract", next(root.glob(f"{package}_*.deb")), root])
    return program
