"""Spark streams from topic to topic through a restart and a broker kill, then reads in a batch."""

import json
from collections import Counter
from pathlib import Path

from ..programs import Java
from .scenario import JVM, Scenario, expect, expect_same, libraries, stop_input

# What Spark's own launcher opens, as far as these jobs need it.
OPENED = ("java.lang", "java.lang.invoke", "java.nio", "java.util", "sun.nio.ch")
JOB = Java(
    "SparkSquares",
    *JVM,
    *(f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in OPENED),
    classes="java-spark",
    libraries=lambda: [libraries("spark", "spark-sql-kafka-0-10_2.13-4.3.0.jar")],
)


def prepare() -> None:
    JOB.prepare()


def run(scenario: Scenario) -> str:
    scenario.create_topics(scenario.input, scenario.output)
    checkpoint = scenario.work / "checkpoint"
    start_job(scenario, "stream", checkpoint)
    feeding = scenario.start_input(0.25)
    wait_for_batch(scenario, checkpoint)

    scenario.kill_job()
    committed = committed_inputs(checkpoint)
    start_job(scenario, "stream", checkpoint)
    wait_for_batch(scenario, checkpoint)
    scenario.crash_broker()
    wait_for_batch(scenario, checkpoint)

    inputs = stop_input(feeding)
    scenario.wait_until(
        "all input is committed", lambda: len(committed_inputs(checkpoint)) >= len(inputs)
    )
    scenario.kill_job()
    repeated = check_stream(scenario, inputs, committed)

    rows = scenario.work / "rows.txt"
    start_job(scenario, "batch", rows)
    scenario.finish_job()
    expected = (f"{partition} {offset} {partition}-{offset}" for partition, offset in inputs)
    expect_same("batch read", rows.read_text().splitlines(), expected)
    return f"{len(inputs)} results, {repeated} repeated; the batch read has each input once"


def start_job(scenario: Scenario, mode: str, path: Path) -> None:
    arguments = [scenario.properties(scenario.client), scenario.name, mode, path]
    scenario.start_job([*JOB.command(), *arguments], SPARK_LOCAL_IP="127.0.0.1")


def wait_for_batch(scenario: Scenario, checkpoint: Path) -> None:
    before = len(committed_inputs(checkpoint))
    scenario.wait_until("a batch is committed", lambda: len(committed_inputs(checkpoint)) > before)


def committed_inputs(checkpoint: Path) -> list[tuple[int, int]]:
    """The partition and offset of each input record up to the last committed batch."""
    batches = [int(file.name) for file in checkpoint.glob("commits/*") if file.name.isdigit()]
    if not batches:
        return []
    last_line = (checkpoint / "offsets" / str(max(batches))).read_text().splitlines()[-1]
    [ends] = json.loads(last_line).values()
    return [(int(partition), offset) for partition, end in ends.items() for offset in range(end)]


def check_stream(
    scenario: Scenario, inputs: list[tuple[int, int]], committed: list[tuple[int, int]]
) -> int:
    """Spark's sink is at-least-once, but a restart must not repeat the `committed` inputs."""

    def result(partition: int, offset: int) -> tuple[str, str]:
        return f"{partition}-{offset}", str(offset * offset)

    results = Counter((record.key, record.value) for record in scenario.read(scenario.output))
    expect_same("results", results.keys(), (result(*it) for it in inputs))
    repeated = [it for it in committed if results[result(*it)] > 1]
    expect(not repeated, f"the restart repeated {len(repeated)} inputs of committed batches")
    return results.total() - len(inputs)
