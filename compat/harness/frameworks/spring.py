"""A transactional listener of Spring Kafka retries and dead-letters, through a broker kill."""

from collections import Counter

from ..feed import feed
from ..programs import Java
from ..session import Session
from .scenario import JVM, PARTITIONS, Scenario, expect, expect_same, libraries, stop_input

# These repeat the constants of SpringListener.java.
CYCLE, FAILS_TWICE, FAILS_ALWAYS, ATTEMPTS = 10, 3, 7, 4
RETENTION_MS = "86400000"
DEAD_LETTERS_PER_PHASE = 6
TOPIC_RESOURCE = 2
JOB = Java(
    "SpringListener",
    *JVM,
    classes="java-spring",
    libraries=lambda: [libraries("spring", "spring-kafka-4.2.1.jar")],
)


def prepare() -> None:
    JOB.prepare()


def run(scenario: Scenario) -> str:
    dead_letters = f"{scenario.input}-dlt"
    settings = {
        "name": scenario.name,
        "logging.level.root": "WARN",
        "spring.kafka.admin.fail-fast": "true",
        "spring.kafka.bootstrap-servers": scenario.client["bootstrap.servers"],
        "spring.kafka.consumer.auto-offset-reset": "earliest",
        "spring.kafka.consumer.group-id": scenario.name,
        "spring.kafka.consumer.isolation-level": "read_committed",
        "spring.kafka.listener.concurrency": PARTITIONS,
        "spring.kafka.producer.transaction-id-prefix": f"{scenario.name}-",
        **{f"spring.kafka.properties.{key}": value for key, value in scenario.client.items()},
    }
    location = f"--spring.config.location={scenario.properties(settings).as_uri()}"
    scenario.start_job([*JOB.command(), location])
    for topic in scenario.input, scenario.output, dead_letters:
        scenario.wait_for_topic(topic)
        check_topic(scenario, topic)

    feeding = scenario.start_input(2)
    scenario.wait_for_progress(dead_letters, DEAD_LETTERS_PER_PHASE)
    scenario.crash_broker()
    scenario.wait_for_progress(dead_letters, DEAD_LETTERS_PER_PHASE)

    inputs = stop_input(feeding)
    scenario.wait_until("all offsets are committed", lambda: committed(scenario) == len(inputs))
    dead = [it for it in inputs if it[1] % CYCLE == FAILS_ALWAYS]
    scenario.wait_for_records(scenario.output, len(inputs) - len(dead))
    scenario.wait_for_records(dead_letters, len(dead))
    scenario.kill_job()
    check_output(scenario, inputs)
    check_dead_letters(scenario, dead_letters, dead)
    return f"{len(inputs) - len(dead)} results and {len(dead)} dead letters, once each"


def check_topic(scenario: Scenario, topic: str) -> None:
    """The broker creates no topics by itself, so KafkaAdmin has created this one."""
    resource = {"ResourceType": TOPIC_RESOURCE, "ResourceName": topic}
    with Session(scenario.broker_address()) as session:
        [metadata] = session.checked("Metadata", 9, Topics=[{"Name": topic}])["Topics"]
        resources = [{**resource, "ConfigurationKeys": ["retention.ms"]}]
        [described] = session.checked("DescribeConfigs", 4, Resources=resources)["Results"]
    found = len(metadata["Partitions"]), described["Configs"][0]["Value"]
    expect(found == (PARTITIONS, RETENTION_MS), f"{topic} has partitions and retention {found}")


def committed(scenario: Scenario) -> int:
    lines = feed(scenario.server, "committed", scenario.input, scenario.name).splitlines()
    return sum(int(line.split()[2]) for line in lines)


def check_output(scenario: Scenario, inputs: list[tuple[int, int]]) -> None:
    """Each attempt writes its result before it fails, so the aborted records count the retries."""
    records = sorted(scenario.read(scenario.output), key=lambda record: record.partition)
    expected = [f"{p}-{offset}" for p, offset in sorted(inputs) if offset % CYCLE != FAILS_ALWAYS]
    values = [record.value for record in records]
    expect_same("results", values, expected)
    expect(values == expected, "the results are out of order")
    attempts = Counter(it.value for it in scenario.read(scenario.output, "read_uncommitted"))
    for partition, offset in inputs:
        least = {FAILS_TWICE: 3, FAILS_ALWAYS: ATTEMPTS}.get(offset % CYCLE, 1)
        value = f"{partition}-{offset}"
        expect(attempts[value] >= least, f"{value} had {attempts[value]} attempts of {least}")


def check_dead_letters(scenario: Scenario, topic: str, dead: list[tuple[int, int]]) -> None:
    headers = ("kafka_dlt-original-topic", "kafka_dlt-exception-cause-fqcn")
    expect_same(
        "dead letters",
        ((it.partition, it.value, *map(it.headers.get, headers)) for it in scenario.read(topic)),
        ((p, f"{p}-{offset}", scenario.input, "SpringListener$Rejected") for p, offset in dead),
    )
