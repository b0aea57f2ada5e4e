"""A private mesh of real processes, used as its users do: through HTTP and the command line.

Statements go to `node-1`. Local folders are read by `node-2` and the store by the restricted `edge`, so all rows cross
the mesh.
"""

import http.client
import json
import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import adbc_driver_sqlite
import pyarrow

from launcher import TIMING, Member, find_ports, run_command, write_founding, write_joining
from processes import HOST, PATIENCE_SECONDS, wait_for
from store import KEY_VARIABLE, SECRET, SECRET_VARIABLE

Row = tuple[Any, ...]

DRIVERS = os.environ["GREYLAG_TEST_ADBC_DRIVERS"]
# Only edges may use `http://` endpoints, write, call APIs on this machine and load drivers.
EDGE_SETTINGS = f"""outbound_only = true
sources.allow_http = true
sources.allow_writes = true
egress.allow = ["{HOST}"]
adbc.duckdb.library = "{os.environ["GREYLAG_TEST_DUCKDB"]}"
adbc.duckdb.source_options = ["threads", "access_mode"]
adbc.postgres.library = "{DRIVERS}/adbc_driver_postgresql/libadbc_driver_postgresql.so"
adbc.odbc.library = "{DRIVERS}/adbcbridge/libadbc_driver_odbc.so"
adbc.odbc.options.uri = "Driver=PostgreSQL Unicode;UseDeclareFetch=1;Fetch=10000"
adbc.sqlite.library = "{Path(adbc_driver_sqlite.__file__).with_name("libadbc_driver_sqlite.so")}"
"""
# A node lowers the priority of a long statement, which then gets about a tenth of a core on a busy machine.
STATEMENT_SECONDS = 10 * PATIENCE_SECONDS
# The limit of transactions at `node-3`.
SHORT_AGE_SECONDS = 1
# The codes left out are those of an edge that has not taken over yet.
SETTLED_SOURCES = "SELECT name FROM system.sources WHERE status = 'ready' OR error !~ '^GL(3001|4|5)'"


class Refusal(Exception):
    """An error that the mesh has returned."""


@dataclass(frozen=True)
class Source:
    name: str
    connector: str
    options: Mapping[str, str]
    site: str | None
    replicas: int = 1

    def to_yaml(self) -> str:
        """Names of options are not quoted, as people write them: `null: NA`."""
        options = "".join(f"  {name}: {json.dumps(value)}\n" for name, value in self.options.items())
        head = f"kind: Source\nname: {self.name}\nconnector: {self.connector}\nreplicas: {self.replicas}\n"
        labels = f"labels:\n  site: {self.site}\n" if self.site else ""
        return f"{head}{labels}options:\n{options}"


