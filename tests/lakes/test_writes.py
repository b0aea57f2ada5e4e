"""Tables that statements write. PostgreSQL judges the statements, and `deltalake` what the restricted edge has stored."""

import csv
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import psycopg
import pyarrow
import pyarrow.flight
import pyarrow.parquet
import pytest
from adbc_driver_flightsql import dbapi as flightsql
from deltalake import DeltaTable, write_deltalake

from manual import list_examples
from processes import wait_for
from stored_views import declare_marts, declare_shop, drop_all, read_delta

RESTRICTIONS = """
@id("north-only") @tables("shop.main.orders")
forbid (principal == User::"northern", action == Action::"select", resource is Row)
unless { resource has region && resource.region == "north" };
@id("no-totals") @mask("null") @tables("marts.*.*")
forbid (principal == User::"masked", action == Action::"select", resource is Column) when { resource.name == "total" };
@id("agents-everything") @tables("marts.*.*") permit (principal is Agent, action, resource);
@id("folders") @tables("greylag.system.written_tables") permit (principal, action, resource);
"""


@pytest.fixture
def shop(mesh, tmp_path):
    with declare_shop(mesh, tmp_path) as run:
        yield run


@pytest.fixture
def marts(mesh, tmp_path):
    with declare_marts(mesh, tmp_path) as folder:
        yield folder


def connect(mesh, node="node-1"):
    return psycopg.connect(mesh.locate_postgres(node), autocommit=True)


def locate(mesh, name):
    return mesh.column(f"SELECT folder FROM system.written_tables WHERE name = '{name}'")[0]


def sort_rows(rows):
    return sorted(rows, key=lambda row: [(value is not None, value) for value in row])


def test_the_statements_of_the_manual(mesh, shop, marts):
    *commands, select = list_examples("writing.md", "sql")[0].strip(";\n").split(";")
    tags = [mesh.column(command)[0] for command in commands]
    assert tags == ["CREATE SCHEMA", "SELECT 2", "INSERT 0 1", "UPDATE 1", "MERGE 2", "DELETE 1", "GRANT", "COPY 3"]
    expected = [("north", 41), ("south", 40), ("west", 5)]
    assert mesh.rows(select) == read_delta(marts / locate(mesh, "totals")) == expected
    with (marts / "_exports/totals.csv").open() as file:
        assert sorted((row["region"], int(row["total"])) for row in csv.DictReader(file)) == expected
    assert "exists already" in mesh.error(commands[-1])
    mesh.run("sql", "-c", f"COPY ({select}) TO 'marts/reports/totals.parquet'")
    assert pyarrow.parquet.read_table(marts / "_exports/reports/totals.parquet")["total"].to_pylist() == [41, 40, 5]
    assert "drop that first" in mesh.error("DROP SOURCE marts")
    for sql in ["DELETE FROM shop.orders", "CREATE TABLE shop.copy (n int)", "TRUNCATE system.nodes"]:
        assert "GL1006" in mesh.error(sql), sql


