"""A PostgreSQL server from Debian's package, in a directory of its own."""

import os
import shutil
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path

TIMEOUT_SECONDS = 120


class Postgres:
    """Listens only on a socket in `directory`, unless `settings` include `listen_addresses`.

    Other users must be able to traverse the parents of `directory`.
    """

    def __init__(
        self,
        directory: Path,
        settings: Sequence[str] = (),
        port: int = 5432,
        primary: Postgres | None = None,
    ) -> None:
        self.directory, self.port = directory, port
        self.settings = ["listen_addresses=", f"port={port}", *settings]
        self.programs = max(Path("/usr/lib/postgresql").glob("*/bin"))
        self.address = f"host={directory} port={port} user=postgres"
        # The server refuses to run as root.
        self.user = "nobody" if os.getuid() == 0 else None
        directory.mkdir()
        if self.user:
            shutil.chown(directory, self.user)
        if primary:
            self.follow(primary)
        else:
            self.run("initdb", "-D", "data", "-U", "postgres", "-A", "trust", "--no-sync")
            self.start()

    def follow(self, primary: Postgres) -> None:
        """Starts as a standby, on a new copy of the primary."""
        shutil.rmtree(self.directory / "data", ignore_errors=True)
        self.run("pg_basebackup", "-D", "data", "-d", primary.address, "-RNc", "fast")
        self.start()

    def promote(self) -> None:
        self.run("pg_ctl", "-D", "data", "--wait", "promote")

    def is_running(self) -> bool:
        return (self.directory / "data/postmaster.pid").exists()

    def signal_all(self, number: signal.Signals) -> None:
        """Signals the postmaster and its children, which have process groups of their own."""
        postmaster = int((self.directory / "data/postmaster.pid").read_text().split()[0])
        os.kill(postmaster, number)
        subprocess.run(["pkill", f"-{number.value}", "-P", str(postmaster)], check=False)

    def start(self) -> None:
        options = " ".join([f"-k {self.directory}", *(f"-c {it}" for it in self.settings)])
        self.run("pg_ctl", "-D", "data", "-l", "log", "-o", options, "--wait", "start")

    def crash(self) -> None:
        self.run("pg_ctl", "-D", "data", "-m", "immediate", "--wait", "stop")

    def query(self, sql: str) -> list[str]:
        """Runs the statements as one transaction. Returns the rows, with `|` between columns."""
        return self.run("psql", self.address, "-XAtc", sql).splitlines()

    def run(self, program: str, *arguments: str) -> str:
        command = [str(self.programs / program), *arguments]
        return subprocess.check_output(
            command, cwd=self.directory, user=self.user, text=True, timeout=TIMEOUT_SECONDS
        )
