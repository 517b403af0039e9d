"""Debezium captures a PostgreSQL table in an exactly-once Connect worker, through a broker kill."""

import json
import tempfile
import threading
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.stores import unused_port

from .. import acls
from ..postgres import Postgres
from ..suite import NotAvailable
from ..tools import need_program
from ..workers import ask
from .scenario import JVM, PARTITIONS, Record, Scenario, expect, expect_same, libraries

SNAPSHOT_ROWS = 500
EVENTS_PER_PHASE = 600
ROUND_ROWS = 10
ROUND_SECONDS = 0.2
TOMBSTONE = "tombstone"
WITHOUT_SCHEMAS = {f"{part}.converter.schemas.enable": "false" for part in ("key", "value")}

Event = tuple[str, str | None]
"""Debezium's `op` or `TOMBSTONE`, and the row's new value."""


def prepare() -> None:
    jars()
    if missing := need_program("pg_createcluster", "postgresql"):
        raise NotAvailable(missing)


def jars() -> Path:
    return libraries("debezium", "debezium-connector-postgres-3.8.0.Final.jar")


class Table:
    """The captured table, and for each id the events that its changes must cause."""

    def __init__(self, database: Postgres) -> None:
        self.database = database
        self.events: dict[int, list[Event]] = {
            row: [("r", f"initial {row}")] for row in range(SNAPSHOT_ROWS)
        }
        self.live = list(self.events)
        database.query(
            "CREATE TABLE items (id integer PRIMARY KEY, value text NOT NULL);"
            "INSERT INTO items SELECT id, 'initial ' || id"
            f" FROM generate_series(0, {SNAPSHOT_ROWS - 1}) AS id"
        )

    def change_until(self, stopped: threading.Event) -> None:
        while not stopped.wait(ROUND_SECONDS):
            self.change()

    def change(self) -> None:
        """One transaction that inserts rows, updates old and new ones, and deletes the oldest."""
        first, statements = len(self.events), []
        for row in range(first, first + ROUND_ROWS):
            statements.append(f"INSERT INTO items VALUES ({row}, 'new {row}')")
            self.events[row] = [("c", f"new {row}")]
            self.live.append(row)
        for row in self.live[:: len(self.live) // ROUND_ROWS]:
            statements.append(f"UPDATE items SET value = 'updated {first}' WHERE id = {row}")
            self.events[row].append(("u", f"updated {first}"))
        for _ in range(ROUND_ROWS // 2):
            row = self.live.pop(0)
            statements.append(f"DELETE FROM items WHERE id = {row}")
            self.events[row] += [("d", None), (TOMBSTONE, None)]
        self.database.query(";".join(statements))


def run(scenario: Scenario) -> str:
    table = Table(start_database(scenario))
    topic = f"{scenario.name}.public.items"
    start_connector(scenario, table.database, PARTITIONS, WITHOUT_SCHEMAS)
    scenario.wait_for_topic(topic)
    scenario.wait_for_records(topic, SNAPSHOT_ROWS)

    stopped = threading.Event()
    with ThreadPoolExecutor() as executor:
        changes = executor.submit(table.change_until, stopped)
        try:
            scenario.wait_for_progress(topic, EVENTS_PER_PHASE)
            scenario.crash_broker()
            scenario.wait_for_progress(topic, EVENTS_PER_PHASE)
        finally:
            stopped.set()
        changes.result()

    scenario.wait_for_records(topic, sum(map(len, table.events.values())))
    scenario.kill_job()
    return check(scenario.read(topic), table)


def start_database(scenario: Scenario) -> Postgres:
    directory = Path(scenario.stack.enter_context(tempfile.TemporaryDirectory()))
    directory.chmod(0o711)
    settings = ["listen_addresses=127.0.0.1", "wal_level=logical"]
    database = Postgres(directory / "postgres", settings, unused_port())
    scenario.stack.callback(database.crash)
    return database


def start_connector(
    scenario: Scenario, database: Postgres, partitions: int, converters: Mapping[str, object]
) -> None:
    """Captures every table. `converters` are the worker's settings for its JsonConverters."""
    address = f"127.0.0.1:{unused_port()}"
    # The transactional id with which the leader of the workers writes the config topic.
    scenario.allow(acls.TRANSACTIONAL_ID, f"connect-cluster-{scenario.name}")
    properties = scenario.properties({**worker_settings(scenario, address), **converters})
    main = "org.apache.kafka.connect.cli.ConnectDistributed"
    scenario.start_job(["java", *JVM, "-cp", f"{jars()}/*", main, properties])
    scenario.wait_until("the worker is ready", lambda: ask(address, "/health"))
    config = {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "database.hostname": "127.0.0.1",
        "database.port": database.port,
        "database.user": "postgres",
        "database.dbname": "postgres",
        "plugin.name": "pgoutput",
        "exactly.once.support": "required",
        "topic.prefix": scenario.name,
        "topic.creation.default.partitions": partitions,
        "topic.creation.default.replication.factor": 1,
    }
    created = ask(address, "/connectors", {"name": "capture", "config": config})
    expect(created, "the worker did not create the connector")


def worker_settings(scenario: Scenario, address: str) -> dict[str, object]:
    settings: dict[str, object] = {
        "group.id": scenario.name,
        "listeners": f"http://{address}",
        "plugin.discovery": "service_load",
        "exactly.once.source.support": "enabled",
        # A worker that has lost its coordinator would get its tasks back only after five minutes.
        "scheduled.rebalance.max.delay.ms": 0,
    }
    for prefix in "", "producer.", "consumer.", "admin.":
        settings |= {prefix + key: value for key, value in scenario.client.items()}
    for part in "key", "value":
        settings[f"{part}.converter"] = "org.apache.kafka.connect.json.JsonConverter"
    for kind in "offset", "config", "status":
        settings[f"{kind}.storage.topic"] = f"{scenario.name}-{kind}"
        settings[f"{kind}.storage.replication.factor"] = 1
    return settings


def check(records: list[Record], table: Table) -> str:
    events: dict[int, list[Event]] = {}
    for record in records:
        events.setdefault(json.loads(str(record.key))["id"], []).append(parse_event(record))
    replayed = [f"{row}|{it[-1][1]}" for row, it in events.items() if it[-1][0] != TOMBSTONE]
    expect_same("replayed table", replayed, table.database.query("SELECT id, value FROM items"))
    for row in sorted(events.keys() | table.events.keys()):
        found, expected = events.get(row), table.events.get(row)
        expect(found == expected, f"row {row} has the events {found} instead of {expected}")
    return f"{len(records)} events once each, which replay to the table's {len(replayed)} rows"


def parse_event(record: Record) -> Event:
    if record.value is None:
        return TOMBSTONE, None
    envelope = json.loads(record.value)
    return envelope["op"], envelope["after"] and envelope["after"]["value"]