def write_statement(dice):
    """Returns a random statement about the tables `a` and `b`. Some break a rule of a column, or match a row twice."""
    one, other = dice.sample(["a", "b"], 2)
    key = dice.randint(0, 5)

    def write_row():
        text = dice.choice(["NULL", "'x'", "'it''s'", "'é\\'", "DEFAULT", "'blanks    '", "'far too long'"])
        amount = dice.choice(["NULL", "1.005", "-2", "'3.5'", "DEFAULT"])
        return f"({dice.randint(0, 5)}, {text}, {amount}, {dice.choice(['NULL', repr('2020-02-29')])})"

    condition = dice.choice(
        [f"{one}.k = {key}", f"{one}.k > {key} OR {one}.t IS NULL", f"{one}.n IS DISTINCT FROM 1.01"]
    )
    return dice.choice(
        [
            f"INSERT INTO {one} VALUES {write_row()}, {write_row()}",
            f"INSERT INTO {one} VALUES {write_row()}",
            f"INSERT INTO {one} (d, k) SELECT d + 1, k + 1 FROM {other} WHERE k < {key}",
            f"INSERT INTO {one} (k) SELECT max(k) FROM {one}",
            f"UPDATE {one} SET n = n / 3, t = CASE WHEN k > 2 THEN 'big' END WHERE {condition}",
            f"UPDATE {one} SET (k, t) = (k + 1, DEFAULT) WHERE k IN (SELECT k FROM {other})",
            f"UPDATE {one} SET n = {one}.n + o.k FROM {other} AS o WHERE o.k = {one}.k",
            f"DELETE FROM {one} WHERE {condition}",
            f"DELETE FROM {one} USING {other} WHERE {one}.k = {other}.k AND {other}.n > 0",
            (
                f"MERGE INTO {one} AS x USING {dice.choice([other, f'(SELECT DISTINCT k FROM {other})'])} AS y ON x.k = y.k "
                f"WHEN MATCHED AND x.k = {key} THEN DELETE WHEN MATCHED AND x.n IS NULL THEN DO NOTHING "
                "WHEN MATCHED THEN UPDATE SET n = y.k WHEN NOT MATCHED THEN INSERT (k) VALUES (k)"
            ),
            dice.choice(
                [f"TRUNCATE {one}", "ALTER TABLE a RENAME TO c; ALTER TABLE b RENAME TO a; ALTER TABLE c RENAME TO b"]
            ),
            dice.choice(["BEGIN; SAVEPOINT s", "COMMIT", "COMMIT", "ROLLBACK", "ROLLBACK TO s"]),
        ]
    )


def answer(connection, sql):
    """Returns the tag of a statement, or its SQLSTATE. Any failure of a transaction counts as the same."""
    try:
        return connection.execute(sql).statusmessage
    except psycopg.Error as error:
        return error.sqlstate


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 22))])
def test_random_statements_do_what_they_do_in_postgresql(mesh, marts, database, seed):
    dice = random.Random(seed)
    columns = "(k int NOT NULL, t varchar(8) DEFAULT 'usual', n numeric(8, 2) DEFAULT 7, d date)"
    with (
        connect(mesh) as session,
        psycopg.connect(database.info.dsn, password=database.info.password, autocommit=True) as judge,
    ):
        for name, partitions in [("a", ""), ("b", "PARTITION BY (k)")]:
            judge.execute(f"CREATE TEMPORARY TABLE {name} {columns}")
            session.execute(f"CREATE TABLE {name} {columns} {partitions}")
        for _ in range(60):
            sql = write_statement(dice)
            if sql == "ROLLBACK TO s" and judge.info.transaction_status == psycopg.pq.TransactionStatus.IDLE:
                continue
            assert answer(session, sql) == answer(judge, sql), sql
            if judge.info.transaction_status != psycopg.pq.TransactionStatus.INERROR:
                both = "SELECT 'a', * FROM a UNION ALL SELECT 'b', * FROM b"
                assert sort_rows(session.execute(both)) == sort_rows(judge.execute(both)), sql
        assert answer(session, "COMMIT") == answer(judge, "COMMIT")
        for name in "ab":
            assert read_delta(marts / locate(mesh, name)) == sort_rows(judge.execute(f"SELECT * FROM {name}"))


