"""Views that follow tables of a private PostgreSQL, through the restricted edge. PostgreSQL itself judges their rows."""

import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import psycopg
import pyarrow.parquet
import pytest
from deltalake import DeltaTable

from manual import list_examples
from mesh import Refusal, Source
from postgres_server import PostgresServer, find_programs
from processes import wait_for
from stored_views import declare_marts, drop_all, read_delta

ORDERS = """
CREATE TABLE orders (id int PRIMARY KEY, region text, total bigint);
INSERT INTO orders VALUES (1, 'north', 10), (2, 'south', 20);
"""
PASSING_ERRORS = ["GL3", "GL4", "GL5"]


@pytest.fixture(scope="module")
def server():
    if not (programs := find_programs()):
        pytest.skip("PostgreSQL is not installed; `tests/databases start` installs it")
    server = PostgresServer(programs)
    server.create_account("reader")
    server.run("ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO reader")
    server.run("ALTER SYSTEM SET wal_level = logical")
    server.restart()
    yield server
    server.remove()


@pytest.fixture
def declare(mesh, server, tmp_path):
    """Creates tables, and declares them as the source `shop`. No slot may outlast the block."""

    @contextmanager
    def declare(tables, published=None):
        server.run("ALTER ROLE reader REPLICATION; DROP PUBLICATION IF EXISTS greylag")
        server.run("DROP SCHEMA public CASCADE; CREATE SCHEMA public; GRANT USAGE ON SCHEMA public TO reader")
        server.run(tables + (f"; CREATE PUBLICATION greylag FOR TABLE {published}" if published else ""))
        (tmp_path / "url").write_text(server.locate("reader"))
        source = Source("shop", "postgres", {"url": f"file:{tmp_path / 'url'}"}, "cloud")
        with mesh.declare(source), declare_marts(mesh, tmp_path) as marts:
            yield marts
            drop_all(mesh)
            wait_for("no slots", lambda: not server.run("SELECT 1 FROM pg_replication_slots"))

    return declare


def describe(mesh, name, column):
    return mesh.column(f"SELECT {column} FROM system.materialized_views WHERE name = '{name}'")[0]


def follow(mesh, name, query, settings=""):
    mesh.rows(f"CREATE MATERIALIZED VIEW {name} FOLLOW {settings} AS {query}")
    wait_for("the copy", lambda: describe(mesh, name, "coalesce(error, copy_reason)"))
    assert describe(mesh, name, "error") is None


def await_rows(mesh, name, expected):
    """Waits until the stored table has the rows that a function returns."""
    found = None

    def is_equal():
        nonlocal found
        found = mesh.rows_or_error(f"SELECT * FROM marts.{name}", PASSING_ERRORS)
        return found is not None and sorted(map(repr, found)) == sorted(map(repr, expected()))

    try:
        wait_for(name, is_equal)
    except TimeoutError:
        assert found == expected(), describe(mesh, name, "error")


def list_problems(mesh):
    return mesh.column("SELECT kind FROM system.problems")


def test_the_statements_of_the_manual_after_the_printed_ones(mesh, server, declare):
    server.run("ALTER SYSTEM RESET wal_level")
    server.restart()
    with declare(ORDERS) as marts:
        server.run("ALTER ROLE reader NOREPLICATION")
        create, select = list_examples("following.md", "sql")[0].strip(";\n").split(";")
        printed = list_examples("following.md", "text")[0].splitlines()
        assert " ".join(printed) in mesh.error(create)
        for statement in printed:
            server.run(statement)
        server.restart()
        wait_for("the source", lambda: mesh.rows_or_error("SELECT 1 FROM shop.orders", PASSING_ERRORS))
        mesh.rows(create)
        wait_for("the copy", lambda: describe(mesh, "orders_copy", "copied"))
        [(lag_ms, _, slot, reason)] = mesh.rows(select)
        assert lag_ms is not None and reason == "the view had no rows"
        assert server.run("SELECT slot_name FROM pg_replication_slots") == [(slot,)]

        server.run("UPDATE orders SET total = 11 WHERE id = 1; DELETE FROM orders WHERE id = 2")
        server.run("INSERT INTO orders VALUES (3, NULL, 30)")
        await_rows(mesh, "orders_copy", lambda: [(1, "north", 11), (3, None, 30)])
        assert read_delta(marts / "orders_copy") == [(1, "north", 11), (3, None, 30)]
        assert describe(mesh, "orders_copy", "copy_reason") == reason
        assert mesh.rows("SELECT sum(total) FROM shop.orders") == [(41,)]
        assert mesh.column("SELECT source FROM system.subqueries ORDER BY started DESC LIMIT 1") == ["marts"]

        # The slot keeps up with changes that are not those of its table, and these commit nothing.
        version = describe(mesh, "orders_copy", "version")
        server.run("UPDATE orders SET total = total; CREATE TABLE other AS SELECT 1 AS n")
        [(end,)] = server.run("SELECT pg_current_wal_insert_lsn()")
        wait_for(
            "the slot", lambda: server.run(f"SELECT 1 FROM pg_replication_slots WHERE confirmed_flush_lsn >= '{end}'")
        )
        assert describe(mesh, "orders_copy", "version") == version

        wait_for("the notice", lambda: "wal_unlimited" in list_problems(mesh))
        server.run("ALTER SYSTEM SET max_slot_wal_keep_size = '10GB'")
        server.run("SELECT pg_reload_conf()")
        wait_for("its end", lambda: "wal_unlimited" not in list_problems(mesh))
        assert "drop that view first" in mesh.error("DROP SOURCE shop")


