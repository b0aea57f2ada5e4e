"""Past versions of lake tables, and transactions that keep lakes and PostgreSQL as they first found them."""

import time
from datetime import UTC, datetime

import psycopg
import pyarrow
import pytest

from comparison import assert_same_table
from delta_tables import Delta, write_renamed
from iceberg_tables import NAMESPACE, Iceberg, create_catalog
from mesh import SHORT_AGE_SECONDS
from samples import add_notes, generate_sales

FIRST, SECOND = generate_sales(0, 6), generate_sales(6, 12)
POLICIES = """
@id("auditors") @tables("past.main.*")
permit (principal in Role::"auditor", action == Action::"select", resource is Row)
when { resource has region && resource.region == "north" };

@id("auditors-see-no-totals") @mask("null")
forbid (principal in Role::"auditor", action == Action::"select", resource == Column::"past.main.renamed.total");
"""
SWAP_POLICIES = """
@id("swappers") @tables("swap.*.*") permit (principal in Role::"swapper", action, resource);
@id("swappers-see-no-secrets") @tables("swap.*.*") @mask("null") @columns("secret")
forbid (principal in Role::"swapper", action == Action::"select", resource is Row);
"""


def read_clock():
    """A moment between two commits, whose times have milliseconds and may come from a coarser clock."""
    time.sleep(0.03)
    moment = datetime.now(UTC)
    time.sleep(0.03)
    return moment.isoformat()


class History:
    """A table of each format that has `FIRST`, then also `SECOND`, then loses a row and gets a column."""

    def __init__(self, disk):
        self.before = read_clock()
        self.delta = Delta(disk, "past/delta")
        self.iceberg = Iceberg(create_catalog(disk, "past"), "iceberg")
        self.delta.write(FIRST)
        snapshot = self.iceberg.create(FIRST).current_snapshot().snapshot_id
        self.iceberg.open().manage_snapshots().create_tag(snapshot, "audit").commit()
        self.first = {"past.delta": 0, f"past.{NAMESPACE}.iceberg": snapshot}
        self.between = read_clock()
        self.delta.write(SECOND)
        self.delta.open().delete("id = 0")
        self.delta.write(add_notes(generate_sales(12, 13)), schema_mode="merge")
        self.iceberg.open().append(SECOND)
        self.iceberg.open().delete("id = 0")
        with self.iceberg.open().update_schema() as update:
            update.union_by_name(add_notes(FIRST).schema)
        self.iceberg.open().append(add_notes(generate_sales(12, 13)))


@pytest.fixture(scope="module")
def history(mesh, disk):
    history = History(disk)
    write_renamed(Delta(disk, "past/renamed"))
    disk.put("past", {"plain/1.csv": b"n\n1\n"})
    with mesh.declare(disk.source("past", "files", "past")):
        yield history


