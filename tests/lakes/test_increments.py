"""A stored view equals its query, and its Delta table can be shared with other writers."""

import random
import shutil
from datetime import UTC, date, datetime, timedelta

import psycopg
import pyarrow
import pytest
from deltalake import DeltaTable, write_deltalake

from places import Disk
from processes import wait_for
from stored_views import await_run, create, declare_marts, declare_shop, read_delta, renew_database

EVENTS = """
DROP TABLE IF EXISTS lakes.events;
CREATE TABLE lakes.events (id int PRIMARY KEY, region text, amount int, updated int, at timestamptz);
INSERT INTO lakes.events VALUES (1, 'north', 10, 1, '2026-03-01 23:30Z'), (2, 'south', 20, 2, '2026-03-01 10:00Z');
"""
NORTH_ONLY = """
@id("north") @tables("db.lakes.events") permit (principal == User::"northern", action, resource is Row)
when { resource has region && resource.region == "north" };
"""


@pytest.fixture
def shop(mesh, tmp_path):
    with declare_shop(mesh, tmp_path) as run:
        yield run


@pytest.fixture
def marts(mesh, tmp_path):
    with declare_marts(mesh, tmp_path) as folder:
        yield folder


@pytest.fixture
def events(mesh, database):
    database.execute(EVENTS)
    renew_database(mesh, "events")
    return database


def refresh(mesh, *names):
    for name in names:
        mesh.rows(f"REFRESH MATERIALIZED VIEW {name}")


def test_increments_equal_their_queries_after_random_changes(mesh, events, marts):
    queries = {
        "by_primary_key": ("INCREMENTAL BY updated LOOK BACK 3", "SELECT id, amount, updated FROM @"),
        "by_declared_key": (
            "INCREMENTAL BY updated LOOK BACK 3 UNIQUE KEY (code) PARTITION BY (region)",
            "SELECT 'e' || id AS code, region, amount, updated FROM @",
        ),
        "of_groups": (
            "INCREMENTAL BY latest LOOK BACK 3",
            "SELECT id % 3 AS part, sum(amount)::int AS total, max(updated) AS latest FROM @ GROUP BY 1",
        ),
    }
    for name, (settings, query) in queries.items():
        create(mesh, name, f"{settings} AS {query.replace('@', 'db.lakes.events')}")
    create(mesh, "downstream", "INCREMENTAL BY updated AS SELECT id, amount, updated FROM views.by_primary_key")
    queries["downstream"] = queries["by_primary_key"]
    dice, clock = random.Random(61), 2
    for _ in range(5):
        for _ in range(dice.randint(1, 4)):
            clock += 1
            # A transaction that commits late has a value below the greatest one. A new row may have none.
            updated = clock - dice.randint(0, 2)
            events.execute(
                "INSERT INTO lakes.events VALUES (%s, %s, %s, %s) ON CONFLICT (id) DO UPDATE "
                "SET region = excluded.region, amount = excluded.amount, updated = excluded.updated",
                (dice.randint(1, 6), dice.choice(["north", "a/b=c", None]), dice.randint(1, 99), updated),
            )
        refresh(mesh, *queries)
        for name, (_, query) in queries.items():
            expected = sorted(events.execute(query.replace("@", "lakes.events")).fetchall(), key=str)
            assert sorted(mesh.rows(f"SELECT * FROM marts.{name}"), key=str) == expected, name
            assert sorted(read_delta(marts / name), key=str) == expected, name
    events.execute("INSERT INTO lakes.events VALUES (9, 'north', 1, NULL)")
    refresh(mesh, "by_primary_key")
    assert (9, 1, None) in mesh.rows("SELECT * FROM marts.by_primary_key")