def test_values_keep_their_types_and_columns_can_change(mesh, marts):
    columns = "id uuid, doc jsonb, at timestamptz, tags text[], data bytea, exact numeric, ratio float8, ok boolean"
    values = (
        "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11",
        '{"a": 1}',
        "2020-01-01 01:00+02",
        ["x", None],
        b"\0",
        1.5,
        0.1,
        True,
    )
    with connect(mesh) as session:
        session.execute(f"CREATE TABLE marts.t ({columns})")
        session.execute("INSERT INTO t VALUES (%s, %s, %s, %s, %s, %s, %s, %s)", values)
        assert session.execute("UPDATE t SET ok = %s WHERE doc ->> 'a' = '1'", [False]).rowcount == 1
        session.execute("MERGE INTO t USING (SELECT 1) AS s ON true WHEN MATCHED THEN UPDATE SET exact = exact + 1e-15")
        texts = "SELECT id::text, doc::text, at::text, tags, data, exact::text, ratio, ok FROM t"
        assert session.execute(texts).fetchall() == [
            (*values[:2], "2019-12-31 23:00:00+00", *values[3:5], "1.500000000000001", 0.1, False)
        ]
        assert answer(session, "ALTER TABLE t ADD note json DEFAULT '{broken'").startswith("22")
        session.execute("ALTER TABLE t DROP COLUMN tags, DROP data, ADD n int NOT NULL DEFAULT 3")
        required = "SELECT column_name FROM information_schema.columns WHERE table_name = 't' AND is_nullable = 'NO'"
        assert session.execute(required).fetchall() == [("n",)]
        session.execute("ALTER TABLE t RENAME COLUMN ratio TO share")
        session.execute("INSERT INTO t (share) VALUES (2)")
        assert session.execute("SELECT share, n, doc FROM t ORDER BY 1").fetchall() == [
            (0.1, 3, {"a": 1}),
            (2, 3, None),
        ]
    assert DeltaTable(marts / locate(mesh, "t")).to_pyarrow_table().column_names[-3:] == ["share", "ok", "n"]


def test_the_types_of_a_query_keep_their_rules(mesh, marts):
    with connect(mesh) as session:
        query = "SELECT 'a'::char(3) AS code, '10.0.0.1'::inet AS address, '[1,2]'::int4range AS span"
        session.execute(f"CREATE TABLE t AS {query}; INSERT INTO t VALUES ('a ', '10.0.0.1/32', '(0,2]')")
        assert session.execute("SELECT DISTINCT * FROM t WHERE code = 'a  '").fetchall() == [("a", "10.0.0.1", "[1,3)")]
        assert answer(session, "UPDATE t SET address = 'nope'").startswith("22")


def test_nothing_is_rounded_or_left_to_chance_unasked(mesh, marts):
    merge = "MERGE INTO t USING (SELECT n{} FROM generate_series(1, 3) n) s ON id = n WHEN MATCHED{} THEN DELETE "
    merge += "WHEN NOT MATCHED THEN INSERT (id, free) VALUES (n, floor(random()))"
    with connect(mesh) as session:
        session.execute("CREATE TABLE t PARTITION BY (id) AS SELECT 1 AS id, 0.0 AS free, 0::numeric(3, 1) AS fixed")
        session.execute("UPDATE t SET free = 123.25, fixed = 0.25")
        assert session.execute("SELECT free::text, fixed::text FROM t").fetchall() == [("123.25", "0.3")]
        session.execute("CREATE TABLE u AS SELECT * FROM (VALUES (0.5), (-1.25)) v (n); UPDATE u SET n = n / 8")
        assert session.execute("SELECT n::text FROM u ORDER BY u.n").fetchall() == [("-0.15625",), ("0.0625",)]
        for sql in [
            merge.format("", " AND random() < 0.5"),
            merge.format(", random()", ""),
            "ALTER TABLE t RENAME id TO other",
        ]:
            assert answer(session, sql) == "0A000", sql
        assert answer(session, merge.format("", " AND now() > '2020-01-01'")) == "MERGE 3"


