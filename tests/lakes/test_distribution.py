"""What a distributed statement saves: rows that keys leave at the source, and joins that adapt. DuckDB has the right rows."""

import re

import duckdb
import psycopg
import pytest

from mesh import Mesh, Source

pytestmark = pytest.mark.long

FACTS = 1_000_000
KEYS = 250_000
MORE_NOISE = ["noise2", "noise3", "noise4"]
TABLES = {
    "facts": f"""SELECT id, id % {KEYS} AS key, CASE WHEN id % 4 > 0 THEN 7 ELSE id % {KEYS} END AS skewed,
        (hash(id) >> 24)::bigint AS noise, (id % 100 / 100)::decimal(3, 2) AS share,
        id * 100 AS spaced, {", ".join(f"(hash(id, '{name}') >> 24)::bigint AS {name}" for name in MORE_NOISE)}
        FROM range({FACTS}) AS numbers(id)""",
    "things": f"SELECT id AS key, id % 1000 AS kind, md5(id::text) AS name FROM range({KEYS}) AS numbers(id)",
}
# The join returns rows of its smaller side, so both sides are shuffled.
SEMI = """SELECT count(*), max(name) FROM things t
WHERE {} AND EXISTS (SELECT 1 FROM facts f WHERE f.key = t.key AND id > 9 AND noise + skewed >= t.kind)"""
SHARED = """WITH sums AS (SELECT key, sum(noise) AS total, sum(id) AS ids, sum(skewed) AS skew FROM facts GROUP BY 1)
SELECT count(*), max(a.total - b.total), max(a.ids - b.ids), max(a.skew - b.skew) FROM sums a JOIN sums b ON a.key = b.key + 1"""
# A node broadcasts only what is estimated at 1/32 of this.
MEMORY = "limits.query_memory_bytes_max = 134217728\n"


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    home = tmp_path_factory.mktemp("distribution")
    (home / "lake").mkdir()
    for name, sql in TABLES.items():
        duckdb.sql(f"COPY ({sql}) TO '{home}/lake/{name}.parquet' (ROW_GROUP_SIZE 50000)")
    return home


@pytest.fixture(scope="module")
def mesh(pytestconfig, home):
    mesh = Mesh(pytestconfig.getoption("binary"), home, MEMORY)
    try:
        mesh.start()
        with mesh.declare(Source("lake", "files", {"path": str(home / "lake")}, None, replicas=4)):
            yield mesh
    finally:
        mesh.kill()


def run(mesh, sql, output):
    options = f"-c greylag.stage_output={output} -c greylag.cache=false"
    with psycopg.connect(mesh.locate_postgres(), autocommit=True, options=options) as connection:
        return connection.execute(sql).fetchall()


def analyze(mesh, home, sql, output):
    """Checks the rows of a statement, and returns the texts of its `EXPLAIN ANALYZE` by their kinds."""
    files = sql.replace("FROM facts", f"FROM '{home}/lake/facts.parquet'")
    files = re.sub("(FROM|JOIN) things", rf"\1 '{home}/lake/things.parquet'", files)
    assert run(mesh, sql, output) == duckdb.sql(files).fetchall()
    lines = {}
    for kind, text, *_ in run(mesh, f"EXPLAIN ANALYZE {sql}", output):
        lines.setdefault(re.sub(r" \d+", "", kind), []).append(text)
    assert "stage" in lines
    return lines


def has_stages(mesh, sql):
    return any(row[0].startswith("stage") for row in run(mesh, f"EXPLAIN {sql}", "auto"))


def count_read_rows(lines):
    return int(re.match(r"rows=(\d+)", lines["source"][0])[1])


