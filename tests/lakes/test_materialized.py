"""Materialized views and contracts. The restricted edge writes; `deltalake` judges what it has written."""

import os
import shutil
import sqlite3
import threading
from contextlib import closing
from datetime import date
from decimal import Decimal
from pathlib import Path

import psycopg
import pyarrow
import pyarrow.parquet
import pytest
from deltalake import DeltaTable, write_deltalake

from api import Api, Reply
from iceberg_tables import NAMESPACE, Iceberg, create_catalog
from manual import list_examples
from mesh import Refusal
from places import Disk
from processes import PATIENCE_SECONDS, wait_for
from stored_views import await_run, create, declare_marts, declare_shop, drop_all, read_delta, renew_database

# The largest run writes 400 MB, with an unoptimised build on a busy machine.
LARGE_RUN_SECONDS = 400
TICKETS = """
SET search_path = lakes, public;
CREATE EXTENSION IF NOT EXISTS citext;
CREATE TYPE urgency AS ENUM ('low', 'medium', 'high');
CREATE TABLE tickets (id int, e urgency, n numeric, c citext, u uuid, a inet, b jsonb, j json);
ALTER TABLE tickets ADD m macaddr DEFAULT '08:00:2b:01:02:03';
INSERT INTO tickets VALUES
    (1, 'high', 1.5, 'Ada', 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', '10.0.0.10', '{"a": 1.0}', '[1]'),
    (2, 'low', 2, 'ADA', NULL, '10.0.0.9', '{"a": 1}', NULL),
    (3, 'medium', 4.25, 'bob', 'ffffffff-0000-0000-0000-000000000000', NULL, '[]', '{"a": 2}');
"""
POLICIES = """
@id("mart-rows") @tables("shop.main.orders")
permit (principal in Role::"clerk", action, resource is Row)
when { principal != User::"northern" || (resource has region && resource.region == "north") };
@id("mart-names") @tables("shop.main.orders")
permit (principal in Role::"clerk", action == Action::"describe", resource is Table);
@id("mart-mask") @mask("null")
forbid (principal == User::"masked", action == Action::"select", resource is Column in Tag::"money");
@id("mart-stored") @tables("marts.*.*")
permit (principal, action, resource);
"""


@pytest.fixture
def shop(mesh, tmp_path):
    with declare_shop(mesh, tmp_path) as run:
        yield run


@pytest.fixture
def marts(mesh, shop, tmp_path):
    with declare_marts(mesh, tmp_path) as folder:
        yield folder


def test_the_pipeline_of_the_manual(mesh, shop, marts):
    *commands, select = list_examples("materialized-views.md", "sql")[0].strip(";\n").split(";")
    for command in commands:
        mesh.rows(command)
    shop(
        "INSERT INTO orders VALUES (4, '2020-01-02', 'north', 1), (5, '2020-01-03', 'south', 2), "
        "(6, '2019-01-01', 'north', 4)"
    )
    assert mesh.rows(select) == read_delta(marts / "regions") == [("north", 40), ("south", 20)]
    for extent, north in [("", 41), ("FULL", 45)]:
        mesh.rows(f"REFRESH MATERIALIZED VIEW daily {extent}")
        wait_for("the view that follows", lambda north=north: mesh.rows(select) == [("north", north), ("south", 22)])
    assert (date(2020, 1, 2), "north", 31) in read_delta(marts / "daily")
    assert "regions" in mesh.error("DROP VIEW daily")
    assert "GL6002" in mesh.error("CREATE OR REPLACE MATERIALIZED VIEW daily AS SELECT * FROM views.regions")
    drop_all(mesh)
    assert not list(marts.iterdir())


def test_a_pipeline_follows_changed_columns_at_once(mesh, marts):
    create(mesh, "u", "AS SELECT 1 AS n")
    create(mesh, "v", "AS SELECT * FROM views.u")
    for value in ["'one'", "true"]:
        create(mesh, "u", f"AS SELECT {value} AS n")
        mesh.rows("REFRESH MATERIALIZED VIEW v")
        assert read_delta(marts / "v") == mesh.rows(f"SELECT {value}")


