"""Runs the Kafka modules of Testcontainers, and Compose files written for Kafka's images."""

import os
import shutil
import sys
import tempfile
from pathlib import Path

from harness.expect import expect
from harness.stores import compose_program
from harness.tools import maven_libraries

from .podman import HOME, IMAGE, OLD_TAG, podman, run, run_with_health_checks

HERE = Path(__file__).resolve().parent
INSTALL_SECONDS = 900


def java_libraries() -> Path:
    return Path(maven_libraries("testcontainers", HERE / "java/pom.xml", "testcontainers-*.jar"))


def install_java() -> None:
    java_libraries()


def install_compose() -> None:
    compose_program()


def install_python() -> None:
    if not (HOME / "venv").exists():
        run(sys.executable, "-m", "venv", HOME / "venv")
    run(HOME / "venv/bin/pip", "install", "-r", HERE / "python/requirements.txt",
        timeout=INSTALL_SECONDS)


def install_go() -> None:
    run("go", "build", "-buildvcs=false", "-o", HOME / "go-module", ".", cwd=HERE / "go",
        timeout=INSTALL_SECONDS)


def install_node() -> None:
    shutil.copytree(HERE / "node", HOME / "node", dirs_exist_ok=True)
    run("npm", "install", "--ignore-scripts", cwd=HOME / "node", timeout=INSTALL_SECONDS)


def java() -> None:
    run("java", "-XX:TieredStopAtLevel=1", "-cp", f"{java_libraries()}/*",
        HERE / "java/RoundTrip.java", IMAGE)


def python() -> None:
    run(HOME / "venv/bin/python", HERE / "python/round_trip.py", IMAGE)


def go() -> None:
    run(HOME / "go-module", IMAGE)


def node() -> None:
    with tempfile.TemporaryDirectory() as name:
        work = Path(name)
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=broker",
            "-addext", "subjectAltName=IP:127.0.0.1,DNS:localhost",
            "-keyout", "broker.key", "-out", "broker.pem", cwd=work)
        run("openssl", "pkcs12", "-export", "-in", "broker.pem", "-inkey", "broker.key",
            "-passout", "pass:changeit", "-out", "broker.p12", cwd=work)
        run("node", HOME / "node/round-trip.mjs", IMAGE, OLD_TAG, cwd=work)


def compose() -> None:
    """In each file, the service `client` waits for the broker and must consume `hello`."""
    os.environ["IMAGE"] = IMAGE
    for file in sorted((HERE / "compose").glob("*.yaml")):
        command = [str(compose_program()), "--file", str(file), "--project-name", file.stem]
        run_with_health_checks(*command, "up", "--detach")
        client = f"{file.stem}-client-1"
        code, log = podman("wait", client), podman("logs", client)
        expect(code == "0" and "hello" in log.split(), f"{file.name}: exit code {code}:\n{log}")
        run(*command, "down", "--volumes")
