"""Tests the catalog's functions about sizes, views and privileges: they answer, and they tell a principal no more than
the system tables do.

Usage: catalog_functions.py PATH_TO_GREYLAG, with GREYLAG_TEST_POSTGRES_URL set. `run.py` runs these checks too.
"""

import dataclasses
import functools
import os
import pathlib
import re
import sys
from collections.abc import Callable

import node
import psycopg
from programs import Server, psql

CLINIC = pathlib.Path(__file__).resolve().parents[2] / "config" / "clinic"
# No policy lets the clinic know of the source `vault`. One of its tables has the name of one of the clinic's.
VAULT_FILES = {"staff.csv": "id\n1\n", "secrets.csv": "code\n" + 100 * "12345\n"}
VIEW_SQL = "SELECT name FROM clinic.main.staff WHERE role = 'doctor'"
SIZES = ("pg_relation_size", "pg_table_size", "pg_total_relation_size")
OTHER_ENCODING_NAMES = """utf-8 Unicode ISO-8859-1 iso8859_2 iso88593 iso88594 iso88599 iso885910 iso885913 iso885914
    iso885915 iso885916 abc tcvn tcvn5712 vscii alt koi8 win mskanji Shift_JIS win932 win936 win949 win950 windows
    windows-1252 windows866 windows932 windows950 nonsense"""

Rows = list[tuple[object, ...]]


@dataclasses.dataclass(frozen=True)
class Readers:
    admin: Server
    # A row filter hides patients from her.
    doctor: Server
    # She sees all patients, but with masks, and the column `visits.note` is hidden from her.
    analyst: Server
    # He may know of the patients, and may not read them.
    cleaner: Server


def select(reader: Server, sql: str, *parameters: object) -> Rows:
    with psycopg.connect(reader.url(), autocommit=True) as connection:
        return connection.execute(sql, parameters or None).fetchall()


def describe_failure(reader: Server, sql: str) -> str:
    try:
        rows = select(reader, sql)
    except psycopg.Error as error:
        return f"{error.sqlstate} {error.diag.message_primary}"
    raise AssertionError(f"`{sql}` returns {rows}")


def measure(table: str) -> int:
    return (CLINIC / "data" / f"{table}.csv").stat().st_size


def admit(started: node.Node, name: str, *options: str) -> Server:
    created = started.run("key", "create", f"user:{name}", "--org", "clinic", "--scope", "query", *options)
    return Server(started.ports["postgres"], "greylag", name, re.findall(r"glk_\S+", created)[0], "clinic")


def declare(started: node.Node) -> Readers:
    vault = started.folder / "vault"
    vault.mkdir()
    for name, text in VAULT_FILES.items():
        (vault / name).write_text(text)
    clinic = (CLINIC / "sources.yaml").read_text().replace("/srv/clinic/data", str(CLINIC / "data"))
    started.apply(clinic, f"kind: Source\nname: vault\nconnector: files\noptions: {{ path: '{vault}' }}")
    started.run("apply", "-f", str(CLINIC / "governance.yaml"), "-f", str(CLINIC / "policies.cedar"))
    started.run("sql", "-c", f"CREATE VIEW doctors AS {VIEW_SQL}")
    return Readers(
        admin=Server(started.ports["postgres"], "greylag", "admin", started.token, "clinic"),
        doctor=admit(started, "berta", "--role", "doctor", "--attr", "ward=north"),
        analyst=admit(started, "ines", "--role", "analyst"),
        cleaner=admit(started, "otto", "--role", "cleaner"),
    )


