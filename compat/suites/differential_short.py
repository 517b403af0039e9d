"""The short form of the differential test: fixed chapters, on one pair of brokers.

Share groups are left to the long form, because their chapters depend on timing. The exit code is 0
if reasons.tsv explains every difference.
"""

import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from harness.differential.kinds import KINDS
from harness.differential.lab import Lab
from harness.differential.script import Chapter, play_chapters
from harness.differential.tally import Tally
from harness.provenance import measured_commit
from harness.script import end, leave
from harness.tools import kafka_libraries


@dataclass(frozen=True)
class Part:
    kind: str | None
    seed: int
    chapters: range
    """No two parts have the same chapter, because its number is the prefix of its names."""
    has_restart: bool = False


PARTS = (
    Part(None, 761885, range(0, 4)),
    Part("streams", 1, range(4, 5)),
    Part("telemetry", 1, range(13, 14)),
    Part("quorum", 1, range(14, 15)),
    # Last, because later parts would need new brokers. With this seed, Highwater is killed.
    Part(None, 38695, range(10, 13), has_restart=True),
)


def install() -> None:
    kafka_libraries()


def main() -> int:
    work = Path(tempfile.mkdtemp(prefix="highwater-differential-"))
    lab = Lab.start(work)
    try:
        passed = [play(lab, part) for part in PARTS]
    finally:
        lab.stop()
    print(f"commit {measured_commit()}: {sum(passed)} of {len(passed)} parts passed")
    leave(work, not all(passed))
    return 0 if all(passed) else 1


def play(lab: Lab, part: Part) -> bool:
    tally = Tally(part.seed, kind=part.kind, restart_every=int(part.has_restart))
    began = time.monotonic()
    kind = KINDS[part.kind] if part.kind else Chapter
    kind.enable(lab)
    play_chapters(lab, tally, part.chapters, kind=kind)
    print(*tally.kinds(), tally.sum(time.monotonic() - began), sep="\n", flush=True)
    return not tally.unreasoned


if __name__ == "__main__":
    end(main)