def test_values_are_stored_exactly(mesh, marts):
    query = """SELECT true AS "a b", 1::smallint AS s, -9223372036854775807 AS n, 0.1::real AS r, 'inf'::float8 AS f,
        1234567890123456789.123456789::numeric(38, 9) AS d, 'é''\n' AS t, '\\x00ff'::bytea AS b, NULL AS nothing,
        date '0001-01-01' AS day, timestamp '9999-12-31 23:59:59.999999' AS at, timestamptz '2020-01-01 01:00+02' AS utc,
        ARRAY[1, NULL] AS list, avg(total) AS mean, count(*) FROM shop.orders"""
    create(mesh, "v", f"AS {query}")
    assert mesh.rows("SELECT * FROM marts.v") == read_delta(marts / "v") == mesh.rows(query)
    create(mesh, "v", "AS SELECT id FROM shop.orders WHERE id < 0")
    assert mesh.rows("SELECT id FROM views.v") == read_delta(marts / "v") == []


def test_a_quotient_is_rounded_while_its_significant_digits_remain(mesh, marts):
    create(mesh, "v", "AS SELECT total::numeric(76, 38) / 30 AS n FROM shop.orders")
    thirds = ["0.33333333333333333333", "0.66666666666666666667", "1"]
    assert mesh.column("SELECT n::text AS third FROM views.v ORDER BY n") == thirds
    assert read_delta(marts / "v") == [(Decimal(third),) for third in thirds]
    for value in ["total::numeric(76, 38) / 30000000", "total::numeric(76, 38) * 100000000000000000"]:
        mesh.rows(f"CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT {value} AS n FROM shop.orders")
        assert "GL3011" in mesh.error("REFRESH MATERIALIZED VIEW v")


def test_stored_values_compare_as_in_their_database(mesh, marts, database):
    def compare(*statements):
        for sql in statements:
            expected = database.execute(sql.replace("@", "tickets"))
            found = session.execute(sql.replace("@", "views.v"))
            assert found.fetchall() == expected.fetchall(), sql

    database.execute(TICKETS)
    renew_database(mesh, "tickets")
    promises = "columns: {u: uuid, b: jsonb}, checks: {known: e >= 'low'}"
    mesh.apply("contract.yaml", f"{{kind: Contract, name: greylag.views.v, {promises}}}")
    create(mesh, "u", "INCREMENTAL BY id AS SELECT * FROM db.lakes.tickets")
    create(mesh, "v", "AS SELECT id, coalesce(e, 'low') AS e, n, c, u, a, b, j, m FROM views.u")
    assert DeltaTable(marts / "v").to_pyarrow_table()["e"].type == pyarrow.string()
    with psycopg.connect(mesh.locate_postgres(), autocommit=True) as session:
        compare(
            "SELECT id, u, b, j, j ->> 'a' FROM @ ORDER BY e LIMIT 2",
            "SELECT max(e)::text, count(DISTINCT c), count(DISTINCT b) FROM @",
            "SELECT id FROM @ WHERE e > 'low' AND c = 'ada' AND m = '08:00:2b:01:02:03'",
            "SELECT n::text FROM @ WHERE n > 1 ORDER BY a",
            "SELECT id FROM @ WHERE u = 'A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11' OR e = 'medium' ORDER BY 1",
            "SELECT x.id, y.id FROM @ x JOIN @ y ON x.c = y.c AND x.e < y.e",
        )
        database.execute("ALTER TYPE urgency RENAME VALUE 'high' TO 'burning'")
        database.execute("ALTER TYPE urgency ADD VALUE 'soon' BEFORE 'medium'")
        database.execute("INSERT INTO tickets (id, e) VALUES (4, 'soon')")
        mesh.rows("REFRESH MATERIALIZED VIEW u")
        mesh.rows("REFRESH MATERIALIZED VIEW v")
        compare("SELECT e::text AS label FROM @ ORDER BY e")