class Mesh:
    def __init__(self, binary: Path, folder: Path, tables: str = "") -> None:
        """`tables` is TOML for the three founders."""
        self._binary = binary
        self._folder = folder
        self._tables = tables
        self._ports = {
            "node-1": find_ports("flight", "http", "postgres", "metrics"),
            "node-2": find_ports(),
            "node-3": find_ports("postgres"),
        }
        self._seed_ports = [ports["listen"] for ports in self._ports.values()]
        self._http_port = self._ports["node-1"]["http"]
        self._flight_port = self._ports["node-1"]["flight"]
        self._token = ""
        self.nodes: dict[str, Member] = {}

    def start(self) -> None:
        settings = write_founding(self._seed_ports) + self._tables
        for name, site in [("node-1", "gateway"), ("node-2", "disk"), ("node-3", "spare")]:
            self._start_node(name, site, self._ports[name], settings)
        self._token = self.nodes["node-1"].wait_for_admin_token()
        self.await_ready()
        self.start_edges("cloud", "edge")

    def await_ready(self) -> None:
        self.nodes["node-1"].wait_for("the mesh", lambda: self._send("GET", "/health/ready", "", None)[0] == 200)

    def start_edges(
        self, site: str, *names: str, settings: str = EDGE_SETTINGS, variables: Mapping[str, str] | None = None
    ) -> None:
        for name in names:
            token = self.run("token", "create", "--role", "edge").split()[0]
            self._start_node(name, site, find_ports(), write_joining(self._seed_ports, token) + settings, variables)
        self._await_members(names)

    def start_with_token(self, token: str, site: str, *names: str) -> None:
        for name in names:
            self._start_node(name, site, find_ports(), write_joining(self._seed_ports, token))
        self._await_members(names)

    def _await_members(self, names: Sequence[str]) -> None:
        for name in names:
            self.nodes[name].wait_for(name, lambda: set(names) <= set(self.column("SELECT name FROM system.nodes")))

    def _start_node(
        self, name: str, site: str, ports: Mapping[str, int], settings: str, variables: Mapping[str, str] | None = None
    ) -> None:
        timing = TIMING + (f"transaction_age_ms = {SHORT_AGE_SECONDS * 1000}\n" if name == "node-3" else "")
        settings += f'{timing}[labels]\nsite = "{site}"\n'
        keys = {KEY_VARIABLE: name, SECRET_VARIABLE: SECRET, **(variables or {})}
        self.nodes[name] = Member(self._binary, self._folder, name, ports, settings, keys)

    def restart(self, name: str) -> None:
        """Kills the node if it runs, and starts it with its data."""
        self.nodes[name].kill()
        self.nodes[name].start()

    def kill(self) -> None:
        for node in self.nodes.values():
            node.kill()

    def locate_postgres(self, node: str = "node-1") -> str:
        """What psycopg needs to connect as the administrator."""
        port = self._ports[node]["postgres"]
        return f"host={HOST} port={port} dbname=greylag user=admin password={self._token}"

    def locate_flight(self) -> str:
        return f"grpc://{HOST}:{self._flight_port}"

    def locate_metrics(self) -> str:
        return f"http://{HOST}:{self._ports['node-1']['metrics']}/metrics"

    def run(self, *arguments: str, token: str | None = None) -> str:
        """Runs a `greylag` command, by default as the administrator."""
        done = run_command(self._binary, self._flight_port, token or self._token, arguments)
        if done.returncode != 0:
            raise Refusal(done.stderr or done.stdout)
        return done.stdout

    def apply(self, name: str, text: str, token: str | None = None) -> None:
        (self._folder / name).write_text(text)
        self.run("apply", "-f", str(self._folder / name), token=token)

    @contextmanager
    def declare(self, *sources: Source) -> Iterator[None]:
        """Declares sources for a block, which begins when each is ready or has said why it is not."""
        self.apply("sources.yaml", "---\n".join(source.to_yaml() for source in sources))
        names = {source.name for source in sources}
        try:
            self.await_sources(names)
            yield
        finally:
            for name in names:
                self._call("DELETE", f"/v1/resources/source/{name}", "", None)

    def await_sources(self, names: set[str]) -> None:
        wait_for(f"the sources {sorted(names)}", lambda: names <= set(self.column(SETTLED_SOURCES)))

    def issue_token(self, *arguments: str) -> str:
        return self.run("token", "bearer", *arguments).split()[0]

    def read(self, sql: str, token: str | None = None) -> pyarrow.Table:
        return pyarrow.ipc.open_stream(self._call("POST", "/v1/sql?format=arrow", sql, token)).read_all()

    def rows(self, sql: str, token: str | None = None) -> list[Row]:
        return list(zip(*(column.to_pylist() for column in self.read(sql, token).columns), strict=True))

    def column(self, sql: str) -> list[Any]:
        return [value for (value,) in self.rows(sql)]

    def count_sent_rows(self, source: str) -> int:
        """Returns the number of rows of the latest sub-query of a source."""
        return int(
            self.column(f"SELECT rows FROM system.subqueries WHERE source = '{source}' ORDER BY started DESC")[0]
        )

    def rows_or_error(self, sql: str, errors: Sequence[str], token: str | None = None) -> list[Row] | None:
        """The rows, or `None` after an error that contains one of `errors`."""
        try:
            return self.rows(sql, token)
        except Refusal as refusal:
            if any(error in str(refusal) for error in errors):
                return None
            raise

    def error(self, sql: str, token: str | None = None) -> str:
        """The error of a statement that must fail."""
        try:
            result = self._call("POST", "/v1/sql?format=json", sql, token)
        except Refusal as refusal:
            return str(refusal)
        raise AssertionError(f"`{sql}` should have failed, but returned {result[:1000]!r}")

    def call_json(self, method: str, path: str, body: object = None, token: str | None = None) -> Any:
        return json.loads(self._call(method, path, "" if body is None else json.dumps(body), token))

    def _call(self, method: str, path: str, body: str, token: str | None) -> bytes:
        try:
            status, content = self._send(method, path, body, token)
        except http.client.IncompleteRead as broken:
            raise Refusal(f"the result broke off: {broken.partial[-1000:]!r}") from None
        if status != 200:
            raise Refusal(content.decode())
        return content

    def _send(self, method: str, path: str, body: str, token: str | None) -> tuple[int, bytes]:
        with closing(http.client.HTTPConnection(HOST, self._http_port, timeout=STATEMENT_SECONDS)) as connection:
            headers = {"Content-Type": "application/json"} if body.startswith("{") else {}
            headers["Authorization"] = f"Bearer {token or self._token}"
            connection.request(method, path, body.encode(), headers)
            response = connection.getresponse()
            return response.status, response.read()
