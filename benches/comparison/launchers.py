"""Command prefixes that start a broker on fewer cores or on overlayfs.

Each ends by executing the broker, so the broker keeps the process id.
"""

import os
import subprocess
import tempfile
from pathlib import Path

MOUNT_AND_EXECUTE = (
    'mount -t overlay overlay -o "lowerdir=$0/lower,upperdir=$0/data,workdir=$0/overlay-work" '
    '"$0/data" && exec "$@"'
)


def on_cores(count: int) -> list[str]:
    cores = sorted(os.sched_getaffinity(0))[:count]
    return ["taskset", "--cpu-list", ",".join(map(str, cores))]


def why_no_two_cores() -> str | None:
    if len(os.sched_getaffinity(0)) < 2:
        return "only one core is available"
    return failure_of(on_cores(2))


def on_overlay(place: Path) -> list[str]:
    """Mounts overlayfs over `place`/data in a private namespace, which ends with the broker."""
    for name in ("lower", "data", "overlay-work"):
        (place / name).mkdir(exist_ok=True)
    return ["unshare", "--mount", "sh", "-c", MOUNT_AND_EXECUTE, str(place)]


def why_no_overlay(directory: str | None) -> str | None:
    with tempfile.TemporaryDirectory(dir=directory) as place:
        failure = failure_of(on_overlay(Path(place)))
    return failure and f"cannot mount overlayfs, which needs root: {failure}"


def failure_of(launcher: list[str]) -> str | None:
    try:
        ended = subprocess.run([*launcher, "true"], capture_output=True, text=True, check=False)
    except OSError as error:
        return str(error)
    if ended.returncode == 0:
        return None
    return ended.stderr.strip() or f"exit status {ended.returncode}"
