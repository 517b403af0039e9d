"""Runs `highwater dev` as a child that cannot outlive this process."""

import json
import os
import selectors
import subprocess
import tempfile
from collections.abc import Sequence
from typing import Any

from ._binary import find_binary
from ._errors import BrokerError


class DevProcess:
    def __init__(self, options: Sequence[str], timeout: float) -> None:
        binary = find_binary()
        self._timeout = timeout
        self._final_log = ""
        # Unlike a pipe, a file never blocks the broker. It has no name, so it cannot be left over.
        self._log = tempfile.TemporaryFile()
        try:
            self._child = subprocess.Popen(
                [str(binary), "dev", "--ready-file=-", "--exit-on-stdin-close", *options],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=self._log,
                # If our process group is killed, the broker must survive to remove its data.
                start_new_session=True,
            )
        except OSError as error:
            self._log.close()
            raise BrokerError(f"cannot run {binary}: {error.strerror}") from error

    def wait_until_ready(self) -> Any:
        """Returns the JSON that the broker prints once it accepts requests."""
        assert self._child.stdout is not None
        with selectors.DefaultSelector() as selector:
            selector.register(self._child.stdout, selectors.EVENT_READ)
            if not selector.select(self._timeout):
                raise BrokerError(f"the broker was not ready after {self._timeout} s\n{self.log()}")
        line = self._child.stdout.readline()
        if not line:
            status = self._child.wait(self._timeout)
            raise BrokerError(f"the broker failed to start (exit code {status})\n{self.log()}")
        return json.loads(line)

    @property
    def is_closed(self) -> bool:
        return self._log.closed

    def log(self) -> str:
        if self.is_closed:
            return self._final_log
        # The broker shares the file position, which pread does not move.
        descriptor = self._log.fileno()
        return os.pread(descriptor, os.fstat(descriptor).st_size, 0).decode(errors="replace")

    def close(self) -> None:
        if self.is_closed:
            return
        # Closing stdin is not enough: a forked child of this process may also hold the pipe.
        self._child.terminate()
        try:
            self._child.communicate(timeout=self._timeout)
        except subprocess.TimeoutExpired:
            self._child.kill()
            self._child.communicate()
            raise BrokerError(f"killed the broker: no exit after {self._timeout} s") from None
        finally:
            self._final_log = self.log()
            self._log.close()