@pytest.mark.parametrize("table", ["past.delta", f"past.{NAMESPACE}.iceberg"])
class TestPast:
    def test_a_version_has_its_rows_and_columns(self, mesh, history, table):
        assert_same_table(mesh, f"{table} FOR VERSION AS OF {history.first[table]}", FIRST)
        assert mesh.read(f"SELECT * FROM {table}").column_names == ["id", "region", "amount", "note"]

    def test_a_time_finds_the_version_that_was_the_latest(self, mesh, history, table):
        assert_same_table(mesh, f"{table} FOR TIMESTAMP AS OF '{history.between}'", FIRST)
        assert mesh.column(f"SELECT count(note) FROM {table} FOR TIMESTAMP AS OF now()") == [1]

    def test_two_versions_in_one_statement(self, mesh, history, table):
        past = f"{table} FOR VERSION AS OF {history.first[table]}"
        sql = f"SELECT old.id FROM {past} AS old LEFT JOIN {table} new USING (id) WHERE new.id IS NULL"
        assert mesh.column(sql) == [0]

    def test_parts_that_differ_only_in_the_version_are_both_computed(self, mesh, history, table):
        uses = [f"{table} FOR VERSION AS OF {history.first[table]}", table] * 2
        parts = [f"SELECT {at}, low FROM (SELECT min(id) AS low FROM {use} AS t) g" for at, use in enumerate(uses)]
        assert mesh.rows(" UNION ALL ".join(parts) + " ORDER BY 1") == [(0, 0), (1, 1), (2, 0), (3, 1)]

    def test_what_never_was_is_an_error(self, mesh, history, table):
        assert "99" in mesh.error(f"SELECT * FROM {table} FOR VERSION AS OF 99")
        for moment, cause in ((history.before, "of that time or earlier"), ("2999-01-01", "future")):
            assert cause in mesh.error(f"SELECT * FROM {table} FOR TIMESTAMP AS OF '{moment}'")

    def test_explain_names_the_version(self, mesh, history, table):
        version = history.first[table]
        plan = str(mesh.rows(f"EXPLAIN SELECT * FROM {table} FOR VERSION AS OF {version}, past.plain"))
        assert f"version {version}" in plan or f"snapshot {version}" in plan
        assert "cannot be pinned" in plan


@pytest.mark.usefixtures("history")
class TestRules:
    def test_a_tag_of_iceberg(self, mesh):
        assert_same_table(mesh, f"past.{NAMESPACE}.iceberg FOR VERSION AS OF 'audit'", FIRST)
        assert "nothing" in mesh.error(f"SELECT * FROM past.{NAMESPACE}.iceberg FOR VERSION AS OF 'nothing'")

    @pytest.mark.parametrize("table", ["past.plain", "system.nodes"])
    def test_other_tables_have_no_past(self, mesh, table):
        assert "GL1005" in mesh.error(f"SELECT * FROM {table} FOR VERSION AS OF 0")

    def test_a_name_of_the_statement_has_no_past(self, mesh):
        assert "GL1" in mesh.error("WITH own AS (SELECT 1) SELECT * FROM own FOR VERSION AS OF 0")

    def test_the_policies_of_today_govern_the_past(self, mesh):
        mesh.apply("auditors.cedar", POLICIES)
        token = mesh.run("token", "bearer", "bea", "--role", "auditor").strip()
        assert mesh.rows("SELECT id FROM past.delta FOR VERSION AS OF 0 ORDER BY 1", token) == [(0,), (3,)]
        assert mesh.rows("SELECT id, total FROM past.renamed ORDER BY 1", token) == [(0, None), (3, None)]
        # There, the masked column is called `amount`.
        assert "GL2003" in mesh.error("SELECT * FROM past.renamed FOR VERSION AS OF 0", token)
        assert mesh.column("SELECT sum(amount) FROM past.renamed FOR VERSION AS OF 0") == [150]
        assert "GL1002" in mesh.error(f"SELECT * FROM past.{NAMESPACE}.iceberg FOR VERSION AS OF 'audit'", token)


def test_a_past_version_is_governed_by_the_identity_of_its_columns(mesh, disk):
    catalog = create_catalog(disk, "swap")
    rows = pyarrow.table({"note": ["hidden"], "secret": ["harmless"]})
    swapped = Iceberg(catalog, "swapped").create(rows)
    for old, new in (("note", "former"), ("secret", "note"), ("former", "secret")):
        swapped.update_schema().rename_column(old, new).commit()
    swapped.update_schema().move_first("note").commit()
    added = Iceberg(catalog, "added").create(rows.select(["note"]))
    added.update_schema().union_by_name(rows.schema).commit()
    kept = Iceberg(catalog, "kept").create(rows)

    def select_past(name, table):
        return f"SELECT * FROM swap.{NAMESPACE}.{name} FOR VERSION AS OF {table.current_snapshot().snapshot_id}"

    with mesh.declare(disk.source("swap", "files", "swap")):
        mesh.apply("swappers.cedar", SWAP_POLICIES)
        token = mesh.run("token", "bearer", "sam", "--role", "swapper").strip()
        assert mesh.rows(f"SELECT * FROM swap.{NAMESPACE}.swapped", token) == [("harmless", None)]
        assert "GL2003" in mesh.error(select_past("swapped", swapped), token)
        assert "GL2003" in mesh.error(select_past("added", added), token)
        assert mesh.rows(select_past("kept", kept), token) == [("hidden", None)]