def test_a_query_whose_old_rows_depend_on_new_ones_is_not_incremental(mesh, shop, marts):
    totals = "SELECT region, max(id) AS id, sum(total) AS total FROM shop.orders GROUP BY region"
    for query in [
        "SELECT id, rank() OVER (ORDER BY total DESC) AS place FROM shop.orders",
        "SELECT id, lead(total) OVER (ORDER BY id) AS following FROM shop.orders",
        "SELECT id, total / (SELECT sum(total) FROM shop.orders) AS share FROM shop.orders",
        "SELECT id FROM shop.orders ORDER BY total LIMIT 2",
        "SELECT count(*) AS id FROM shop.orders",
        "SELECT id, count(*) FROM (SELECT max(id) AS id FROM shop.orders GROUP BY region) AS latest GROUP BY id",
        "SELECT region, max(id) AS id FROM shop.orders GROUP BY region HAVING count(*) < 7",
        "SELECT * FROM (SELECT region, max(id) AS id FROM shop.orders GROUP BY region) AS latest WHERE id < 9",
        f"SELECT region, id FROM ({totals}) AS t JOIN (VALUES (50)) AS limits (most) ON total < most",
        f"SELECT region, id FROM ({totals}) AS t CROSS JOIN (VALUES (50)) AS limits (most) WHERE total < most",
        "SELECT a.id FROM shop.orders a JOIN shop.orders b ON a.region = b.region",
        "SELECT id FROM shop.orders WHERE day > current_date - 7",
    ]:
        assert "old rows of the query can change" in mesh.error(
            f"CREATE MATERIALIZED VIEW v INCREMENTAL BY id AS {query}"
        )
    create(mesh, "u", f"INCREMENTAL BY id AS SELECT * FROM ({totals}) AS t WHERE region <> 'east'")
    running = "SELECT id, sum(total) OVER (ORDER BY id) AS so_far FROM shop.orders"
    create(mesh, "v", f"INCREMENTAL BY id AS {running}")
    shop("INSERT INTO orders VALUES (4, '2020-01-03', 'south', 1)")
    refresh(mesh, "v")
    assert mesh.rows("SELECT * FROM marts.v ORDER BY 1") == [(1, 10), (2, 30), (3, 60), (4, 61)]
    mesh.rows("CREATE MATERIALIZED VIEW w UNIQUE KEY (region) AS SELECT region, total FROM shop.orders")
    assert "GL3019" in await_run(mesh, "w")


def test_a_correction_upstream_and_a_changed_view_reach_an_incremental_view(mesh, shop, marts):
    mesh.rows("CREATE VIEW a_plain AS SELECT id, total FROM shop.orders")
    create(mesh, "u", "INCREMENTAL BY id AS SELECT id, total FROM views.a_plain")
    create(mesh, "v", "INCREMENTAL BY id AS SELECT id, total FROM views.u")
    shop("UPDATE orders SET total = 100 WHERE id = 1")
    mesh.rows("REFRESH MATERIALIZED VIEW u FULL")
    wait_for("the correction", lambda: mesh.column("SELECT sum(total) FROM marts.v") == [150])
    mesh.rows("CREATE OR REPLACE VIEW a_plain AS SELECT id, -total AS total FROM shop.orders")
    wait_for("the new query", lambda: mesh.rows_or_error("SELECT sum(total) FROM marts.v", ["GL2003"]) == [(-150,)])
    mesh.rows("ALTER MATERIALIZED VIEW v RENAME TO w")
    assert mesh.column("DROP VIEW a_plain CASCADE") == ["view w, view u, view a_plain dropped"]


def test_a_view_has_one_time_zone_for_all_readers(mesh, events, marts):
    query = """SELECT id, at::date AS day, date_trunc('day', at) AS midnight, extract(hour FROM at)::int AS hour,
        at + interval '1 month' AS later FROM db.lakes.events WHERE at >= '2026-03-02'"""
    with psycopg.connect(mesh.locate_postgres(), autocommit=True) as session:
        session.execute("SET TIME ZONE 'Asia/Tokyo'")
        session.execute(f"CREATE MATERIALIZED VIEW v REFRESH AT '06:00' INCREMENTAL BY day AS {query}")
    assert await_run(mesh, "v") is None
    expected = [
        (1, date(2026, 3, 2), datetime(2026, 3, 1, 15, tzinfo=UTC), 8, datetime(2026, 4, 1, 23, 30, tzinfo=UTC))
    ]
    mesh.apply("north.cedar", NORTH_ONLY)
    try:
        for token in (None, mesh.issue_token("northern")):
            assert mesh.rows("SELECT * FROM views.v", token) == expected
    finally:
        mesh.run("drop", "policy", "north")
    [(zone, due)] = mesh.rows("SELECT time_zone, due FROM system.materialized_views")
    assert (zone, due.hour, due.minute) == ("Asia/Tokyo", 21, 0) and due - datetime.now(UTC) < timedelta(days=1)


@pytest.mark.parametrize("column", ["at::date", "date_trunc('day', at)"])
def test_an_increment_of_a_truncated_time_reads_only_new_rows_and_commits_only_news(mesh, events, marts, column):
    events.execute("INSERT INTO lakes.events SELECT n, 'x', 1, 0, '2020-01-01' FROM generate_series(10, 500) AS n")
    create(
        mesh, "v", f"TIME ZONE 'Europe/Madrid' INCREMENTAL BY day AS SELECT id, {column} AS day FROM db.lakes.events"
    )
    files = sorted(marts.rglob("*"))
    refresh(mesh, "v")
    assert mesh.count_sent_rows("db") <= 2
    mesh.rows("REFRESH MATERIALIZED VIEW v FULL")
    assert sorted(marts.rglob("*")) == files