def test_what_cannot_be_followed_is_refused_and_never_published(mesh, server, declare):
    tables = """
        CREATE TABLE keyless (n int); CREATE VIEW seen AS SELECT * FROM orders;
        CREATE UNLOGGED TABLE unlogged (id int PRIMARY KEY); CREATE TABLE deferred (id int PRIMARY KEY DEFERRABLE);
        CREATE TABLE nothing (id int PRIMARY KEY); ALTER TABLE nothing REPLICA IDENTITY NOTHING;
        CREATE TABLE secured (id int PRIMARY KEY); ALTER TABLE secured ENABLE ROW LEVEL SECURITY;
        CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child () INHERITS (parent);
        CREATE TABLE unpublished (id int PRIMARY KEY)"""
    with declare(ORDERS + tables, "orders"):
        for query, reason in [
            ("* FROM shop.keyless", "primary key"),
            ("* FROM shop.deferred", "primary key"),
            ("* FROM shop.seen", "is a view"),
            ("* FROM shop.unlogged", "unlogged"),
            ("* FROM shop.parent", "children"),
            ("* FROM shop.nothing", "REPLICA IDENTITY"),
            ("* FROM shop.secured", "row security"),
            ("region FROM shop.orders", "needs `id`"),
            ("* FROM shop.orders WHERE id > 1", "only selects columns"),
            ("id, total + 1 AS more FROM shop.orders", "only selects columns"),
            ("a.id FROM shop.orders a, shop.orders b", "only selects columns"),
            ("id, n FROM shop.orders, shop.keyless", "one table"),
        ]:
            error = mesh.error(f"CREATE MATERIALIZED VIEW wrong FOLLOW AS SELECT {query}")
            assert reason in error and "GL6002" in error and "ADD TABLE" not in error, query
        error = mesh.error("CREATE MATERIALIZED VIEW wrong FOLLOW AS SELECT * FROM shop.unpublished")
        assert "ALTER PUBLICATION greylag ADD TABLE public.unpublished;" in error
        assert not server.run("SELECT 1 FROM pg_replication_slots")


