"""Tables and composite types of PostgreSQL as the types of rows. PostgreSQL is the judge."""

import os

import psycopg
import pytest

from mesh import Source

DEFINITIONS = """
DROP SCHEMA IF EXISTS typed CASCADE;
CREATE SCHEMA typed;
CREATE TYPE typed.mood AS ENUM ('sad', 'fine', 'happy');
CREATE TYPE typed.pair AS (n int, label varchar(3));
CREATE TYPE typed.private AS (secret int);
CREATE TABLE typed.event (
    id bigint, price numeric(6, 2), weight float8, done boolean, day date, at timestamptz(0), took interval, key uuid,
    raw json, doc jsonb, tags text[], counts int[], mood typed.mood, bytes bytea, inner_pair typed.pair
);
CREATE TABLE typed.inbox AS SELECT * FROM (VALUES
    (1, '{"id": 7, "price": 1.005, "weight": "NaN", "done": true, "day": "2024-02-29", "at": "2024-03-01 10:00:00.6+02",
          "took": "P1DT2H", "key": "A0EEBC999C0B4EF8BB6D6BB9BD380A11", "raw": {"b":1,  "a":2}, "doc": {"b":1,  "a":2},
          "tags": ["x y", null], "counts": [1, "2"], "mood": "happy", "bytes": "\\\\x01ff", "other": 1}'::json),
    (2, '{"id": null, "done": "no", "raw": "text", "doc": null, "tags": [], "mood": "sad", "n": 5}'),
    (3, '{"label": null, "mood": "fine"}'),
    (4, NULL)
) v (number, body);
CREATE TYPE typed.odd AS (years interval year, codes varchar(2)[], bits bit(3));
INSERT INTO typed.event (id, doc, inner_pair) VALUES
    (1, '{"a": 1}', (1, ',,')), (2, '"b"', (NULL, NULL)), (3, NULL, (NULL, '')), (4, '[]', NULL), (5, '5', (5, '"'));
"""
STATEMENTS = [
    "SELECT e.* FROM typed.inbox, json_populate_record(NULL::typed.event, body) e ORDER BY number",
    "SELECT (jsonb_populate_record(NULL::typed.event, body::jsonb)).* FROM typed.inbox ORDER BY number",
    "SELECT number FROM typed.inbox, json_populate_record(NULL::typed.event, body) ORDER BY mood",
    "SELECT (json_populate_record(NULL::typed.event, body)).price FROM typed.inbox ORDER BY number",
    "SELECT p.* FROM typed.inbox, json_populate_record((number, 'abc')::typed.pair, body) p ORDER BY number",
    """SELECT x, label FROM json_populate_recordset(NULL::typed.pair, '[{"n": 2}, {"label": "ab   "}]') p (x)""",
    "SELECT * FROM jsonb_populate_recordset(NULL::typed.pair, NULL)",
    "SELECT to_json(ROW(1.6, 'a')::typed.pair), ROW(1, NULL)::typed.pair > ROW(1, 'z')::typed.pair",
    "SELECT to_jsonb(json_populate_record(NULL::typed.event, body)) -> 'doc' FROM typed.inbox ORDER BY number",
    "SELECT (json_populate_record(NULL::typed.event, body)).id + 1 FROM typed.inbox ORDER BY number",
    "SELECT count(json_populate_record(NULL::typed.pair, body)) FROM typed.inbox",
    "SELECT json_populate_record(NULL::typed.pair, body) IS NULL FROM typed.inbox ORDER BY number",
    "SELECT to_jsonb(r), r IS NOT NULL FROM (SELECT id, (id, doc, doc::text) AS r FROM typed.event) e ORDER BY id",
    "SELECT count(inner_pair), count(*) FILTER (WHERE inner_pair::text IS NULL) FROM typed.event",
    "SELECT inner_pair IS NULL, inner_pair IS NOT NULL FROM typed.event ORDER BY id",
]
READER = 'principal in Role::"typed"'
POLICIES = f"""
@id("typed-reads") @tables("shapes.typed.pair") permit ({READER}, action, resource);
@id("typed-hides") forbid ({READER}, action, resource is Column in Tag::"typed-hidden");
"""


@pytest.fixture(scope="module", autouse=True)
def postgres(mesh, tmp_path_factory):
    if not (url := os.environ.get("GREYLAG_TEST_POSTGRES_URL")):
        pytest.skip("GREYLAG_TEST_POSTGRES_URL is not set; `tests/databases start` prints it")
    reference = tmp_path_factory.mktemp("typed") / "url"
    reference.write_text(url)
    with psycopg.connect(url, autocommit=True, options="-c timezone=UTC") as connection:
        connection.execute(DEFINITIONS)
        with mesh.declare(Source("shapes", "postgres", {"url": f"file:{reference}", "schemas": "typed"}, "disk")):
            yield connection
        connection.execute("DROP SCHEMA typed CASCADE")


