"""The test fixtures for Node, Java and Go. That for Python is in the wheel."""

import json
import shutil
import tempfile
import zipfile
from pathlib import Path

from .tools import ROOT, run, version

NPM_CPUS = {"x86_64": "x64", "aarch64": "arm64"}
LEGAL_FILES = [ROOT / "LICENSE", ROOT / "NOTICE"]


def build_npm(targets: list[Path], output: Path) -> None:
    """One package for all platforms, because npm has one file for each name and version.

    Each of `targets` is named after its Rust target, and has the binary and the licences.
    """
    with tempfile.TemporaryDirectory() as work:
        package = shutil.copytree(ROOT / "packaging/node", Path(work, "package"))
        for legal in LEGAL_FILES:
            shutil.copy(legal, package)
        for files in targets:
            system = "linux" if "linux" in files.name else "darwin"
            cpu = NPM_CPUS[files.name.split("-")[0]]
            shutil.copytree(files, package / "bin" / f"{system}-{cpu}")
        manifest = json.loads((package / "package.json").read_text())
        del manifest["scripts"]
        manifest["bin"] = {"highwater": "src/command.js"}
        (package / "package.json").write_text(json.dumps(manifest, indent=2) + "\n")
        run("npm", "pack", "--silent", "--pack-destination", output, package)


def build_java(output: Path) -> None:
    """The jar, with the pom, the sources and the Javadoc that a Maven repository wants."""
    project = ROOT / "packaging/java"
    shutil.rmtree(project / "target", ignore_errors=True)
    goals = ["package", "source:jar-no-fork", "javadoc:jar"]
    run("mvn", "--batch-mode", "--quiet", "--file", project, "-Dmaven.test.skip", *goals)
    for jar in project.glob("target/*.jar"):
        shutil.copy(jar, output)
    shutil.copy(project / "pom.xml", output / f"highwater-junit-{version()}.pom")


def build_go(output: Path) -> None:
    """The layout is that of a module proxy's archives. The tests need the checkout."""
    module = ROOT / "packaging/go"
    name = (module / "go.mod").read_text().split()[1]
    sources = [path for path in sorted(module.iterdir()) if not path.name.endswith("_test.go")]
    destination = output / f"highwater-go-{version()}.zip"
    with zipfile.ZipFile(destination, "w", zipfile.ZIP_DEFLATED) as archive:
        for path in sources + LEGAL_FILES:
            archive.write(path, f"{name}@v{version()}/{path.name}")
