"""Creates the tables in PostgreSQL and as Parquet files, and a private node that serves both."""

import contextlib
import json
import os
import re
import secrets
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import psycopg
import pyarrow
import pyarrow.parquet
from adbc import connect, rows
from launcher import DevNode, run_command
from node import wait_for

from grammar.tables import BOOL, DOUBLE, INT, MOMENT, NUMERIC, TABLES, TEXT, TYPE_OF, UNQUALIFIED_TABLE, VIEWS

URL_VARIABLE = "GREYLAG_TEST_POSTGRES_URL"
SOURCE_PREFIX = re.compile(r"\b(?:pg|parquet|views)\.")
STATEMENT_MS_MAX = 20_000
ARROW_TYPES = {
    INT: pyarrow.int32(),
    TEXT: pyarrow.string(),
    NUMERIC: pyarrow.decimal128(6, 2),
    DOUBLE: pyarrow.float64(),
    BOOL: pyarrow.bool_(),
}


@dataclass(frozen=True)
class Schema:
    name: str

    def connect(self, zone: str = "UTC") -> psycopg.Connection[Any]:
        options = f"-c search_path={self.name} -c timezone={zone} -c jit=off -c statement_timeout={STATEMENT_MS_MAX}"
        return psycopg.connect(os.environ[URL_VARIABLE], autocommit=True, options=options, prepare_threshold=None)

    def translate(self, sql: str) -> str:
        """Makes a statement for the mesh read this schema."""
        return SOURCE_PREFIX.sub(f"{self.name}.", sql)


@dataclass(frozen=True)
class Servers:
    schema: Schema
    # This schema has the same rows in the opposite order.
    mirror: Schema
    node: DevNode
    token: str
    distribution: str

    def connect_mesh(self, zone: str = "UTC") -> Any:
        headers = {
            "greylag-time-zone": zone,
            "greylag-timeout-ms": str(STATEMENT_MS_MAX),
            "greylag-distribution": self.distribution,
        }
        return connect(self.node.ports["flight"], self.token, headers)


@contextlib.contextmanager
def create_schema(is_reversed: bool) -> Iterator[Schema]:
    schema = Schema(f"grammar_{secrets.token_hex(6)}")
    with schema.connect() as connection:
        connection.execute(f"CREATE SCHEMA {schema.name}")
        try:
            for name, table in TABLES.items():
                columns = ", ".join(f"{column} {TYPE_OF[column]}" for column in table.columns)
                key = ", PRIMARY KEY (id)" if table.has_key else ""
                connection.execute(f"CREATE TABLE {name} ({columns}{key})")
                for row in reversed(table.rows) if is_reversed else table.rows:
                    connection.execute(f"INSERT INTO {name} VALUES ({row})")
                connection.execute(f"ANALYZE {name}")
            for name, view in VIEWS.items():
                connection.execute(f"CREATE VIEW {name} AS {schema.translate(view.query)}")
            yield schema
        finally:
            connection.execute(f"DROP SCHEMA {schema.name} CASCADE")


def write_parquet(schema: Schema, folder: Path) -> None:
    folder.mkdir()
    with schema.connect() as connection:
        for name, table in TABLES.items():
            if name == UNQUALIFIED_TABLE:
                continue
            types = ARROW_TYPES | {MOMENT: pyarrow.timestamp("us", table.parquet_zone)}
            fields = pyarrow.schema([(column, types[TYPE_OF[column]]) for column in table.columns])
            records = [dict(zip(table.columns, row, strict=True)) for row in connection.execute(f"TABLE {name}")]
            pyarrow.parquet.write_table(pyarrow.Table.from_pylist(records, fields), folder / f"{name}.parquet")


def declare_sources(servers: Servers, binary: Path, folder: Path) -> None:
    write_parquet(servers.schema, folder / "parquet")
    (folder / "pg.url").write_text(os.environ[URL_VARIABLE])
    options = {"url": f"file:{folder}/pg.url", "schemas": servers.schema.name}
    sources = [
        {"kind": "Source", "name": "pg", "connector": "postgres", "options": options},
        {"kind": "Source", "name": "parquet", "connector": "files", "options": {"path": str(folder / "parquet")}},
    ]
    file = folder / "sources.yaml"
    file.write_text("\n---\n".join(map(json.dumps, sources)))
    with wait_for("the gateway", servers.connect_mesh) as connection:
        wait_for("the engine", lambda: rows(connection, "SELECT 1"))
        done = run_command(binary, servers.node.ports["flight"], servers.token, ["apply", "-f", str(file)])
        assert done.returncode == 0, done.stderr
        wait_for("the tables", lambda: rows(connection, "SELECT 1 FROM pg.a, parquet.b"))
        for name, view in VIEWS.items():
            rows(connection, f"CREATE VIEW {name} AS {view.query}")
        views = ", ".join(f"views.{name}" for name in VIEWS)
        wait_for("the views", lambda: rows(connection, f"SELECT 1 FROM {views}"))


@contextlib.contextmanager
def start_servers(binary: Path, distribution: str) -> Iterator[Servers]:
    with (
        tempfile.TemporaryDirectory() as folder,
        create_schema(is_reversed=False) as schema,
        create_schema(is_reversed=True) as mirror,
    ):
        node = DevNode(binary, Path(folder), "[cache]\nmemory_bytes_max = 0\n")
        try:
            servers = Servers(schema, mirror, node, node.wait_for_admin_token(), distribution)
            declare_sources(servers, binary, Path(folder))
            yield servers
        except Exception:
            print(node.log.read_text()[-4000:])
            raise
        finally:
            node.kill()
