"""A PostgreSQL of one test module's own, which that module may configure, restart and kill."""

import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

import psycopg

from processes import HOST, Process, find_free_port


def find_programs() -> Path | None:
    """Returns the folder with `initdb` and `postgres`, which Debian keeps outside the PATH."""
    initdb = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
    return Path(initdb).resolve().parent if initdb else None


class PostgresServer:
    """All its accounts have the same random password."""

    def __init__(self, programs: Path) -> None:
        self.port = find_free_port()
        # The server does not run as root, and cannot enter the temporary folders of pytest then.
        self._folder = Path(tempfile.mkdtemp(prefix="greylag-postgres-"))
        self._password = os.urandom(12).hex()
        (self._folder / "password").write_text(self._password)
        account: list[str] = []
        if os.getuid() == 0:
            shutil.chown(self._folder, "nobody")
            account = ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", "--pdeathsig", "KILL"]
        options = [
            "-U",
            "postgres",
            "--pwfile=password",
            "--auth=scram-sha-256",
            "-E",
            "UTF8",
            "--locale=C",
            "--no-sync",
        ]
        initdb = [*account, str(programs / "initdb"), "-D", "data", *options]
        subprocess.run(initdb, cwd=self._folder, check=True, capture_output=True)
        settings = [f"--listen_addresses={HOST}", f"--port={self.port}", "--unix_socket_directories=", "--fsync=off"]
        command = [*account, str(programs / "postgres"), "-D", "data", *settings]
        self._process = Process(command, self._folder / "server.log", {})
        self._await_start()

    def locate(self, user: str) -> str:
        return f"postgres://{user}:{self._password}@{HOST}:{self.port}/postgres"

    def connect(self) -> psycopg.Connection:
        """Connects as the superuser."""
        return psycopg.connect(self.locate("postgres"), autocommit=True)

    def run(self, sql: str) -> list[tuple[object, ...]]:
        with self.connect() as connection:
            cursor = connection.execute(sql.encode())
            return cursor.fetchall() if cursor.description else []

    def create_account(self, name: str) -> None:
        self.run(f"CREATE ROLE {name} LOGIN PASSWORD '{self._password}'")

    def read_log(self) -> str:
        return self._process.log.read_text()

    def restart(self, crashes: bool = False) -> None:
        self._process.send_signal(signal.SIGQUIT if crashes else signal.SIGINT)
        self._process.wait_for_exit()
        self._process.start()
        self._await_start()

    def remove(self) -> None:
        self._process.send_signal(signal.SIGQUIT)
        self._process.wait_for_exit()
        shutil.rmtree(self._folder)

    def _await_start(self) -> None:
        def is_up() -> bool:
            try:
                return bool(self.run("SELECT 1"))
            except psycopg.OperationalError:
                return False

        self._process.wait_for("PostgreSQL", is_up)
