"""A Highwater node that mirrors another cluster, and the `highwater mirror` commands."""

import json
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from .brokers import Highwater
from .expect import expect
from .session import Fields
from .stores import unused_port
from .tools import STEP_SECONDS


class Mirror(Highwater):
    """`source` holds the properties of `--mirror-config`, and is written at each start."""

    def __init__(self, work: Path, settings: Sequence[str], source: Mapping[str, object]) -> None:
        work.mkdir()
        super().__init__(work, settings, unused_port())
        self.source = source

    def command(self) -> list[str]:
        file = self.work / "source.properties"
        file.write_text("".join(f"{key}={value}\n" for key, value in self.source.items()))
        return [*super().command(), f"--mirror-config={file}"]

    def call(self, *words: str) -> subprocess.CompletedProcess[str]:
        command = [str(self.binary), "mirror", *words, f"--broker={self.address}"]
        return subprocess.run(command, capture_output=True, text=True, timeout=STEP_SECONDS)

    def checked(self, *words: str) -> str:
        done = self.call(*words)
        expect(done.returncode == 0, f"mirror {' '.join(words)} failed: {done.stderr}")
        return done.stdout

    def partitions(self) -> list[Fields]:
        """The rows of `mirror describe`. A failed one would not recover, so it ends any wait."""
        rows: list[Fields] = json.loads(self.checked("describe", "--json"))["partitions"]
        failed = [row for row in rows if row["state"] == "FAILED"]
        expect(not failed, f"the mirror has failed: {failed[:1]}")
        return rows
