"""The archive, the Debian package and the crates."""

import shutil
import tarfile
import tempfile
from pathlib import Path

from .tools import ROOT, run, version


def build_archive(files: Path, output: Path) -> None:
    name = f"highwater-{version()}-{files.name}"
    committed = int(run("git", "log", "-1", "--format=%ct"))

    def without_owner(entry: tarfile.TarInfo) -> tarfile.TarInfo:
        entry.uid = entry.gid = 0
        entry.uname = entry.gname = "root"
        entry.mtime = committed
        return entry

    with tarfile.open(output / f"{name}.tar.gz", "w:gz") as archive:
        archive.add(files, name, filter=without_owner)


def build_deb(files: Path, output: Path) -> None:
    run(ROOT / "packaging/build-deb", files / "highwater", variables={"DEB_OUTPUT": str(output)})


def build_crates(output: Path) -> None:
    with tempfile.TemporaryDirectory() as work:
        # The crates are not published, so a lock file for their packages cannot be resolved.
        options = ["--locked", "--no-verify", "--allow-dirty", "--exclude-lockfile"]
        run("cargo", "package", "--quiet", *options, "--target-dir", work)
        for crate in Path(work, "package").glob("*.crate"):
            shutil.copy(crate, output)
