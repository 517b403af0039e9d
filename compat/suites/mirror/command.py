"""Mirrors Apache Kafka, compares both clusters over the protocol, and cuts applications over.

    compat/run mirror                          all cases
    compat/run mirror comparison one-broker    selected cases

All servers listen on loopback. Uses HIGHWATER_BIN, or else builds the release binary. Installs
Kafka 4.4 and 2.8 with Maven, confluent-kafka and Debian's etcd.
"""

import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from harness import etcd, kafka_zookeeper
from harness.cases import parse_cases
from harness.consumers import CONSUMERS
from harness.exactly_once import STREAMS
from harness.script import progress
from harness.tools import kafka_libraries

from suites.tiering.command import run_in_work_directory

from . import one_broker, three_brokers

CASES = {
    "comparison": one_broker.comparison,
    "one-broker": one_broker.from_one_broker,
    "three-brokers": three_brokers.from_three_brokers,
    "zookeeper": one_broker.from_zookeeper,
}
INSTALLERS: dict[str, list[Callable[[], object]]] = {
    "three-brokers": [STREAMS.prepare, etcd.install],
    "zookeeper": [partial(kafka_libraries, kafka_zookeeper.VERSION), CONSUMERS["java"].prepare],
}
"""What a case needs besides `install`."""


def main() -> None:
    names, keep = parse_cases(__doc__, CASES)
    # The installers need the caller's proxy settings, which the cases run without.
    install()
    for name in names:
        for installer in INSTALLERS.get(name, ()):
            installer()
    for name in names:
        progress(name)
        began = time.monotonic()
        run_in_work_directory(partial(run_case, name), keep)
        progress(f"{name}: {time.monotonic() - began:.0f} s")


def run_case(name: str, work: Path) -> None:
    with ExitStack() as stack:
        CASES[name](stack, work)


def install() -> None:
    kafka_libraries()
    CONSUMERS["confluent-kafka"].prepare()


if __name__ == "__main__":
    main()