def test_a_transaction_appears_whole_and_one_of_two_conflicting_ones_fails(mesh, marts):
    both = "SELECT (SELECT sum(n) FROM marts.a), (SELECT sum(n) FROM marts.b)"
    with connect(mesh) as one, connect(mesh) as other, connect(mesh, "node-3") as reader:
        one.execute("CREATE TABLE a AS SELECT 10 AS n; CREATE TABLE b AS SELECT 0 AS n")
        one.execute("BEGIN; UPDATE a SET n = n - 1; UPDATE b SET n = n + 1; CREATE VIEW marts.v AS SELECT n FROM a")
        other.execute("BEGIN; INSERT INTO b VALUES (100); UPDATE a SET n = n * 2")
        assert (one.execute(both).fetchone(), reader.execute(both).fetchone()) == ((9, 1), (10, 0))
        assert answer(reader, "SELECT * FROM marts.v") == "42P01"
        one.execute("COMMIT")
        assert answer(other, "COMMIT") == "40001"
        assert (reader.execute(both).fetchone(), reader.execute("SELECT * FROM marts.v").fetchone()) == ((9, 1), (9,))

        for session in (one, other):
            session.execute("BEGIN; INSERT INTO b VALUES (5)")
        assert [answer(session, "COMMIT") for session in (other, one)] == ["COMMIT", "COMMIT"]
        one.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT * FROM a")
        other.execute("UPDATE a SET n = 50")
        one.execute("UPDATE a SET n = n + 1")
        assert answer(one, "COMMIT") == "40001" and reader.execute(both).fetchone() == (50, 11)

        assert answer(one, "DELETE FROM a; SELECT 1 / 0").startswith("22")
        assert answer(one, "BEGIN READ ONLY; DELETE FROM a") == "25006"
        one.execute("ROLLBACK")
        assert one.execute("SELECT n, current_setting('transaction_read_only') FROM a").fetchall() == [(50, "off")]
        assert answer(one, "DROP TABLE a") != "DROP TABLE" == answer(one, "DROP TABLE a CASCADE")
        assert mesh.column("SELECT name FROM system.written_tables") == ["b"]


def test_the_files_of_temporary_abandoned_and_dropped_tables_are_deleted(mesh, tmp_path):
    with declare_marts(mesh, tmp_path, "  retention: 1 second\n") as marts:
        with connect(mesh) as session, connect(mesh) as other:
            session.execute("CREATE TABLE t AS SELECT 1 AS n; CREATE TEMP TABLE t AS SELECT 2 AS n")
            session.execute("BEGIN; INSERT INTO t VALUES (3); CREATE TABLE u AS SELECT * FROM t; ROLLBACK")
            assert [client.execute("SELECT n FROM t").fetchall() for client in (session, other)] == [[(2,)], [(1,)]]
            other.execute("CREATE TEMP TABLE t (n int); DISCARD TEMP")
            for _ in range(11):
                other.execute("INSERT INTO t VALUES (1)")
        table = marts / locate(mesh, "t")
        assert read_delta(table) == [(1,)] * 12 and len(DeltaTable(table).file_uris()) < 10
        wait_for("the cleaning", lambda: len(list(marts.glob("_tables/*/run-*"))) == len(DeltaTable(table).file_uris()))
        mesh.rows("DROP TABLE t")
        wait_for("the deletion", lambda: not list(marts.glob("_tables/*")))


def test_a_writer_stores_what_it_may_see_and_keeps_it_until_it_shares(mesh, shop, marts):
    mesh.apply("writers.cedar", list_examples("writing.md", "cedar")[0] + RESTRICTIONS)
    northern, masked = (mesh.issue_token(name, "--role", "engineer") for name in ("northern", "masked"))
    agent = mesh.issue_token("agent:helper")
    try:
        mesh.rows("CREATE TABLE marts.t AS SELECT id, total FROM shop.orders", northern)
        mesh.rows("CREATE VIEW marts.v AS SELECT sum(total) AS amount FROM marts.t", northern)
        assert mesh.rows("SELECT * FROM marts.t ORDER BY 1", northern) == [(1, 10), (3, 30)]
        mesh.rows("GRANT SELECT ON marts.v TO PUBLIC", northern)
        for sql in [
            "SELECT * FROM marts.t",
            "SELECT * FROM marts.v",
            "DROP TABLE marts.t",
            "INSERT INTO t VALUES (1, 1)",
        ]:
            assert "GL1002" in mesh.error(sql, masked), sql
        assert mesh.rows("SELECT name, folder FROM system.written_tables", masked) == [("v", None)]

        mesh.rows("GRANT SELECT ON marts.t TO engineer, USER helper", northern)
        assert [mesh.rows("SELECT * FROM marts.v", token) for token in (masked, agent)] == [[(None,)], [(40,)]]
        assert mesh.rows("INSERT INTO marts.t SELECT id + 10, total FROM marts.t", masked) == [("INSERT 0 2",)]
        for sql, token in [
            ("UPDATE marts.t SET id = 0", masked),
            ("DROP TABLE marts.t CASCADE", masked),
            ("CREATE OR REPLACE TABLE marts.t AS SELECT 1", masked),
            ("ALTER TABLE marts.t RENAME COLUMN total TO open", masked),
            ("GRANT SELECT ON marts.t TO PUBLIC", masked),
            ("SELECT * FROM marts.t FOR VERSION AS OF 1", masked),
            ("INSERT INTO marts.t VALUES (1, 1)", agent),
            ("CREATE TABLE marts.u (n int)", agent),
            ("COPY marts.t TO 'marts/t.csv'", agent),
        ]:
            assert "GL2003" in mesh.error(sql, token), sql
        assert mesh.rows("SELECT count(*) FROM marts.t FOR VERSION AS OF 1", northern) == [(2,)]
        assert mesh.rows("SELECT count(*), count(total) FROM marts.t") == [(4, 2)]
        mesh.rows("REVOKE SELECT ON marts.t FROM USER helper", northern)
        assert "GL1002" in mesh.error("SELECT * FROM marts.t", agent)
        wait_for("the record", lambda: mesh.rows("SELECT 1 FROM system.audit WHERE action = 'export rows'"))
    finally:
        for name in ("engineers-build", "engineers-read", "north-only", "no-totals", "agents-everything", "folders"):
            mesh.run("drop", "policy", name)


