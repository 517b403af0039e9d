"""Tests PostgreSQL as the WAL store: wrong settings, and failovers of a real pair under load."""

import random
import re
import signal
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path

from harness.expect import Tasks, expect, passed, wait_until
from harness.s3 import Bucket

from suites.tiering.node import run_program

from .brokers import IDS, Brokers
from .failover import SETTINGS, Failover
from .load import Load
from .member import PREFIX, Routes
from .postgres_pair import DATABASE, PASSWORD, Pair, Pooler

WAITING = "pg_stat_activity WHERE wait_event = 'SyncRep'"
TUNED_TOAST = (
    "pg_class wal JOIN pg_class toast ON toast.oid = wal.reltoastrelid WHERE"
    " wal.relname = 'highwater_wal' AND 'autovacuum_vacuum_threshold=1000' = ANY(toast.reloptions)"
)
WRONG_PASSWORD = "highwater.wal.store.password=wrong"


def run(bucket: Bucket, work: Path, seed: int) -> None:
    work.chmod(0o711)
    work = work / "wal-store"
    work.mkdir()
    with ExitStack() as stack:
        pair = Pair(stack, work)
        settings = [
            *SETTINGS,
            f"highwater.store={bucket.url(PREFIX + '-wal')}",
            *pair.settings,
            "log.segment.delete.delay.ms=1000",
        ]
        brokers = Brokers(stack, work, bucket, settings, Routes.DIRECT)
        check_refusals(brokers, pair)
        expect_description(brokers, pair, "commits wait for a standby +yes")
        check_host_name(brokers, pair)
        load = Load(brokers, stack.enter_context(closing(Tasks())))
        failover = Failover(brokers, load, random.Random(seed))
        faults = PairFaults(brokers, load, pair)
        faults.wait_until_attached(True)
        expect(pair.count(TUNED_TOAST) == 1, "the TOAST table lacks the options for vacuum")
        for fault in [faults.freeze_primary, faults.cancel_commits, faults.kill_with_primary]:
            failover.inject(fault, IDS[1])
            faults.wait_until_attached(True)
        expect_description(brokers, pair, "belongs to a cluster +yes")
        failover.inject(faults.kill_beside_deposed_primary, IDS[0])
        pooler = Pooler(stack, work)
        faults.use_pooler(pooler)
        check_refusal(brokers, "store.password", [pooler.setting, WRONG_PASSWORD])
        failover.inject(faults.kill_with_primary, IDS[2])
        faults.wait_until_attached(True)
        failover.finish(work)
        logs = "(SELECT DISTINCT wal FROM highwater_wal) logs"
        wait_until("the rows of ended logs are deleted", lambda: pair.count(logs) <= len(IDS))
        passed("PostgreSQL keeps no rows of ended logs")


def check_refusals(brokers: Brokers, pair: Pair) -> None:
    for cause, wrong in [
        ("highwater.wal.store.password", WRONG_PASSWORD),
        ("create it", f"highwater.wal.store={pair.url.replace('/' + DATABASE, '/missing')}"),
        ("highwater.wal.store.ca.file", "highwater.wal.store.ca.file="),
        ("correct highwater.wal.store", "highwater.wal.store=postgres://me@127.0.0.1:1/wal"),
    ]:
        check_refusal(brokers, cause, [wrong])
    passed("a wrong password, database, authority or address of PostgreSQL is refused")


def check_host_name(brokers: Brokers, pair: Pair) -> None:
    """The certificate names only 127.0.0.1."""
    url = pair.url.replace("127.0.0.1", "localhost")
    code, output = check_store(brokers, pair, f"{url}?sslmode=require")
    expect(code == 1 and "is not for the host localhost" in output, output)
    code, output = check_store(brokers, pair, f"{url}?sslmode=verify-ca")
    expect(code == 0, output)
    without_file = [f"highwater.wal.store={url}?sslmode=verify-ca", "highwater.wal.store.ca.file="]
    check_refusal(brokers, "verify-ca needs", without_file)
    passed("only sslmode=verify-ca with a CA file accepts a certificate for another host")


def expect_description(brokers: Brokers, pair: Pair, pattern: str) -> None:
    code, output = check_store(brokers, pair, pair.url)
    expect(code == 0 and bool(re.search(pattern, output)), output)


