"""Tests the fixtures for Python, Java, Go and Node, and runs their examples.

The tests of each include the contract in packaging/contract. docs/start/testing.md must show each
example's file and command verbatim; `cargo test` runs its other examples. Uses HIGHWATER_BIN, or
else builds the release binary. Needs Maven, Go and Node, and installs the JUnit extension in the
local Maven repository.

With --outside, it instead installs the committed HEAD in the ways that a user would, and uses the
result outside the checkout. Each way is a full build with the dev profile, and removes the dev
build of this workspace, but not of its dependencies, from the target directory.
"""

import argparse
import functools
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
import tomllib
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from harness.tools import BUILT, ROOT, TARGET, highwater_binary, run

PAGE = ROOT / "docs/start/testing.md"
REQUIREMENTS = ROOT / "packaging/python/tests/requirements.txt"
BUILD_SECONDS = 3600
BUILD_OUTPUT = shutil.ignore_patterns("node_modules", "target")
Check = Callable[[Path], None]
"""Gets an empty directory, and raises if it fails."""


class Example(NamedTuple):
    file: str
    command: str


EXAMPLES = {
    "java": Example("src/test/java/OrdersTest.java", "mvn test"),
    "go": Example("orders_test.go", "go test"),
    "node": Example("orders.test.mjs", "npm install && npm test"),
    "python": Example("test_orders.py", "pytest"),
}

PACKAGE_TESTS = {
    "java": "mvn --batch-mode install",
    "go": "go test",
    "node": "npm test",
    "python": "pytest --numprocesses=3 -p no:cacheprovider",
}

# The text that states the version in each file.
VERSIONS = {
    "docs/reference/controls.yaml": "version: {}\n",
    "packaging/java/pom.xml": "<version>{}</version>",
    "packaging/node/package.json": '"version": "{}"',
    "examples/java/pom.xml": "<version>{}</version>",
    "examples/go/go.mod": "highwater v{}\n",
}

DEPENDENT_MANIFEST = """\
[package]
name = "dependent"
edition = "2024"

[dev-dependencies]
highwater = {{ git = "{url}", default-features = false }}
"""

DEPENDENT_TEST = """\
use std::io::{Read, Write};

#[test]
fn restarted_broker_responds_to_api_versions() {
    let broker = highwater::testing::TestBroker::start();
    broker.crash().unwrap();
    broker.restart().unwrap();
    let mut stream = std::net::TcpStream::connect(broker.bootstrap_servers()).unwrap();
    // Size, API key 18, version 0, correlation id 7, empty client id.
    stream.write_all(&[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 0, 0]).unwrap();
    let mut response = [0; 10];
    stream.read_exact(&mut response).unwrap();
    assert_eq!(response[4..], [0, 0, 0, 7, 0, 0], "the correlation id, and no error");
}
"""


def main() -> None:
    outside: dict[str, Check] = {"wheel": wheel, "crate": crate, "install": cargo_install}
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--outside", nargs="*", choices=outside, help="all ways by default")
    ways = parser.parse_args().outside
    if ways is not None:
        ways = ways or list(outside)
        passed = [report(name, functools.partial(rebuilding, outside[name])) for name in ways]
    else:
        prepare_python()
        highwater_binary()
        checks: dict[str, Check] = {"page": lambda _: page(), "versions": lambda _: versions()}
        checks |= {name: functools.partial(fixture, name) for name in EXAMPLES}
        with ThreadPoolExecutor(max_workers=4) as pool:
            passed = list(pool.map(report, checks, checks.values()))
    sys.exit(0 if all(passed) else 1)


def report(name: str, check: Check) -> bool:
    started = time.monotonic()
    problem = None
    with tempfile.TemporaryDirectory() as work:
        try:
            check(Path(work))
        except (subprocess.CalledProcessError, subprocess.TimeoutExpired) as error:
            output = (error.stdout or b"") + (error.stderr or b"")
            problem = f"{error}\n{output.decode(errors='replace')}"
        except (OSError, ValueError) as error:
            problem = str(error)
    seconds = time.monotonic() - started
    print(f"FAILED: {name}: {problem}" if problem else f"ok: {name}, {seconds:.0f} s", flush=True)
    return not problem


def page() -> None:
    """The blocks that `cargo test` skips must be exactly the files that are run here."""
    text = PAGE.read_text()
    shown = re.findall(r"^<!-- not tested: [^\n]*\n```\w*\n(.*?)^```$", text, re.M | re.S)
    for name, (file, command) in EXAMPLES.items():
        source = (ROOT / "examples" / name / file).read_text()
        if source not in shown or f"`{command}`" not in text:
            raise ValueError(f"{PAGE.name} must show examples/{name}/{file} and `{command}`")
        shown.remove(source)
    if shown:
        raise ValueError(f"no test runs this block of {PAGE.name}:\n{shown[0]}")


def versions() -> None:
    version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    for file, text in VERSIONS.items():
        if text.format(version) not in (ROOT / file).read_text():
            raise ValueError(f"{file} must have the version of Cargo.toml, {version}")


