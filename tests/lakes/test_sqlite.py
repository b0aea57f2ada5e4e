"""SQLite's ordinary tables, whose columns hold values of any storage class, and its views."""

import random
import sqlite3
from contextlib import closing

import pytest

from mesh import Source

TEXTS = ["''", "'a'", "'A'", "'a '", "'Ā'", "'🪿'", "'5'", "'10'", "'1x'", "'2.5'"]
DAYS = ["'2024-02-28'", "'2024-02-29'", "'2024-03-01'"]
# Each column has the literals that it is compared with, and further forms in which it stores values.
COLUMNS = {
    "n INTEGER": (["-1", "0", "7", "9223372036854775807"], ["'7'", "7.0"]),
    "f REAL": (["0.1", "-2.5", "3"], ["1e300"]),
    "d DECIMAL(5,2)": (["1.01", "1.00", "-1.01", "999.99"], ["1.005", "1.014", "-1.005", "0.995"]),
    "t TEXT COLLATE NOCASE": (TEXTS, ["X'61'"]),
    "own TEXT COLLATE backwards": (TEXTS, []),
    "j JSON": (TEXTS, []),
    "untyped": (TEXTS, ["5", "10", "2.5"]),
    "flag BOOLEAN": (["true", "false"], ["'t'", "'false'"]),
    "day DATE": (DAYS, ["'2024-02-29 23:00:00'", "1709164800"]),
    "seen DATETIME": (DAYS, ["'2024-02-28T10:00:00-14:00'", "'2024-03-01 09:00:00+14:00'", "1709164800", "2460369.5"]),
}


def execute(file, script):
    with closing(sqlite3.connect(file)) as connection:
        connection.create_collation("backwards", lambda one, other: (one < other) - (one > other))
        connection.executescript(script)


def name_file(file):
    return Source("lite", "sqlite", {"path": str(file)}, "cloud")


@pytest.mark.parametrize("encoding", ["UTF-8", pytest.param("UTF-16le", marks=pytest.mark.long)])
def test_a_filter_keeps_the_rows_for_which_the_mesh_finds_it_true(mesh, tmp_path, encoding):
    chance = random.Random(57)
    forms = [[*literals, *others, "NULL"] for literals, others in COLUMNS.values()]
    rows = ", ".join(f"({n}, {', '.join(values[n % len(values)] for values in forms)})" for n in range(30))
    table = f"CREATE TABLE t (id INT, {', '.join(COLUMNS)}); INSERT INTO t VALUES {rows}; CREATE INDEX i ON t (untyped)"
    execute(tmp_path / "a.db", f"PRAGMA encoding = '{encoding}'; {table}")
    conditions = [f"{name} LIKE '{pattern}'" for name in ("t", "untyped") for pattern in ("a%", "%.5", "_")]
    for declaration, (literals, _) in COLUMNS.items():
        tests = [f"{sign} {value}" for sign in ("=", "<>", "<", ">=", "<=") for value in chance.sample(literals, 2)]
        tests += ["IS NULL", f"IN ({', '.join(literals[1:])})"]
        conditions += [f"{declaration.split()[0]} {test}" for test in tests]
    with mesh.declare(name_file(tmp_path / "a.db")):
        named = ", ".join(f"({condition}) AS c{at}" for at, condition in enumerate(conditions))
        truths = mesh.rows(f"SELECT {named} FROM lite.t ORDER BY id")
        for at, condition in enumerate(conditions):
            expected = [n for n, row in enumerate(truths) if row[at]]
            assert mesh.column(f"SELECT id FROM lite.t WHERE {condition} ORDER BY id") == expected, condition


def test_a_filter_leaves_other_rows_in_the_file_and_hides_no_value_of_another_type(mesh, tmp_path):
    execute(
        tmp_path / "b.db",
        """CREATE TABLE t (n INT, name TEXT, day DATE, seen DATETIME, price DECIMAL(9,2), flag BOOLEAN);
        WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c LIMIT 500) INSERT INTO t
        SELECT n, 'n' || n, date(2451544.5 + n), datetime(2451544.5 + n * 9), n / 4.0, n = 9 FROM c""",
    )
    with mesh.declare(name_file(tmp_path / "b.db")):
        for condition in [
            "n = 7",
            "n IN (SELECT * FROM (VALUES (7), (-1)) keys)",
            "name > 'n98'",
            "name LIKE '%500'",
            "day = '2000-01-05'",
            "seen < '2000-01-12'",
            "price = 2.25",
            "flag",
        ]:
            assert len(mesh.rows(f"SELECT n FROM lite.t WHERE {condition}")) == 1, condition
            assert mesh.count_sent_rows("lite") == 1, condition
        execute(tmp_path / "b.db", "INSERT INTO t (n, day) VALUES ('seven', '05/01/2000')")
        for condition in ["n = 7", "day = '2000-01-05'"]:
            assert "GL3011" in mesh.error(f"SELECT count(*) FROM lite.t WHERE {condition}")


def test_a_view_computes_mathematical_functions_as_sqlite_does(mesh, tmp_path):
    unary = "acos acosh asin asinh atan atanh ceil ceiling cos cosh degrees exp floor ln log log10 log2 radians sin"
    calls = [f"{name}(x)" for name in f"{unary} sinh sqrt tan tanh trunc".split()] + ["pi()", "typeof(ceil(x))"]
    calls += [f"{name}({pair})" for name in ("atan2", "log", "mod", "pow", "power") for pair in ("x, 3", "3, 0 + x")]
    values = "(0), (1), (-1), (0.5), (-2.5), (100), (' 7 '), ('1e1'), ('inf'), (X'31'), (NULL)"
    view = f"CREATE VIEW v AS SELECT {', '.join(calls)} FROM t"
    execute(tmp_path / "c.db", f"CREATE TABLE t (x); INSERT INTO t VALUES {values}; {view}")
    with closing(sqlite3.connect(tmp_path / "c.db")) as judge, mesh.declare(name_file(tmp_path / "c.db")):
        assert mesh.rows("SELECT * FROM lite.v") == [pytest.approx(row) for row in judge.execute("SELECT * FROM v")]


def test_a_computed_column_gets_the_type_of_its_new_values(mesh, tmp_path):
    execute(tmp_path / "d.db", "CREATE TABLE t (x REAL); CREATE VIEW v AS SELECT coalesce(sum(x), 0) AS total FROM t")
    with mesh.declare(name_file(tmp_path / "d.db")):
        assert mesh.column("SELECT total::float8 FROM lite.v") == [0]
        execute(tmp_path / "d.db", "INSERT INTO t VALUES (2.5)")
        assert mesh.column("SELECT total::float8 FROM lite.v") == [2.5]
