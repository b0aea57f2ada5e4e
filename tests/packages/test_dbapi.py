"""DB-API 2.0: cursors, values in both directions, and errors."""

import math
import pickle
import random
import sys
import uuid
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from pathlib import Path

import greylag
import numpy
import pandas
import pytest

from machines import run

EXPRESSIONS = """true; NULL; 1::smallint; -2147483648; 9223372036854775807; 1.5::real; 'inf'::float8; 0.1::float8
    ; -12.3400::numeric(10,4); '1e45'::numeric(60,2); 'grågås 🪿'; ''; '\\x00ff'::bytea; DATE '0001-01-01'; DATE '9999-12-31'
    ; TIME '23:59:59.999999'; TIMESTAMP '1969-12-31 23:59:59.5'; TIMESTAMPTZ '2024-10-27 01:30:00+00'
    ; INTERVAL '1 year 2 months 3 days 4 seconds'; INTERVAL '-14 months -0.5 seconds'; ARRAY[1, NULL]; ARRAY[['a'], ['b']]"""


def test_values_are_those_of_psycopg(db, postgres):
    db.sql("SET greylag.time_zone = 'Europe/Berlin'")
    postgres.execute("SET TimeZone = 'Europe/Berlin'")
    sql = "SELECT " + ", ".join(f"{text} AS c{n}" for n, text in enumerate(EXPRESSIONS.split(";")))
    ours, theirs = ([(type(value), str(value)) for value in side.execute(sql).fetchone()] for side in (db, postgres))
    assert ours == theirs


def test_nested_values(db):
    sql = "SELECT named_struct('a', 1, 'b', ARRAY['x']) AS s, map(ARRAY['k'], ARRAY[2]) AS m"
    assert db.sql(sql).fetchall() == [({"a": 1, "b": ["x"]}, {"k": 2})]


def draw_values(draw):
    moment = datetime.fromisoformat("0001-01-03") + timedelta(microseconds=draw.randrange(9990 * 365 * 86400 * 10**6))
    return [
        draw.randrange(-(2 ** draw.randrange(1, 200)), 2**63),
        math.ldexp(draw.uniform(-1, 1), draw.randrange(-1000, 1000)),
        Decimal(f"{draw.randrange(-(10**30), 10**30)}e{draw.randrange(-45, 10)}"),
        "".join(draw.choices("a'\"\\?$1;-\n🪿", k=draw.randrange(12))),
        draw.randbytes(draw.randrange(5)),
        moment,
        moment.replace(tzinfo=timezone(timedelta(minutes=draw.randrange(-700, 700)))),
        moment.date(),
        moment.time(),
        timedelta(microseconds=draw.randrange(-(10**15), 10**15)),
        [draw.choice([None, moment.date()]), moment.date()],
    ]


def echo_values(db, values):
    return list(db.execute("SELECT " + ", ".join(f"? AS c{n}" for n in range(len(values))), values).fetchone())


def test_parameters_come_back_unchanged(db):
    edges = [None, True, 0, -(2**63), 2**63, math.inf, Decimal(0), "", b"", date.max, time.min, [1, 2.5], []]
    for values in [edges, *(draw_values(random.Random(seed)) for seed in range(25))]:
        assert echo_values(db, values) == values
    others = [
        numpy.int32(3),
        numpy.bool_(1),
        numpy.array([1.5]),
        uuid.UUID(int=1),
        numpy.datetime64("2024-01-01", "ns"),
    ]
    assert echo_values(db, others) == [3, True, [1.5], str(others[3]), datetime.fromisoformat("2024-01-01")]
    assert db.sql("SELECT $2 || $1 || $2", ["a", "b"]).fetchall() == [("bab",)]
    assert db.sql("SELECT 1 WHERE 1 = ANY(?)", [[]]).fetchall() == []


def test_wrong_parameters_are_refused(db):
    for values in ["a", {"a": 1}, [], [1, 2], [object()], [[1, "a"]], [10**80], [Decimal("NaN")], ["\ud800"]]:
        with pytest.raises(greylag.ProgrammingError, match="GL1007"):
            db.sql("SELECT ?", values)


def test_a_cursor_walks_through_batches(db):
    cursor = db.cursor()
    assert (cursor.description, cursor.rowcount) == (None, -1)
    assert cursor.execute("SET greylag.batch_rows = 3").description is None
    with pytest.raises(greylag.InterfaceError):
        cursor.fetchone()
    cursor.execute("SELECT n FROM generate_series(1, 10) AS t (n) ORDER BY n")
    assert (cursor.rowcount, cursor.fetchone(), cursor.fetchmany(), cursor.fetchmany(0)) == (10, (1,), [(2,)], [])
    assert (cursor.fetchmany(5), next(cursor)) == ([(n,) for n in range(3, 8)], (8,))
    assert (cursor.fetchall(), cursor.fetchone(), cursor.fetchall()) == ([(9,), (10,)], None, [])
    assert list(cursor.executemany("SELECT ?", [[1], [2]])) == [(2,)]
    cursor.execute("SELECT 1.5::numeric(4,1) AS n, 'a' AS t, now() AS at, ''::bytea AS b WHERE false")
    assert (cursor.rowcount, cursor.description[0]) == (0, ("n", "numeric", None, None, 4, 1, None))
    assert [column[1] for column in cursor.description] == [
        greylag.NUMBER,
        greylag.STRING,
        greylag.DATETIME,
        greylag.BINARY,
    ]


def test_only_results_outlive_their_connection(db):
    cursor, result = db.execute("SELECT 1"), db.sql("SELECT 1")
    db.close()
    db.close()
    for call in (cursor.fetchone, db.cursor, db.commit, lambda: db.sql("SELECT 1")):
        with pytest.raises(greylag.InterfaceError, match="closed"):
            call()
    assert list(result) == [(1,)]


def test_errors_have_a_class_and_a_code(db):
    for sql, kind, code in [
        ("SELEC 1", greylag.ProgrammingError, "GL1001"),
        ("SELECT 1 / (n - 50000) FROM generate_series(1, 60000) AS t (n)", greylag.DataError, "GL1008"),
        ("SELECT DATE '9999-12-31' + 1", greylag.DataError, "GL1008"),
        ("SELECT 'infinity'::timestamptz", greylag.DataError, "GL1008"),
        ("DELETE FROM system.nodes", greylag.NotSupportedError, "GL1006"),
    ]:
        with pytest.raises(kind, match=code) as caught:
            db.sql(sql).fetchall()
        copy = pickle.loads(pickle.dumps(caught.value))
        assert copy.code == code and copy.hint in str(copy)


@pytest.mark.filterwarnings("ignore:pandas only supports")
def test_pandas_reads_through_it(db):
    assert pandas.read_sql("SELECT ? AS n", db, params=[7]).to_dict("list") == {"n": [7]}


def test_types_are_those_of_the_module():
    Path("mypy.ini").write_text(
        "[mypy]\n[mypy-pandas.*,polars.*,pyarrow.*]\nfollow_imports=skip\nignore_missing_imports=true"
    )
    run(sys.executable, "-m", "mypy.stubtest", "--mypy-config-file=mypy.ini", "greylag._native")
    program = "import greylag; n: int = greylag.connect().sql('').columns"
    assert 'has type "list[str]"' in run(sys.executable, "-m", "mypy", "-c", program, fails=True)
