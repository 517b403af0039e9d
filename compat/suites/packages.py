"""Installs each file of a release outside the checkout, and passes a record through it.

    compat/run packages target/packages
    compat/run packages target/packages --only archives wheels

A Linux binary for another architecture runs under qemu-user. The images and the Debian package run
under podman without a network, and need root. The crates are compiled, which takes minutes.
The test fixtures for this machine run their examples; those for Java and Go use the binary of its
archive.
"""

import argparse
import hashlib
import os
import platform
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
import zipfile
from collections.abc import Callable, Sequence
from pathlib import Path

from harness.expect import expect, passed
from harness.tools import ROOT, apt_install, need_program

from .image import podman, runs
from .image.command import install_programs
from .image.podman import run
from .testing import BUILD_OUTPUT, EXAMPLES, REQUIREMENTS

GLIBC_MAX = (2, 28)
LICENSES = "THIRD-PARTY-LICENSES"
ARCHIVES = "highwater-[0-9]*.tar.gz"
COMPILE_SECONDS = 3600
# The arguments are the command that runs the binary.
PRODUCE_AND_CONSUME = """
export HIGHWATER_BROKER=$KAFKA_BOOTSTRAP_SERVERS
echo hello | "$@" produce t && "$@" consume t
"""


def pass_record(broker: Sequence[str | Path], client: Sequence[str | Path], work: Path) -> None:
    printed = run(*broker, "dev", "--", "sh", "-c", PRODUCE_AND_CONSUME, "-", *client, cwd=work)
    expect("hello" in printed.splitlines(), f"the record was not consumed:\n{printed}")


def check_binary(binary: Path, package: Path) -> None:
    """The name of the package says what the binary is for."""
    emulator = []
    if "linux" in package.name:
        needed = re.findall(r"GLIBC_(\d+)\.(\d+)", run("readelf", "--version-info", binary))
        newest = max((int(major), int(minor)) for major, minor in needed)
        expect(newest <= GLIBC_MAX, f"{package.name} needs glibc {newest}")
        if platform.machine() not in package.name:
            emulator = install_emulator("aarch64" if "aarch64" in package.name else "x86_64")
    pass_record([*emulator, binary], [*emulator, binary], binary.parent)


def install_emulator(architecture: str) -> list[str]:
    libraries = Path(f"/usr/{architecture}-linux-gnu")
    problem = need_program(f"qemu-{architecture}", "qemu-user")
    expect(not problem, str(problem))
    if not (libraries / "lib/libgcc_s.so.1").exists():
        apt_install(f"libgcc-s1-{'arm64' if architecture == 'aarch64' else 'amd64'}-cross")
    return [f"qemu-{architecture}", "-L", str(libraries)]


def check_licenses(text: str) -> None:
    for expected in ["\ntokio ", "\nring ", "Permission is hereby granted", "Zstandard"]:
        expect(expected in text, f"{LICENSES} lacks {expected.strip()!r}")


def check_archives(archives: list[Path], work: Path) -> None:
    for archive in archives:
        run("tar", "-xzf", archive, "-C", work)
        unpacked = work / archive.name.removesuffix(".tar.gz")
        check_licenses((unpacked / LICENSES).read_text())
        check_binary(unpacked / "highwater", archive)


def check_wheels(wheels: list[Path], work: Path) -> None:
    run(sys.executable, "-m", "venv", work / "venv")
    for wheel in wheels:
        with zipfile.ZipFile(wheel) as contents:
            (name,) = [name for name in contents.namelist() if name.endswith(LICENSES)]
            check_licenses(contents.read(name).decode())
        tag = wheel.stem.split("-")[-1]
        installed = work / tag
        options = ["--no-index", "--only-binary=:all:", "--platform", tag, "--target", installed]
        run(work / "venv/bin/pip", "install", *map(str, options), wheel)
        run(work / "venv/bin/python", "-c", "import highwater", cwd=installed)
        check_binary(installed / "bin/highwater", wheel)
    run_python_example(for_this_machine(wheels), work)


def run_python_example(wheel: Path, work: Path) -> None:
    run(work / "venv/bin/pip", "install", wheel, "--requirement", REQUIREMENTS)
    run(work / "venv/bin" / EXAMPLES["python"].command, cwd=copy_example("python", work))


def check_npm(tarballs: list[Path], work: Path) -> None:
    (tarball,) = tarballs
    project = copy_example("node", work)
    run("npm", "install", "--save-dev", tarball, cwd=project)
    for platform_files in (project / "node_modules/highwater/bin").iterdir():
        check_licenses((platform_files / LICENSES).read_text())
    run("npm", "test", cwd=project)
    binary = project / "node_modules/.bin/highwater"
    pass_record([binary], [binary], work)


def check_java(poms: list[Path], work: Path) -> None:
    (pom,) = poms
    jar = pom.with_suffix(".jar")
    run("mvn", "--batch-mode", "install:install-file", f"-Dfile={jar}", cwd=work)
    run_with_archive(EXAMPLES["java"].command, copy_example("java", work), pom.parent)


def check_go(modules: list[Path], work: Path) -> None:
    (module,) = modules
    shutil.unpack_archive(module, work / "module")
    (manifest,) = work.glob("module/**/go.mod")
    # In a replacement, Go takes the @ of the archive's folder for the start of a version.
    unpacked = manifest.parent.rename(work / "highwater")
    project = copy_example("go", work)
    run("go", "mod", "edit", f"-replace=highwater={unpacked}", cwd=project)
    run_with_archive(EXAMPLES["go"].command, project, module.parent)