@pytest.mark.parametrize("output", ["streamed", "kept"])
@pytest.mark.parametrize("condition, things", [("kind = 3", 250), ("kind < 100", 25_000), ("name = 'none'", 0)])
def test_keys_reach_the_source_through_a_shuffle(mesh, home, output, condition, things):
    lines = analyze(mesh, home, SEMI.format(condition), output)
    assert things <= count_read_rows(lines) <= things * (1 + FACTS // KEYS)
    assert sum("mode=Partitioned" in stage for stage in lines["stage"]) == 1


@pytest.mark.parametrize("output", ["streamed", pytest.param("kept", marks=pytest.mark.long)])
@pytest.mark.parametrize("key", ["spaced", "noise"])
def test_many_keys_that_are_far_apart_reach_the_source(mesh, home, output, key):
    matches = f"SELECT 1 FROM facts b WHERE b.{key} = a.{key} AND b.id >= a.id"
    lines = analyze(
        mesh, home, f"SELECT count(*), max(id) FROM facts a WHERE id < 120000 AND EXISTS ({matches})", output
    )
    assert count_read_rows(lines) == 2 * 120_000


@pytest.mark.parametrize("output", ["streamed", pytest.param("kept", marks=pytest.mark.long)])
def test_groups_that_a_having_keeps_send_their_keys(mesh, home, output):
    sums = "sum(noise) AS a, sum(noise2) AS b, sum(noise3) AS c"
    groups = f"SELECT id, {sums} FROM facts GROUP BY id HAVING sum(share) > 0.985"
    columns = "count(*), max(a + b + c + f.noise + f.noise2 + f.noise3 + f.noise4)"
    lines = analyze(mesh, home, f"SELECT {columns} FROM facts f JOIN ({groups}) g ON f.id = g.id", output)
    assert sum("mode=Partitioned" in stage for stage in lines["stage"]) == 1
    assert count_read_rows(lines) == FACTS + FACTS // 100


def test_keys_that_do_not_fit_into_a_sub_query_are_left_out(mesh, home):
    # The keys of each column take more than 1 MiB.
    equal = " AND ".join(f"b.{name} = a.{name}" for name in ["noise", *MORE_NOISE])
    matches = f"SELECT 1 FROM facts b WHERE {equal} AND b.id >= a.id"
    sql = f"SELECT count(*), max(id) FROM facts a WHERE id < 190000 AND EXISTS ({matches})"
    stages = " ".join(" ".join(analyze(mesh, home, sql, "streamed")["stage"]).split())
    assert len(set(re.findall(r"(\w+) is one of \d+ keys", stages))) == 2, stages


@pytest.mark.parametrize("output", ["streamed", "kept"])
def test_all_joins_of_a_stage_get_the_keys_of_its_first_side(mesh, home, output):
    others = "SELECT 1 FROM facts f WHERE f.key = t.key AND f.id + f.noise < t.kind"
    lines = analyze(mesh, home, SEMI.format(f"kind = 3 AND NOT EXISTS ({others})"), output)
    assert count_read_rows(lines) <= 250 * (1 + 2 * FACTS // KEYS)


@pytest.mark.parametrize("output", ["streamed", pytest.param("kept", marks=pytest.mark.long)])
def test_workers_join_a_table_that_is_computed_once(mesh, home, output):
    lines = analyze(mesh, home, SHARED, output)
    assert count_read_rows(lines) == FACTS
    assert any("CommonScanExec" in stage and not stage.startswith("tasks=1,") for stage in lines["stage"])


def test_a_search_by_bounds_of_an_unknown_range_is_shared_and_a_look_up_is_not(mesh, home):
    search = "SELECT sum(noise), max(id) FROM facts WHERE share BETWEEN 0.25 AND 0.75"
    assert count_read_rows(analyze(mesh, home, search, "auto")) > FACTS // 2
    assert not has_stages(mesh, "SELECT sum(noise), max(share) FROM facts WHERE id BETWEEN 25 AND 75")


def test_one_narrow_column_of_a_large_table_is_not_worth_stages(mesh):
    assert not has_stages(mesh, "SELECT sum(noise) FROM facts")
    assert has_stages(mesh, "SELECT sum(noise), sum(id), sum(share) FROM facts")


@pytest.mark.parametrize("output", ["streamed", "kept"])
@pytest.mark.parametrize("listed", ["key", "nullif(key, 1003)"])
@pytest.mark.parametrize("kind", [3, -3])
def test_several_tasks_share_the_rows_that_not_in_tests(mesh, home, output, listed, kind):
    condition = f"nullif(key, 5) NOT IN (SELECT {listed} FROM things WHERE kind = {kind})"
    lines = analyze(mesh, home, f"SELECT count(*), max(noise), max(share) FROM facts WHERE {condition}", output)
    (joining,) = [stage for stage in lines["stage"] if "HashJoinExec" in stage]
    assert not joining.startswith("tasks=1,"), joining


def test_a_list_that_may_vary_is_computed_once(mesh, home):
    condition = "key NOT IN (SELECT key FROM things WHERE kind = 3 AND random() < 2)"
    lines = analyze(mesh, home, f"SELECT count(*), max(noise), max(share) FROM facts WHERE {condition}", "streamed")
    assert sum('"things"' in sql for sql in lines["subquery"]) == 1


@pytest.mark.parametrize("listed", ["counted", "coin"])
def test_a_list_from_a_database_is_read_once(mesh, database, listed):
    database.execute("INSERT INTO lakes.counted VALUES (1)")
    sql = f"SELECT count(*), max(noise), max(share) FROM facts WHERE id NOT IN (SELECT n FROM db.lakes.{listed})"
    assert run(mesh, sql, "streamed")[0][0] in {"counted": [FACTS - 1], "coin": [0, FACTS - 1]}[listed]
    lines = run(mesh, f"EXPLAIN {sql}", "streamed")
    assert any(kind.startswith("stage") for kind, *_ in lines)
    assert sum(kind.startswith("subquery") and f'"{listed}"' in text for kind, text, *_ in lines) == 1


@pytest.mark.parametrize(
    "condition",
    [
        "n <> ALL (SELECT n FROM db.lakes.coin)",
        "n NOT IN (SELECT n FROM db.lakes.coin) OR n > 9",
        "(n, 0) NOT IN (SELECT n, 0 FROM db.lakes.coin)",
    ],
)
def test_a_list_from_a_view_has_the_same_matches_and_nulls(mesh, database, condition):
    sql = f"SELECT count(*) FROM generate_series(1, 3) AS numbers(n) WHERE {condition}"
    # Either the list is NULL and no row is kept, or it is 1 and the others are kept.
    assert {mesh.rows(sql)[0][0] for _ in range(20)} <= {0, 2}
    lines = mesh.rows(f"EXPLAIN {sql}")
    assert sum(kind.startswith("subquery") and '"coin"' in text for kind, text, *_ in lines) == 1


def test_wide_rows_that_are_filtered_send_their_keys_to_a_narrow_table(mesh, home):
    few = "SELECT id, noise, noise + 1 AS a, noise + 2 AS b, noise + 3 AS c, skewed, share FROM facts WHERE id < 200000"
    columns = "count(*), max(a + b + c + noise + skewed + kind), sum(share), max(name)"
    sql = f"SELECT {columns} FROM ({few}) f JOIN things t ON f.skewed = t.key"
    (joining,) = [stage for stage in analyze(mesh, home, sql, "streamed")["stage"] if "HashJoinExec" in stage]
    assert "mode=Partitioned" in joining and re.search(r"on=\[\(skewed@", joining), joining


@pytest.mark.parametrize("kind", ["JOIN", "FULL JOIN"])
def test_a_hash_join_spills_on_the_workers_without_another_plan(mesh, home, kind):
    side = "(SELECT id * {} AS id, noise, noise + 1 AS a, noise + 2 AS b, noise + 3 AS c FROM facts)"
    columns = "count(*), max(l.a + l.b + l.c - r.noise), min(r.a + r.b + r.c - l.noise)"
    sql = f"SELECT {columns} FROM {side.format(2)} l {kind} {side.format(3)} r ON l.id = r.id"
    mesh.apply("pool.yaml", "{kind: Pool, name: small, query_memory_bytes_max: 25165824, rules: [{}]}")
    try:
        lines = analyze(mesh, home, sql, "streamed")
    finally:
        mesh.run("drop", "pool", "small")
    assert any(re.search(r"HashJoinExec[^└├]*spill", stage) for stage in lines["stage"]), lines["stage"]


def test_a_frequent_key_is_spread_over_several_tasks(mesh, home):
    sql = "SELECT kind, sum(noise), max(share), max(name) FROM facts f JOIN things t ON f.skewed = t.key GROUP BY 1 ORDER BY 1"
    assert "frequent keys were spread" in analyze(mesh, home, sql, "kept")["adapted stage"][0]


def test_a_side_that_turns_out_small_is_broadcast(mesh, home):
    # No statistics tell that this condition leaves one row in a thousand.
    few = "SELECT id, noise, skewed, key FROM facts WHERE noise % 1000 = 0"
    columns = "count(*), max(l.noise + l.skewed + l.key + s.noise + s.skewed + s.key)"
    sql = f"SELECT {columns} FROM facts l JOIN ({few}) s ON l.id + l.key = s.id"
    lines = analyze(mesh, home, sql, "kept")
    assert "turned out small" in lines.get("adapted stage", [""])[0], "\n".join(lines["stage"])
