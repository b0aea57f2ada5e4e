"""Statements that use materialized views unasked. The same statement at its sources judges each result."""

import random
from collections import Counter

import psycopg
import pyarrow
import pytest
from deltalake import write_deltalake

from manual import list_examples
from mesh import Source
from processes import wait_for
from stored_views import create, declare_marts, declare_shop, renew_database

TABLES = """
CREATE TYPE lakes.size AS ENUM ('small', 'large', 'huge');
CREATE TABLE lakes.sales (id int PRIMARY KEY, shop int, region text, size lakes.size, day date, at timestamptz,
    amount numeric(9, 2), pieces int, paid boolean);
CREATE TABLE lakes.shops (id int PRIMARY KEY, city text, staff bigint);
SELECT setseed(0.5);
INSERT INTO lakes.sales SELECT n, nullif(n % 6, 5), (ARRAY['north', 'south', 'east'])[n % 4 + 1],
    (enum_range(NULL::lakes.size))[(random() * 3)::int + 1], date '2020-01-25' + n % 11,
    timestamptz '2020-01-31 12:00+00' + n * interval '7 hours', nullif((random() * 40)::int, 3) / 4.0,
    nullif((random() * 5)::int, 5), random() < 0.8 FROM generate_series(1, 150) n;
INSERT INTO lakes.shops VALUES (0, 'Oslo', 3), (1, 'Oslo', NULL), (2, 'Bern', 8), (3, NULL, 1), (9, 'Riga', 2);
"""
SOURCES = [
    "db.sales s",
    "db.sales s JOIN db.shops h ON h.id = s.shop",
    "db.sales s LEFT JOIN db.shops h ON h.id = s.shop",
]
KEYS = ["s.region", "s.size", "s.day", "s.shop", "s.paid", "s.pieces", "date_trunc('day', s.at)"]
COARSER = {"s.day": "extract(month FROM s.day)", "date_trunc('day', s.at)": "date_trunc('month', s.at)"}
CALLS = ["count(*)", "count(s.amount)", "sum(s.amount)", "sum(s.pieces)", "count(s.pieces)", "min(s.day)"]
CALLS += ["max(s.size)", "max(s.at)", "bool_and(s.paid)", "sum(s.amount) FILTER (WHERE s.paid)"]
DERIVED = ["avg(s.amount)", "avg(s.pieces)", "count(DISTINCT s.region)", "min(s.region)", "sum(s.pieces) + 1"]
TESTS = {
    "s.region": ["s.region = 'north'", "s.region <> 'east'", "s.region IS NULL", "s.region LIKE '%th'"],
    "s.size": ["s.size > 'small'", "s.size = 'huge'"],
    "s.day": ["s.day >= '2020-01-28'", "s.day > '2020-01-30'", "s.day = '2020-02-01'", "s.day > '2030-01-01'"],
    "s.shop": ["s.shop IN (1, 2)", "s.shop IS NOT NULL", "s.shop < 3"],
    "s.paid": ["s.paid", "NOT s.paid"],
    "s.pieces": ["s.pieces > 0", "s.pieces >= 2"],
    "h.city": ["h.city = 'Oslo'", "h.city IS NULL"],
}
ROW_FILTERS = [
    'resource has region && resource.region == "north"',
    "resource has shop && resource.shop < 3",
    'resource has paid && resource.paid || resource has region && resource.region == "east"',
]
MASKS = [("region", "partial:1*0"), ("amount", "null"), ("day", "date:month"), ("region", "hash"), ("pieces", "null")]
READING = '@id("analysts") @tables("db.*.*, shop.*.*") permit (principal in Role::"analyst", action, resource);'
READERS = ["filtered", "masked", "both"]


@pytest.fixture
def marts(mesh, tmp_path):
    with declare_marts(mesh, tmp_path) as folder:
        yield folder


@pytest.fixture
def shop(mesh, tmp_path, marts):
    with declare_shop(mesh, tmp_path) as run:
        yield run


