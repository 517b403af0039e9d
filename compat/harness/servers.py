"""Starts the processes of other people's servers."""

import socket
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

from .expect import expect, wait_until


def launch(
    stack: ExitStack,
    command: Sequence[str],
    directory: Path,
    log: Path,
    variables: Mapping[str, str] | None = None,
) -> subprocess.Popen[bytes]:
    """Returns a process that is killed when `stack` closes."""
    with open(log, "ab") as file:
        process = subprocess.Popen(command, cwd=directory, env=variables, stdout=file, stderr=file)
    stack.enter_context(process)
    stack.callback(process.kill)
    return process


def wait_until_listening(process: subprocess.Popen[bytes], port: int, log: Path) -> None:
    def is_listening() -> bool:
        expect(process.poll() is None, f"the server has exited; see {log}")
        with suppress(OSError), socket.create_connection(("127.0.0.1", port), timeout=1):
            return True
        return False

    wait_until(f"the server that writes {log} listens", is_listening)
