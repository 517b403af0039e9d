"""The process of one broker of a cluster."""

import shutil
import signal
import subprocess
import urllib.request
from contextlib import suppress

from harness.expect import expect, wait_until

from suites.tiering.node import Node


class ClusterNode(Node):
    def launch(self) -> None:
        """Does not wait until the broker has started."""
        with open(self.work / "broker.log", "ab") as log:
            command, variables = self.command(), self.variables
            self.process = subprocess.Popen(command, stdout=log, stderr=log, env=variables)

    def replace(self) -> None:
        """Launches the broker on an empty disk."""
        shutil.rmtree(self.data)
        self.launch()

    def is_ready(self) -> bool:
        self.check_alive()
        with suppress(OSError), urllib.request.urlopen(f"http://{self.http}/readyz", timeout=2):
            return True
        return False

    def send_signal(self, number: signal.Signals) -> None:
        self.check_alive().send_signal(number)

    def terminate(self) -> None:
        process = self.check_alive()
        process.terminate()
        wait_until("the broker has stopped", lambda: process.poll() is not None)
        expect(process.returncode == 0, f"the broker exited with {process.returncode}")
        expect("panicked" not in (self.work / "broker.log").read_text(), "the broker panicked")
        self.process = None
