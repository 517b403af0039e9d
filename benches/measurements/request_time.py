"""Accounts for the time of a Produce request inside Highwater, on default settings.

Each workload runs on a new broker, and the figures are means from its metrics. A request is
appended, waits for the group commit in progress, and then takes part in the next one. Its append is
measured with `highwater.durability=os`, where the response follows at once. The wait is what
remains of the request's time, and includes waking the sync thread and the connection.
"""

import argparse
import tempfile
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from comparison.brokers import Highwater, load_binary
from comparison.cases import CASES
from harness.script import table
from harness.tools import spare_port

WORKLOADS = [
    "raw-50-partitions",
    "raw-16-partitions",
    "raw-1024B-b16K",
    "raw-100B-b16K",
    "raw-100B-b64K",
    "rate-1000-partitions",
]
COLUMNS = [
    "Request (µs)",
    "Append",
    "Wait",
    "Journal write",
    "Journal sync",
    "Rest of the group",
    "Requests per group",
    "Time in checkpoints",
]
# Until the partitions have been created and written to.
WARM_SECONDS = 1.5
OS_SECONDS = 1
PRODUCE = '{api="Produce"}'


def scrape(address: str) -> dict[str, float]:
    """Returns the broker's samples, and the time as `seconds`."""
    with urllib.request.urlopen(f"http://{address}/metrics", timeout=60) as response:
        lines = response.read().decode().splitlines()
    samples = (line.rsplit(" ", 1) for line in lines if not line.startswith("#"))
    return {"seconds": time.monotonic(), **{name: float(value) for name, value in samples}}


def metrics_during(
    load: list[object], durability: str, seconds: float, work: Path
) -> dict[str, float]:
    """Returns by how much each sample has grown in `seconds` of the load."""
    broker = Highwater(durability, work, "")
    broker.make_new()
    http = f"127.0.0.1:{spare_port(broker.port)}"
    try:
        broker.start(load_binary(), launcher=("env", f"HIGHWATER_HTTP_LISTEN={http}"))
        arguments = [*load, "--seconds", WARM_SECONDS + seconds, *broker.running()]
        with ThreadPoolExecutor() as threads:
            loaded = threads.submit(load_binary().figures, *arguments)
            time.sleep(WARM_SECONDS)
            before = scrape(http)
            time.sleep(seconds)
            after = scrape(http)
            loaded.result()
    finally:
        broker.end()
    return {name: value - before.get(name, 0) for name, value in after.items()}


def mean_request(metrics: dict[str, float]) -> float:
    name = "highwater_request_duration_seconds"
    return metrics[f"{name}_sum{PRODUCE}"] / metrics[f"{name}_count{PRODUCE}"]


def account(load: list[object], seconds: float, work: Path) -> list[str]:
    synced = metrics_during(load, "fsync", seconds, work)
    append = mean_request(metrics_during(load, "os", OS_SECONDS, work))
    request = mean_request(synced)
    groups = synced["highwater_sync_duration_seconds_count"]
    group = synced["highwater_sync_duration_seconds_sum"] / groups
    write = synced["highwater_journal_write_seconds_total"] / groups
    sync = synced["highwater_journal_sync_seconds_total"] / groups
    times = [request, append, request - append - group, write, sync, group - write - sync]
    requests = synced[f"highwater_request_duration_seconds_count{PRODUCE}"]
    checkpoints = synced["highwater_journal_checkpoint_seconds_total"] / synced["seconds"]
    micros = [f"{mean * 1e6:,.0f}" for mean in times]
    return [*micros, f"{requests / groups:.1f}", f"{checkpoints:.0%}"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=4, help="of each load")
    parser.add_argument("--directory", help="on the disk to be measured")
    options = parser.parse_args()
    rows = [["Workload", *COLUMNS]]
    with tempfile.TemporaryDirectory(prefix="highwater-time-", dir=options.directory) as work:
        for case in (case for case in CASES if case.name in WORKLOADS):
            load = [word for word in case.load if not str(word).startswith("--beside-")]
            # Otherwise the load would end at its limit of bytes.
            load += ["--sustained"] * (load[0] == "raw")
            rows.append([case.name, *account(load, options.seconds, Path(work))])
    print(table(rows))


if __name__ == "__main__":
    main()
