"""Jobs of Flink, Spark, Debezium and Spring Kafka, whose broker is killed while they run.

Each runs in plain text and over SASL_SSL, on one node and on a cluster of three. Only Highwater
has the cluster rows.
"""

import time
from collections.abc import Iterator
from contextlib import ExitStack
from itertools import product
from typing import Any

from harness import etcd
from harness.cluster import Cluster
from harness.feed import Failed
from harness.frameworks import debezium, flink, spark, spring
from harness.frameworks.scenario import PASSWORD, USER, Scenario
from harness.programs import python_environment
from harness.results import Row
from harness.secured import authorizer, sasl, scram_users
from harness.suite import Lab, NotAvailable, Suite
from harness.tools import need_program

FRAMEWORKS = {"flink": flink, "spark": spark, "debezium": debezium, "spring": spring}
PROTOCOLS = ("PLAINTEXT", "SASL_SSL")
ONE_NODE, CLUSTER = "one node", "cluster"
SETTINGS = (
    "node.id=0",
    "auto.create.topics.enable=false",
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=4",
    "transaction.state.log.num.partitions=4",
    *authorizer("ANONYMOUS", allow_without_acls=False),
    *sasl("SASL_SSL", {USER: PASSWORD}),
    scram_users({USER: PASSWORD}),
)


class Frameworks(Suite):
    name = "frameworks"
    about = "Flink 2.3.0, Spark 4.3.0, Debezium 3.8.0 and Spring Kafka 4.2.1 under kill -9"
    settings: Any = SETTINGS
    protocols: Any = ("SASL_SSL",)

    def prepare(self, lab: Lab) -> None:
        shapes = (ONE_NODE, CLUSTER) if lab.options.broker == "highwater" else (ONE_NODE,)
        cases = product(FRAMEWORKS, PROTOCOLS, shapes)
        self.cases = [case for case in cases if lab.wants(row_name(*case))]
        if missing := need_program("kcat", "kcat"):
            raise NotAvailable(missing)
        python_environment()
        if any(shape == CLUSTER for _, _, shape in self.cases):
            etcd.install()
        for framework in {framework for framework, _, _ in self.cases}:
            FRAMEWORKS[framework].prepare()

    def run(self, lab: Lab) -> Iterator[Row]:
        for case in self.cases:
            began = time.monotonic()
            try:
                result, detail = "pass", run_case(lab, *case)
            except Failed as error:
                result, detail = "fail", str(error)
            yield Row(row_name(*case), result, time.monotonic() - began, detail)


def row_name(framework: str, protocol: str, shape: str) -> str:
    return f"{framework}: {shape} with {protocol}"


def run_case(lab: Lab, framework: str, protocol: str, shape: str) -> str:
    name = f"{framework}-{shape}-{protocol}".lower().replace(" ", "-").replace("_", "-")
    work = lab.work / name
    work.mkdir()
    with ExitStack() as stack:
        server: Any = lab.server
        if shape == CLUSTER:
            server = Cluster(stack, work, SETTINGS, Frameworks.protocols)
            server.start()
        elif protocol not in server.addresses:
            raise NotAvailable(f"the broker has no {protocol} listener")
        stack.callback(lab.count_requests, framework, server)
        return str(FRAMEWORKS[framework].run(Scenario(stack, server, protocol, work)))