@pytest.mark.parametrize("column", ["id", "day::timestamp", "day::timestamptz"])
def test_increments_begin_with_an_empty_table_and_follow_their_interval(mesh, shop, marts, column):
    query = f"SELECT {column} AS n, total FROM shop.orders WHERE id > 3"
    mesh.rows(f"CREATE MATERIALIZED VIEW v REFRESH EVERY 1 second INCREMENTAL BY n AS {query}")
    wait_for("the first run", lambda: mesh.column("SELECT version FROM system.materialized_views")[0])
    for day in (4, 4, 5):
        shop(f"INSERT INTO orders VALUES ({day}, '2020-01-0{day}', 'north', 1)")
        wait_for("the increment", lambda: sorted(mesh.rows("SELECT * FROM marts.v")) == sorted(mesh.rows(query)))


def test_a_table_in_a_bucket_is_checkpointed_and_cleaned(mesh, shop, bucket):
    with mesh.declare(bucket.source("marts", "delta", "marts", writable="true", retention="1 second")):
        create(mesh, "v", "INCREMENTAL BY id AS SELECT id FROM shop.orders")

        def add_row():
            shop("INSERT INTO orders (id) SELECT max(id) + 1 FROM orders")
            mesh.rows("REFRESH MATERIALIZED VIEW v")
            try:
                return not bucket.get(f"marts/v/_delta_log/{0:020}.json")
            except FileNotFoundError:
                return True

        wait_for("the log to be cleaned", add_row)
        expected = mesh.rows("SELECT id FROM shop.orders ORDER BY 1")
        assert read_delta(bucket.locate("marts/v"), bucket.delta_options) == expected
        assert mesh.rows("SELECT id FROM marts.v ORDER BY 1") == expected
        drop_all(mesh)


def test_only_the_own_tables_of_a_writable_source_are_written(mesh, shop, marts, disk):
    for rest, words in [
        ("IN shop AS SELECT 1 AS n", "writable: true"),
        ("INCREMENTAL BY region AS SELECT * FROM shop.orders", "integer, date or timestamp"),
        ("AS SELECT interval '1 day' AS n", "cast it to text"),
        ('AS SELECT 1 AS n, 2 AS "N"', "rename one"),
        ("AS SELECT FROM shop.orders", "without columns"),
        ("AS SELECT * FROM system.audit", "cannot be materialized"),
    ]:
        assert words in mesh.error(f"CREATE MATERIALIZED VIEW v {rest}")
    write_deltalake(marts / "theirs", pyarrow.table({"n": [7]}))
    for outcome in ("created", "exists already"):
        assert outcome in mesh.column("CREATE MATERIALIZED VIEW IF NOT EXISTS theirs AS SELECT 1 AS n")[0]
    assert "has not written" in await_run(mesh, "theirs")
    assert "GL1006" in mesh.error("INSERT INTO marts.theirs VALUES (1)")
    drop_all(mesh)
    assert read_delta(marts / "theirs") == [(7,)]
    with mesh.declare(disk.source("other", "delta", "", writable="true")):
        assert "allow_writes" in mesh.column("SELECT error FROM system.sources WHERE name = 'other'")[0]