def test_deltalake_appends_beside_statements_and_a_conflict_undoes_all_tables(mesh, marts):
    def append(name, value):
        write_deltalake(folders[name], pyarrow.table({"n": pyarrow.array([value], pyarrow.int32())}), mode="append")

    with connect(mesh) as session:
        session.execute(
            "CREATE TABLE a (n int); CREATE TABLE b (n int); INSERT INTO a VALUES (1); INSERT INTO b VALUES (1)"
        )
        folders = {name: marts / locate(mesh, name) for name in "ab"}
        append("a", 2)
        session.execute("BEGIN; UPDATE a SET n = n * 10")
        append("a", 3)
        session.execute("COMMIT")
        assert mesh.rows("SELECT n FROM a ORDER BY 1") == read_delta(folders["a"]) == [(3,), (10,), (20,)]
        session.execute("BEGIN; DELETE FROM a; UPDATE b SET n = 0; ALTER TABLE a RENAME TO c")
        DeltaTable(folders["b"]).update({"n": "7"})
        assert answer(session, "COMMIT") == "40001"
        append("a", 4)
        assert mesh.rows("SELECT n FROM a ORDER BY 1") == read_delta(folders["a"]) == [(3,), (4,), (10,), (20,)]
        assert session.execute("UPDATE b SET n = n + 1").rowcount == 1 and read_delta(folders["b"]) == [(8,)]


def authorize(mesh):
    return f"Bearer {mesh.locate_postgres().rpartition('password=')[2]}"


@pytest.mark.parametrize("failover", [b"true", b"false"])
def test_a_ticket_that_is_redeemed_twice_writes_once(mesh, marts, failover):
    def describe(name, text):
        """Encodes a command of Flight SQL whose first field is a short text."""
        url = f"type.googleapis.com/arrow.flight.protocol.sql.{name}".encode()
        command = bytes([0x0A, len(url), *url, 0x12, len(text) + 2, 0x0A, len(text), *text.encode()])
        return pyarrow.flight.FlightDescriptor.for_command(command)

    def redeem(info):
        return client.do_get(info.endpoints[0].ticket, options).read_all()["result"].to_pylist()

    mesh.rows("CREATE TABLE marts.t (n int)")
    headers = [(b"authorization", authorize(mesh).encode()), (b"greylag-failover", failover)]
    options = pyarrow.flight.FlightCallOptions(headers=headers)
    with pyarrow.flight.connect(mesh.locate_flight()) as client:
        redeemed = []
        for sql, tag in [
            ("DELETE FROM marts.t", "DELETE 0"),
            ("INSERT INTO marts.t VALUES (1)", "INSERT 0 1"),
            ("COPY marts.t TO 'marts/t.csv'", "COPY 1"),
        ]:
            redeemed.append((client.get_flight_info(describe("CommandStatementQuery", sql), options), [tag]))
            assert all(redeem(info) == result for info, result in redeemed)
        writer, reader = client.do_put(
            describe("CommandStatementUpdate", "UPDATE marts.t SET n = 2"), pyarrow.schema([]), options
        )
        writer.done_writing()
        assert reader.read().to_pybytes() == b"\x08\x01"
        writer.close()
    assert mesh.rows("SELECT n FROM marts.t") == [(2,)]


