"""Three Apache Kafka nodes on loopback, each a broker and a controller."""

import os
import subprocess
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

from comparison.brokers import JAVA
from comparison.others import TICKS, process_ticks
from harness import wire
from harness.expect import wait_until
from harness.stores import unused_port
from harness.tools import kafka_libraries, run

NODES = (1, 2, 3)
CLUSTER_ID = "aGlnaHdhdGVyLWJlbmNoMQ"
# A thread that ends takes its CPU time out of `compiler_seconds`.
KEEP_COMPILER_THREADS = "-XX:-UseDynamicNumberOfCompilerThreads"


def start_kafka_nodes(stack: ExitStack, work: Path) -> tuple[str, list[int]]:
    """Returns their addresses and process ids. They are killed when `stack` closes."""
    brokers, controllers = ({n: f"127.0.0.1:{unused_port()}" for n in NODES} for _ in range(2))
    variables, pids = os.environ | {"CLASSPATH": f"{kafka_libraries()}/*"}, []
    for node in NODES:
        settings = {
            "process.roles": "broker,controller",
            "node.id": node,
            "controller.quorum.voters": ",".join(f"{n}@{it}" for n, it in controllers.items()),
            "controller.listener.names": "CONTROLLER",
            "listeners": f"PLAINTEXT://{brokers[node]},CONTROLLER://{controllers[node]}",
            "log.dirs": work / str(node),
            "min.insync.replicas": 2,
        }
        file = work / f"{node}.properties"
        file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        formatting = ["kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", file]
        run(["java", "-XX:TieredStopAtLevel=1", *formatting], env=variables)
        with open(work / f"{node}.log", "wb") as log:
            command = [*JAVA, KEEP_COMPILER_THREADS, "kafka.Kafka", str(file)]
            process = subprocess.Popen(command, env=variables, stdout=log, stderr=log)
        stack.enter_context(process)
        stack.callback(process.kill)
        pids.append(process.pid)

    def list_each_other() -> bool:
        with suppress(OSError):
            return all(wire.metadata(address).brokers == brokers for address in brokers.values())
        return False

    wait_until("the Kafka nodes list each other", list_each_other)
    return ",".join(brokers.values()), pids


def compiler_seconds(pids: Sequence[int]) -> float:
    """Returns the CPU time that the JIT compiler threads of these JVMs have used."""
    ticks = 0
    for pid in pids:
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with suppress(FileNotFoundError, ProcessLookupError):
                if "CompilerThre" in (thread / "comm").read_text():
                    ticks += process_ticks(f"{pid}/task/{thread.name}")[0]
    return float(ticks / TICKS)