def test_odd_keys_and_values_arrive_by_changes_alone(mesh, server, declare):
    large = "(SELECT string_agg(md5(n::text), '') FROM generate_series(1, {}) n)".format
    tables = """
        CREATE EXTENSION citext; CREATE TYPE mood AS ENUM ('sad', 'glad');
        CREATE TABLE "O'dd" ("K\\ey" citext, day date, at timestamptz, code char(4), mood mood, body text, doc jsonb,
            amount numeric, tags text[], u uuid, twice numeric GENERATED ALWAYS AS (2 * amount) STORED,
            PRIMARY KEY ("K\\ey", day, at, code, mood));
        CREATE TABLE parts (id bigint PRIMARY KEY, note varchar(9)) PARTITION BY RANGE (id);
        CREATE TABLE low PARTITION OF parts FOR VALUES FROM (0) TO (10);
        CREATE TABLE high (note varchar(9), id bigint NOT NULL); ALTER TABLE parts ATTACH PARTITION high DEFAULT;
        CREATE TABLE indexed (id int NOT NULL, name text); CREATE UNIQUE INDEX by_id ON indexed (id);
        ALTER TABLE indexed REPLICA IDENTITY USING INDEX by_id;
        CREATE COLLATION loose (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
        CREATE TABLE words (word text COLLATE loose PRIMARY KEY, n int);
        ALTER ROLE reader SET DateStyle = 'SQL, DMY'; ALTER ROLE reader SET TimeZone = 'Asia/Kolkata'"""
    odd = '"O\'dd"'
    queries = {
        "odd": f"SELECT * FROM shop.{odd}",
        "parts": "SELECT note AS remark, id FROM shop.parts",
        "indexed": "SELECT * FROM shop.indexed",
        "words": "SELECT * FROM shop.words",
    }
    row = "'2020-02-01', '2020-03-04 05:06:07.8+02', 'ab', 'sad'"
    keys = ["'Goose'", "''", "'NULL'", "E'a\"b\\\\c,{d}''é'", large(70)]
    with declare(tables, f"{odd}, parts, indexed, words"):
        for name, query in queries.items():
            follow(mesh, name, query, "TIME ZONE 'UTC'")
        for step in [
            "".join(f"INSERT INTO {odd} VALUES ({key}, {row}, {large(999)}, '{{\"a\": 1}}', 1.5);" for key in keys)
            + "INSERT INTO parts VALUES (1, 'one'), (11, 'eleven'); INSERT INTO indexed VALUES (1, 'a'), (2, 'b');"
            + "INSERT INTO words VALUES ('Ab', 0), ('cD', 0)",
            f"UPDATE {odd} SET amount = 2, tags = '{{x,NULL}}', u = gen_random_uuid(); UPDATE parts SET id = 13 - id",
            f'UPDATE {odd} SET "K\\ey" = upper("K\\ey"); UPDATE indexed SET id = id + 2;'
            + "UPDATE words SET word = 'AB' WHERE word = 'ab'",
            f"UPDATE {odd} SET mood = 'glad', day = day + 1; DELETE FROM parts WHERE id = 2; DELETE FROM indexed",
        ]:
            server.run(step)
            for name, query in queries.items():
                await_rows(mesh, name, lambda query=query: mesh.rows(query))
        assert mesh.rows("SELECT count(*), min(length(body)) FROM marts.odd") == [(5, 32 * 999)]
        assert mesh.rows("SELECT count(*) FROM marts.odd WHERE code = 'ab  '") == [(5,)]
        assert {describe(mesh, name, "copy_reason") for name in queries} == {"the view had no rows"}
    server.run("ALTER ROLE reader RESET ALL")


def test_changes_all_over_a_table_mark_rows_and_seldom_copy_a_file(mesh, server, declare):
    def change(sql):
        """Returns the names of the stored table's files afterwards."""
        server.run(sql)
        mesh.rows("REFRESH MATERIALIZED VIEW copy")
        expected = server.run("SELECT * FROM wide ORDER BY id")
        assert read_delta(marts / "copy") == expected, sql
        for summary in ["count(*)", "min(id), max(id), sum(total)", "count(*) FILTER (WHERE id < 50 AND part = 1)"]:
            assert mesh.rows(f"SELECT {summary} FROM views.copy") == server.run(f"SELECT {summary} FROM wide"), sql
        assert describe(mesh, "copy", "rows") == len(expected)
        return set(DeltaTable(marts / "copy").file_uris())

    tables = """CREATE TABLE wide AS SELECT n AS id, n % 2 AS part, 0 AS total, encode(sha512(n::text::bytea), 'hex') AS note
        FROM generate_series(1, 12000) n; ALTER TABLE wide ADD PRIMARY KEY (id)"""
    # The contract sees the staged version, in which a replaced row must be gone too.
    checks = "{once: '(SELECT 1 FROM marts.copy GROUP BY id HAVING count(*) > 1)'}"
    with declare(tables, "wide") as marts:
        mesh.apply("contract.yaml", f"{{kind: Contract, name: greylag.views.copy, checks: {checks}}}")
        follow(mesh, "copy", "SELECT * FROM shop.wide", "REFRESH EVERY 1 hour PARTITION BY (part)")
        first = set(DeltaTable(marts / "copy").file_uris())
        assert first == change("DELETE FROM wide WHERE id IN (1, 2, 12000)")
        # So many commits bring a checkpoint and a compaction.
        for step in range(3, 14):
            assert first < change(f"UPDATE wide SET total = total + 1, part = 1 - part WHERE id % {50 * step} < 2")
        checkpoint = pyarrow.parquet.read_table(max(marts.glob("copy/_delta_log/*.checkpoint.parquet")))
        assert not any(removal and removal["deletionVector"] for removal in checkpoint["remove"].to_pylist())
        version = describe(mesh, "copy", "version")
        change("UPDATE wide SET total = total WHERE id % 100 < 4")
        assert describe(mesh, "copy", "version") == version
        assert len(first & change("DELETE FROM wide WHERE id > 8000")) == 1
        assert not first & change("DELETE FROM wide WHERE id % 7 = 0")
        assert describe(mesh, "copy", "copy_reason") == "the view had no rows"

        DeltaTable(marts / "copy").alter.set_table_properties({"delta.enableDeletionVectors": "false"})
        copied = change("UPDATE wide SET total = -1")
        assert not copied & change("DELETE FROM wide WHERE id % 100 < 4")


