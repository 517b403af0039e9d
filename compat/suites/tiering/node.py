"""A broker with an object store, its command line and its metrics."""

import os
import re
import subprocess
import urllib.request
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from harness.brokers import Highwater
from harness.expect import TIMEOUT_SECONDS, expect, wait_until
from harness.stores import unused_port

SETTINGS = [
    "auto.create.topics.enable=false",
    "log.cleaner.backoff.ms=200",
    "log.retention.check.interval.ms=500",
    "log.segment.delete.delay.ms=100",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
]
# A segment leaves the local disk as soon as it is uploaded and a newer one has a record.
TIERED = {"remote.storage.enable": "true", "local.retention.bytes": "1", "retention.ms": "-1"}


class Node(Highwater):
    def __init__(self, work: Path, url: str, store_port: int, settings: Sequence[str] = ()) -> None:
        super().__init__(work, [*SETTINGS, f"highwater.store={url}", *settings], unused_port())
        self.variables = os.environ | {"AWS_ENDPOINT_URL": f"http://127.0.0.1:{store_port}"}
        self.data = work / "data"
        self.data.mkdir(parents=True)

    def environment(self) -> Mapping[str, str]:
        return self.variables

    @contextmanager
    def running(self) -> Iterator[None]:
        """Requires a clean shutdown at the end, and that no thread has panicked."""
        try:
            self.start()
            yield
            process = self.check_alive()
            process.terminate()
            wait_until("the broker has stopped", lambda: process.poll() is not None)
            expect(process.returncode == 0, f"the broker exited with {process.returncode}")
            expect("panicked" not in (self.work / "broker.log").read_text(), "the broker panicked")
        finally:
            if self.process:
                self.kill()

    def start(self) -> None:
        super().start()
        wait_until("the broker serves metrics", self.serves_metrics)

    def crash_and_restart(self) -> None:
        """Also empties the block cache."""
        self.check_alive()
        self.kill()
        self.start()

    def settle(self) -> None:
        """Skips the request counts, whose collection would delay a kill."""

    def check_alive(self) -> subprocess.Popen[bytes]:
        process: subprocess.Popen[bytes] | None = self.process
        assert process, "the broker was not started"
        expect(process.poll() is None, f"the broker exited with {process.returncode}")
        return process

    def cli(self, *arguments: str, seconds: float = TIMEOUT_SECONDS) -> None:
        done = run_program([str(self.binary), *arguments], self.variables, seconds)
        expect(done.returncode == 0, f"highwater {' '.join(arguments)}: {done.stdout}")

    def create_topic(self, name: str, configs: Mapping[str, object], partitions: int = 1) -> None:
        options = [f"--set={key}={value}" for key, value in configs.items()]
        options += [f"--partitions={partitions}", f"--broker={self.address}"]
        self.cli("topic", "create", name, *options)

    def metric(self, name: str) -> float:
        """Returns the sum of the series of `highwater_NAME`."""
        self.check_alive()
        with urllib.request.urlopen(f"http://{self.http}/metrics", timeout=TIMEOUT_SECONDS) as page:
            values = re.findall(rf"^highwater_{name}(?:{{.*}})? (\S+)$", page.read().decode(), re.M)
        expect(values, f"there is no metric highwater_{name}")
        return sum(map(float, values))

    def serves_metrics(self) -> bool:
        try:
            self.metric("tier_remote_bytes")
        except OSError:
            return False
        return True

    def wait_for_uploads(self) -> None:
        def backlog() -> float:
            return self.metric("tier_untiered_bytes")

        wait_until("all sealed segments are uploaded", lambda: backlog() == 0, backlog)


def disk_bytes(root: Path) -> int:
    """Returns the space allocated to the files below `root`, which may change meanwhile."""
    total = 0
    for directory, _, names in os.walk(root):
        for name in names:
            with suppress(FileNotFoundError):
                total += Path(directory, name).stat().st_blocks * 512
    return total


def run_program(
    command: Sequence[str], variables: Mapping[str, str], seconds: float = TIMEOUT_SECONDS
) -> subprocess.CompletedProcess[str]:
    """The result's `stdout` includes the error output."""
    return subprocess.run(
        command,
        env=variables,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=seconds,
    )
