"""Tests a node with the ADBC Flight SQL driver: statements, parameters, metadata, streaming, cancellation, errors.

Usage: adbc.py PATH_TO_GREYLAG
"""

import sys
from decimal import Decimal

import adbc_driver_flightsql.dbapi as flightsql
import duckdb
from adbc_driver_flightsql import DatabaseOptions
from adbc_driver_manager.dbapi import Connection

import node


def connect(port, token, headers=None):
    headers = {DatabaseOptions.RPC_CALL_HEADER_PREFIX.value + name: value for name, value in (headers or {}).items()}
    return flightsql.connect(
        f"grpc://127.0.0.1:{port}",
        db_kwargs={DatabaseOptions.AUTHORIZATION_HEADER.value: f"Bearer {token}", **headers},
        autocommit=True,
    )


def rows(connection, sql, parameters=None):
    with connection.cursor() as cursor:
        cursor.execute(sql, parameters)
        return cursor.fetchall()


def fails(connection, sql, code):
    try:
        rows(connection, sql)
    except Exception as error:
        assert code in str(error), f"{code} expected for {sql!r}, got: {error}"
        return
    raise AssertionError(f"{sql!r} should have failed with {code}")


def write_lake(folder):
    folder.mkdir()
    lines = ["id,name,amount"] + [f"{i},name {i % 7},{i}.5" for i in range(50_000)]
    (folder / "payments.csv").write_text("\n".join(lines) + "\n")
    (folder / "names.ndjson").write_text('{"name":"name 1","city":"Tromsø"}\n{"name":"name 2","city":null}\n')


def check(connection):
    assert rows(connection, "SELECT 1 + 1 AS two") == [(2,)]
    assert rows(connection, "SELECT count(*), min(id), max(id) FROM payments") == [(50_000, 0, 49_999)]
    joined = "SELECT n.city, count(*) FROM payments p JOIN lake.main.names n ON p.name = n.name GROUP BY 1 ORDER BY 1"
    assert rows(connection, joined) == [("Tromsø", 7143), (None, 7143)], rows(connection, joined)
    # Prepared, with parameters.
    assert rows(connection, "SELECT name FROM payments WHERE id = $1", (42,)) == [("name 0",)]
    with connection.cursor() as cursor:
        for divisor, quotient in [(8, 5), (8.0, 5.25), (4, 10)]:
            cursor.execute("SELECT id / $1 FROM payments WHERE id = 42", (divisor,))
            assert cursor.fetchall() == [(quotient,)], divisor
    assert rows(connection, "SELECT 2.50 = ANY ($1), ARRAY[1] || $2", (["2.501"], [7])) == [(False, [1, 7])]
    # Streaming: the whole table in batches, each row once.
    with connection.cursor() as cursor:
        cursor.execute("SELECT id FROM payments")
        reader = cursor.fetch_record_batch()
        ids = [i for batch in reader for i in batch.column(0).to_pylist()]
    assert sorted(ids) == list(range(50_000))
    # The connection stays usable after a result was closed early.
    with connection.cursor() as cursor:
        cursor.execute("SELECT a.id FROM payments a CROSS JOIN payments b")
        cursor.fetchmany(10)
    assert rows(connection, "SELECT 1") == [(1,)]
    # Metadata.
    assert connection.adbc_get_table_types(), "table types"
    schema = connection.adbc_get_table_schema("payments", catalog_filter="lake", db_schema_filter="main")
    assert [f.name for f in schema] == ["id", "name", "amount"], schema
    objects = connection.adbc_get_objects(depth="tables", catalog_filter="lake").read_all().to_pylist()
    tables = {t["table_name"] for c in objects for s in c["catalog_db_schemas"] for t in s["db_schema_tables"]}
    assert {"payments", "names"} <= tables, objects
    # Errors contain their code.
    fails(connection, "SELEC 1", "GL1001")
    fails(connection, "SELECT * FROM nowhere", "GL1002")
    fails(connection, "DROP TABLE payments", "GL1006")


def read_decimals(connection: Connection, sql: str) -> tuple[str, list[Decimal]]:
    """The Arrow type and the values of a result's first column."""
    with connection.cursor() as cursor:
        cursor.execute(sql)
        column = cursor.fetch_arrow_table().column(0)
    return str(column.type), column.to_pylist()


def check_decimals(port: int, token: str) -> None:
    """Wide decimals are narrowed without loss. By default, that never fails a statement."""
    deviation = "SELECT stddev(v) FROM (VALUES (1), (2), (3)) t (v)"
    fine = "SELECT CAST('0.1234567890123456789012345' AS numeric(60, 30))"
    huge = f"SELECT CAST('{10**40}' AS numeric(50, 0))"
    with connect(port, token) as connection:
        assert read_decimals(connection, deviation) == ("decimal128(38, 20)", [1])
        assert read_decimals(connection, fine) == ("decimal128(38, 25)", [Decimal("0.1234567890123456789012345")])
        for third in ("avg(v::numeric)", "sum(v::numeric) / 3"):
            got = read_decimals(connection, f"SELECT {third} FROM (VALUES ('1'), ('2'), ('100')) t (v)")
            assert got == ("decimal128(38, 20)", [Decimal("34.33333333333333333333")]), got
        assert read_decimals(connection, huge) == ("decimal256(50, 0)", [10**40])
        assert read_decimals(connection, f"{huge} WHERE false") == ("decimal128(38, 0)", [])
        assert rows(connection, "SELECT stddev(id) FROM payments WHERE id < $1", (3,)) == [(1,)]
        fails(connection, "SELECT stddev(1 / (id - 7)) FROM payments", "GL1008")
        with connection.cursor() as cursor:
            cursor.execute(deviation)
            assert duckdb.from_arrow(cursor.fetch_record_batch()).fetchall() == [(1,)]
    with connect(port, token, {"greylag-wide-decimals": "keep"}) as connection:
        assert read_decimals(connection, deviation) == ("decimal256(76, 38)", [1])
    with connect(port, token, {"greylag-wide-decimals": "narrow"}) as connection:
        assert read_decimals(connection, deviation) == ("decimal128(38, 20)", [1])
        with connection.cursor() as cursor:
            assert str(cursor.adbc_execute_schema(deviation).types[0]) == "decimal128(38, 20)"
        fails(connection, fine, "does not fit `numeric(38, 20)`")
        fails(connection, huge, "GL1008")


def main():
    with node.started(sys.argv[1]) as started:
        write_lake(started.folder / "lake")
        started.apply(f"kind: Source\nname: lake\nconnector: files\noptions:\n  path: {started.folder / 'lake'}\n")
        port, token = started.ports["flight"], started.token
        with connect(port, token) as connection:
            check(connection)
        check_decimals(port, token)
        with connect(port, token[:-4] + "AAAA") as bad:
            fails(bad, "SELECT 1", "GL2001")
    print("adbc: all checks passed")


if __name__ == "__main__":
    main()
