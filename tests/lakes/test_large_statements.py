"""Statements over more rows than a batch or the memory limit holds, compared with DuckDB over the same Parquet file."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import duckdb
import pytest

pytestmark = pytest.mark.sampled(1)

MIB = 1 << 20
# docs/memory.md says to reserve this much beside the limit.
RESERVED_BYTES = 256 * MIB

# A process inherits the peak of the one that starts it, and pytest's is large. This small one stands between them.
MEASURE_PEAK = """
import pathlib, resource, subprocess, sys
code = subprocess.call(sys.argv[2:])
pathlib.Path(sys.argv[1]).write_text(str(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss))
sys.exit(code)
"""

# Four fifths of the rows have the key 7.
TABLE = """
SELECT id, CASE WHEN id % 10 < 8 THEN 7 ELSE id END AS k, md5(id::text) AS tag, id % 1000 AS g,
  CASE WHEN id % 97 > 0 THEN (hash(id) % 5000)::integer END AS v, nullif(id % 300, 5)::smallint AS small,
  CASE WHEN id > 550000 THEN id END AS late
FROM range(1, 600001) AS numbers(id)
"""

# The limit in MiB, and a statement that would need more without spilling, or without compact states.
LIMITED = [
    (48, "SELECT k = 7 AS hot, percentile_disc(0.5) WITHIN GROUP (ORDER BY id) AS m FROM e GROUP BY 1"),
    (48, "SELECT k = 7 AS hot, mode() WITHIN GROUP (ORDER BY least(id, 500000)) AS m FROM e GROUP BY 1"),
    (48, "SELECT g, md5(string_agg(tag, ',' ORDER BY v DESC NULLS FIRST, id)) AS m FROM e GROUP BY g"),
    (32, "SELECT count(*) AS n, max(a.tag) AS a, max(b.tag) AS b FROM e b JOIN e a ON a.k = b.id"),
    (
        32,
        (
            "SELECT count(*) AS n, sum(n * total)::text AS s, count(v) AS v FROM "
            "(SELECT v, count(*) AS n, sum(id) AS total FROM e GROUP BY left(tag, 4), g % 3, v) t"
        ),
    ),
    (64, "SELECT count(DISTINCT tag) AS a, count(DISTINCT id) AS b FROM e"),
    (
        32,
        (
            "SELECT k = 7 AS hot, count(DISTINCT tag) AS a, count(DISTINCT id) FILTER (WHERE v > 9) AS b, "
            "count(v) AS n, max(tag) FILTER (WHERE g < 0) AS m, sum(DISTINCT v) AS s FROM e GROUP BY 1"
        ),
    ),
    (32, "SELECT sum(r)::text AS s, max(tag) AS m FROM (SELECT tag, sum(id) OVER (PARTITION BY k) r FROM e) t"),
    (32, "SELECT sum(r)::text AS s, max(tag) AS m FROM (SELECT tag, count(v) OVER () r FROM e) t"),
    (
        32,
        (
            "SELECT sum(id * r)::text AS s, max(tag) AS m "
            "FROM (SELECT id, tag, ntile(7) OVER (PARTITION BY g ORDER BY id) r FROM e) t"
        ),
    ),
]

# These need more than 32 MiB for the values of one group, or of one partition.
ONE_GROUP = [
    "SELECT median(x) AS m, percentile_cont(0.37) WITHIN GROUP (ORDER BY x) FILTER (WHERE x > 9) AS p FROM {wide}",
    (
        "SELECT x > 1 AS k, percentile_disc(0.9) WITHIN GROUP (ORDER BY tag DESC) AS p, count(*) AS n, "
        "percentile_disc(0) WITHIN GROUP (ORDER BY tag DESC) AS q FROM {wide} GROUP BY 1"
    ),
    "SELECT median(x) AS m, percentile_disc(0.9) WITHIN GROUP (ORDER BY tag) AS p FROM {wide}",
    "SELECT mode() WITHIN GROUP (ORDER BY least(tag, 'f8')) AS m FROM {wide}",
    *(
        f"SELECT sum((1000 * r)::integer * (id % 9))::text AS s, max(tag) AS m FROM (SELECT *, {window} r FROM e) t"
        for window in [
            "ntile(7) OVER (ORDER BY tag)",
            "floor(1000 * percent_rank() OVER (PARTITION BY k ORDER BY v))",
            "floor(1000 * cume_dist() OVER (PARTITION BY k ORDER BY v DESC NULLS LAST))",
        ]
    ),
]
WIDE = "(SELECT tag, (v * 7 + id)::float8 AS x FROM e, (VALUES (1), (2), (3), (4), (5), (6)) AS copies(n)) w"
# The second to the fourth take longest.
LIMITED += [
    pytest.param(32, sql.format(wide=WIDE), marks=[pytest.mark.long] * (at in (1, 2, 3)))
    for at, sql in enumerate(ONE_GROUP)
]

# An edge cannot keep either input. The lists of `NOT IN` have no NULL, a NULL, and no row.
LIMITED += [
    (32, f"SELECT count(*) AS n, count(v) AS v, max(tag) AS m FROM e a WHERE {condition}")
    for condition in [
        "EXISTS (SELECT 1 FROM e b WHERE b.tag = a.tag)",
        "v * 200::bigint NOT IN (SELECT id FROM e WHERE id % 3 > 0)",
        "id NOT IN (SELECT v FROM e)",
        "v NOT IN (SELECT v FROM e WHERE tag = '')",
    ]
]

# A join repeats a text of 64 KB for 600 rows in a row, and another join has to sort them.
REPEATED = "SELECT id AS g, repeat(tag, CASE WHEN id = 7 THEN 2000 ELSE 1 END) AS s FROM e WHERE id < 60"
SORTED_AGAIN = f"e a JOIN ({REPEATED}) w ON a.g = w.g JOIN e b ON b.k = a.id + length(w.s) % 2"
SORTS_WIDE_ROWS = f"SELECT count(*) AS n, sum(length(s))::text AS s, max(b.tag) AS m FROM {SORTED_AGAIN}"
LIMITED += [pytest.param(32, SORTS_WIDE_ROWS, marks=pytest.mark.long)]

# Both inputs of these joins are larger than 32 MiB.
SPILLED_JOINS = [
    f"SELECT count(*) AS n, {results} FROM e a {join}"
    for results, join in [
        ("max(a.tag || b.tag) AS m, sum(b.v)::text AS s", "JOIN e b ON a.id = b.id + 5 AND a.v < b.v"),
        ("count(a.tag) AS a, count(b.tag) AS b", "FULL JOIN e b ON a.tag = b.tag AND a.v + 1 = b.v + b.g % 2"),
        ("max(a.tag) AS m", "WHERE NOT EXISTS (SELECT 1 FROM e b WHERE b.id = a.id * 2 AND b.tag < a.tag)"),
    ]
]

# A statement, and a text that its sub-query has.
REWRITTEN = [
    ("SELECT g, sum(small + 1) a, sum(small - 2) b, sum(small + 3) c, max(small) m FROM e GROUP BY g", "count("),
    (
        """SELECT g % 3 AS a, k = 7 AS b, grouping(g % 3, k = 7) AS level, count(v) AS n, sum(v)::text AS s,
        min(tag) AS m, round(avg(v), 6)::float8 AS mean FROM e GROUP BY ROLLUP (g % 3, k = 7)""",
        "GROUP BY",
    ),
    (
        "SELECT g, median(v) AS m, round(corr(v, id)::numeric(18, 12), 6)::float8 AS c FROM e WHERE g < 9 GROUP BY g",
        "median(",
    ),
    (
        """SELECT g, round(stddev(id), 3)::float8 AS a, round(var_pop(v::numeric(9, 2)), 3)::float8 AS b,
        round(stddev_pop(v), 3)::float8 AS c FROM e WHERE g < 9 GROUP BY g HAVING variance(id) > 1""",
        "stddev(",
    ),
    ("SELECT round(stddev(a.id), 3)::float8 AS s FROM e a JOIN e b ON a.id = b.v WHERE b.g = 1", "stddev("),
    ("SELECT min(v) AS a, max(v) AS b, max(id) AS c FROM e", "max("),
    ("SELECT 1 AS one, '2020-01-01'::date::text AS day, g, count(*) AS n FROM e GROUP BY 1, 2, g", "GROUP BY"),
]

# The extreme of one call does not say which row groups another call needs.
EXTREMES = [
    "SELECT min(id) AS a, max(id + 1) AS b FROM e",
    "SELECT min(id) AS a, min(CASE WHEN id > 500000 THEN id END) AS b FROM e",
    "SELECT min(id) FILTER (WHERE id > 550000) AS a, min(id) AS b FROM e",
    "SELECT min(id) AS a, min(late) AS b FROM e WHERE g > 0",
]

RANKED = [
    f"SELECT count(*) AS n, sum(v * r)::text AS s FROM (SELECT v, {window} AS r FROM e) t WHERE {condition}"
    for window, condition in [
        ("row_number() OVER (PARTITION BY g ORDER BY v DESC NULLS FIRST, id)", "r <= 9"),
        ("row_number() OVER (PARTITION BY g ORDER BY id DESC)", "r = 1"),
        ("rank() OVER (PARTITION BY g % 7, k = 7 ORDER BY v NULLS LAST)", "r < 30 AND v <> 1"),
        ("dense_rank() OVER (ORDER BY v DESC NULLS LAST)", "r BETWEEN 2 AND 4"),
        ("rank() OVER (PARTITION BY k ORDER BY tag)", "r <= 2"),
    ]
]

# Their scans decode the other columns only for the rows that remain.
LATE = [
    "SELECT * FROM e ORDER BY v DESC NULLS FIRST, id LIMIT 30",
    "SELECT * FROM e WHERE tag LIKE '%abc%' ORDER BY v NULLS LAST, id LIMIT 30 OFFSET 5",
    "SELECT * FROM e ORDER BY v NULLS LAST, id LIMIT 30",
    "SELECT * FROM e WHERE g > 5 ORDER BY g DESC NULLS FIRST, tag LIMIT 50",
    "SELECT * FROM e WHERE v = 7 AND g < 100 ORDER BY v, id LIMIT 50",
    "SELECT id, tag FROM e WHERE v IN (3, 4, 5) OR g = 1001",
]


@pytest.fixture(scope="module")
def file(tmp_path_factory):
    path = tmp_path_factory.mktemp("large") / "e.parquet"
    duckdb.sql(TABLE).write_parquet(str(path), row_group_size=50_000)
    return path


@pytest.fixture
def ask(pytestconfig, file, tmp_path):
    def run_locally(sql, limit_mib=1024):
        """Returns the rows, and the process's peak of resident bytes."""
        command = [pytestconfig.getoption("binary"), "sql", "--local", file, "--format", "json", "-c", sql]
        variables = {**os.environ, "GREYLAG_LIMITS__QUERY_MEMORY_BYTES_MAX": str(limit_mib * MIB)}
        peak = tmp_path / "peak"
        measured = [sys.executable, "-S", "-c", MEASURE_PEAK, peak, *command]
        done = subprocess.run(measured, env=variables, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return [json.loads(line) for line in done.stdout.splitlines()], int(peak.read_text()) << 10

    return run_locally


def write_sorted(rows):
    """JSON lines leave NULLs out."""
    return sorted(str({name: str(value) for name, value in row.items() if value is not None}) for row in rows)


def ask_duckdb(file: Path, sql):
    connection = duckdb.connect()
    connection.read_parquet(str(file)).create_view("e")
    return connection.sql(sql).to_arrow_table().to_pylist()


@pytest.mark.parametrize(("limit_mib", "sql"), LIMITED)
def test_a_statement_stays_within_its_memory(ask, file, limit_mib, sql):
    _, idle_bytes = ask("SELECT count(*) FROM e")
    rows, peak_bytes = ask(sql, limit_mib)
    assert write_sorted(rows) == write_sorted(ask_duckdb(file, sql))
    assert peak_bytes - idle_bytes < limit_mib * MIB + RESERVED_BYTES // 2


@pytest.mark.parametrize("sql", SPILLED_JOINS)
def test_a_hash_join_spills(ask, file, sql):
    assert write_sorted(ask(sql, 32)[0]) == write_sorted(ask_duckdb(file, sql))
    operators = ask(f"EXPLAIN ANALYZE {sql}", 32)[0][0]["plan"]
    assert re.search(r"HashJoinExec((?!Exec).)*spill_count", operators, re.DOTALL), operators


@pytest.mark.parametrize(("sql", "sent"), REWRITTEN)
def test_an_edge_computes_aggregates(ask, file, sql, sent):
    assert write_sorted(ask(sql)[0]) == write_sorted(ask_duckdb(file, sql))
    assert sent in next(line["plan"] for line in ask(f"EXPLAIN {sql}")[0] if line["plan_type"] == "subquery 0")


@pytest.mark.parametrize("sql", EXTREMES)
def test_each_extreme_sees_all_rows(ask, file, sql):
    assert write_sorted(ask(sql)[0]) == write_sorted(ask_duckdb(file, sql))


@pytest.mark.parametrize("sql", [*RANKED[:-1], pytest.param(RANKED[-1], marks=pytest.mark.long)])
def test_the_top_rows_of_partitions_are_found_with_heaps(ask, file, sql):
    expected = write_sorted(ask_duckdb(file, sql))
    # With little memory, the heaps are given up on the way.
    for limit_mib in (1024, 32):
        assert write_sorted(ask(sql, limit_mib)[0]) == expected
    assert "TopRowsExec" in str(ask(f"EXPLAIN {sql}")[0])


def test_a_second_function_of_the_window_sees_all_rows(ask, file):
    window = "OVER (PARTITION BY g ORDER BY id)"
    sql = f"SELECT g, next FROM (SELECT g, row_number() {window} r, lead(id) {window} AS next FROM e) t WHERE r = 1"
    assert write_sorted(ask(sql)[0]) == write_sorted(ask_duckdb(file, sql))


@pytest.mark.parametrize("sql", LATE)
def test_columns_that_are_decoded_late_belong_to_their_rows(ask, file, sql):
    assert write_sorted(ask(sql)[0]) == write_sorted(ask_duckdb(file, sql))