@pytest.fixture(scope="module")
def sales(mesh, database):
    database.execute(TABLES)
    renew_database(mesh, "shops")


def connect(mesh, user="admin", token=None):
    login = {"user": user, "password": token} if token else {}
    return psycopg.connect(mesh.locate_postgres(), autocommit=True, **login)


def explain(session, sql):
    lines = session.execute(f"EXPLAIN {sql}").fetchall()
    return " ".join(" ".join(str(value) for line in lines for value in line).split())


def run_both(session, sql):
    """Returns the rows and the columns with rewriting, and without."""
    results = []
    for switch in ["on", "off"]:
        session.execute(f"SET greylag.rewrite = {switch}")
        cursor = session.execute(sql)
        results.append((Counter(cursor.fetchall()), [(column.name, column.type_code) for column in cursor.description]))
    session.execute("RESET greylag.rewrite")
    return results


def apply_policies(mesh, text):
    mesh.apply("rewriting.cedar", READING + text)


def drop_policies(mesh, names):
    for name in ["analysts", *names]:
        mesh.run("drop", "policy", name)


def test_the_statements_of_the_manual_and_each_reason(mesh, shop):
    declare, refresh, explained = list_examples("rewriting.md", "sql")[0].strip(";\n").split(";")
    query = explained.replace("EXPLAIN", "")
    with connect(mesh) as session:
        session.execute(declare)
        session.execute(refresh)
        assert "`views.sales` is used; its rows are" in explain(session, query)
        shop("UPDATE orders SET total = total + 1")
        (stored, _), (present, _) = run_both(session, query)
        assert (sorted(stored), sorted(present)) == (
            [("north", 30, 30), ("south", 20, 20)],
            [("north", 31, 31), ("south", 21, 21)],
        )
        assert sorted(mesh.rows(query)) == sorted(stored)
        assert mesh.column("SELECT source FROM system.subqueries ORDER BY started DESC LIMIT 1") == ["marts"]
        assert mesh.run("sql", "--format", "csv", "-c", "SELECT sum(total) FROM shop.orders").split()[-1] == "60"
        sql = "SELECT sum(total) FROM shop.orders WHERE region = %s"
        assert [session.execute(sql, [region]).fetchone() for region in ["north", "south", "west"] * 2] == [
            (40,),
            (20,),
            (None,),
        ] * 2

        assert "lacks a column" in explain(session, "SELECT max(total) FROM shop.orders")
        assert "in another way" in explain(session, "SELECT id FROM shop.orders")
        with session.transaction():
            session.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
            assert "snapshot of its own" in explain(session, query)
        session.execute("SET greylag.rewrite = off")
        assert "`greylag.rewrite` to `off`" in explain(session, query)
        session.execute("RESET greylag.rewrite")

        # A refresh reads its tables, whatever is usable.
        session.execute(refresh)
        assert sorted(mesh.rows(query)) == sorted(present)
        for rest, reason in [
            ("1 hour AS SELECT * FROM shop.orders WHERE id > 1", "leave out rows"),
            ("1 hour AS SELECT * FROM shop.orders WHERE day < current_date", "reads the clock"),
            ("1 second AS SELECT * FROM shop.orders", "older than 1 second"),
        ]:
            create(mesh, "sales", f"USABLE WITHIN {rest}")
            wait_for(reason, lambda reason=reason: reason in explain(session, query))