def check_store(brokers: Brokers, pair: Pair, url: str) -> tuple[int, str]:
    variables = {
        **brokers.spare.variables,
        "HIGHWATER_WAL_STORE_PASSWORD": PASSWORD,
        "HIGHWATER_WAL_STORE_CA_FILE": str(pair.authority.certificate),
    }
    done = run_program([str(brokers.spare.binary), "store", "check", url], variables)
    return done.returncode, done.stdout


def check_refusal(brokers: Brokers, cause: str, wrong: list[str]) -> None:
    spare = brokers.spare
    spare.settings = [*spare.wanted, *wrong]
    done = run_program(spare.command(), spare.variables)
    expect(done.returncode > 0 and cause in done.stdout, f"{wrong}: {done.stdout}")


class PairFaults:
    """Each takes the id of a broker, and has ended when it returns."""

    def __init__(self, brokers: Brokers, load: Load, pair: Pair) -> None:
        self.brokers, self.load, self.pair = brokers, load, pair
        self.members = brokers.members
        self.pooler: Pooler | None = None

    def attached(self) -> list[bool]:
        return [member.metric("wal_store_attached") > 0 for member in self.members.values()]

    def wait_until_attached(self, is_attached: bool) -> None:
        wait_until(
            f"highwater_wal_store_attached is {int(is_attached)} on all brokers",
            lambda: self.attached() == [is_attached] * len(self.members),
            describe=self.attached,
        )

    def without_disruption(self, outage: Callable[[], None]) -> None:
        def incarnations() -> list[int]:
            logs = [(member.work / "broker.log").read_text() for member in self.members.values()]
            return [log.count("leaving the cluster") for log in logs]

        before = incarnations()
        outage()
        self.wait_until_attached(False)
        self.load.wait_for_progress()
        expect(incarnations() == before, "a broker has left the cluster")

    def freeze_primary(self, _: int) -> None:
        self.without_disruption(lambda: self.pair.primary.signal_all(signal.SIGSTOP))
        self.pair.primary.signal_all(signal.SIGCONT)

    def cancel_commits(self, node: int) -> None:
        """PostgreSQL reports success for a cancelled wait, with a warning."""
        self.without_disruption(self.pair.standby.crash)
        log = self.members[node].work / "broker.log"

        def has_refused() -> bool:
            self.pair.primary.query(f"SELECT pg_cancel_backend(pid) FROM {WAITING}")
            expect(not any(self.attached()), "a broker has attached without a standby")
            return "it has warned" in log.read_text()

        wait_until("a broker has refused a cancelled commit", has_refused)
        self.pair.standby.start()

    def kill_with_primary(self, node: int) -> None:
        self.members[node].kill()
        self.pair.primary.crash()
        self.brokers.wait_until_fenced(node)
        self.pair.fail_over()
        if self.pooler:
            self.pooler.lead_to(self.pair.primary)
        self.brokers.wait_for_takeover(node)
        self.members[node].replace()

    def kill_beside_deposed_primary(self, node: int) -> None:
        """The previous primary keeps running, and serves reads without the newer rows."""
        pair = self.pair
        pair.standby.promote()
        pair.primary, pair.standby = pair.standby, pair.primary
        self.wait_until_attached(False)
        # The new primary has no standby yet.
        pair.primary.query("ALTER SYSTEM SET synchronous_standby_names = ''")
        pair.primary.query("SELECT pg_reload_conf()")
        self.wait_until_attached(True)
        self.load.wait_for_progress()
        self.members[node].kill()
        self.brokers.wait_for_takeover(node)
        self.members[node].replace()
        pair.standby.crash()
        # The standby copies this setting, and needs it after the next failover.
        pair.primary.query("ALTER SYSTEM SET synchronous_standby_names = '*'")
        pair.standby.follow(pair.primary)
        pair.primary.query("SELECT pg_reload_conf()")
        pair.wait_until_synchronous()

    def use_pooler(self, pooler: Pooler) -> None:
        self.pooler = pooler
        pooler.lead_to(self.pair.primary)
        for member in self.members.values():
            self.brokers.wait_until_settled()
            member.terminate()
            member.settings = [*member.wanted, pooler.setting]
            member.replace()
        self.brokers.wait_until_settled()
        self.wait_until_attached(True)
        self.load.wait_for_progress()
        passed("the brokers have moved to PgBouncer, one at a time")
