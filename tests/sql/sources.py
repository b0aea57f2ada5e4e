"""Creates the tables of `tables.sql` in every kind of source, and a private node that serves them.

The original tables are in PostgreSQL, where the expected results and the mesh read the same rows. They are copied to
all other sources, with the corresponding type for each column.
"""

import contextlib
import csv
import decimal
import json
import os
import pathlib
import re
import sqlite3
import subprocess
import sys

import duckdb
import psycopg
import pyarrow
import pyarrow.parquet
import pymysql

HERE = pathlib.Path(__file__).parent
sys.path[:0] = [str(HERE.parent / "clients"), str(HERE.parent / "harness")]
from adbc import connect, rows  # noqa: E402
from launcher import DevNode, Member, find_ports, run_command, write_joining  # noqa: E402
from node import wait_for  # noqa: E402

SCHEMA = "judged"  # In PostgreSQL; in MariaDB, the end of the database's name.
SOURCES = ["pg", "maria", "lite", "parquet", "csv", "ndjson"]
NULL = "\\N"  # NULL in CSV.

UNDECLARED = ["calls"]  # Tables whose column types are inferred from CSV and NDJSON.

# For each PostgreSQL type, those of MariaDB, SQLite, Arrow, and the option `types` of files. `{}` is the precision.
TYPES = {
    "smallint": ("SMALLINT", "INTEGER", pyarrow.int16(), "smallint"),
    "integer": ("INT", "INTEGER", pyarrow.int32(), "integer"),
    "bigint": ("BIGINT", "INTEGER", pyarrow.int64(), "bigint"),
    "double precision": ("DOUBLE", "REAL", pyarrow.float64(), "double"),
    "numeric": ("DECIMAL{}", "DECIMAL{}", pyarrow.decimal128, "decimal{}"),
    "text": ("VARCHAR(100)", "TEXT", pyarrow.string(), "text"),
    "character varying": ("TEXT", "TEXT", pyarrow.string(), "text"),
    "boolean": ("TINYINT(1)", "BOOLEAN", pyarrow.bool_(), "boolean"),
    "date": ("DATE", "DATE", pyarrow.date32(), "date"),
    "timestamp without time zone": ("DATETIME{}", "TIMESTAMP", pyarrow.timestamp("us"), "timestamp"),
}
SQLITE_EXACT_DIGITS = 15  # SQLite stores longer decimals as doubles, unless the column is declared as text.


class Table:
    """A table in PostgreSQL. `columns` are (name, type, precision, scale)."""

    def __init__(self, name, columns, rows):
        self.name, self.columns, self.rows = name, columns, rows

    def fits(self, source):
        return source == "pg" or all(kind in TYPES for _, kind, _, _ in self.columns)

    def declared(self, at):
        """Name and type of each column. `at` selects the source's type in `TYPES`."""
        return [(name, TYPES[t][at].format(f"({p})" if s is None else f"({p},{s})")) for name, t, p, s in self.columns]

    def arrow(self):
        fields = [(n, TYPES[t][2](p, s) if t == "numeric" else TYPES[t][2]) for n, t, p, s in self.columns]
        names = [name for name, _ in fields]
        return pyarrow.Table.from_pylist([dict(zip(names, row)) for row in self.rows], pyarrow.schema(fields))


def postgres():
    """A connection to PostgreSQL, with the tables in its search path."""
    options = f"-c search_path={SCHEMA} -c timezone=UTC -c intervalstyle=iso_8601 -c statement_timeout=20s"
    return psycopg.connect(os.environ["GREYLAG_TEST_POSTGRES_URL"], autocommit=True, options=options)


def original():
    """Creates the tables in PostgreSQL, and returns them by name."""
    with postgres() as connection, connection.cursor() as cursor:
        cursor.execute(f"DROP SCHEMA IF EXISTS {SCHEMA} CASCADE; CREATE SCHEMA {SCHEMA}")
        cursor.execute((HERE / "tables.sql").read_text())
        cursor.execute(
            "SELECT table_name, array_agg(column_name::text ORDER BY ordinal_position),"
            " array_agg(data_type::text ORDER BY ordinal_position),"
            " array_agg(coalesce(numeric_precision, datetime_precision)::int ORDER BY ordinal_position),"
            " array_agg(numeric_scale::int ORDER BY ordinal_position)"
            " FROM information_schema.columns WHERE table_schema = %s GROUP BY 1 ORDER BY 1",
            [SCHEMA],
        )
        tables = {}
        for name, *columns in cursor.fetchall():
            table = Table(name, list(zip(*columns)), [])
            if table.fits("parquet"):
                table.rows = cursor.execute(f"SELECT * FROM {name}").fetchall()
            tables[name] = table
        cursor.execute("ANALYZE")
        return tables