def test_a_view_is_no_way_round_a_policy(mesh, shop, marts):
    create(mesh, "u", "AS SELECT region, total FROM shop.orders")
    create(mesh, "v", "AS SELECT sum(total) AS amount FROM views.u")
    mesh.apply("tag.yaml", "{kind: Tag, name: money, on: [{tables: shop.main.orders, columns: total}]}")
    mesh.apply("marts.cedar", POLICIES)
    shop("UPDATE orders SET total = total + 1")
    whole, northern, masked = (mesh.issue_token(name, "--role", "clerk") for name in ("whole", "northern", "masked"))
    stranger = mesh.issue_token("stranger")
    assert [mesh.rows("SELECT * FROM views.v", token) for token in (whole, northern, masked)] == [
        [(60,)],
        [(42,)],
        [(None,)],
    ]
    assert (
        mesh.rows("SELECT * FROM marts.v", whole) == mesh.rows("SELECT * FROM marts.v FOR VERSION AS OF 1") == [(60,)]
    )
    for sql, tokens in [
        ("SELECT * FROM marts.v", [northern, masked, stranger]),
        ("SELECT * FROM views.v", [stranger]),
        ("SELECT * FROM marts.v FOR VERSION AS OF 1", [whole]),
        ("REFRESH MATERIALIZED VIEW v", [whole]),
        ("CREATE MATERIALIZED VIEW w AS SELECT 1 AS n", [whole]),
    ]:
        for token in tokens:
            assert mesh.rows_or_error(sql, ["GL2003", "GL1002"], token) is None, sql
    why = mesh.run("policy", "why", "--as", "user:northern", "--role", "clerk", "SELECT * FROM views.v")
    assert "denied" not in why and "mart-rows" in why
    tags = "SELECT tags FROM system.columns WHERE name = 'amount' AND \"table\" = 'v'"
    assert mesh.column(tags) == ["money", "money"]
    for name in ("rows", "names", "mask", "stored"):
        mesh.run("drop", "policy", f"mart-{name}")
        assert mesh.rows_or_error("SELECT * FROM views.v", ["GL2003", "GL1002"], whole) is None
    mesh.run("drop", "tag", "money")


def write_input(kind, place, value, is_new):
    """Adds a row to the table `t`, or to a new table that takes its name. Returns the table's source."""
    rows = pyarrow.table({"n": [value]})
    if kind == "sqlite":
        with closing(sqlite3.connect(place.locate("input.db"))) as database:
            creation = "DROP TABLE IF EXISTS t; CREATE TABLE t (n INTEGER);" if is_new else ""
            database.executescript(f"{creation} INSERT INTO t VALUES ({value})")
        return place.source("input", kind, "input.db")
    if is_new:
        shutil.rmtree(place.locate("input"), ignore_errors=True)
    if kind == "delta":
        write_deltalake(place.locate("input/t"), rows, mode="append")
        return place.source("input", kind, "input")
    table = Iceberg(create_catalog(place, "input"), "t")
    if is_new:
        table.create(rows)
    else:
        newest = max(Path(place.locate(f"input/{NAMESPACE}/t/metadata")).glob("*.metadata.json"))
        table.catalog.register_table(table.name, str(newest)).append(rows)
    return place.source("input", kind, f"input/{NAMESPACE}")


@pytest.mark.parametrize("kind", ["sqlite", "delta", "iceberg"])
@pytest.mark.parametrize(("is_replaced", "expected"), [(True, 2), (False, 1)])
def test_a_permit_for_a_new_table_opens_no_rows_of_its_predecessor(mesh, marts, tmp_path, kind, is_replaced, expected):
    place = Disk(tmp_path)
    with mesh.declare(write_input(kind, place, 1, is_new=True)):
        create(mesh, "v", "AS SELECT n FROM input.t")
        write_input(kind, place, 2, is_new=is_replaced)
        mesh.apply("input.cedar", '@id("input") @tables("input.*.*") permit (principal, action, resource);')
        try:
            assert mesh.rows("SELECT n FROM views.v", mesh.issue_token("successor")) == [(expected,)]
        finally:
            mesh.run("drop", "policy", "input")
            drop_all(mesh)


def test_rows_that_fail_a_check_are_not_published(mesh, shop, marts):
    checks = "{paid: total > 0, once: SELECT 1 FROM views.v GROUP BY total HAVING count(*) > 1}"
    mesh.apply("contract.yaml", f"{{kind: Contract, name: greylag.views.v, checks: {checks}, freshness: 1 second}}")
    create(mesh, "v", "INCREMENTAL BY id AS SELECT id, total FROM shop.orders")
    files, rows = sorted(marts.rglob("*")), [(1, 10), (2, 20), (3, 30)]
    for total, words in [(0, "`paid`: 1 row fails it"), (10, "`once`: 1 row fails it")]:
        shop(f"UPDATE orders SET total = {total} WHERE id = 3")
        assert words in mesh.error("REFRESH MATERIALIZED VIEW v") and "GL3016" in await_run(mesh, "v")
        assert mesh.rows("SELECT * FROM views.v ORDER BY 1") == read_delta(marts / "v") == rows
        assert sorted(marts.rglob("*")) == files
    breached = "SELECT coalesce(check_name, kind) FROM system.contracts WHERE status = 'breached' ORDER BY 1"
    wait_for("stale rows", lambda: mesh.column(breached) == ["freshness", "once"])
    shop("UPDATE orders SET total = 5 WHERE id = 3")
    mesh.rows("REFRESH MATERIALIZED VIEW v")
    assert mesh.column("SELECT sum(total) FROM views.v") == [35]


