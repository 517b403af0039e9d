"""A hard limit on the memory of a broker, as a container has."""

import contextlib
import os
import re
from collections.abc import Iterator
from pathlib import Path

DEFAULT_RESIDENT_BYTES = (2 * 1024 + 16) << 20
"""What docs/operations/memory.md states for the default budget."""


@contextlib.contextmanager
def memory_cap(limit_bytes: int) -> Iterator[list[str]]:
    """Yields the words that start a command under the limit. The command must end in the block.

    With cgroup v1 and the right to use it, the limit is that of a new group below this process's.
    Otherwise it is on the data segment, which also counts memory that is reserved but not resident.
    """
    own = re.search(r"^\d+:memory:(.*)$", Path("/proc/self/cgroup").read_text(), re.MULTILINE)
    if own is None or not os.access(f"/sys/fs/cgroup/memory{own[1]}", os.W_OK):
        yield ["prlimit", f"--data={limit_bytes}"]
        return
    group = Path(f"/sys/fs/cgroup/memory{own[1]}/highwater-{os.getpid()}")
    group.mkdir()
    try:
        (group / "memory.limit_in_bytes").write_text(str(limit_bytes))
        yield ["sh", "-c", 'echo $$ > "$0/cgroup.procs" && exec "$@"', str(group)]
    finally:
        group.rmdir()


def peak_resident_mib(process: int) -> int:
    status = Path(f"/proc/{process}/status").read_text()
    return int(re.findall(r"VmHWM:\s*(\d+) kB", status)[0]) >> 10