def test_adbc_writes_without_fetching_and_with_many_rows_of_values(mesh, marts):
    arguments = {"adbc.flight.sql.authorization_header": authorize(mesh)}
    insert = "INSERT INTO marts.t VALUES ($1)"
    with flightsql.connect(mesh.locate_flight(), arguments, autocommit=True) as session, session.cursor() as cursor:
        cursor.execute("CREATE TABLE marts.t (n int NOT NULL)")
        cursor.execute("INSERT INTO marts.t VALUES (1)")
        cursor.execute(insert, [2])
        assert cursor.fetchall() == [("INSERT 0 1",)]
        with pytest.raises(flightsql.Error, match="`n`"):
            cursor.execute("INSERT INTO marts.t VALUES (NULL)")
        cursor.executemany(insert, [[3], [4]])
        assert cursor.rowcount == 2
        for values, reason in [([[5], [None]], "`n`"), ([[6]] * 1_001, "at most 1000 rows")]:
            with pytest.raises(flightsql.Error, match=reason):
                cursor.executemany(insert, values)
    assert mesh.column("SELECT n FROM marts.t ORDER BY 1") == [1, 2, 3, 4]


@pytest.mark.parametrize("kills", [2, pytest.param(20, marks=pytest.mark.long)])
def test_each_transaction_commits_once_or_not_at_all_while_nodes_are_killed(mesh, marts, kills):
    dice, stopped, confirmed = random.Random(kills), threading.Event(), []

    def write(first):
        for n in range(first, 1_000_000, 2):
            with suppress(psycopg.Error), connect(mesh, "node-3") as session:
                session.execute(f"INSERT INTO marts.a VALUES ({n}); INSERT INTO marts.b VALUES ({n})")
                confirmed.append(n)
            if stopped.wait(0.05):
                return

    def await_commits():
        count = len(confirmed)
        wait_for("further commits", lambda: len(confirmed) >= count + 2)

    mesh.rows("CREATE TABLE marts.a (n int)")
    mesh.rows("CREATE TABLE marts.b (n int)")
    both = "SELECT (SELECT array_agg(n ORDER BY n) FROM marts.a), (SELECT array_agg(n ORDER BY n) FROM marts.b)"
    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, first) for first in (0, 1)]
        try:
            for round_ in range(kills):
                await_commits()
                stopped.wait(dice.random() / 2)
                mesh.restart(["node-3", "edge"][round_ % 2])
                [(one, other)] = wait_for("a read", lambda: mesh.rows_or_error(both, ["GL3", "GL4", "GL5"]))
                assert one == other
            await_commits()
        finally:
            stopped.set()
        for writer in writers:
            writer.result()
    [(one, other)] = mesh.rows(both)
    assert one == other == sorted(set(one)) and set(confirmed) <= set(one)
    assert read_delta(marts / locate(mesh, "a")) == [(n,) for n in one]


def test_a_written_table_lies_in_a_bucket(mesh, bucket):
    with mesh.declare(bucket.source("marts", "delta", "marts", writable="true")):
        try:
            mesh.rows(
                "CREATE TABLE marts.t PARTITION BY (part) AS SELECT n, n % 2 AS part FROM generate_series(1, 4) AS n"
            )
            mesh.rows("UPDATE marts.t SET part = 0 WHERE n = 1")
            stored = read_delta(bucket.locate(f"marts/{locate(mesh, 't')}"), bucket.delta_options)
            assert stored == mesh.rows("SELECT * FROM marts.t ORDER BY 1") == [(1, 0), (2, 0), (3, 1), (4, 0)]
        finally:
            drop_all(mesh)