def test_rows_of_a_former_definition_or_another_zone_are_not_used(mesh, sales, marts):
    query = "SELECT at::date, count(*) FROM db.sales GROUP BY 1"
    create(mesh, "days", f"USABLE WITHIN 1 hour AS {query}")
    create(mesh, "times", "USABLE WITHIN 1 hour AS SELECT id, at FROM db.sales")
    mesh.rows("CREATE VIEW cities AS SELECT city FROM db.shops")
    create(mesh, "towns", "USABLE WITHIN 1 hour AS SELECT * FROM views.cities")
    with connect(mesh) as session:
        assert "`views.days` is used" in explain(session, query)
        session.execute("SET TIME ZONE 'Asia/Tokyo'")
        assert "another zone" in explain(session, query) and "`views.times` is used" in explain(session, query)
        rewritten, plain = run_both(session, query)
        assert rewritten == plain

        assert "`views.towns` is used" in explain(session, "SELECT city FROM db.shops")
        mesh.rows("CREATE OR REPLACE VIEW cities AS SELECT upper(city) AS city FROM db.shops")
        rewritten, plain = run_both(session, "SELECT upper(city) FROM db.shops")
        assert rewritten == plain
    mesh.rows("DROP VIEW cities CASCADE")


def test_a_past_version_is_read_from_its_own_table(mesh, marts, tmp_path):
    for n in [1, 2]:
        write_deltalake(tmp_path / "lake/numbers", pyarrow.table({"n": [n]}), mode="append")
    with mesh.declare(Source("lake", "delta", {"path": str(tmp_path / "lake")}, "disk")):
        create(mesh, "copy", "USABLE WITHIN 1 hour AS SELECT * FROM lake.numbers")
        write_deltalake(tmp_path / "lake/numbers", pyarrow.table({"n": [4]}), mode="append")
        sql = "SELECT (SELECT sum(n) FROM lake.numbers), sum(n) FROM lake.numbers FOR VERSION AS OF 0"
        assert mesh.rows(sql) == [(3, 1)]
        mesh.rows("REFRESH MATERIALIZED VIEW copy")
        assert mesh.rows(sql) == [(7, 1)]
        assert mesh.rows("SELECT sum(copy.n) FROM views.copy FOR VERSION AS OF 1") == [(3,)]


def test_equal_plans_of_every_kind_are_found(mesh, sales, marts):
    with connect(mesh) as session:
        for query in [
            "SELECT region, sum(amount) AS total FROM db.sales GROUP BY 1 HAVING count(*) > 37",
            "SELECT id, amount FROM db.sales WHERE amount > 0 ORDER BY amount DESC, id LIMIT 5",
            "SELECT id, rank() OVER (PARTITION BY region ORDER BY amount) AS place FROM db.sales",
            "SELECT region AS name FROM db.sales UNION SELECT city FROM db.shops",
            "SELECT s.id, h.city FROM db.sales s FULL JOIN db.shops h ON h.id = s.shop",
            "SELECT city FROM db.shops h WHERE NOT EXISTS (SELECT FROM db.sales s WHERE s.shop = h.id)",
            "SELECT region, paid, count(*) AS n, avg(amount) AS mean FROM db.sales GROUP BY ROLLUP (1, 2)",
            "SELECT count(*) AS n, round(stddev(pieces)::numeric, 4) AS spread FROM db.sales",
        ]:
            create(mesh, "equal", f"USABLE WITHIN 1 hour AS {query}")
            assert "`views.equal` is used" in explain(session, query), query
            rewritten, plain = run_both(session, query)
            assert rewritten == plain, query
            if "ORDER BY amount DESC" in query:
                assert list(rewritten[0]) == list(plain[0])


def test_a_condition_that_can_fail_sees_no_hidden_row(mesh, shop):
    create(mesh, "copy", "USABLE WITHIN 1 hour AS SELECT * FROM shop.orders")
    row_filter = 'unless { resource has region && resource.region == "north" };'
    head = '@id("north") @tables("shop.main.orders") forbid (principal == User::"filtered", action, resource is Row)'
    apply_policies(mesh, f"{head} {row_filter}")
    try:
        token = mesh.issue_token("filtered", "--role", "analyst")
        sql = "SELECT id FROM shop.orders WHERE 100 / (total - 20) <> 0 ORDER BY 1"
        with connect(mesh, "filtered", token) as session:
            assert "`views.copy` is used" in explain(session, sql)
            assert session.execute(sql).fetchall() == [(1,), (3,)]
        assert mesh.rows_or_error("SELECT * FROM marts.copy", ["GL1002", "GL2003"], token) is None
    finally:
        drop_policies(mesh, ["north"])


