"""Records the topic that Debezium writes for tests/golden/debezium/orders.sql, beside that file.

    compat/run record-debezium

Uses HIGHWATER_BIN, or else builds the release binary.
"""

import tempfile
from collections.abc import Iterable
from contextlib import ExitStack
from pathlib import Path

from harness.brokers import Highwater
from harness.frameworks import debezium
from harness.frameworks.scenario import Scenario, libraries
from harness.secured import authorizer
from harness.tools import CLIENTS, ROOT, run

GOLDEN = ROOT / "tests/golden/debezium"
PREFIX = "shop"
TOPIC = f"{PREFIX}.public.orders"


def install() -> None:
    debezium.prepare()
    avro_jars()


def avro_jars() -> Path:
    return libraries("connect-avro", "apicurio-registry-utils-converter-*.jar")


def record(scenario: Scenario) -> None:
    database = debezium.start_database(scenario)
    debezium.start_connector(scenario, database, partitions=1, converters={})
    streaming = "SELECT 1 FROM pg_stat_replication WHERE state = 'streaming'"
    scenario.wait_until("the connector streams changes", lambda: database.query(streaming))

    transactions = (GOLDEN / "orders.sql").read_text().split("\n\n")
    printed = [line for transaction in transactions for line in database.query(transaction)]
    write("rows.jsonl", (line for line in printed if line.startswith("{")))

    scenario.wait_for_topic(TOPIC)
    scenario.wait_until(
        "the tombstone of the final delete has arrived",
        lambda: any(event.value is None for event in scenario.read(TOPIC)),
    )
    write("orders.tsv", (f"{event.key}\t{event.value or ''}" for event in scenario.read(TOPIC)))


def write(name: str, lines: Iterable[str]) -> None:
    (GOLDEN / name).write_text("".join(f"{line}\n" for line in lines))


def convert_to_avro() -> None:
    run(["java", "-cp", f"{avro_jars()}/*", CLIENTS / "java/ConnectToAvro.java", GOLDEN / "orders"])


def main() -> None:
    install()
    with ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory())) / PREFIX
        work.mkdir()
        broker = Highwater(work, authorizer("ANONYMOUS", allow_without_acls=False), None)
        stack.callback(broker.stop)
        broker.start()
        record(Scenario(stack, broker, "PLAINTEXT", work))
    convert_to_avro()


if __name__ == "__main__":
    main()