def check_sizes(readers: Readers) -> None:
    sizes = ", ".join(f"{function}(c.oid)" for function in SIZES)
    listing = f"""SELECT c.relname, {sizes} FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
        WHERE n.nspname = 'clinic' ORDER BY 1"""
    shown = "SELECT name, bytes, bytes, bytes FROM system.tables WHERE source = 'clinic' ORDER BY 1"
    patients = ("patients", *3 * [measure("patients")])
    staff = ("staff", *3 * [measure("staff")])
    # The policy that hides `visits.note` holds for administrators too.
    visits = ("visits", None, None, None)
    assert select(readers.admin, listing) == select(readers.admin, shown) == [patients, staff, visits]
    only_staff = [("patients", None, None, None), staff, visits]
    for reader in (readers.doctor, readers.analyst, readers.cleaner):
        assert select(reader, listing) == select(reader, shown) == only_staff, reader.user
        assert select(reader, "SELECT pg_database_size('greylag')") == [(measure("staff"),)], reader.user
    total = measure("patients") + measure("staff") + sum(map(len, VAULT_FILES.values()))
    assert select(readers.admin, "SELECT pg_database_size('greylag'), pg_database_size('other')") == [(total, None)]
    others = "SELECT pg_table_size('doctors'), pg_table_size(NULL), pg_relation_size('clinic.staff', 'fsm')"
    assert select(readers.admin, others) == [(0, None, None)]


def check_names(readers: Readers) -> None:
    staff = measure("staff")
    other_staff = len(VAULT_FILES["staff.csv"])
    for name in ("staff", "Clinic.STAFF", '"clinic"."staff"', "clinic.main.staff"):
        assert select(readers.admin, "SELECT pg_table_size(%s)", name) == [(staff,)], name
    by_oid = "SELECT pg_table_size(oid::regclass) FROM pg_class WHERE relname = 'staff' ORDER BY 1"
    assert select(readers.admin, by_oid) == [(other_staff,), (staff,)]
    with psycopg.connect(readers.admin.url(), options="-c search_path=vault") as connection:
        by_path = "SELECT pg_table_size('staff'), pg_table_size(to_regclass('staff'))"
        assert connection.execute(by_path).fetchall() == [(other_staff, other_staff)]
        shown = connection.execute("SELECT 'vault.staff'::regclass, %s::regclass", ["clinic.staff"]).fetchall()
        assert shown == [("staff", "clinic.staff")]
    guarded = """SELECT CASE WHEN to_regclass(name) IS NOT NULL THEN pg_table_size(name) END
        FROM (VALUES ('clinic.staff'), ('nothing')) AS t (name) ORDER BY name"""
    assert select(readers.admin, guarded) == [(staff,), (None,)]


def check_hidden_tables(readers: Readers) -> None:
    ((oid,),) = select(readers.admin, "SELECT to_regclass('vault.secrets')")
    assert select(readers.admin, f"SELECT pg_table_size({oid})") == [(len(VAULT_FILES["secrets.csv"]),)]
    calls = [f"{function}({{}})" for function in (*SIZES, "pg_get_viewdef")]
    calls += ["has_table_privilege({}, 'SELECT')", "has_column_privilege({}, 'code', 'SELECT')", "{}::regclass"]
    for call in calls:
        assert select(readers.analyst, f"SELECT {call.format(oid)}, {call.format(1)}") == [(None, None)], call
        hidden = describe_failure(readers.analyst, "SELECT " + call.format("'vault.secrets'"))
        unknown = describe_failure(readers.analyst, "SELECT " + call.format("'vault.nothing'"))
        assert hidden == unknown and hidden.startswith("42P01"), (hidden, unknown)
    schema = "SELECT has_schema_privilege('vault', 'USAGE'), has_schema_privilege('nothing', 'USAGE')"
    assert select(readers.analyst, schema) == [(None, None)]
    assert select(readers.admin, schema) == [(True, None)]


def check_views(readers: Readers) -> None:
    definitions = """SELECT pg_get_viewdef('doctors'), pg_get_viewdef('views.doctors'::regclass::oid, true),
        (SELECT definition FROM pg_views WHERE viewname = 'doctors'),
        (SELECT view_definition FROM information_schema.views WHERE table_name = 'doctors'),
        (SELECT sql FROM system.views WHERE name = 'doctors')"""
    assert select(readers.admin, definitions) == [5 * (VIEW_SQL,)]
    assert select(readers.analyst, definitions) == [5 * (None,)]
    assert select(readers.analyst, "SELECT viewname FROM pg_views WHERE schemaname = 'views'") == [("doctors",)]
    assert select(readers.admin, "SELECT pg_get_viewdef('clinic.staff')") == [(None,)]