def test_rows_that_breach_a_contract_are_never_served(mesh, shop, marts):
    def promise(check):
        mesh.apply("contract.yaml", f"{{kind: Contract, name: greylag.views.v, checks: {{paid: '{check}'}}}}")

    promise("(SELECT 1 FROM marts.v WHERE total < 0)")
    create(mesh, "v", "AS SELECT total FROM shop.orders")
    shop("UPDATE orders SET total = -1 WHERE id = 1")
    assert "GL3016" in mesh.error("REFRESH MATERIALIZED VIEW v")
    assert mesh.column("SELECT min(total) FROM views.v") == [10]
    mesh.rows("CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT total, id FROM shop.orders")
    assert "GL3016" in await_run(mesh, "v") and "GL3016" in mesh.error("SELECT * FROM views.v")
    shop("UPDATE orders SET total = 5 WHERE id = 1")
    refresh(mesh, "v")
    assert mesh.column("SELECT min(total) FROM views.v") == [5]
    promise("total > 5")
    assert "GL3016" in mesh.error("REFRESH MATERIALIZED VIEW v") and "GL3016" in mesh.error("SELECT * FROM views.v")


def test_only_a_mask_on_a_column_that_is_read_fails_a_refresh(mesh, shop, marts):
    scope = 'principal, action == Action::"select", resource == Column::"shop.main.orders.total"'
    mesh.apply("mask.cedar", f'@id("no-totals") @mask("null") forbid ({scope});')
    try:
        create(mesh, "u", "AS SELECT id FROM shop.orders")
        mesh.rows("CREATE MATERIALIZED VIEW v AS SELECT id, total FROM shop.orders")
        assert "GL2003" in await_run(mesh, "v")
    finally:
        mesh.run("drop", "policy", "no-totals")


def test_a_commit_keeps_what_another_writer_has_set_and_refuses_what_it_cannot_honour(mesh, shop, marts):
    create(mesh, "v", "INCREMENTAL BY id AS SELECT id, region, day FROM shop.orders")
    DeltaTable(marts / "v").alter.set_table_properties({"team": "sales"}, raise_if_not_exists=False)
    DeltaTable(marts / "v").alter.set_table_description("All orders")
    write_deltalake(marts / "v", DeltaTable(marts / "v").to_pyarrow_table().slice(0, 1), mode="append")
    shop("INSERT INTO orders VALUES (4, '2020-01-03', 'south', 1)")
    refresh(mesh, "v")
    table = DeltaTable(marts / "v")
    assert (table.metadata().configuration["team"], table.metadata().description) == ("sales", "All orders")
    assert read_delta(marts / "v") == mesh.rows("SELECT id, region, day FROM shop.orders ORDER BY 1")
    [file] = pyarrow.table(table.get_add_actions(flatten=True)).to_pylist()
    assert (file["min.id"], file["max.day"], file["max.region"]) == (1, date(2020, 1, 3), "south")
    table.alter.add_constraint({"small": "id < 5"})
    shop("INSERT INTO orders VALUES (5, '2020-01-03', 'south', 1)")
    assert "cannot honour" in mesh.error("REFRESH MATERIALIZED VIEW v")
    mesh.rows("DROP VIEW v")
    shutil.rmtree(marts / "v", ignore_errors=True)


def test_small_files_are_merged_and_replaced_ones_are_deleted_without_a_further_refresh(mesh, shop, tmp_path):
    with declare_marts(mesh, tmp_path, "  retention: 1 second\n") as marts:
        create(mesh, "v", "INCREMENTAL BY id AS SELECT id FROM shop.orders")
        for _ in range(12):
            shop("INSERT INTO orders (id) SELECT max(id) + 1 FROM orders")
            refresh(mesh, "v")
        assert len(DeltaTable(marts / "v").file_uris()) < 10
        wait_for(
            "the cleaning", lambda: len(list(marts.glob("v/*.parquet"))) == len(DeltaTable(marts / "v").file_uris())
        )
        next(marts.glob("v/*.parquet")).unlink()
        refresh(mesh, "v")
        assert read_delta(marts / "v") == [(n,) for n in range(1, 16)]


def test_a_view_can_be_created_over_a_file_that_nobody_has_read(mesh, tmp_path):
    (tmp_path / "old.csv").write_text("n\n1\n")
    with mesh.declare(Disk(tmp_path).source("inbox", "files", "")):
        (tmp_path / "new.csv").write_text("n\n2\n")
        mesh.rows("CREATE VIEW greylag.views.fresh (renamed) AS SELECT n FROM inbox.new")
        assert mesh.rows("SELECT renamed FROM fresh") == [(2,)]
        mesh.rows("DROP VIEW fresh")
