"""A PostgreSQL primary with a synchronous standby, and PgBouncer in front of it."""

import os
import shutil
import signal
import socket
import subprocess
from contextlib import ExitStack, suppress
from pathlib import Path

from harness.certificates import Authority
from harness.expect import expect, wait_until
from harness.postgres import Postgres
from harness.stores import unused_port
from harness.tools import need_program

USER, PASSWORD, DATABASE = "highwater", "secret", "wal"
ACCESS = f"""
local all all trust
local replication all trust
host all {USER} 127.0.0.1/32 scram-sha-256
"""


def install() -> None:
    for program, package in [
        ("pg_createcluster", "postgresql"),
        ("pgbouncer", "pgbouncer"),
        ("pkill", "procps"),
    ]:
        problem = need_program(program, package)
        expect(not problem, str(problem))


class Pair:
    """Both servers have TLS, and are stopped when `stack` closes."""

    def __init__(self, stack: ExitStack, work: Path) -> None:
        self.authority = Authority(work / "authority")
        identity = self.authority.issue("postgres")
        identity.chmod(0o600)
        if os.getuid() == 0:
            shutil.chown(identity, "nobody")
        settings = ["listen_addresses=127.0.0.1", "ssl=on", "shared_buffers=32MB"]
        settings += [f"ssl_cert_file={identity}", f"ssl_key_file={identity}"]
        self.primary = Postgres(work / "first", settings, unused_port())
        stack.callback(stop, self.primary)
        (self.primary.directory / "data/pg_hba.conf").write_text(ACCESS)
        self.primary.query(f"CREATE USER {USER} PASSWORD '{PASSWORD}'")
        self.primary.query(f"CREATE DATABASE {DATABASE} OWNER {USER}")
        # The brokers must not depend on either of these.
        self.primary.query(f"ALTER USER {USER} SET synchronous_commit = off")
        self.primary.query(f"ALTER USER {USER} SET client_min_messages = error")
        self.primary.query("ALTER SYSTEM SET synchronous_standby_names = '*'")
        self.standby = Postgres(work / "second", settings, unused_port(), self.primary)
        stack.callback(stop, self.standby)
        self.primary.query("SELECT pg_reload_conf()")
        self.wait_until_synchronous()
        self.url = (
            f"postgres://{USER}@127.0.0.1:{self.standby.port},127.0.0.1:{self.primary.port}"
            f"/{DATABASE}"
        )
        self.settings = [
            f"highwater.wal.store={self.url}",
            f"highwater.wal.store.password={PASSWORD}",
            f"highwater.wal.store.ca.file={self.authority.certificate}",
        ]

    def wait_until_synchronous(self) -> None:
        query = "SELECT sync_state FROM pg_stat_replication"
        wait_until("the standby is synchronous", lambda: self.primary.query(query) == ["sync"])

    def fail_over(self) -> None:
        """The previous primary becomes the standby."""
        self.standby.promote()
        self.primary, self.standby = self.standby, self.primary
        stop(self.standby)
        self.standby.follow(self.primary)
        self.wait_until_synchronous()

    def count(self, rows: str) -> int:
        address = f"{self.primary.address} dbname={DATABASE}"
        return int(self.primary.run("psql", address, "-XAtc", f"SELECT count(*) FROM {rows}"))


def stop(server: Postgres) -> None:
    if server.is_running():
        server.signal_all(signal.SIGCONT)
        server.crash()


class Pooler:
    """Gives a server connection to a client for one transaction at a time."""

    def __init__(self, stack: ExitStack, work: Path) -> None:
        self.work = work
        self.port = unused_port()
        url = f"postgres://{USER}@127.0.0.1:{self.port}/{DATABASE}?sslmode=disable"
        self.setting = f"highwater.wal.store={url}"
        self.process: subprocess.Popen[bytes] | None = None
        stack.callback(self.stop)

    def lead_to(self, server: Postgres) -> None:
        users, config = self.work / "users.txt", self.work / "pgbouncer.ini"
        users.write_text(f'"{USER}" "{PASSWORD}"\n')
        config.write_text(
            f"[databases]\n{DATABASE} = host=127.0.0.1 port={server.port}\n"
            f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {self.port}\n"
            f"unix_socket_dir =\nauth_type = scram-sha-256\nauth_file = {users}\n"
            "pool_mode = transaction\nserver_login_retry = 1\n"
        )
        if self.process:
            # Its clients stay connected.
            self.process.send_signal(signal.SIGHUP)
            return
        with open(self.work / "pgbouncer.log", "ab") as log:
            command = [shutil.which("pgbouncer") or "/usr/sbin/pgbouncer", str(config)]
            self.process = subprocess.Popen(command, stdout=log, stderr=log, user=server.user)
        wait_until("PgBouncer listens", self.listens)

    def listens(self) -> bool:
        with suppress(OSError), socket.create_connection(("127.0.0.1", self.port)):
            return True
        return False

    def stop(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