def test_each_gap_in_the_changes_leads_to_a_copy(mesh, server, declare):
    advance = """UPDATE orders SET total = total + 1; COMMIT;
        SELECT pg_replication_slot_advance(slot_name, pg_current_wal_lsn()) FROM pg_replication_slots"""
    leave = "ALTER PUBLICATION greylag DROP TABLE orders; UPDATE orders SET total = 5"
    publish = "ALTER PUBLICATION greylag ADD TABLE orders"
    drop = "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots"
    with declare(ORDERS, "orders"):
        follow(mesh, "copy", "SELECT * FROM shop.orders", "REFRESH EVERY 1 hour")
        for cause, reason in [
            ("ALTER TABLE orders ALTER total TYPE bigint USING total * 100", "rewritten"),
            ("ALTER TABLE orders ADD extra int DEFAULT 7", "other columns"),
            (f"{leave}; {publish}", "publication"),
            (advance, "moved past"),
            (f"{drop}; DELETE FROM orders WHERE id = 1", "dropped"),
            (f"DROP TABLE orders; {ORDERS} {publish}", "replaced"),
            (lambda: server.restart(crashes=True), "restarted"),
            ("TRUNCATE orders", "truncated"),
        ]:
            cause() if callable(cause) else server.run(cause)
            wait_for("a refresh", lambda: mesh.rows_or_error("REFRESH MATERIALIZED VIEW copy", PASSING_ERRORS))
            assert reason in describe(mesh, "copy", "copy_reason"), cause
            assert mesh.rows("SELECT * FROM views.copy ORDER BY 1") == server.run("SELECT * FROM orders ORDER BY 1")


def test_a_slot_that_holds_too_much_is_dropped_while_its_view_fails(mesh, server, declare):
    with declare(ORDERS + "ALTER TABLE orders ADD day date; CREATE TABLE filler (body text)", "orders"):
        follow(mesh, "copy", "SELECT * FROM shop.orders", "MAX WAL '2MB'")
        server.run("INSERT INTO orders VALUES (3, 'east', 30, 'infinity')")
        assert "GL3011" in wait_for("the failure", lambda: describe(mesh, "copy", "error"))
        [(start,)] = server.run("SELECT pg_current_wal_insert_lsn()")
        server.run("INSERT INTO filler SELECT md5(n::text) FROM generate_series(1, 50000) n")
        wait_for(
            "the drop", lambda: not server.run(f"SELECT 1 FROM pg_replication_slots WHERE restart_lsn <= '{start}'")
        )
        assert mesh.column("SELECT id FROM views.copy ORDER BY 1") == [1, 2]
        server.run("UPDATE orders SET day = NULL")
        await_rows(mesh, "copy", lambda: server.run("SELECT * FROM orders"))


def test_views_that_wait_for_their_slots_take_one_connection(mesh, server, declare):
    waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'transactionid'"
    errors = "SELECT count(*) FROM system.materialized_views WHERE error LIKE '%open transactions%'"
    with declare(ORDERS, "orders"), server.connect() as writer:
        writer.execute("BEGIN; DELETE FROM orders WHERE id = 1")
        for name in "abc":
            mesh.rows(f"CREATE MATERIALIZED VIEW {name} FOLLOW AS SELECT * FROM shop.orders")
        wait_for("their failures", lambda: mesh.column(errors)[0] >= 2)
        assert server.run(waiting)[0][0] <= 1
        writer.execute("COMMIT")
        for name in "abc":
            wait_for("the copy", lambda name=name: describe(mesh, name, "copied"))
            await_rows(mesh, name, lambda: [(2, "south", 20)])


