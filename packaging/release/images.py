"""Both images, as files for `docker load`."""

import lzma
import shutil
import tempfile
from pathlib import Path

from .tools import ROOT, run, version

TAG_SUFFIXES = {"compatible": "", "minimal": "-minimal"}


def build(files: Path, engine: str, base_image: str | None, output: Path) -> None:
    options = ["--build-arg", "BINARY=prebuilt"]
    if base_image:
        options += ["--build-arg", f"BASE_IMAGE={base_image}"]
    if Path(engine).name == "podman":
        # The OCI format has no health check.
        options += ["--format", "docker"]
    architecture = files.name.split("-")[0]
    with tempfile.TemporaryDirectory() as work:
        context = shutil.copytree(files, Path(work, "context"))
        dockerfile = shutil.copytree(ROOT / "docker", context / "docker") / "Dockerfile"
        for stage, suffix in TAG_SUFFIXES.items():
            tag = f"{version()}{suffix}"
            name = f"highwater:{tag}"
            run(engine, "build", *options, "-f", dockerfile, "--target", stage, "-t", name, context)
            saved = Path(work, f"{stage}.tar")
            run(engine, "save", "--output", saved, name)
            compress(saved, output / f"highwater-image-{tag}-{architecture}.tar.xz")


def compress(source: Path, destination: Path) -> None:
    """Podman 4.3 of Debian 12 cannot load an image that is compressed with gzip."""
    with source.open("rb") as plain, lzma.open(destination, "wb", preset=1) as compressed:
        shutil.copyfileobj(plain, compressed)