def choose_view(dice):
    source = dice.choice(SOURCES)
    keys = dice.sample(KEYS + ["h.city"] * ("shops" in source), dice.randint(3, 6))
    tests = [dice.choice(TESTS[key]) for key in dice.sample(list(TESTS)[:-1], dice.choice([0, 0, 1]))]
    calls = dice.sample(CALLS, 8) if dice.random() < 0.7 else []
    return source, keys if calls else [*keys, "s.amount", "s.at"], calls, tests


def write_query(source, keys, calls, tests):
    outputs = ", ".join(f"{value} AS c{position}" for position, value in enumerate(keys + calls))
    where = f" WHERE {' AND '.join(tests)}" if tests else ""
    groups = f" GROUP BY {', '.join(keys)}" if keys and calls else ""
    return f"SELECT {outputs} FROM {source}{where}{groups}"


def choose_statement(dice, view):
    """Returns a statement near a view, which that view can often answer and sometimes cannot."""
    source, keys, calls, tests = view
    if dice.random() < 0.1 and "shops" in source:
        source = dice.choice(SOURCES[1:])
    elif dice.random() < 0.3:
        source = source.replace(SOURCES[1], "db.shops h JOIN db.sales s ON s.shop = h.id")
    known = keys + dice.sample(KEYS, dice.random() < 0.15)
    own_keys = [COARSER.get(key, key) if dice.random() < 0.4 else key for key in dice.sample(known, dice.randint(0, 3))]
    own_calls = dice.sample(calls or CALLS, 2) + dice.sample(DERIVED, dice.random() < 0.4)
    own_tests = [test for test in tests if dice.random() < 0.8]
    own_tests += [dice.choice(TESTS[key]) for key in dice.sample(known, dice.randint(0, 2)) if key in TESTS]
    if not calls and own_keys and dice.random() < 0.3:
        own_calls = []
    return write_query(source, list(dict.fromkeys(own_keys)), own_calls, own_tests)


def write_policies(dice):
    column, mask = dice.choice(MASKS)
    head = (
        '@tables("db.lakes.sales") forbid (principal, action == Action::"select", resource is {}) when {{ {} }}'.format
    )
    is_reader = '(principal == User::"{}" || principal == User::"both")'.format
    row_filter = f"{head('Row', is_reader('filtered'))} unless {{ {dice.choice(ROW_FILTERS)} }}"
    masking = head("Column", f'{is_reader("masked")} && resource.name == "{column}"')
    return f'@id("some-rows") {row_filter};\n@id("some-values") @mask("{mask}") {masking};'


@pytest.mark.parametrize("seed", [1, 2, 3, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(4, 40))])
def test_random_statements_equal_those_at_their_sources_under_random_policies(mesh, sales, marts, seed):
    dice = random.Random(seed)
    views = [choose_view(dice) for _ in range(3)]
    for number, view in enumerate(views):
        create(mesh, f"v{number}", f"USABLE WITHIN 1 hour AS {write_query(*view)}")
    apply_policies(mesh, write_policies(dice))
    used = Counter()
    try:
        for reader in ["admin", *READERS]:
            token = None if reader == "admin" else mesh.issue_token(reader, "--role", "analyst")
            with connect(mesh, reader, token) as session:
                for _ in range(12):
                    sql = choose_statement(dice, dice.choice(views))
                    if "` is used" in explain(session, sql):
                        used[reader] += 1
                        rewritten, plain = run_both(session, sql)
                        assert rewritten == plain, (reader, sql, [write_query(*view) for view in views])
    finally:
        drop_policies(mesh, ["some-rows", "some-values"])
    assert used["admin"] > 0 and used.total() > used["admin"]
