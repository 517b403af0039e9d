"""Each load returns its result in a few words."""

import contextlib
import itertools
import re
import statistics
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator

from .client import Client, fetch_frame, frame

PARTITIONS = 1_000
PRODUCERS = 1_000
IDLE_CONSUMERS = 300
FETCH_WAIT_MS = 500
FETCHES = 50
FETCH_SECONDS_MAX = 20
"""An overloaded broker gets fewer fetches."""
GROUPS = 800_000
CONNECTIONS_MAX = 5_000
BUDGET_BYTES_PER_CONNECTION = 64 << 10
"""Half of the broker's limit, which leaves room for the other clients."""
API_VERSIONS = (18, 0)


def idempotent_producers(address: str, _gateway: str | None) -> str:
    """Each writes two batches to each partition, after which its state has its full size."""
    refused = 0
    with Client(address) as client:
        client.create_topic_with_leaders("events", PARTITIONS)
        for _ in range(PRODUCERS):
            producer = client.producer_id()
            refused += sum(client.produce("events", PARTITIONS, producer, n) for n in range(2))
    return f"{refused:,} batches refused"


def idle_consumers(address: str, _gateway: str | None) -> str:
    with Client(address) as client:
        client.create_topic("idle", PARTITIONS)
        client.create_topic_with_leaders("busy", PARTITIONS)
        # The first round warms up a JVM.
        alone = [time_fetches(client) for _ in range(2)][-1]
        with repeating(address, IDLE_CONSUMERS, fetch_frame("idle", PARTITIONS, FETCH_WAIT_MS)):
            beside = [time_fetches(client) for _ in range(2)][-1]
    return f"a fetch takes {alone} alone, {beside} beside them"


def time_fetches(client: Client) -> str:
    request = fetch_frame("busy", PARTITIONS, FETCH_WAIT_MS)
    times: list[float] = []
    while len(times) < FETCHES and sum(times) < FETCH_SECONDS_MAX:
        began = time.monotonic()
        client.exchange(request)
        times.append(time.monotonic() - began)
        time.sleep(0.1)
    millis = [1_000 * seconds for seconds in times]
    mean = statistics.mean(millis)
    return f"{statistics.median(millis):.1f} ms (mean {mean:.1f}, at most {max(millis):.1f})"


def groups(address: str, gateway: str | None) -> str:
    with Client(address) as client:
        client.create_topic_with_leaders("orders", 1)
        client.await_coordinators("orders")
        refused = client.commit((f"{number:036}" for number in range(GROUPS)), "orders", 1)
    browse(gateway)
    return f"{refused:,} commits refused"


def every_limit(address: str, gateway: str | None) -> str:
    """Fills each kind of state until it is refused, then adds connections and large requests."""
    with Client(address) as client:
        client.create_topic_with_leaders("events", PARTITIONS)
        client.await_coordinators("events")

        def add_topic(number: int) -> bool:
            name = f"topic-{number}"
            return client.create_topic(name, PARTITIONS) and not client.produce(name, PARTITIONS)

        def add_acls(number: int) -> bool:
            return client.create_acls(f"team-{number}-{index}" for index in range(1_000))

        def add_groups(number: int) -> bool:
            names = (f"{number:030}{index:06}" for index in range(1_000))
            return client.commit(names, "events", 100) == 0

        def add_producer(_: int) -> bool:
            producer = client.producer_id()
            return not any(client.produce("events", PARTITIONS, producer, n) for n in range(2))

        counts = list(map(count_until_refused, [add_topic, add_acls, add_groups, add_producer]))
    budget = re.findall(rb"\nhighwater_memory_limit_bytes (\d+)", get(gateway, "/metrics"))
    connections = min(CONNECTIONS_MAX, int(budget[0]) // BUDGET_BYTES_PER_CONNECTION)
    with contextlib.ExitStack() as stack:
        for _ in range(connections):
            stack.enter_context(Client(address)).exchange(frame(API_VERSIONS, b""))
        stack.enter_context(repeating(address, 100, frame(API_VERSIONS, bytes(8 << 20))))
        stack.enter_context(repeating(address, 20, fetch_frame("events", PARTITIONS, 0)))
        browse(gateway)
    return (
        f"{counts[0] * PARTITIONS:,} written partitions, {counts[1] * 1_000:,} ACLs, "
        f"{counts[2] * 1_000:,} groups of 100 offsets, {counts[3]:,} producers, "
        f"{connections:,} connections"
    )


def count_until_refused(add: Callable[[int], bool]) -> int:
    return next(number for number in itertools.count() if not add(number))


def browse(gateway: str | None) -> None:
    for path in ["/api/v1/groups?limit=10", "/api/v1/overview", "/metrics"] if gateway else []:
        get(gateway, path)


def get(gateway: str | None, path: str) -> bytes:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://{gateway}{path}", timeout=120) as response:
        body: bytes = response.read()
    return body


@contextlib.contextmanager
def repeating(address: str, connections: int, request: bytes) -> Iterator[None]:
    """Each connection sends `request` again as soon as it has the response."""
    stop = threading.Event()

    def repeat() -> None:
        # The broker closes a connection that waits too long for memory.
        with contextlib.suppress(OSError), Client(address) as client:
            while not stop.is_set():
                client.exchange(request)

    threads = [threading.Thread(target=repeat) for _ in range(connections)]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stop.set()
        for thread in threads:
            thread.join()