def count_rows(connection, table):
    return connection.execute(f"SELECT count(*) FROM {table}").fetchone()[0]


@pytest.fixture
def session(mesh):
    with psycopg.connect(mesh.locate_postgres(), autocommit=True) as connection:
        yield connection


class TestTransactions:
    @pytest.mark.parametrize(("level", "seen"), [("REPEATABLE READ", 6), ("READ COMMITTED", 12)])
    def test_lakes(self, mesh, disk, session, level, seen):
        folder = f"kept_{seen}"
        delta, iceberg = Delta(disk, f"{folder}/delta"), Iceberg(create_catalog(disk, folder), "iceberg")
        delta.write(FIRST)
        iceberg.create(FIRST)
        tables = ["kept.delta", f"kept.{NAMESPACE}.iceberg"]
        with mesh.declare(disk.source("kept", "files", folder)):
            session.execute(f"BEGIN ISOLATION LEVEL {level}")
            assert [count_rows(session, table) for table in tables] == [6, 6]
            delta.write(add_notes(SECOND), schema_mode="merge")
            iceberg.open().append(SECOND)
            assert mesh.column("SELECT count(note) FROM kept.delta") == [6]
            assert [count_rows(session, table) for table in tables] == [seen, seen]
            assert len(session.execute("SELECT * FROM kept.delta").description) == (3 if seen == 6 else 4)
            session.execute("COMMIT")
            assert [count_rows(session, table) for table in tables] == [12, 12]

    def test_an_old_transaction_fails_and_the_next_one_works(self, mesh, history):
        with psycopg.connect(mesh.locate_postgres("node-3")) as session:
            session.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
            assert count_rows(session, "past.delta") == 12
            time.sleep(SHORT_AGE_SECONDS)
            with pytest.raises(psycopg.Error, match="transaction_age_ms"):
                count_rows(session, "past.delta")
            session.rollback()
            assert count_rows(session, "past.delta") == 12

    def test_plain_files_get_one_notice(self, disk, history, session):
        notices = []
        session.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        session.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        assert count_rows(session, "past.plain, past.delta") == 12
        disk.put("past", {"plain/2.csv": b"n\n2\n"})
        assert count_rows(session, "past.plain") == 2
        assert notices == ["`past.main.plain` cannot be pinned: each statement reads it as it is then"]


class TestPostgres:
    def test_a_transaction_keeps_its_snapshot_until_it_ends(self, database, session):
        before = count_rows(database, "lakes.counted")
        session.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        assert count_rows(session, "db.lakes.counted") == before
        database.execute("INSERT INTO lakes.counted VALUES (1), (2)")
        assert count_rows(session, "db.lakes.counted") == before
        session.execute("ROLLBACK")
        assert count_rows(session, "db.lakes.counted") == before + 2

    def test_only_so_many_transactions_hold_a_snapshot(self, mesh, database):
        sessions = [psycopg.connect(mesh.locate_postgres()) for _ in range(5)]
        try:
            for session in sessions:
                session.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
            rows = {count_rows(session, "db.lakes.counted") for session in sessions[:4]}
            with pytest.raises(psycopg.Error, match="transaction_snapshots_max"):
                count_rows(sessions[4], "db.lakes.counted")
            sessions[4].rollback()
            sessions[0].commit()
            assert {count_rows(sessions[4], "db.lakes.counted")} == rows
        finally:
            for session in sessions:
                session.close()
