"""Times statements over Parquet files in DuckDB, DataFusion or Trino: one JSON object a line in, one out.

Usage: engines.py ENGINE FOLDER [POSTGRES_URL [TRINO_SERVER]]

Each Parquet file in FOLDER is a table. With a URL, so is each table of the schema `tpcds` there.
"""

import contextlib
import importlib.resources
import json
import os
import pathlib
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from typing import Any
from urllib.parse import unquote, urlparse

import duckdb

STATEMENT_SECONDS_MAX = 30
TRINO_START_SECONDS_MAX = 600

# A version, and a function that runs a statement and counts its rows.
Engine = tuple[str, Callable[[str], int]]


@contextlib.contextmanager
def open_duckdb(files: list[pathlib.Path], postgres: str = "") -> Iterator[Engine]:
    connection = duckdb.connect(config={"autoinstall_known_extensions": False})
    connection.execute("SET enable_progress_bar = false; SET parquet_metadata_cache = true")
    # PostgreSQL's rules, so that all answer the same question.
    connection.execute("SET integer_division = true; SET default_null_order = 'postgres'")
    for file in files:
        connection.read_parquet(str(file)).create_view(file.stem)
    if postgres:
        package = importlib.resources.files("duckdb_extension_postgres_scanner") / "extensions"
        connection.load_extension(str(package / f"v{duckdb.__version__}" / "postgres_scanner.duckdb_extension"))
        connection.execute(f"ATTACH '{postgres}' AS pg (TYPE postgres, READ_ONLY)")
        connection.execute("SET pg_experimental_filter_pushdown = true; SET search_path = 'memory.main,pg.tpcds'")
        connection.execute("SHOW TABLES").fetchall()
    yield duckdb.__version__, lambda sql: len(connection.sql(sql).to_arrow_table())


@contextlib.contextmanager
def open_datafusion(files: list[pathlib.Path]) -> Iterator[Engine]:
    datafusion = importlib.import_module("datafusion")
    session = datafusion.SessionContext()
    for file in files:
        session.register_parquet(file.stem, file)
    yield datafusion.__version__, lambda sql: sum(batch.num_rows for batch in session.sql(sql).collect())


def configure_trino(home: pathlib.Path, port: int, postgres: str) -> None:
    url = urlparse(postgres)
    contents = {
        "jvm.config": "-server -Xmx6G -XX:ReservedCodeCacheSize=512M -Djdk.attach.allowAttachSelf=true",
        "node.properties": "node.environment=bench node.bind-ip=127.0.0.1 node.internal-address=127.0.0.1",
        "config.properties": f"http-server.http.port={port} discovery.uri=http://127.0.0.1:{port}",
        "catalog/lake.properties": f"connector.name=hive hive.metastore=file hive.metastore.catalog.dir={home.as_uri()}",
        "catalog/pg.properties": "connector.name=postgresql"
        f" connection-url=jdbc:postgresql://{url.hostname}:{url.port or 5432}{url.path}"
        f" connection-user={url.username} connection-password={unquote(url.password or '')}",
    }
    (home / "catalog").mkdir()
    for name, lines in contents.items():
        (home / name).write_text(lines.replace(" ", "\n"))


def ask_trino(port: int, sql: str) -> list[list[Any]]:
    headers = {"X-Trino-User": "bench", "X-Trino-Catalog": "lake", "X-Trino-Schema": "tpcds"}
    client = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    request = urllib.request.Request(f"http://127.0.0.1:{port}/v1/statement", sql.encode(), headers)
    rows: list[list[Any]] = []
    try:
        while True:
            with client.open(request) as response:
                page = json.load(response)
            if "error" in page:
                raise RuntimeError(page["error"]["message"])
            rows += page.get("data", [])
            if "nextUri" not in page:
                return rows
            request = urllib.request.Request(page["nextUri"], headers=headers)
    except TimeoutError:
        client.open(urllib.request.Request(request.full_url, headers=headers, method="DELETE")).close()
        raise


def wait_for_trino(server: subprocess.Popen[bytes], port: int, sql: str) -> str:
    """Repeats a statement until Trino has started far enough to run it, and returns its first value."""
    deadline = time.monotonic() + TRINO_START_SECONDS_MAX
    while True:
        try:
            return str(ask_trino(port, sql)[0][0])
        except (OSError, RuntimeError, IndexError):
            if server.poll() is not None or time.monotonic() > deadline:
                raise
            time.sleep(1)


@contextlib.contextmanager
def open_trino(files: list[pathlib.Path], postgres: str, program: str) -> Iterator[Engine]:
    with socket.create_server(("127.0.0.1", 0)) as unused:
        port = unused.getsockname()[1]
    with tempfile.TemporaryDirectory(dir=files[0].parent.parent) as name:
        home = pathlib.Path(name)
        configure_trino(home, port, postgres)
        # conda-forge's program is a script without `#!`, and Java lies beside it.
        path = f"{pathlib.Path(program).parent}{os.pathsep}{os.environ['PATH']}"
        command = ["sh", "-c", 'exec "$0" "$@"', program, "run", "--etc-dir", name, "--data-dir", str(home / "data")]
        with (home / "log").open("w") as log:
            server = subprocess.Popen(
                command, stdout=log, stderr=log, env=os.environ | {"PATH": path}, start_new_session=True
            )
        try:
            version = wait_for_trino(server, port, "SELECT node_version FROM system.runtime.nodes")
            ask_trino(port, "CREATE SCHEMA tpcds")
            for file in files:
                (folder := home / file.stem).mkdir()
                (folder / file.name).hardlink_to(file)
                table = duckdb.read_parquet(str(file))
                columns = ", ".join(f"{column} {kind}" for column, kind in zip(table.columns, table.types, strict=True))
                place = f"external_location = '{folder.as_uri()}', format = 'PARQUET'"
                ask_trino(port, f"CREATE TABLE {file.stem} ({columns}) WITH ({place})")
                # Trino takes no statistics from the files, and announces its node as a worker only after a while.
                wait_for_trino(server, port, f"ANALYZE {file.stem}")
            for (dimension,) in ask_trino(port, "SHOW TABLES FROM pg.tpcds"):
                ask_trino(port, f"CREATE VIEW {dimension} AS SELECT * FROM pg.tpcds.{dimension}")
            yield version, lambda sql: len(ask_trino(port, sql))
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(server.pid, signal.SIGKILL)
            server.wait()


def interrupt_statement(*_: object) -> None:
    raise TimeoutError(f"no answer in {STATEMENT_SECONDS_MAX} s")


def time_statement(run: Callable[[str], int], sql: str) -> dict[str, object]:
    signal.alarm(STATEMENT_SECONDS_MAX)
    try:
        started = time.perf_counter()
        rows = run(sql)
        return {"took": time.perf_counter() - started, "rows": rows}
    except Exception as error:  # noqa: BLE001 - DataFusion raises no narrower class
        return {"error": str(error)}
    finally:
        signal.alarm(0)


def main(engine: str, folder: str, *others: str) -> None:
    openers: dict[str, Callable[..., contextlib.AbstractContextManager[Engine]]] = {
        "DuckDB": open_duckdb,
        "DataFusion": open_datafusion,
        "Trino": open_trino,
    }
    signal.signal(signal.SIGALRM, interrupt_statement)
    with openers[engine](sorted(pathlib.Path(folder).glob("*.parquet")), *others) as (version, run):
        print(json.dumps({"version": version}), flush=True)
        for line in sys.stdin:
            print(json.dumps(time_statement(run, json.loads(line)["sql"])), flush=True)


main(*sys.argv[1:])
