"""An edge that joins files passes the keys of one side to its scans of the other. DuckDB has the right rows."""

import random

import duckdb
import psycopg
import pytest

pytestmark = pytest.mark.sampled(2)

ROWS = 30_000
# Each column is a key of another type or spread. `near` repeats in runs, as dates do in a table of sales.
COLUMNS = """id, (hash(id) % 2000)::integer AS small, nullif(id // 15, 7) AS near,
    (id % 2000 - 1000) * (1::bigint << 44) AS far, (hash(id, 1) % 200)::utinyint AS tiny,
    date '2020-01-01' + (id % 2000)::integer AS day, id % 1000 AS kind,
    CASE WHEN id % 11 > 0 THEN (hash(id, 2) % 2000)::smallint END AS holes"""
INTEGERS = ["id", "small", "near", "tiny", "holes"]
KEYS = [*INTEGERS, "far", "day"]
FILES = {"facts.parquet": ROWS, "more.parquet": ROWS // 3, "lines.csv": ROWS // 10, "things.parquet": 2000}
FILTERS = ["kind = 7", "kind < 5", "kind < 200", "kind < 900", "kind < 0", "kind = 11 OR holes IS NULL AND kind < 30"]
# Each returns the columns `k` and `v`. `{k}` stands for a key, and `{j}` for another one.
PROBED = [
    "SELECT {k} AS k, id AS v FROM {t}",
    "SELECT {k} AS k, id AS v FROM {t} WHERE kind = 7 OR kind > 500",
    "SELECT {k} AS k, id AS v FROM {t} WHERE small = 5",
    "SELECT {k} AS k, count(*) AS v FROM {t} GROUP BY 1",
    "SELECT {k} AS k, max(id) AS v FROM {t} GROUP BY {k}, kind % 3 HAVING count(*) < 9",
    "SELECT max({k}) AS k, count(*) AS v FROM {t} GROUP BY {j}",
    "SELECT {k} AS k, id AS v FROM {t} ORDER BY id LIMIT 700",
    "SELECT {k} AS k, id AS v FROM {t} UNION ALL SELECT {k}, kind FROM main.more",
    "SELECT a.{k} AS k, b.id AS v FROM {t} a {join} {few} b ON a.{j} = b.{j}",
    "SELECT b.{k} AS k, a.id AS v FROM {t} a {join} {few} b ON a.{j} = b.{j}",
    "SELECT a.{k} AS k, b.id AS v FROM {few} a {join} {t} b ON a.{k} = b.{k} AND a.kind < b.kind",
    "SELECT {k} AS k, id AS v FROM {t} a WHERE {negation} EXISTS (SELECT 1 FROM {few} b WHERE a.{j} = b.{j})",
]
JOINED = [
    "SELECT count(*), count(k), count(id), sum(v), sum(id) FROM {few} s {join} ({p}) p ON s.{own} = p.k",
    "SELECT count(*), sum(v) FROM {few} s JOIN ({p}) p ON s.{own} IS NOT DISTINCT FROM p.k",
    "SELECT count(*), sum(v) FROM {few} s JOIN ({p}) p ON s.{own} = p.k AND s.kind = p.v",
    "SELECT count(*), sum(id) FROM {few} s WHERE {own} {negation} IN (SELECT k FROM ({p}) p)",
    "SELECT count(*), sum(v) FROM ({p}) p WHERE k {negation} IN (SELECT {own} FROM {few} s)",
    "SELECT count(*), sum(id) FROM {few} s WHERE {negation} EXISTS (SELECT 1 FROM ({p}) p WHERE k = {own} AND v <> id)",
]
JOINS = ["JOIN", "JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"]


@pytest.fixture(scope="module")
def judge(mesh, disk):
    folder = disk.root / "joined"
    folder.mkdir()
    with duckdb.connect() as connection:
        for file, rows in FILES.items():
            options = "ROW_GROUP_SIZE 4096" if file.endswith(".parquet") else "HEADER"
            select = f"SELECT {COLUMNS} FROM range({rows}) AS numbers(id)"
            connection.sql(f"COPY ({select}) TO '{folder / file}' ({options})")
            connection.sql(f"CREATE TABLE {file.partition('.')[0]} AS FROM '{folder / file}'")
        with mesh.declare(disk.source("joined", "files", "joined")):
            yield connection


def draw_statement(seed):
    choose = random.Random(seed).choice

    def fill(template, **known):
        table = "main." + choose(["facts", "facts", "more", "lines"])
        few = f"(SELECT * FROM main.things WHERE {choose(FILTERS)})"
        return template.format(t=table, few=few, join=choose(JOINS), negation=choose(["", "NOT"]), **known)

    key = choose(KEYS)
    probed = fill(choose(PROBED), k=key, j=choose(KEYS))
    return fill(choose(JOINED), p=probed, own=choose(INTEGERS) if key in INTEGERS else key)


@pytest.mark.parametrize("first", [0, *(pytest.param(first, marks=pytest.mark.long) for first in range(60, 1200, 60))])
def test_keys_drop_no_row_that_a_join_needs(mesh, judge, first):
    for seed in range(first, first + 60):
        sql = draw_statement(seed)
        expected = judge.sql(sql).fetchall()
        assert mesh.rows(sql.replace("main.", "joined.main.")) == expected, f"seed {seed}: {sql}"


def test_a_group_that_no_join_needs_causes_no_error(mesh, judge):
    # Each day has 15 facts. About half of the rows have one of the days, so only some batches are filtered.
    groups = "SELECT day, 10 / (count(*) / 15) AS v FROM joined.main.facts GROUP BY day"
    sql = f"SELECT count(*), sum(v) FROM joined.main.things JOIN ({groups}) g USING (day) WHERE id < 990"
    assert mesh.rows(sql) == [(990, 9900)]


# Both sources have the same files. Keys do not pass `abs` or a limit, so only a part of each statement could use them.
BRANCHES = "SELECT abs(id) AS id, 0 AS w FROM joined.main.things UNION ALL SELECT id, 1 FROM twin.main.things"
MATCHED = "(SELECT * FROM joined.main.things ORDER BY id LIMIT 5000) a LEFT JOIN twin.main.things b ON a.id = b.id"


@pytest.fixture(scope="module")
def twin(mesh, disk, judge):
    with mesh.declare(disk.source("twin", "files", "joined")):
        yield


@pytest.mark.parametrize("distribution", ["never", "always"])
@pytest.mark.parametrize(
    "probed",
    [
        f"SELECT id, 10 / sum(w) AS v FROM ({BRANCHES}) u GROUP BY id",
        f"SELECT id, 10 AS v FROM ({BRANCHES}) u GROUP BY id HAVING ln(sum(w)) = 0",
        f"SELECT a.id, 10 / count(b.kind) AS v FROM {MATCHED} GROUP BY a.id",
        f"SELECT a.id, 10 / CASE WHEN b.kind IS NULL THEN 0 ELSE 1 END AS v FROM {MATCHED}",
    ],
    ids=["union", "having", "count", "match"],
)
def test_keys_that_reach_only_some_sources_cause_no_error(mesh, twin, probed, distribution):
    sql = f"SELECT count(*), sum(v) FROM joined.main.things s JOIN ({probed}) p USING (id) WHERE s.kind = 7"
    options = f"-c greylag.distribution={distribution} -c greylag.cache=false"
    with psycopg.connect(mesh.locate_postgres(), autocommit=True, options=options) as connection:
        assert connection.execute(sql).fetchall() == [(2, 20)]
