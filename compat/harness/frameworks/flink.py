"""Flink counts in keyed state and writes exactly once, through task failures and a broker kill."""

from collections import Counter

from ..programs import Java
from .scenario import JVM, Scenario, expect, expect_same, libraries, stop_input

KEYS = 10
RECORDS_PER_PHASE = 300
JOB = Java(
    "FlinkCount",
    *JVM,
    classes="java-flink",
    libraries=lambda: [libraries("flink", "flink-clients-2.3.0.jar")],
)


def prepare() -> None:
    JOB.prepare()


def run(scenario: Scenario) -> str:
    scenario.create_topics(scenario.input, scenario.output)
    properties = scenario.properties(scenario.client)
    scenario.start_job([*JOB.command(), properties, scenario.name, KEYS])
    feeding = scenario.start_input(0.1)
    scenario.wait_for_progress(scenario.output, RECORDS_PER_PHASE)

    fail_task(scenario, "fail-before-checkpoint")
    fail_task(scenario, "fail-before-commit")
    scenario.crash_broker()
    scenario.wait_for_progress(scenario.output, RECORDS_PER_PHASE)

    inputs = stop_input(feeding)
    scenario.wait_for_records(scenario.output, len(inputs))
    scenario.kill_job()
    return check(scenario, inputs)


def fail_task(scenario: Scenario, trigger: str) -> None:
    file = scenario.work / trigger
    file.touch()
    scenario.wait_until(f"a task has obeyed {trigger}", lambda: not file.exists())
    scenario.wait_for_progress(scenario.output, RECORDS_PER_PHASE)


def check(scenario: Scenario, inputs: list[tuple[int, int]]) -> str:
    """A result is an input and the number of inputs so far with the same offset modulo `KEYS`."""
    results = [(it.key, *str(it.value).split()) for it in scenario.read(scenario.output)]
    expect_same(
        "inputs",
        ((key, value) for key, value, _ in results),
        ((str(offset % KEYS), f"{partition}-{offset}") for partition, offset in inputs),
    )
    for key, total in Counter(str(offset % KEYS) for _, offset in inputs).items():
        counts = [count for other, _, count in results if other == key]
        expected = [str(count) for count in range(1, total + 1)]
        expect(counts == expected, f"key {key} was not counted from 1 to {total}")
    aborted = len(scenario.read(scenario.output, "read_uncommitted")) - len(results)
    expect(aborted > 0, "the task failures aborted no record")
    return f"{len(results)} results once each, {aborted} aborted"