def fixture(name: str, work: Path) -> None:
    """Runs the package's tests, and then the example, which finds the package by its path."""
    environment = source_environment(work)
    run(["sh", "-c", PACKAGE_TESTS[name]], cwd=ROOT / "packaging" / name, env=environment)
    (work / "packaging").symlink_to(ROOT / "packaging")
    project = Path("examples", name)
    shutil.copytree(ROOT / project, work / project, ignore=BUILD_OUTPUT)
    run(["sh", "-c", EXAMPLES[name].command], cwd=work / project, env=environment)


def install() -> None:
    """Also fills the caches of Go and Maven. Skipping the tests would not fetch JUnit's engine."""
    prepare_python()
    for module in ("packaging/go", "examples/go"):
        run(["go", "test", "-c", "-o", os.devnull], cwd=ROOT / module)
    no_tests = ["-Dgroups=none", "-DfailIfNoTests=false"]
    run(["mvn", "--batch-mode", "install", *no_tests], cwd=ROOT / "packaging/java")
    with tempfile.TemporaryDirectory() as work:
        project = shutil.copytree(ROOT / "examples/java", Path(work, "java"))
        run(["mvn", "--batch-mode", "test", "-DskipTests"], cwd=project)


def prepare_python() -> None:
    environment = BUILT / "testing-python"
    if not (environment / "bin/pip").exists():
        run([sys.executable, "-m", "venv", environment])
    run([environment / "bin/pip", "install", "--requirement", REQUIREMENTS])


def source_environment(work: Path) -> dict[str, str]:
    """Provides the binary and the pytest plugin without building a wheel."""
    (work / "bin").mkdir()
    (work / "bin/highwater").symlink_to(highwater_binary())
    return os.environ | {
        "PATH": f"{work}/bin:{BUILT}/testing-python/bin:{os.environ['PATH']}",
        "HIGHWATER_BIN": str(highwater_binary()),
        "PYTHONPATH": str(ROOT / "packaging/python"),
        "PYTEST_PLUGINS": "highwater.pytest_plugin",
        # These programs run briefly, so optimizing them costs more than it saves.
        "JAVA_TOOL_OPTIONS": f"{os.environ.get('JAVA_TOOL_OPTIONS', '')} -XX:TieredStopAtLevel=1",
    }


def rebuilding(way: Check, work: Path) -> None:
    """Cargo would take the build of one copy of the sources as up to date for another copy."""
    clean = ["cargo", "clean", "--workspace"]
    run(clean, cwd=ROOT)
    try:
        way(work)
    finally:
        run(clean, cwd=ROOT)


def wheel(work: Path) -> None:
    """Installs a clone, deletes it, and runs the tests without activating the environment."""
    clone, scripts = work / "clone", work / "venv/bin"
    run(["git", "clone", ROOT, clone])
    run([sys.executable, "-m", "venv", scripts.parent])
    environment = outside_environment() | {"MATURIN_PEP517_ARGS": "--profile dev"}
    run([scripts / "pip", "install", "."], cwd=clone, env=environment, timeout=BUILD_SECONDS)
    run([scripts / "pip", "install", "--requirement", REQUIREMENTS])
    for folder in ("packaging/python/tests", "packaging/contract", "docs/reference"):
        shutil.copytree(clone / folder, work / folder)
    tests = work / "packaging/python/tests"
    shutil.copy(clone / "examples/python/test_orders.py", tests)
    shutil.rmtree(clone)
    run([scripts / "pytest"], cwd=tests, env=environment)


def crate(work: Path) -> None:
    """Tests a crate that depends on this one by git URL and resolves its own Cargo.lock."""
    (work / "Cargo.toml").write_text(DEPENDENT_MANIFEST.format(url=ROOT.as_uri()))
    (work / "tests").mkdir()
    (work / "tests/broker.rs").write_text(DEPENDENT_TEST)
    run(["cargo", "test"], cwd=work, env=outside_environment(), timeout=BUILD_SECONDS)


def cargo_install(work: Path) -> None:
    options = ["--git", ROOT.as_uri(), "--locked", "--debug", "--root", work]
    run(["cargo", "install", *options], cwd=work, env=outside_environment(), timeout=BUILD_SECONDS)
    binary = shlex.quote(str(work / "bin/highwater"))
    script = f"echo hello | {binary} produce orders >&2 && {binary} consume orders"
    output = run([work / "bin/highwater", "dev", "--topic=orders", "--", "sh", "-c", script]).stdout
    if output != b"hello\n":
        raise ValueError(f"produced hello, but consumed {output!r}")


def outside_environment() -> dict[str, str]:
    """Shares compiled dependencies with the checkout, and nothing else."""
    hidden = {"HIGHWATER_BIN", "PYTHONPATH", "PYTEST_PLUGINS"}
    kept = {name: value for name, value in os.environ.items() if name not in hidden}
    return kept | {"CARGO_TARGET_DIR": str(TARGET), "CARGO_INCREMENTAL": "0"}


if __name__ == "__main__":
    main()
