"""The sources and the statements that the tests of materialized views and of writes share."""

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

from deltalake import DeltaTable

from manual import list_examples
from mesh import Mesh, Row, Source
from processes import PATIENCE_SECONDS, wait_for

ORDERS = """
CREATE TABLE orders (id INTEGER, day DATE, region TEXT, total INTEGER);
INSERT INTO orders VALUES (1, '2020-01-01', 'north', 10), (2, '2020-01-02', 'south', 20), (3, '2020-01-02', 'north', 30);
"""


@contextmanager
def declare_shop(mesh: Mesh, folder: Path) -> Iterator[Callable[[str], object]]:
    """Yields a function that runs SQL in the source `shop`."""
    with closing(sqlite3.connect(folder / "shop.db")) as database:
        database.executescript(ORDERS)
        with mesh.declare(Source("shop", "sqlite", {"path": str(folder / "shop.db")}, "disk")):
            yield database.executescript
            drop_all(mesh)


@contextmanager
def declare_marts(mesh: Mesh, folder: Path, options: str = "") -> Iterator[Path]:
    """Yields the folder of the manual's writable source, which the restricted edge writes. `options` is YAML."""
    (marts := folder / "marts").mkdir()
    text = list_examples("materialized-views.md", "yaml")[0].replace("/srv/marts", str(marts))
    mesh.apply("marts.yaml", f"{text}{options}labels: {{site: cloud}}\n")
    try:
        mesh.await_sources({"marts"})
        yield marts
    finally:
        drop_all(mesh)
        mesh.rows("DROP SOURCE marts")


def drop_all(mesh: Mesh) -> None:
    for kind, *name in mesh.rows("SELECT kind, source, schema, name FROM system.written_tables"):
        mesh.rows('DROP {} IF EXISTS "{}"."{}"."{}" CASCADE'.format(kind, *name))
    for name in mesh.column("SELECT name FROM system.materialized_views"):
        mesh.rows(f"DROP MATERIALIZED VIEW IF EXISTS {name} CASCADE")
    for name in mesh.column("SELECT DISTINCT name FROM system.contracts"):
        mesh.run("drop", "contract", name)


def renew_database(mesh: Mesh, table: str) -> None:
    """Waits until the source `db` has a new table. A changed source has its tables read at once."""
    source = mesh.call_json("GET", "/v1/resources/source/db")
    connections = "5" if source["options"].get("connections_max") == "4" else "4"
    mesh.call_json("PUT", "/v1/resources", source | {"options": source["options"] | {"connections_max": connections}})
    errors = ["GL1002", "GL3001", "GL3015"]
    wait_for("the table", lambda: mesh.rows_or_error(f"SELECT count(*) FROM db.lakes.{table}", errors))


def await_run(mesh: Mesh, name: str, seconds: float = PATIENCE_SECONDS) -> Any:
    """Returns the error of a view's run, or `None` if that has succeeded."""
    sql = f"SELECT error FROM system.materialized_views WHERE name = '{name}' AND state IN ('ready', 'failed')"
    return wait_for(f"a run of {name}", lambda: mesh.column(sql), seconds)[0]


def create(mesh: Mesh, name: str, rest: str, seconds: float = PATIENCE_SECONDS) -> None:
    mesh.rows(f"CREATE OR REPLACE MATERIALIZED VIEW {name} {rest}")
    error = await_run(mesh, name, seconds)
    assert error is None, error


def read_delta(path: Path | str, options: dict[str, str] | None = None) -> list[Row]:
    """Returns the sorted rows of a Delta table, as `deltalake` reads them. NULL comes first."""
    rows = DeltaTable(path, storage_options=options).to_pyarrow_table(engine="datafusion").to_pylist()
    return sorted((tuple(row.values()) for row in rows), key=lambda row: [(value is not None, value) for value in row])
