"""Starts a pipeline of either client, and talks to it over a socket."""

import select
import socket
import subprocess
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from typing import IO

from harness.expect import Failed, expect
from harness.programs import python_environment
from harness.tools import CLIENTS, KAFKA, maven_libraries

JVM_OPTIONS = ["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]

type Launcher = Callable[[list[str], IO[bytes]], AbstractContextManager[socket.socket]]
"""Takes a pipeline's arguments and a file for its log. The socket is its input and output."""


class Application:
    """A running pipeline. `clients/python/chaos_pipelines.py` describes the lines."""

    def __init__(self, connection: socket.socket, timeout: float) -> None:
        connection.settimeout(timeout)
        self.connection = connection

    def send(self, line: str) -> None:
        # If the pipeline has crashed, `read` reports that.
        with suppress(ConnectionError):
            self.connection.sendall(f"{line}\n".encode())

    def raise_if_crashed(self) -> None:
        readable, _, _ = select.select([self.connection], [], [], 0)
        if readable:
            self.read("done")

    def read(self, expected: str) -> list[str]:
        """Returns the words that follow `expected` in the next line."""
        try:
            with self.connection.makefile("rb", buffering=0) as output:
                line = output.readline().decode()
        except OSError as error:
            raise Failed(f"the application did not print {expected!r}: {error}") from error
        words = line.split()
        expect(words[:1] == [expected], f"the application crashed: {line.strip() or 'see the log'}")
        return words[1:]


@contextmanager
def librdkafka() -> Iterator[Launcher]:
    """Each pipeline is a process."""
    program = [python_environment(), CLIENTS / "python/chaos_pipelines.py"]

    @contextmanager
    def launch(arguments: list[str], log: IO[bytes]) -> Iterator[socket.socket]:
        ours, theirs = socket.socketpair()
        with theirs:
            stream = theirs.fileno()
            process = subprocess.Popen(program + arguments, stdin=stream, stdout=stream, stderr=log)
        with ours, process:
            try:
                yield ours
            finally:
                process.kill()

    yield launch


@contextmanager
def java() -> Iterator[Launcher]:
    """Each pipeline is a thread of one JVM. It has no log, but returns its exception."""
    host = CLIENTS / "java/chaos/Host.java"
    command = ["java", *JVM_OPTIONS, "-cp", f"{java_libraries()}/*", str(host)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout
        port = process.stdout.readline()
        expect(port, f"{host} did not start")

        @contextmanager
        def launch(arguments: list[str], _log: IO[bytes]) -> Iterator[socket.socket]:
            with socket.create_connection(("127.0.0.1", int(port))) as connection:
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                connection.sendall(f"{' '.join(arguments)}\n".encode())
                yield connection

        yield launch


def java_libraries() -> Path:
    name = f"kafka-clients-{KAFKA}"
    pom = CLIENTS / "java/client/pom.xml"
    libraries: Path = maven_libraries(name, pom, f"{name}.jar", version=KAFKA)
    return libraries


LAUNCHERS = {"librdkafka": librdkafka, "java": java}
