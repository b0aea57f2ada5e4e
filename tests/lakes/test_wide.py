"""Tables with as many columns as their sources allow, and with more than a mesh can describe."""

import json
import os
from collections.abc import Iterator
from dataclasses import replace

import psycopg
import pytest

from mesh import Mesh, Source
from places import Disk
from writers import to_parquet

pytestmark = pytest.mark.sampled(1)

TABLES = {"broad.main.text": 10_000, "broad.main.packed": 600, "broaddb.broad.t": 1_600}
READER = 'principal in Role::"broad"'


def name_column(at: int, length: int = 63) -> str:
    return f"c{at:0{length - 1}}"


def list_columns(table: str) -> list[str]:
    return [name_column(at) for at in range(TABLES[table])]


# The reader sees the second row, without the second column, and with all from the hundredth on masked.
POLICIES = f"""
@id("broad-lists") @tables("broad.*.text, broad.*.packed, broaddb.*.*")
permit ({READER}, action == Action::"describe", resource);
@id("broad-rows") @tables("broad.*.text, broad.*.packed, broaddb.*.*")
permit ({READER}, action == Action::"select", resource is Row)
when {{ resource has {name_column(0)} && resource.{name_column(0)} == 2 }};
@id("broad-hidden") forbid ({READER}, action, resource is Column in Tag::"broad-hidden");
@id("broad-masked") @mask("null") forbid ({READER}, action, resource is Column in Tag::"broad-masked");
"""
TAGS = {
    "broad-hidden": [name_column(1)],
    "broad-masked": [f"{name_column(at, 61)}*" for at in range(1, 10)]
    + [f"{name_column(at, 60)}*" for at in range(1, 10)],
}


@pytest.fixture(scope="module")
def mesh(pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Mesh]:
    """A decision takes time for each column and each policy. This mesh has no policies of other tests."""
    mesh = Mesh(pytestconfig.getoption("binary"), tmp_path_factory.mktemp("wide"))
    try:
        mesh.start()
        yield mesh
    finally:
        mesh.kill()


@pytest.fixture(scope="module")
def reader(mesh: Mesh, disk: Disk) -> Iterator[str]:
    """The token of a principal with a row filter and masks. The restricted edge reads the files."""
    names = list_columns("broad.main.text")
    lines = [",".join(names), ",".join("1" * len(names)), ",".join("2" * len(names))]
    files = {
        "text.csv": "\n".join(lines).encode(),
        "packed.parquet": to_parquet({name: [1, 2] for name in list_columns("broad.main.packed")}),
        "secret.parquet": to_parquet({name_column(at, 22_000): [1] for at in range(100)}),
        "over.csv": ",".join(["c"] * 10_001).encode(),
        "small.csv": b"id\n1\n",
    }
    disk.put("broad", files)
    with mesh.declare(replace(disk.source("broad", "files", "broad"), site="cloud")):
        for tag, patterns in TAGS.items():
            places = [{"tables": "broad*.*.*", "columns": pattern} for pattern in patterns]
            mesh.apply("broad.yaml", f"kind: Tag\nname: {tag}\non: {json.dumps(places)}\n")
        mesh.apply("broad.cedar", POLICIES)
        yield mesh.issue_token("bea", "--role", "broad")


@pytest.fixture(scope="module")
def postgres(mesh: Mesh, tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    if not (url := os.environ.get("GREYLAG_TEST_POSTGRES_URL")):
        pytest.skip("GREYLAG_TEST_POSTGRES_URL is not set; `tests/databases start` prints it")
    reference = tmp_path_factory.mktemp("broad") / "url"
    reference.write_text(url)
    columns = ", ".join(f"n AS {name}" for name in list_columns("broaddb.broad.t"))
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute("DROP SCHEMA IF EXISTS broad CASCADE; CREATE SCHEMA broad")
        connection.execute(f"CREATE TABLE broad.t AS SELECT {columns} FROM generate_series(1, 2) n")
        with mesh.declare(Source("broaddb", "postgres", {"url": f"file:{reference}", "schemas": "broad"}, "disk")):
            yield
        connection.execute("DROP SCHEMA broad CASCADE")


@pytest.mark.parametrize(
    "table", ["broad.main.text", "broad.main.packed", pytest.param("broaddb.broad.t", marks=pytest.mark.long)]
)
def test_a_wide_table_is_read_under_its_policies(
    mesh: Mesh, reader: str, table: str, request: pytest.FixtureRequest
) -> None:
    if table.startswith("broaddb"):
        request.getfixturevalue("postgres")
    names = list_columns(table)
    assert mesh.rows(f"SELECT count(*) FROM {table}") == [(2,)]
    assert mesh.rows(f"SELECT {names[99]}, {names[-1]} FROM {table} ORDER BY 1") == [(1, 1), (2, 2)]
    if len(names) == 10_000:
        # Planning so many columns or masks takes minutes in a build that is not optimised.
        return
    assert sorted(mesh.rows(f"SELECT * FROM {table}")) == [(1,) * len(names), (2,) * len(names)]
    last_row = f"SELECT * FROM {table} WHERE {names[5]} > 0 ORDER BY {names[-1]} DESC LIMIT 1"
    assert mesh.rows(last_row) == [(2,) * len(names)]
    expected = {name: 2 if at < 100 else None for at, name in enumerate(names) if at != 1}
    assert mesh.read(f"SELECT * FROM {table}", reader).to_pylist() == [expected]


def test_a_table_beyond_the_limit_fails_only_statements_on_it(mesh: Mesh, reader: str) -> None:
    error = mesh.error("SELECT count(*) FROM broad.secret")
    assert "GL3018" in error and "2097152 bytes" in error
    assert "more than 10000 columns" in mesh.error("SELECT count(*) FROM broad.over")
    assert mesh.column("SELECT id FROM broad.small") == [1]
    assert mesh.error("SELECT 1 FROM broad.secret", reader) == mesh.error("SELECT 1 FROM broad.absent", reader).replace(
        "absent", "secret"
    )
    listing = "SELECT name FROM system.tables WHERE source = 'broad' ORDER BY name"
    assert mesh.column(listing) == ["over", "packed", "secret", "small", "text"]
    assert mesh.rows(listing, reader) == [("packed",), ("text",)]
    assert mesh.rows(listing, mesh.issue_token("stranger")) == []
    masked = """SELECT count(*), count(*) FILTER (WHERE masked) FROM system.columns WHERE source = 'broad'"""
    assert mesh.rows(masked, reader) == [(10_598, 10_400)]
