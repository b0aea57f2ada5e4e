"""PostgreSQL through Apache's ADBC driver and through psqlODBC, at a restricted edge. PostgreSQL itself is the judge."""

import os

import psycopg
import pytest

from mesh import Source

pytestmark = pytest.mark.sampled(4)

TABLES = r"""
DROP SCHEMA IF EXISTS driven CASCADE; CREATE SCHEMA driven; SET search_path = driven; SET TIME ZONE 'UTC';
CREATE TYPE mood AS ENUM ('sad', 'ok', 'glad');
CREATE TABLE typed (id int PRIMARY KEY, price numeric(10,2), free numeric, code char(4), m mood, cost money, u uuid,
    address inet, day date, seen timestamptz, words text, flag boolean, ratio float8);
INSERT INTO typed VALUES
    (1, 9.5, 0.000000000001, 'a', 'glad', 12.34, 'ffffffff-0000-0000-0000-000000000000', '10.0.0.1', 'infinity',
        '9999-12-31 23:59:59.999999Z', 'it''s \ ? {fn now()}', true, 0.1),
    (2, 100, 1e30, 'ab', 'sad', -1, '00000000-0000-0000-0000-000000000001', '9.0.0.0/8', '0001-01-01',
        '2024-03-31 23:30+02', '雁 🪿', false, 'NaN'),
    (3, 20, -3, NULL, 'ok', NULL, NULL, NULL, '2024-02-29', NULL, '', NULL, NULL);
CREATE TABLE lists (id int, l int[]);
INSERT INTO lists VALUES (1, '{1,NULL}'), (2, '{}'), (3, NULL);
CREATE TABLE many AS SELECT n AS id, 'name ' || n AS name FROM generate_series(1, 20000) n;
ANALYZE many;
CREATE TABLE pay (region text, amount int) PARTITION BY LIST (region);
CREATE TABLE pay_north PARTITION OF pay FOR VALUES IN ('north');
CREATE TABLE pay_south PARTITION OF pay FOR VALUES IN ('south');
INSERT INTO pay VALUES ('north', 1), ('south', 2);
"""
POLICIES = """
@id("payers") @tables("driven.*.*") permit (principal in Role::"payer", action, resource);
@id("payers-in-the-north") @tables("driven.driven.pay")
forbid (principal in Role::"payer", action == Action::"select", resource is Row)
unless { resource has region && resource.region == "north" };
"""
STATEMENTS = [
    "SELECT max(price), sum(price), sum(id), count(code), min(day), sum(free) FROM typed",
    "SELECT id FROM typed WHERE price > '50'",
    "SELECT id FROM typed WHERE code = 'a'",
    "SELECT id FROM typed WHERE code = 'a   '",
    "SELECT id FROM typed WHERE m > 'sad' AND u = 'FFFFFFFF-0000-0000-0000-000000000000'",
    r"SELECT id FROM typed WHERE words IN ('it''s \ ? {fn now()}', '雁 🪿') ORDER BY 1",
    "SELECT id FROM typed WHERE NOT flag AND seen = '2024-03-31 21:30Z'",
    "SELECT cost::numeric, u::text, day::text, seen, words, flag, ratio::text FROM typed ORDER BY id",
    "SELECT l::text FROM lists ORDER BY id",
    "SELECT t.id, name FROM typed t JOIN many USING (id) WHERE price < 50 ORDER BY 1",
    *(f"SELECT id FROM typed ORDER BY {name} LIMIT 2" for name in ("price", "free", "m", "u", "address", "day")),
]


@pytest.fixture(scope="module")
def judge():
    if not (url := os.environ.get("GREYLAG_TEST_POSTGRES_URL")):
        pytest.skip("GREYLAG_TEST_POSTGRES_URL is not set; `tests/databases start` prints it")
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute(TABLES)
        yield connection
        connection.execute("DROP SCHEMA driven CASCADE")


@pytest.fixture(scope="module", params=["postgres", "odbc"], autouse=True)
def driven(request, mesh, judge, tmp_path_factory):
    url = tmp_path_factory.mktemp("driven") / "url"
    url.write_text(os.environ["GREYLAG_TEST_POSTGRES_" + ("ODBC" if request.param == "odbc" else "URL")])
    options = {"driver": request.param, "url": f"file:{url}", "schemas": "driven"}
    with mesh.declare(Source("driven", "adbc", options, "cloud")):
        yield


@pytest.mark.parametrize("sql", STATEMENTS)
def test_types_keep_their_meaning(mesh, judge, sql):
    assert mesh.rows(sql) == judge.execute(sql).fetchall()


@pytest.mark.parametrize(
    "rest",
    [
        "name FROM driven.many WHERE id = 7",
        "id FROM driven.many WHERE name IN ('name 7', 'other')",
        "name FROM driven.many JOIN (VALUES (7)) keys(id) USING (id)",
        "name FROM driven.many ORDER BY id DESC LIMIT 1",
        "sum(id), max(id) FROM driven.many",
    ],
)
def test_only_the_wanted_row_leaves_the_source(mesh, rest):
    assert len(mesh.rows(f"SELECT {rest}")) == 1
    assert mesh.count_sent_rows("driven") == 1


def test_an_array_keeps_its_shape_or_is_refused(mesh, judge):
    try:
        for odd in ("{{1,2},{3,4}}", "[0:1]={7,8}"):
            judge.execute("UPDATE lists SET l = %s WHERE id = 3", [odd])
            assert mesh.rows_or_error("SELECT l FROM driven.lists WHERE id = 3", ["GL3011"]) in (None, [(odd,)])
            assert len(mesh.rows("SELECT l FROM driven.lists WHERE id < 3")) == 2
    finally:
        judge.execute("UPDATE lists SET l = NULL WHERE id = 3")


def test_a_partition_shows_no_more_than_its_table(mesh):
    mesh.apply("payers.cedar", POLICIES)
    token = mesh.run("token", "bearer", "pia", "--role", "payer").strip()
    assert mesh.rows("SELECT amount FROM driven.pay_north", token) == [(1,)]
    assert mesh.rows("SELECT amount FROM driven.pay_south", token) == []


@pytest.mark.parametrize("driven", ["postgres", pytest.param("odbc", marks=pytest.mark.long)], indirect=True)
@pytest.mark.long
def test_the_check_of_the_source_finds_no_difference(mesh):
    report = mesh.run("source", "check", "driven", "--max-rows", "100")
    assert "more rows than --max-rows" in report
    assert report.endswith(" same, 0 different, 0 failed, 1 skipped\n")
