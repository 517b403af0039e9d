"""Counts the requests to etcd and to the store in a small and in a large cluster.

etcd does not count by client, so a figure per broker is the mean. A Metadata request reads etcd
too, so none is sent while requests are counted.
"""

import math
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import replace

from harness.expect import expect, wait_until
from harness.script import progress
from suites.cluster.member import PREFIX

from .clients import PARTITIONS, TOPIC, Rdkafka, create_topic, one_partition_per_broker
from .servers import Cluster, Row, Run, scrape, total

RECORDS_PER_SECOND_AND_BROKER = 5
# A multiple of the lease period, and of the 30 s in which a busy broker records its WAL's end.
COUNTED_SECONDS = 60
QUIET_SECONDS = 5
RENEWALS = "etcd lease renewals"
ETCD_CALLS = r'grpc_server_msg_received_total\{grpc_method="(?:%s)".*\}'
ETCD_METHODS = {
    "etcd requests, without renewals": "Range|Txn|Watch|LeaseGrant|LeaseRevoke",
    "etcd range reads": "Range",
    "etcd transactions (confirmations and swaps)": "Txn",
    "etcd watches": "Watch",
    RENEWALS: "LeaseKeepAlive",
}
ETCD_WRITES = "etcd_server_proposals_committed_total"
LEADER_COUNT = "kafka_server_replicamanager_leadercount"
STORE_OPERATIONS = "PUT", "GET", "LIST"

Counts = dict[str, float]


def when_idle(run: Run) -> list[Row]:
    def measure(cluster: Cluster) -> Counts:
        wait_for_quiet(cluster)
        return rates(cluster, lambda: time.sleep(run.seconds(COUNTED_SECONDS)))

    return compare(run, "idle, per second", measure)


def under_load(run: Run) -> list[Row]:
    def measure(cluster: Cluster) -> Counts:
        partitions = one_partition_per_broker(cluster.servers)
        per_second = RECORDS_PER_SECOND_AND_BROKER * len(partitions)
        producer = Rdkafka(cluster.servers, TOPIC)
        producer.send(partitions, per_second, 2)
        seconds = run.seconds(COUNTED_SECONDS)
        counts = rates(cluster, lambda: producer.send(partitions, per_second, seconds))
        producer.finish()
        return counts

    title = f"at {RECORDS_PER_SECOND_AND_BROKER} records/s per broker, per second"
    return compare(run, title, measure)


def of_events(run: Run) -> list[Row]:
    def measure(cluster: Cluster) -> Counts:
        # Its first records give each broker logs to take over.
        Rdkafka(cluster.servers, TOPIC)
        wait_for_quiet(cluster)
        creation = cost(run, cluster, lambda: create_topic(cluster.servers, "created"))
        before = cluster.metadata()
        victim = max(cluster.others(before.controller))
        failure = cost(run, cluster, lambda: fail_over(cluster, victim, len(before.partitions)))
        after = cluster.metadata(before.controller)
        moved = [key for key, state in before.partitions.items() if state.leader == victim]
        failure["partitions that moved"] = len(moved)
        failure["brokers that adopted them"] = len({after.partitions[key].leader for key in moved})
        counts = {f"topic creation: {name}": count for name, count in creation.items()}
        return counts | {f"kill -9: {name}": count for name, count in failure.items()}

    return compare(run, "beyond the idle requests", measure)


def fail_over(cluster: Cluster, victim: int, partitions: int) -> None:
    def led_partitions() -> float:
        survivors = (cluster.members[node] for node in cluster.others(victim))
        return sum(total(scrape(f"http://{member.http}"), LEADER_COUNT) for member in survivors)

    cluster.members[victim].kill()
    wait_until("the others lead all partitions", lambda: led_partitions() == partitions, interval=1)


def compare(run: Run, title: str, measure: Callable[[Cluster], Counts]) -> list[Row]:
    """Every broker leads the same number of partitions, whatever the cluster's size."""
    results = []
    for count in run.broker_counts:
        progress(f"{count} brokers")
        with ExitStack() as stack:
            cluster = Cluster(replace(run, stack=stack), count=count)
            create_topic(cluster.servers, TOPIC, PARTITIONS * count)
            cluster.wait_until_settled()
            departures = cluster.departures()
            results.append(measure(cluster))
            expect(cluster.departures() == departures, "a broker has left, which adds requests")
    few, many = run.broker_counts
    small, large = results
    rows: list[Row] = [(title, f"{few} brokers", "each", f"{many} brokers", "each", "grows as")]
    for name in small:
        cells = [small[name], small[name] / few, large[name], large[name] / many]
        growth = ""
        if min(small[name], large[name]) > 0:
            growth = f"N^{math.log(large[name] / small[name], many / few):.1f}"
        rows.append((name, *(f"{cell:.2f}" for cell in cells), growth))
    return rows


def rates(cluster: Cluster, action: Callable[[], None]) -> Counts:
    counts, seconds = count_during(cluster, action)
    return {name: count / seconds for name, count in counts.items()}


def cost(run: Run, cluster: Cluster, event: Callable[[], None]) -> Counts:
    """Subtracts what the cluster requests anyway, at the rate that it has afterwards."""

    def happen() -> None:
        event()
        wait_for_quiet(cluster)

    entries = metadata_sequence(cluster)
    counts, seconds = count_during(cluster, happen)
    # An idle broker repeats its requests in each lease period.
    idle = rates(cluster, lambda: time.sleep(run.seconds(2 * run.lease_seconds)))
    caused: Counts = {name: round(counts[name] - idle[name] * seconds) for name in counts}
    del caused[RENEWALS]
    return caused | {"metadata entries": metadata_sequence(cluster) - entries}


def count_during(cluster: Cluster, action: Callable[[], None]) -> tuple[Counts, float]:
    """Also returns the seconds between the two readings."""
    began = time.monotonic()
    before = totals(cluster)
    action()
    seconds = time.monotonic() - began
    return {name: count - before[name] for name, count in totals(cluster).items()}, seconds


def totals(cluster: Cluster) -> Counts:
    pages = [scrape(url) for url in cluster.etcd.urls]
    etcd = "\n".join(pages)
    store = sum((proxy.operations for proxy in cluster.proxies.values()), Counter[str]())
    return {
        **{name: total(etcd, ETCD_CALLS % methods) for name, methods in ETCD_METHODS.items()},
        "etcd writes (Raft proposals)": total(pages[0], ETCD_WRITES),
        "KiB sent by etcd": total(etcd, "etcd_network_client_grpc_sent_bytes_total") / 1024,
        "store requests": store.total(),
        **{f"store {operation}s": store[operation] for operation in STORE_OPERATIONS},
    }


def metadata_sequence(cluster: Cluster) -> int:
    """Returns that of the newest object `meta/SEQUENCE-RANDOM`."""
    folder = f"{PREFIX}/meta/"
    return int(max(cluster.bucket.sizes(folder)).removeprefix(folder).partition("-")[0], 16)


def wait_for_quiet(cluster: Cluster) -> None:
    writes = cluster.etcd.metric(ETCD_WRITES)
    changed_at = time.monotonic()

    def is_quiet() -> bool:
        nonlocal writes, changed_at
        if (current := cluster.etcd.metric(ETCD_WRITES)) != writes:
            writes = current
            changed_at = time.monotonic()
        return time.monotonic() > changed_at + QUIET_SECONDS

    wait_until("etcd gets no more writes", is_quiet, interval=0.5)