@pytest.mark.parametrize("sql", STATEMENTS)
def test_rows_equal_those_of_postgres(mesh, postgres, sql):
    with psycopg.connect(mesh.locate_postgres(), autocommit=True) as connection:
        rows = connection.execute(sql).fetchall()
    assert repr(rows) == repr(postgres.execute(sql).fetchall())


@pytest.mark.parametrize(
    ("row_type", "document", "error"),
    [
        ("pair", "[1]", "JSON object"),
        ("pair", '{"n": 1.5}', "GL1008"),
        ("pair", '{"label": "long"}', "too long"),
        ("event", '{"mood": "odd"}', "mood"),
        ("event", '{"inner_pair": {"n": 1}}', "GL1005"),
        ("odd", '{"years": "5"}', "GL1005"),
        ("odd", '{"codes": ["abc"]}', "GL1005"),
        ("odd", '{"bits": "xyz"}', "GL1005"),
    ],
)
def test_a_value_that_does_not_fit_is_an_error(mesh, row_type, document, error):
    assert error in mesh.error(f"SELECT * FROM json_populate_record(NULL::typed.{row_type}, '{document}')")


def test_a_composite_type_is_no_table(mesh):
    assert mesh.column("SELECT name FROM system.tables WHERE source = 'shapes' ORDER BY name") == ["event", "inbox"]
    assert "GL1002" in mesh.error("SELECT * FROM typed.pair")
    assert "has no rows" in mesh.error("SELECT (1, 'a')::typed.pair FROM typed.pair")


def test_a_view_can_name_a_type(mesh):
    mesh.run("sql", "-c", "CREATE VIEW typed_view AS SELECT * FROM json_populate_record((4, 'a')::typed.pair, '{}')")
    assert mesh.rows("SELECT * FROM views.typed_view") == [(4, "a")]
    mesh.run("sql", "-c", "DROP VIEW typed_view")


@pytest.fixture(scope="module")
def reader(mesh):
    mesh.apply("typed.yaml", "kind: Tag\nname: typed-hidden\non: [{tables: 'shapes.*.*', columns: label}]\n")
    mesh.apply("typed.cedar", POLICIES)
    return mesh.issue_token("tia", "--role", "typed")


@pytest.mark.parametrize("query", ["SELECT * FROM %s", "SELECT * FROM LATERAL %s", "SELECT (%s).*"])
@pytest.mark.parametrize(("row_type", "shown"), [("pair", ["n"]), ("private", []), ("event", [])])
def test_a_view_shows_no_more_of_a_type_than_policies_do(mesh, reader, query, row_type, shown):
    call = f"json_populate_record(NULL::typed.{row_type}, '{{}}')"
    mesh.run("sql", "-c", f"CREATE VIEW filled AS {query % call}")
    try:
        listing = """SELECT name FROM system.columns WHERE "table" = 'filled'"""
        assert len(mesh.column(listing)) > len(shown)
        assert mesh.read(listing, reader)["name"].to_pylist() == shown
        if shown:
            assert mesh.read("SELECT * FROM views.filled", reader).column_names == shown
        else:
            assert row_type not in mesh.error("SELECT * FROM views.filled", reader)
    finally:
        mesh.run("sql", "-c", "DROP VIEW filled")


def test_a_view_hides_a_table_that_has_the_name_of_its_cte(mesh, reader):
    creation = "CREATE OR REPLACE VIEW inbox AS WITH inbox AS (SELECT number FROM inbox) SELECT * FROM inbox"
    listing = """SELECT name FROM system.columns WHERE schema = 'views' AND "table" = 'inbox'"""
    for _ in range(2):
        mesh.run("sql", "-c", creation)
        assert mesh.rows(listing) == [("number",)]
        assert mesh.rows(listing, reader) == []
        assert mesh.rows("SELECT max(number) FROM views.inbox") == [(4,)]
    mesh.run("sql", "-c", "DROP VIEW inbox")


def test_policies_hide_types_and_their_columns(mesh, reader):
    sql = """SELECT * FROM json_populate_record(NULL::typed.%s, '{"n": 1, "label": "a"}')"""
    assert mesh.read(sql % "pair", reader).to_pylist() == [{"n": 1}]
    for hidden in ("private", "event"):
        assert mesh.error(sql % hidden, reader) == mesh.error(sql % "absent", reader).replace("absent", hidden)