def load_mariadb(tables):
    url = re.fullmatch(r"mysql://(.*):(.*)@(.*):(\d+)/(.*)", os.environ["GREYLAG_TEST_MYSQL_URL"]).groups()
    user, password, host, port, database = url
    database += f"_{SCHEMA}"
    with pymysql.connect(host=host, port=int(port), user=user, password=password, autocommit=True) as connection:
        with connection.cursor() as cursor:
            cursor.execute(f"DROP DATABASE IF EXISTS {database}")
            cursor.execute(f"CREATE DATABASE {database}")
            cursor.execute(f"USE {database}")
            for table in tables:
                columns = [f"{name} {kind}" for name, kind in table.declared(0)]
                columns += [f"KEY ({name})" for name, kind in table.declared(0) if kind != "TEXT"]
                cursor.execute(f"CREATE TABLE {table.name} ({', '.join(columns)})")
                marks = ", ".join(["%s"] * len(table.columns))
                for row in table.rows:
                    cursor.execute(f"INSERT INTO {table.name} VALUES ({marks})", row)
    return f"mysql://{user}:{password}@{host}:{port}/{database}"


def load_sqlite(tables, path):
    """Returns the option `types` for columns whose type SQLite cannot store."""
    types = []
    with sqlite3.connect(path) as connection:
        for table in tables:
            columns = []
            for (name, kind), (_, _, precision, _) in zip(table.declared(1), table.columns):
                if kind.startswith("DECIMAL") and precision > SQLITE_EXACT_DIGITS:
                    types.append(f"{table.name}.{name}={kind.lower()}")
                    kind = "TEXT"
                columns.append(f"{name} {kind}")
            connection.execute(f"CREATE TABLE {table.name} ({', '.join(columns)})")
            marks = ", ".join("?" * len(table.columns))
            known = (int, float, str, type(None))
            plain = [[v if isinstance(v, known) else as_text(v) for v in row] for row in table.rows]
            connection.executemany(f"INSERT INTO {table.name} VALUES ({marks})", plain)
    return types


def write_files(tables, folder):
    """Writes the tables as Parquet, CSV and NDJSON. Returns the option `types` for CSV and NDJSON."""
    for kind in ("parquet", "csv", "ndjson"):
        (folder / kind).mkdir()
    for table in tables:
        names = [name for name, *_ in table.columns]
        pyarrow.parquet.write_table(table.arrow(), folder / "parquet" / f"{table.name}.parquet")
        with open(folder / "csv" / f"{table.name}.csv", "w", newline="") as file:
            writer = csv.writer(file)
            writer.writerow(names)
            writer.writerows([[NULL if v is None else as_text(v) for v in row] for row in table.rows])
        with open(folder / "ndjson" / f"{table.name}.ndjson", "w") as file:
            for row in table.rows:
                file.write("{" + ", ".join(f"{json.dumps(n)}: {as_json(v)}" for n, v in zip(names, row)) + "}\n")
    told = [table for table in tables if table.name not in UNDECLARED]
    return [f"{table.name}.{name}={kind}" for table in told for name, kind in table.declared(3)]


def as_text(value):
    """Formats decimals with all digits, where Python would write `1E-10`."""
    if isinstance(value, decimal.Decimal):
        return f"{value:f}"
    return str(value).lower() if isinstance(value, bool) else str(value)


def as_json(value):
    if isinstance(value, decimal.Decimal):
        return as_text(value)
    known = value is None or isinstance(value, (bool, int, float, str))
    return json.dumps(value if known else str(value), ensure_ascii=False)


def load_duckdb(tables):
    connection = duckdb.connect()
    connection.execute(
        "SET threads = 1; SET integer_division = true; SET default_null_order = 'nulls_last_on_asc_first_on_desc'"
    )
    for table in tables:
        rows = table.arrow()  # noqa: F841, DuckDB finds it by its name.
        connection.execute(f"CREATE TABLE {table.name} AS SELECT * FROM rows")
    return connection