def copy_example(name: str, work: Path) -> Path:
    return shutil.copytree(ROOT / "examples" / name, work / "example", ignore=BUILD_OUTPUT)


def run_with_archive(command: str, project: Path, release: Path) -> None:
    archive = for_this_machine(list(release.glob(ARCHIVES)))
    run("tar", "-xzf", archive, "-C", project.parent)
    path = f"PATH={project.parent / archive.name.removesuffix('.tar.gz')}:{os.environ['PATH']}"
    run("env", path, *command.split(), cwd=project, timeout=COMPILE_SECONDS)


def for_this_machine(packages: list[Path]) -> Path:
    names = ("aarch64", "arm64") if platform.machine() in ("aarch64", "arm64") else ("x86_64",)
    found = [
        package
        for package in packages
        if any(name in package.name for name in names)
        and ("linux" in package.name) == (sys.platform == "linux")
    ]
    expect(found, f"none of {[package.name for package in packages]} is for this machine")
    return found[0]


def check_debs(debs: list[Path], work: Path) -> None:
    """`compat/run deb` tests the service."""
    prepare_podman()
    podman.build_base()
    for deb in debs:
        # Without a network, the package's dependencies cannot be installed.
        install = "dpkg --install --ignore-depends=ca-certificates /package.deb >&2"
        script = f'{install} && test -s /usr/share/doc/highwater/{LICENSES} && exec highwater "$@"'
        options = ["--rm", "--network=none", "--volume", f"{deb}:/package.deb:ro"]
        broker = ["podman", "run", *options, podman.BASE, "sh", "-c", script, "-"]
        pass_record(broker, ["highwater"], work)


def check_images(images: list[Path], work: Path) -> None:
    prepare_podman()
    for image in images:
        name = podman.podman("load", "--quiet", "--input", image).split()[-1]
        container = runs.start("--network=none", name)
        try:
            produce = ["podman", "exec", "--interactive", container, "highwater", "produce", "t"]
            subprocess.run(produce, input=b"hello\n", check=True, timeout=podman.TIMEOUT_SECONDS)
            consumed = podman.podman("exec", container, "highwater", "consume", "t")
            expect("hello" in consumed.splitlines(), f"consumed {consumed!r}")
            podman.podman("cp", f"{container}:/usr/share/doc/highwater/{LICENSES}", work)
            check_licenses((work / LICENSES).read_text())
        finally:
            runs.stop(container)


def prepare_podman() -> None:
    install_programs()
    podman.configure()


def check_crates(crates: list[Path], work: Path) -> None:
    """The unpacked crates stand in for a registry."""
    patches = {}
    for crate in crates:
        with tarfile.open(crate) as archive:
            archive.extractall(work, filter="data")
        patches[re.split(r"-\d", crate.name)[0]] = work / crate.stem
    root = patches.pop("highwater")
    lines = (f'{name} = {{ path = "{path}" }}\n' for name, path in patches.items())
    (work / "patches.toml").write_text("[patch.crates-io]\n" + "".join(lines))
    # So that a new release of a dependency cannot fail the check.
    (root / "Cargo.lock").write_bytes((ROOT / "Cargo.lock").read_bytes())
    options = ["--config", work / "patches.toml", "--target-dir", work / "target"]
    run("cargo", "build", *map(str, options), cwd=root, timeout=COMPILE_SECONDS)
    binary = work / "target/debug/highwater"
    pass_record([binary], [binary], work)


CHECKS: dict[str, tuple[str, Callable[[list[Path], Path], None]]] = {
    "archives": (ARCHIVES, check_archives),
    "wheels": ("*.whl", check_wheels),
    "npm": ("*.tgz", check_npm),
    "java": ("highwater-junit-*.pom", check_java),
    "go": ("highwater-go-*.zip", check_go),
    "deb": ("*.deb", check_debs),
    "images": ("highwater-image-*.tar.xz", check_images),
    "crates": ("*.crate", check_crates),
}


def check_sums(directory: Path) -> None:
    lines = (directory / "SHA256SUMS").read_text().splitlines()
    listed = {name: digest for digest, name in map(str.split, lines)}
    files = (path for path in directory.iterdir() if path.name != "SHA256SUMS")
    found = {path.name: hashlib.sha256(path.read_bytes()).hexdigest() for path in files}
    wrong = sorted({name for name, _ in listed.items() ^ found.items()})
    expect(not wrong, f"SHA256SUMS is wrong for {wrong}")
    passed("checksums")


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("directory", type=Path)
    parser.add_argument("--only", nargs="+", choices=CHECKS, default=list(CHECKS))
    options = parser.parse_args()
    directory = options.directory.resolve()
    for variable in ("HIGHWATER_BROKER", "HIGHWATER_BIN", "PYTHONPATH", "PYTEST_PLUGINS"):
        os.environ.pop(variable, None)
    check_sums(directory)
    for kind in options.only:
        pattern, check = CHECKS[kind]
        files = sorted(directory.glob(pattern))
        expect(files, f"{directory} has no {pattern}")
        with tempfile.TemporaryDirectory() as work:
            check(files, Path(work))
        passed(f"{kind} ({len(files)})")


if __name__ == "__main__":
    main()