def write_transfer(dice):
    """Returns a transaction that leaves the sum of all balances at zero."""
    one, other, fresh = dice.randrange(40), dice.randrange(40), dice.randrange(40, 10**9)
    amount = dice.randint(1, 99)
    steps = dice.choice(
        [
            [f"INSERT INTO accounts (id, balance) VALUES ({fresh}, {amount})", f"-{amount}"],
            [f"UPDATE accounts SET balance = balance + {amount} WHERE id = {one}", f"-{amount}"],
            ["UPDATE accounts SET id = -id WHERE id = (SELECT max(id) FROM accounts WHERE id >= 40)", "0"],
            [
                (
                    "WITH gone AS (DELETE FROM accounts WHERE id = (SELECT min(id) FROM accounts WHERE id < 0) RETURNING *)"
                    f" UPDATE accounts SET balance = balance + (SELECT coalesce(sum(balance), 0) FROM gone) WHERE id = {one}"
                ),
                "0",
            ],
        ]
    )
    balancing = f"UPDATE accounts SET balance = balance + {steps[1]} WHERE id = {other}"
    waiting = f"SET LOCAL synchronous_commit = {dice.choice(['on', 'off'])}; SELECT pg_sleep({dice.random() / 30})"
    return f"BEGIN; {steps[0]}; {waiting}; {balancing}; {dice.choice(['COMMIT'] * 9 + ['ROLLBACK'])}"


@pytest.mark.parametrize(("seed", "rounds"), [(1, 1), pytest.param(2, 6, marks=pytest.mark.long)])
def test_random_writes_changes_and_kills_never_show_part_of_a_transaction(mesh, server, declare, seed, rounds):
    dice, stopped = random.Random(seed), threading.Event()

    def write(dice):
        while not stopped.is_set():
            with suppress(psycopg.Error), server.connect() as connection:
                while not stopped.wait(0.02):
                    connection.execute(write_transfer(dice))
            stopped.wait(0.1)

    def await_versions():
        """Checks each state of the view that it sees, until there have been three more."""
        seen = set()

        def look():
            rows = mesh.rows_or_error(
                "SELECT sum(balance), sum(abs(balance)), count(*) FROM marts.copy", PASSING_ERRORS
            )
            for total, *state in rows or []:
                assert total == 0
                seen.add(tuple(state))
            return len(seen) > 3

        wait_for("further versions", look, poll_seconds=0.2)

    tables = "CREATE TABLE accounts (id int PRIMARY KEY, balance bigint); "
    tables += "INSERT INTO accounts SELECT n, 0 FROM generate_series(0, 39) n"
    faults = [
        lambda: mesh.restart("edge"),
        lambda: mesh.restart(find_runner(mesh)),
        lambda: server.restart(crashes=True),
        lambda: server.run(f"ALTER TABLE accounts ADD c{dice.randrange(10**9)} int DEFAULT {dice.randrange(9)}"),
    ]
    with declare(tables, "accounts") as marts, ThreadPoolExecutor() as pool:
        follow(mesh, "copy", "SELECT * FROM shop.accounts")
        writers = [pool.submit(write, random.Random(dice.random())) for _ in range(3)]
        try:
            for fault in dice.sample(faults * rounds, len(faults) * rounds):
                await_versions()
                fault()
            await_versions()
        finally:
            stopped.set()
        for writer in writers:
            writer.result()
        await_rows(mesh, "copy", lambda: server.run("SELECT * FROM accounts"))
        assert read_delta(marts / "copy") == server.run("SELECT * FROM accounts ORDER BY id")


def find_runner(mesh):
    """Returns the node that refreshes the view, or another one if that is the tests' own gateway."""
    sql = "SELECT n.name FROM system.materialized_views v JOIN system.nodes n ON n.id = v.node"
    [name] = wait_for("a run", lambda: mesh.column(sql), tolerated=(Refusal,), poll_seconds=0.01)
    return name.replace("node-1", "node-3")