def load_datafusion(tables):
    import datafusion

    config = datafusion.SessionConfig().with_target_partitions(1).with_information_schema(False)
    context = datafusion.SessionContext(config)
    for table in tables:
        rows = table.arrow()
        empty = pyarrow.RecordBatch.from_pylist([], rows.schema)
        context.register_record_batches(table.name, [rows.to_batches() or [empty]])
    return context


class Node:
    """A private node with all sources, as a context manager. With `workers`, so many more nodes join it, and every
    statement is distributed."""

    def __init__(self, binary, folder, tables, workers=0, stage_output="auto"):
        self.binary, self.folder, self.tables = str(binary), pathlib.Path(folder), tables
        self.workers, self.joined = workers, []
        self.stage_output = stage_output

    def __enter__(self):
        self.process = DevNode(self.binary, self.folder, "[cache]\nmemory_bytes_max = 0\n")
        self.port = self.process.ports["flight"]
        try:
            self.token = self.process.wait_for_admin_token()
            connection = wait_for("gateway", lambda: (c := self.connect()) and rows(c, "SELECT 1") and c)
            self.declare()
            served = "SELECT source FROM system.tables WHERE error IS NULL"
            wanted = sum(t.fits(source) for t in self.tables.values() for source in SOURCES)
            try:
                wait_for("tables", lambda: len(rows(connection, served)) >= wanted)
            except TimeoutError as error:
                seen = rows(connection, "SELECT source, count(*), max(error) FROM system.tables GROUP BY 1")
                raise AssertionError(f"{error}: {wanted} wanted, {seen}") from error
            if self.workers:
                self.add_workers()
                running = "SELECT node FROM system.actors WHERE name = 'worker' AND state = 'running'"
                wait_for("workers", lambda: len(rows(connection, running)) > self.workers)
            connection.close()
        except BaseException:
            self.__exit__()
            for process in [self.process, *self.joined]:
                sys.stderr.write(process.log.read_text()[-4000:])
            raise
        return self

    def run(self, *arguments):
        done = run_command(self.binary, self.port, self.token, arguments)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def add_workers(self):
        token = self.run("token", "create", "--uses", str(self.workers), "--role", "coordinator").split()[0]
        settings = write_joining([self.process.ports["listen"]], token)
        for number in range(self.workers):
            self.joined.append(Member(self.binary, self.folder, f"worker{number}", find_ports(), settings, os.environ))

    def __exit__(self, *_):
        for process in self.joined:
            process.kill()
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.stop(20)

    def connect(self):
        staged = {"greylag-distribution": "always", "greylag-stage-output": self.stage_output}
        return connect(self.port, self.token, staged if self.workers else {})

    def declare(self):
        fitting = {source: [t for t in self.tables.values() if t.fits(source)] for source in SOURCES}
        folder = self.folder / "files"
        folder.mkdir()
        urls = {"pg": os.environ["GREYLAG_TEST_POSTGRES_URL"], "maria": load_mariadb(fitting["maria"])}
        for name, url in urls.items():
            (self.folder / f"{name}.url").write_text(url)  # Sources only accept references to credentials.
        lite = load_sqlite(fitting["lite"], folder / "lite.db")
        types = write_files(fitting["parquet"], folder)
        options = {
            "pg": ("postgres", {"url": f"file:{self.folder}/pg.url", "schemas": SCHEMA}),
            "maria": ("mysql", {"url": f"file:{self.folder}/maria.url"}),
            "lite": ("sqlite", {"path": folder / "lite.db", "types": ", ".join(lite), "verify": "all"}),
            "parquet": ("files", {"path": folder / "parquet"}),
            "csv": ("files", {"path": folder / "csv", "types": ", ".join(types), "null": NULL}),
            "ndjson": ("files", {"path": folder / "ndjson", "types": ", ".join(types)}),
        }
        resources = []
        for name, (connector, values) in options.items():
            lines = "".join(f"  {json.dumps(key)}: {json.dumps(str(value))}\n" for key, value in values.items())
            resources.append(f"kind: Source\nname: {name}\nconnector: {connector}\noptions:\n{lines}")
        (self.folder / "sources.yaml").write_text("---\n".join(resources))
        self.run("apply", "-f", str(self.folder / "sources.yaml"))
