"""Measures one test broker and a cluster of three, beside kfake and librdkafka's mock cluster.

Ready is the time from starting the process until a Metadata response lists all brokers. Memory is
the resident size of the process then. The mock runs in kcat. The other two have their controls only
in their own languages, so the leader move and the crash are measured for Highwater alone: the time
of the control's HTTP request, which returns when every partition has its leader.
"""

import argparse
import http.client
import json
import re
import statistics
import subprocess
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from signal import SIGKILL, SIGTERM, Signals

from comparison.brokers import kfake_binary
from harness.expect import Failed, expect
from harness.script import table
from harness.session import Session, apis
from harness.tools import highwater_binary, need_program

ADDRESSES = re.compile(r"127\.0\.0\.1:\d+(,127\.0\.0\.1:\d+)*")
MOCK = ["kcat", "-P", "-t", "t", "-b", "127.0.0.1:1", "-X"]
COLUMNS = ["Ready (ms)", "Memory (MiB)", "Leader move (ms)", "Crash (ms)"]


@contextmanager
def running(
    command: Sequence[str | Path], brokers: int, stop: Signals
) -> Iterator[tuple[str, list[float]]]:
    """Yields the line that has the brokers' addresses, and the first two columns."""
    started = time.perf_counter()
    pipes = subprocess.PIPE
    with subprocess.Popen(
        command, stdin=pipes, stdout=pipes, stderr=subprocess.STDOUT, text=True
    ) as process:
        try:
            line, address = read_addresses(process)
            with closing(Session(address)) as session:
                listed = session.call("Metadata", 1, Topics=[])["Brokers"]
            ready_ms = (time.perf_counter() - started) * 1000
            expect(len(listed) == brokers, f"{command[0]} lists {listed}")
            yield line, [ready_ms, resident_mebibytes(process.pid)]
        finally:
            process.send_signal(stop)


def read_addresses(process: subprocess.Popen[str]) -> tuple[str, str]:
    for line in process.stdout or []:
        if found := ADDRESSES.search(line):
            return line, found[0].split(",")[0]
    raise Failed(f"{process.args!r} has printed no addresses")


def resident_mebibytes(pid: int) -> float:
    status = Path(f"/proc/{pid}/status").read_text()
    return int(status.split("VmRSS:")[1].split()[0]) / 1024


def control_ms(url: str, path: str, body: object = None) -> float:
    with closing(http.client.HTTPConnection(url.removeprefix("http://"), timeout=60)) as control:
        started = time.perf_counter()
        control.request("POST", path, None if body is None else json.dumps(body))
        response = control.getresponse()
        expect(response.status < 300, f"{path}: {response.read()!r}")
        return (time.perf_counter() - started) * 1000


def measure_highwater(brokers: int) -> list[float]:
    command = [str(highwater_binary()), "dev", "--topic", "t:6", "--ready-file", "-"]
    if brokers == 1:
        return measure_start(command, brokers, SIGTERM)
    with running([*command, "--brokers", str(brokers)], brokers, SIGTERM) as (line, figures):
        url = json.loads(line)["control"]
        # Whichever broker leads the partition, the second request moves it.
        moves = [{"topic": "t", "partition": 0, "broker": broker} for broker in (2, 1)]
        move_ms = [control_ms(url, "/leaders", move) for move in moves][-1]
        # Broker 1 is the controller.
        return [*figures, move_ms, control_ms(url, "/brokers/1/crash")]


def measure_start(command: Sequence[str | Path], brokers: int, stop: Signals) -> list[float]:
    with running(command, brokers, stop) as (_, figures):
        return figures


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--rounds", type=int, default=21)
    rounds = parser.parse_args().rounds
    problem = need_program("kcat", "kcat")
    expect(not problem, str(problem))
    kfake = kfake_binary()
    # Reads the layouts of the messages before anything is timed.
    apis()
    results = defaultdict(list)
    for _ in range(rounds):
        for count in (1, 3):
            results[f"Highwater, {count}"].append(measure_highwater(count))
            others = {
                "kfake": [kfake, "-brokers", str(count)],
                "librdkafka's mock": [*MOCK, f"test.mock.num.brokers={count}"],
            }
            for name, command in others.items():
                results[f"{name}, {count}"].append(measure_start(command, count, SIGKILL))
    rows = [[f"Median of {rounds}", *COLUMNS]]
    for name, runs in results.items():
        medians = [f"{statistics.median(column):.1f}" for column in zip(*runs, strict=True)]
        rows.append([name, *medians, *[""] * (len(COLUMNS) - len(medians))])
    print(table(rows))


if __name__ == "__main__":
    main()