def test_the_contract_of_the_manual_finds_drift_and_breaches(mesh, shop):
    text, select = (list_examples("contracts.md", language)[0] for language in ("yaml", "sql"))
    with pytest.raises(Refusal, match="check `paid`"):
        mesh.apply("contract.yaml", text.replace("total > 0", "total >"))
    mesh.apply("contract.yaml", text.replace("10 minutes", "1 second"))
    for change, found in [
        ("", [("freshness", None, "breached")]),
        ("UPDATE orders SET day = date()", []),
        (
            "ALTER TABLE orders ADD note TEXT; UPDATE orders SET id = 1",
            [("columns", None, "drifted"), ("check", "unique_ids", "breached")],
        ),
        (
            "ALTER TABLE orders DROP total; UPDATE orders SET id = rowid",
            [("columns", None, "breached"), ("check", "paid", "failed"), ("metric", "revenue", "failed")],
        ),
    ]:
        shop(change)
        wait_for(str(found), lambda found=found: [row[:3] for row in mesh.rows(select)] == found)


@pytest.mark.parametrize("victim", ["coordinator", "edge"])
def test_a_run_commits_once_when_its_node_is_killed(mesh, marts, victim):
    reached, killed = threading.Event(), threading.Event()

    def answer(request):
        page = int(request.query["page"])
        if page == 20:
            reached.set()
            killed.wait(PATIENCE_SECONDS)
        return Reply([{"n": page * 1000 + at} for at in range(1000 if page <= 20 else 0)])

    with Api(answer) as api, mesh.declare(api.source({"paging": "page"})):
        mesh.rows("CREATE MATERIALIZED VIEW v AS SELECT n FROM api.items")
        assert reached.wait(PATIENCE_SECONDS)
        (runner,) = mesh.column("SELECT n.name FROM system.materialized_views v JOIN system.nodes n ON n.id = v.node")
        mesh.restart(runner if victim == "coordinator" else victim)
        killed.set()
        mesh.await_ready()
        assert await_run(mesh, "v") is None
        assert DeltaTable(marts / "v").version() == 1 and read_delta(marts / "v") == [(n,) for n in range(1000, 21000)]
        drop_all(mesh)


@pytest.mark.long
def test_ten_times_the_rows_take_no_more_memory(mesh, marts, disk):
    (folder := disk.root / "noise").mkdir()
    for at in range(10):
        noise = pyarrow.table({"part": [at] * 200_000, "noise": [os.urandom(200) for _ in range(200_000)]})
        pyarrow.parquet.write_table(noise, folder / f"{at}.parquet", row_group_size=20_000)
    mesh.restart("edge")
    peaks = []
    with mesh.declare(disk.source("noise", "files", "noise", table="noise")):
        for parts in (1, 10):
            create(mesh, "v", f"AS SELECT * FROM noise.noise WHERE part < {parts}", LARGE_RUN_SECONDS)
            peaks.append([mesh.nodes[name].measure_peak_bytes() for name in ("node-1", "node-2", "node-3", "edge")])
        assert mesh.column("SELECT count(*) FROM marts.v") == [2_000_000]
        drop_all(mesh)
    shutil.rmtree(folder)
    print(f"peaks of 40 and 400 MB: {peaks}")
    assert all(large - small < 150e6 for small, large in zip(*peaks, strict=True))
