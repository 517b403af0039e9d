"""Measures what a broker with default settings takes under a memory cap.

    benches/compare memory                                all cases, on both brokers
    benches/compare memory producers --brokers highwater
    benches/compare memory limits --cap-mib 256           in a smaller container

The cap is the resident size that the manual states for the default budget. Apache Kafka has the
heap of 1 GiB that its start script gives it. Each case runs once, on a new broker. Highwater's
gateway is on. HIGHWATER_BIN names the binary.
"""

import argparse
import contextlib
import resource
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

from harness.brokers import broker
from harness.expect import Failed
from harness.memory_cap import DEFAULT_RESIDENT_BYTES, memory_cap, peak_resident_mib
from harness.script import end, progress, table
from harness.tools import spare_port

from . import loads

KAFKA_JAVA = ["java", "-Xmx1G", "-Xms1G", "-XX:+UseG1GC", "-XX:+ExitOnOutOfMemoryError"]
AUTHORIZER = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
]


class Case(NamedTuple):
    load: Callable[[str, str | None], str]
    title: str


CASES = {
    "producers": Case(loads.idempotent_producers, "1,000 idempotent producers, 1,000 partitions"),
    "consumers": Case(loads.idle_consumers, "300 idle consumers of 1,000 partitions"),
    "groups": Case(loads.groups, "800,000 groups"),
    "limits": Case(loads.every_limit, "every limit at once"),
}


def main() -> int:
    options = arguments()
    _, descriptors_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors_max, descriptors_max))
    rows = [("load", "broker", "result", "peak resident MiB")]
    for name in options.case or CASES:
        for kind in options.brokers.split(","):
            # Kafka has no limits that would end this load.
            if (name, kind) != ("limits", "kafka"):
                progress(f"{name} on {kind}")
                rows.append((CASES[name].title, kind, *measure(name, kind, options.cap_mib << 20)))
    print(table(rows))
    return 0


def measure(name: str, kind: str, cap_bytes: int) -> tuple[str, str]:
    with contextlib.ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="highwater-memory-")))
        cap = stack.enter_context(memory_cap(cap_bytes))
        server: Any = broker(kind, work, AUTHORIZER if name == "limits" else [])
        gateway = None
        if kind == "kafka":
            server.JAVA = KAFKA_JAVA
        else:
            gateway = f"127.0.0.1:{spare_port(server.port)}"
            server.settings.append(f"highwater.gateway.listen={gateway}")
        command = [*cap, *server.command()]
        server.command = lambda: command
        stack.callback(server.kill)
        server.start()
        try:
            result = CASES[name].load(server.address, gateway)
            return result, str(peak_resident_mib(server.process.pid))
        except (OSError, Failed) as error:
            return describe_failure(server.process, work / "broker.log", error), "-"


def describe_failure(process: subprocess.Popen[bytes], log: Path, error: Exception) -> str:
    with contextlib.suppress(subprocess.TimeoutExpired):
        code = process.wait(5)
        return "out of heap" if b"OutOfMemoryError" in log.read_bytes() else f"exited with {code}"
    return f"failed: {error}"


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("case", nargs="*", choices=list(CASES), help="by default all")
    parser.add_argument("--brokers", default="highwater,kafka")
    parser.add_argument("--cap-mib", type=int, default=DEFAULT_RESIDENT_BYTES >> 20, metavar="N")
    return parser.parse_args()


if __name__ == "__main__":
    end(main)