def check_privileges(readers: Readers) -> None:
    listing = """SELECT tablename FROM pg_tables
        WHERE has_schema_privilege(current_user, schemaname, 'usage')
        AND has_table_privilege(current_user, format('%I.%I', schemaname, tablename), 'insert, select') ORDER BY 1"""
    assert select(readers.doctor, listing) == [("patients",), ("staff",), ("visits",)]
    assert select(readers.cleaner, listing) == [("staff",)]
    expected = {
        "has_table_privilege('staff', 'UPDATE')": False,
        "has_table_privilege('pg_catalog.pg_roles', 'SELECT')": True,
        "has_table_privilege('berta', 'staff', 'SELECT')": None,
        "has_table_privilege((SELECT oid FROM pg_roles WHERE rolname = 'ines'), 'staff', 'SELECT')": True,
        "has_any_column_privilege('visits', 'SELECT')": True,
        "has_column_privilege('patients', 'name', 'SELECT')": True,
        "has_column_privilege('ines', 'patients', 1, 'SELECT')": True,
        "has_column_privilege('visits', 'note', 'SELECT')": None,
        "has_column_privilege('visits', 'nothing', 'SELECT')": None,
        "has_schema_privilege('clinic', 'CREATE')": False,
        "has_database_privilege('greylag', 'TEMP')": False,
    }
    (found,) = select(readers.analyst, f"SELECT {', '.join(expected)}")
    assert dict(zip(expected, found)) == expected, found
    assert select(readers.doctor, "SELECT has_column_privilege('visits', 'note', 'SELECT')") == [(True,)]
    assert "no such privilege" in describe_failure(readers.doctor, "SELECT has_table_privilege('staff', 'read')")


def check_roles(readers: Readers) -> None:
    roles = "SELECT pg_get_userbyid(oid), pg_get_userbyid(77), pg_get_userbyid(NULL) FROM pg_roles ORDER BY oid"
    assert select(readers.analyst, roles) == [(name, "unknown (OID=77)", None) for name in ("greylag", "ines")]
    owners = "SELECT pg_get_userbyid(relowner), count(*) FROM pg_class WHERE relkind = 'r' GROUP BY 1"
    assert select(readers.analyst, owners) == [("greylag", 3)]


def check_encodings(readers: Readers) -> None:
    names = ", ".join(map(repr, OTHER_ENCODING_NAMES.split()))
    statements = [
        "SELECT pg_encoding_to_char(n), pg_char_to_encoding(pg_encoding_to_char(n)) FROM generate_series(-1, 43) n",
        f"SELECT name, pg_char_to_encoding(name) FROM unnest(ARRAY[{names}]) name",
    ]
    with psycopg.connect(os.environ["GREYLAG_TEST_POSTGRES_URL"]) as postgres:
        for sql in statements:
            assert sorted(select(readers.admin, sql)) == sorted(postgres.execute(sql).fetchall()), sql


def check_psql(readers: Readers) -> None:
    patients = f" {measure('patients')} bytes "
    assert patients in psql(readers.admin, r"\dt+ clinic.patients")
    filtered = psql(readers.doctor, r"\dt+ clinic.patients")
    assert "patients" in filtered and "bytes" not in filtered, filtered
    assert f" {measure('staff')} bytes " in psql(readers.doctor, r"\l+")
    for command in (r"\sv views.doctors", r"\d+ views.doctors"):
        assert VIEW_SQL in psql(readers.admin, command), command
        hidden = psql(readers.analyst, command)
        assert "views.doctors" in hidden and "WHERE" not in hidden, hidden


CHECKS = {
    "sizes, only of tables without filters and masks": check_sizes,
    "names of tables": check_names,
    "hidden tables are unknown": check_hidden_tables,
    "queries of views, only for administrators": check_views,
    "privileges": check_privileges,
    "roles": check_roles,
    "encodings as in PostgreSQL": check_encodings,
    "psql": check_psql,
}


def run_checks(greylag: str, check: Callable[[str, Callable[[], None]], None]) -> None:
    with node.started(greylag) as started:
        readers = declare(started)
        for name, test in CHECKS.items():
            check(f"catalog functions: {name}", functools.partial(test, readers))


def run_alone(name: str, test: Callable[[], None]) -> None:
    test()
    print(f"ok      {name}", flush=True)


if __name__ == "__main__":
    run_checks(sys.argv[1], run_alone)
