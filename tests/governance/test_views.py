"""Shared views, and policies that name views and stored tables."""

import re
from pathlib import Path

import pytest

from mesh import GATEWAYS, Refusal, filter_by_region, mask, permit, policy, source, tag, view
from processes import wait_for

MANUAL = Path(__file__).parents[2] / "docs/shared-views.md"
ANALYSTS = 'principal in Role::"analyst"'
HEAD = "id,region,salary,code\n"
VISIBLE = "1,north,10,7\n2,north,30,8\n"
STORED = {"source": "marts"}
ACCESS = "FROM system.access WHERE roles = 'analyst' AND schema = 'views' AND \"table\""


def share(mesh, name, sql, *more, token=None, **fields):
    granted = permit(f"read-{name}", f"greylag.views.{name}", ANALYSTS)
    mesh.apply(view(name, sql, shared=True, **fields), granted, *more, token=token)


@pytest.fixture(scope="module", autouse=True)
def payroll(mesh, tmp_path_factory):
    """Only administrators may read its tables."""
    folder = tmp_path_factory.mktemp("payroll")
    (folder / "salaries.csv").write_text(f"{HEAD}{VISIBLE}3,south,20,secret\n")
    mesh.apply(source("payroll", "files", path=folder, types="salaries.code=text"))
    mesh.run("sql", "-c", "SELECT * FROM payroll.salaries")
    mesh.await_rows("SELECT count(*) FROM payroll.salaries", [(3,)])
    [example] = re.findall(r"```yaml\n(.*?)```", MANUAL.read_text(), re.DOTALL)
    mesh.run("apply", "-f", "-", stdin=example)
    return folder


@pytest.mark.parametrize("gateway", GATEWAYS)
def test_a_total_is_shared_without_its_rows(mesh, analyst, gateway):
    assert mesh.rows("SELECT region FROM pay_by_region WHERE total = 40", analyst, gateway) == [("north",)]
    for sql in ("SELECT * FROM payroll.salaries", "SELECT * FROM pay_by_region, payroll.main.salaries"):
        assert "GL1002" in mesh.answer(sql, analyst, gateway)


def test_only_its_readers_know_of_a_shared_view(mesh, analyst):
    stranger = mesh.issue_token("stranger")
    for prefix in ("", "views.", "greylag.views."):
        hidden = mesh.answer(f"SELECT * FROM {prefix}pay_by_region", stranger)
        assert hidden.replace("pay", "fee") == mesh.answer(f"SELECT * FROM {prefix}fee_by_region", stranger)
    listing = "SELECT shared_by, sql FROM system.views WHERE name = 'pay_by_region'"
    assert [mesh.rows(listing, token) for token in (analyst, stranger)] == [[("admin", None)], []]
    assert "permitted" in mesh.run("policy", "why", "--as", "x", "--role", "analyst", "SELECT * FROM pay_by_region")
    mesh.await_rows("SELECT principal FROM system.audit WHERE action = 'share view' LIMIT 1", [("admin",)])


def test_views_nest_and_keep_their_order_and_measures(mesh, analyst):
    sql = "SELECT id, region FROM payroll.salaries ORDER BY salary DESC"
    share(mesh, "ranked", sql, filter_by_region("ranked", "greylag.views.ranked"), measures={"n": "count(*)"})
    mesh.rows("CREATE VIEW both_kinds AS SELECT r.id FROM ranked r JOIN shop.orders o USING (id)")
    mesh.rows("CREATE VIEW again WITH (security_invoker = false) AS SELECT max(id) AS id FROM both_kinds")
    mesh.apply(permit("again", "greylag.views.again", ANALYSTS))
    northern = mesh.issue_token("nora", "--role", "analyst", "--attr", "region=north")
    assert mesh.rows("SELECT id FROM ranked", analyst) == [(2,), (3,), (1,)]
    assert mesh.rows("SELECT * FROM ranked", northern) == [(2, "north"), (1, "north")]
    assert mesh.rows("SELECT measure(n) FROM ranked", northern) == [(2,)]
    assert mesh.rows("SELECT b.id, a.id FROM both_kinds b, again a", northern) == [(1, 3)]
    assert mesh.read_json("SELECT id FROM ranked", northern)["filtered_tables"] == ["greylag.views.ranked"]
    with pytest.raises(Refusal, match="outlast"):
        mesh.apply(view("copy", "SELECT * FROM both_kinds", materialized=STORED))
    with pytest.raises(Refusal, match="who reads them"):
        share(mesh, "spy", "SELECT sql FROM system.queries")


@pytest.mark.parametrize("fields", [{}, {"materialized": STORED}], ids=["plain", "stored"])
def test_a_view_has_the_rights_that_its_owner_has_now(mesh, analyst, fields):
    name = f"owned_{len(fields)}"
    owner = mesh.issue_token(name, "--role", "admin", "--attr", "region=south")
    share(mesh, name, "SELECT id FROM payroll.salaries", token=owner, **fields)
    if fields:
        mesh.rows(f"REFRESH MATERIALIZED VIEW {name}")
    count = f"SELECT count(*) FROM views.{name}"
    mesh.await_rows(count, [(3,)], analyst)
    mesh.apply(filter_by_region(name, "payroll.*.*", f'principal == User::"{name}"'))
    assert mesh.rows(count, analyst) == [(1,)]
    mesh.apply(policy(name, f'@tables("payroll.*.*") forbid (principal == User::"{name}", action, resource);'))
    assert "GL2014" in mesh.answer(count, analyst)
    with pytest.raises(Refusal, match="GL2003"):
        share(mesh, "unreadable", "SELECT id FROM payroll.salaries", token=owner)
    mesh.run("drop", "policy", name)
    assert mesh.rows(count, analyst) == [(3,)]
    [(token_id,)] = mesh.rows(f"SELECT id FROM system.tokens WHERE principal = '{name}'")
    assert name not in mesh.run("status")
    mesh.run("token", "bearer", "--revoke", token_id)
    assert "share it anew" in mesh.apply(view(name, "SELECT id FROM payroll.salaries", shared=True, **fields))
    assert "GL2014" in mesh.answer(count, analyst)
    assert f"the owner of the view `{name}`" in mesh.run("status")
    assert mesh.rows(f"SELECT DISTINCT permitted {ACCESS} = '{name}'") == [(False,)]
    assert "rights of `admin`" in mesh.apply(view(name, "SELECT id FROM payroll.salaries s", shared=True, **fields))
    mesh.await_rows(count, [(3,)], analyst)


def test_the_owners_restrictions_are_reported_and_outlast_an_export(mesh, analyst):
    owner = mesh.issue_token("limited", "--role", "admin", "--attr", "region=south")
    scope = 'principal == User::"limited"'
    mesh.apply(
        filter_by_region("limited-rows", "payroll.main.salaries", scope),
        mask("limited-codes", 'Column::"payroll.main.salaries.code"', principal=scope),
    )
    for token in (owner, mesh.token):
        share(mesh, "limited", "SELECT code FROM payroll.salaries", token=token)
    sql = "SELECT code FROM views.limited"
    assert mesh.rows(sql, analyst) == [("******",)]
    reply = mesh.read_json(sql, analyst)
    assert reply["filtered_tables"] + reply["masked_columns"] == ["greylag.views.limited", "greylag.views.limited.*"]
    assert "filtered_tables" not in mesh.read_json("SELECT * FROM pay_by_region", analyst)
    why = mesh.run("policy", "why", "--as", "x", "--role", "analyst", sql)
    assert re.search("for the owner of greylag.views.limited\n.*south", why)
    assert mesh.rows(f"SELECT DISTINCT permitted AND row_filter ~ 'south' AND masks ~ 'code' {ACCESS} = 'limited'") == [
        (True,)
    ]
    audited = "SELECT count(*) > 0 FROM system.audit WHERE tables ~ 'limited' AND masks ~ 'code' AND row_filters <> ''"
    mesh.await_rows(audited, [(True,)])
    share(mesh, "limited", "SELECT 'none' AS code", token=owner)
    with pytest.raises(Refusal, match="only `limited` can restore"):
        mesh.run("rollback", "view", "limited")
    mesh.run("rollback", "view", "limited", token=owner)
    assert mesh.rows(sql, analyst) == [("******",)]


@pytest.mark.parametrize(
    ("name", "sql", "ends"),
    [
        ("captured", "SELECT id FROM shop.orders WHERE region IN (SELECT region FROM payroll.salaries)", True),
        ("aliased", "SELECT 'north' AS region FROM payroll.salaries WHERE region = 'north'", True),
        ("joined", "SELECT id FROM shop.orders NATURAL JOIN payroll.salaries", True),
        ("placed", "SELECT y FROM payroll.salaries t (x, y)", True),
        ("starred", "WITH t (x, y) AS (SELECT * FROM payroll.salaries) SELECT y FROM t", True),
        ("united", "SELECT id FROM (SELECT * FROM payroll.salaries INTERSECT SELECT * FROM payroll.salaries) t", True),
        ("grouped", "SELECT 'x' AS region, count(*) FROM payroll.salaries GROUP BY region", True),
        ("whole", "SELECT region FROM payroll.salaries region", True),
        ("distinct", "SELECT count(*) FROM (SELECT DISTINCT * FROM payroll.salaries) t", True),
        ("layered", "SELECT id FROM shop.orders WHERE region IN (SELECT region FROM all_salaries)", True),
        ("covered", "SELECT id FROM shop.orders WHERE region IN (SELECT region FROM tagged_salaries)", True),
        ("bracketed", "SELECT y FROM (SELECT * FROM (payroll.salaries CROSS JOIN (SELECT 1) s) j) t (x, y)", True),
        ("twice", "WITH t AS (SELECT * FROM payroll.salaries) SELECT count(*) FROM t NATURAL JOIN t u", True),
        ("first", "SELECT x FROM payroll.salaries t (x) ORDER BY 1", False),
        ("apart", "SELECT count(*) FROM payroll.salaries, shop.orders a NATURAL JOIN shop.orders b", False),
        ("beside", "WITH t AS (SELECT * FROM payroll.salaries) SELECT sum(n) FROM t, (VALUES (1)) v (n)", False),
        ("left", "SELECT id AS region FROM (SELECT id FROM payroll.salaries) t GROUP BY region ORDER BY 1", False),
        ("spared", "SELECT region FROM shop.orders o WHERE id IN (SELECT id FROM payroll.salaries) ORDER BY 1", False),
        ("spelled", "SELECT x FROM (SELECT id FROM payroll.salaries) t (x) ORDER BY 1", False),
    ],
)
@pytest.mark.usefixtures("lower_views")
@pytest.mark.sampled(5)
def test_a_hidden_column_changes_the_meaning_of_no_view(mesh, analyst, name, sql, ends):
    owner = mesh.issue_token(name, "--role", "admin")
    share(mesh, f"v_{name}", sql, view(f"p_{name}", sql), token=owner)
    before = mesh.rows(f"SELECT * FROM v_{name}", analyst)
    column = 'Column::"payroll.main.salaries.region"'
    mesh.apply(policy("hide", f'forbid (principal == User::"{name}", action, resource == {column});'))
    after = mesh.answer(f"SELECT * FROM v_{name}", analyst)
    assert "GL2014" in after if ends else after == before
    for reader in (owner, mesh.issue_token(name, "--role", "clerk")):
        plain = mesh.answer(f"SELECT * FROM p_{name}", reader)
        if ends and name not in ("united", "distinct"):
            assert ("GL1003" if name == "aliased" else "GL2003") in plain
        else:
            assert sorted(plain) == sorted(before)


@pytest.fixture(scope="module")
def lower_views(mesh):
    """Clerks may select salaries, but not describe them."""
    clerks = 'permit (principal in Role::"clerk", action == Action::"select", resource in Source::"payroll");'
    views = [view(name, "SELECT * FROM payroll.salaries") for name in ("all_salaries", "tagged_salaries")]
    mesh.apply(*views, tag("tagged", "greylag.views.tagged_salaries", "id"), policy("clerks", clerks))


@pytest.mark.usefixtures("lower_views")
def test_the_readers_own_text_reveals_no_hidden_column(mesh):
    captured = "SELECT count(*) FROM shop.orders WHERE region IN (SELECT region FROM {})"
    hidden = 'forbid (principal in Role::"clerk", action, resource == Column::"payroll.main.salaries.region");'
    mesh.apply(policy("hide", hidden), view("p_why", captured.format("payroll.salaries")))
    clerk = mesh.issue_token("clerk", "--role", "clerk")
    for table in ("payroll.salaries", "all_salaries", "tagged_salaries"):
        assert mesh.rows(captured.format(table), clerk) == [(3,)]
    assert "denied: in a view" in mesh.run("policy", "why", "--as", "x", "--role", "clerk", "SELECT * FROM p_why")


def test_a_column_that_is_hidden_from_the_scheduler_changes_no_stored_rows(mesh):
    sql = "SELECT count(*) AS n FROM shop.orders WHERE region IN (SELECT region FROM payroll.salaries WHERE id = 1)"
    mesh.apply(view("kept_right", sql, materialized=STORED))
    mesh.rows("REFRESH MATERIALIZED VIEW kept_right")
    column = 'Column::"payroll.main.salaries.region"'
    mesh.apply(policy("hide", f'forbid (principal == Machine::"scheduler", action, resource == {column});'))
    try:
        assert "may not read" in mesh.answer("REFRESH MATERIALIZED VIEW kept_right")
        mesh.await_rows("SELECT n FROM marts.kept_right", [(1,)])
    finally:
        mesh.run("drop", "policy", "hide")


@pytest.mark.parametrize("how", ["full", "null"])
@pytest.mark.parametrize(
    ("sql", "masked", "is_refused"),
    [
        ("SELECT * FROM payroll.salaries", "region", True),
        ("SELECT * FROM payroll.salaries", "code", False),
        ("SELECT id, lower(code) AS region FROM payroll.salaries", "code", True),
        ("SELECT id, (SELECT max(region) FROM payroll.salaries) AS region FROM payroll.salaries", "region", True),
        ("SELECT max(id) AS id, region, max(code) AS code FROM payroll.salaries GROUP BY 2", "region", True),
        ("SELECT max(id) AS id, region, max(code) AS code FROM payroll.salaries GROUP BY 2", "code", False),
        ("SELECT id, lag(code) OVER (ORDER BY id) AS region FROM payroll.salaries", "code", True),
        ("SELECT 2 AS id, 'north' AS region UNION SELECT id, code FROM payroll.salaries", "code", True),
        (
            "SELECT DISTINCT a.id, b.region, a.code FROM payroll.salaries a JOIN payroll.salaries b USING (id)",
            "code",
            False,
        ),
        ("WITH t AS (SELECT * FROM payroll.salaries ORDER BY code LIMIT 3) SELECT id, region FROM t", "code", False),
        ("SELECT id, unnest(ARRAY[code]) AS region FROM payroll.salaries", "code", True),
    ],
)
@pytest.mark.sampled(5)
def test_a_mask_below_a_view_switches_no_forbid_on_it_off(mesh, analyst, how, sql, masked, is_refused):
    condition = 'when { resource has region && resource.region == "south" }'
    rows = policy(
        "no-south", f'@tables("greylag.views.judged") forbid ({ANALYSTS}, action, resource is Row) {condition};'
    )
    below = mask("below", f'Column::"payroll.main.salaries.{masked}"', how, 'principal in Role::"admin"')
    share(mesh, "judged", sql, rows, below)
    try:
        answer = mesh.answer("SELECT max(id) FROM judged", analyst)
        assert "masked or missing" in answer if is_refused else answer == [(2,)]
        assert mesh.rows(f"SELECT DISTINCT permitted {ACCESS} = 'judged'") == [(not is_refused,)]
    finally:
        for kind, name in [("policy", "below"), ("policy", "no-south"), ("view", "judged")]:
            mesh.run("drop", kind, name)


def test_a_view_of_a_new_table_is_shared_at_every_node(mesh, database, analyst):
    connection, url = database
    connection.execute("DROP SCHEMA IF EXISTS fresh CASCADE; CREATE SCHEMA fresh; CREATE TABLE fresh.old (id int)")
    mesh.apply(source("fresh", "postgres", url=url, schemas="fresh"))
    try:
        mesh.await_rows("SELECT * FROM fresh.old", [])
        connection.execute("CREATE TABLE fresh.new AS SELECT 1 AS id")
        share(mesh, "fresh", "SELECT id FROM fresh.fresh.new")
        assert mesh.rows("SELECT id FROM views.fresh", analyst) == [(1,)]
    finally:
        mesh.run("drop", "source", "fresh")
        connection.execute("DROP SCHEMA fresh CASCADE")


def test_a_view_cannot_take_its_column_from_a_mask(mesh, analyst):
    masked = mask("coded", 'Column::"greylag.views.coded.code"')
    share(mesh, "coded", "SELECT code FROM payroll.salaries", masked)
    renamed = "SELECT code AS sign FROM payroll.salaries"
    with pytest.raises(Refusal, match="take its target from policy `coded`"):
        share(mesh, "coded", renamed, masked)
    options = "WITH (security_barrier, security_invoker = off)"
    assert "take its target" in mesh.answer(f"CREATE OR REPLACE VIEW coded {options} AS {renamed}")
    mesh.run("drop", "view", "coded")
    assert "take its target" in mesh.answer(f"CREATE VIEW coded {options} AS {renamed}")
    share(mesh, "coded", renamed, mask("coded", 'Column::"greylag.views.coded.sign"'))
    assert mesh.rows("SELECT max(sign) FROM coded", analyst) == [("******",)]


def test_a_view_cannot_take_its_stored_table_from_a_mask(mesh, analyst):
    sql = "SELECT code FROM payroll.salaries"
    share(mesh, "shelved", sql, mask("shelved", 'Column::"marts.main.shelved.code"'), materialized=STORED)
    mesh.await_rows("SELECT count(*) FROM marts.shelved", [(3,)])
    renamed = "SELECT code AS sign FROM payroll.salaries"
    for changed, fields in [(sql, {}), (renamed, {"materialized": STORED})]:
        with pytest.raises(Refusal, match="take its target from policy `shelved`"):
            share(mesh, "shelved", changed, **fields)
    share(mesh, "shelved", sql, mask("shelved", 'Column::"greylag.views.shelved.code"'))
    assert mesh.rows("SELECT max(code) FROM shelved", analyst) == [("******",)]


def test_the_current_user_of_a_shared_view_is_its_reader(mesh):
    sql = "SELECT count(*) AS n FROM payroll.salaries WHERE region = current_user"
    share(mesh, "mine", sql)
    for name, count in [("north", 2), ("south", 1), ("east", 0)]:
        assert mesh.rows("SELECT n FROM mine", mesh.issue_token(name, "--role", "analyst")) == [(count,)]
    with pytest.raises(Refusal, match="depend on the reader"):
        mesh.apply(view("mine_stored", sql, materialized=STORED))


def test_the_subject_of_an_issuer_shares_as_a_declared_user(mesh, issuers, analyst):
    owner = issuers.sign(sub="olga", roles="dba")
    with pytest.raises(Refusal, match="kind: User"):
        share(mesh, "olgas", "SELECT count(*) FROM payroll.salaries", token=owner)
    declared = {"kind": "User", "name": "olga", "issuer": "https://first.example"}
    share(mesh, "olgas", "SELECT count(*) FROM payroll.salaries", declared | {"roles": ["admin"]}, token=owner)
    assert mesh.rows("SELECT * FROM olgas", analyst) == [(3,)]
    mesh.apply(declared)
    assert "GL2014" in mesh.answer("SELECT * FROM olgas", analyst)


def test_an_organisation_cannot_borrow_the_rights_of_an_owner(mesh, analyst):
    manages = 'permit (principal in Role::"lab/boss", action == Action::"manage", resource is Managed);'
    mesh.apply({"kind": "Organisation", "name": "lab"}, policy("lab-manages", manages))
    boss = mesh.issue_token("boss", "--org", "lab", "--role", "lab/boss")
    own = permit("lab/read", "greylag.views.lab_own", 'principal in Organisation::"lab"')
    mesh.apply(view("lab_inner", "SELECT 1 AS id"), view("lab_own", "SELECT 2 AS id", shared=True), own, token=boss)
    share(mesh, "outer_view", "SELECT id FROM lab_inner", permit("lab-own", "greylag.views.lab_own", ANALYSTS))
    assert mesh.rows("SELECT * FROM outer_view, views.lab_own", analyst) == [(1, 2)]
    mesh.apply(view("lab_inner", "SELECT id FROM shop.orders"), token=boss)
    assert "GL2014" in mesh.answer("SELECT * FROM outer_view", analyst)
    with pytest.raises(Refusal, match="not of your organisation"):
        mesh.apply(view("lab_own", "SELECT id FROM shop.orders", shared=True), token=boss)


def test_neither_errors_nor_new_columns_show_the_inputs(mesh, analyst, payroll):
    share(mesh, "codes", "SELECT sum((code || nothing)::int) FROM payroll.salaries, (VALUES ('')) v (nothing)")
    assert "cannot be cast to" in mesh.answer("SELECT * FROM codes")
    for gateway in GATEWAYS:
        error = mesh.answer("SELECT * FROM codes", analyst, gateway)
        assert "details are hidden" in error and "cannot be cast to" not in error
    (payroll / "growing.csv").write_text("id\n1\n")
    share(mesh, "everything", "SELECT * FROM payroll.growing")
    (payroll / "growing.csv").write_text("id,salary\n1,10\n")
    mesh.await_rows("SELECT * FROM payroll.growing", [(1, 10)])
    mesh.run("sql", "-c", "SELECT salary FROM payroll.growing")
    share(mesh, "everything", "SELECT * FROM payroll.growing")
    assert mesh.rows("SELECT * FROM everything", analyst) == [(1,)]


def test_no_condition_of_the_reader_reaches_the_source(mesh, analyst):
    share(mesh, "sealed", "SELECT id FROM payroll.salaries WHERE region = 'north'")
    plan = str(mesh.rows("EXPLAIN SELECT * FROM sealed WHERE id = 4711", analyst))
    assert "Guard" in plan
    assert mesh.rows("SELECT * FROM sealed WHERE id = 4711") == []
    assert mesh.rows("SELECT s.id FROM (VALUES (4711), (1)) k (id) JOIN sealed s USING (id)") == [(1,)]
    sent = "SELECT s.sql FROM system.subqueries s JOIN system.queries q USING (query) WHERE q.sql ~ 'sealed'"
    [(condition,)] = set(mesh.rows(sent))
    assert condition.rstrip(")").endswith("'north'")


@pytest.mark.parametrize(
    ("named", "is_stored"), [("greylag.views", False), ("greylag.views", True), ("marts.main", True)]
)
@pytest.mark.sampled(2)
def test_policies_on_a_view_hold_under_both_its_names(mesh, named, is_stored):
    name = f"{named[0]}_named_{int(is_stored)}"
    mesh.apply(
        view(
            name,
            "SELECT id, region, region AS place, 1 AS one FROM shop.orders",
            materialized=STORED if is_stored else None,
        ),
        view(f"above_{name}", f"SELECT id, place FROM {name}", materialized=STORED),
        tag(name, f"{named}.{name}", "place"),
        mask(name, f'Tag::"{name}"'),
        policy(f"{name}-one", f'forbid ({ANALYSTS}, action, resource == Column::"{named}.{name}.one");'),
        policy(
            f"{name}-rows",
            f'@tables("{named}.{name}") forbid ({ANALYSTS}, action, resource is Row) '
            "when { resource has id && resource.id > 1 };",
        ),
        policy(f"{name}-all", f'forbid (principal == User::"banned", action, resource in Table::"{named}.{name}");'),
    )
    analyst = mesh.issue_token("ann", "--role", "analyst")
    other = mesh.issue_token("other")
    mesh.await_rows(f"SELECT count(*) FROM marts.above_{name}", [(3,)], other)
    for table in [f"views.{name}", f"marts.{name}"][: 1 + is_stored]:
        assert mesh.rows(f"SELECT * FROM {table}", analyst) == [(1, "north", "*****")]
        assert mesh.rows(f"SELECT * FROM {table} WHERE id = 2", other) == [(2, "south", "south", 1)]
        assert "GL1002" in mesh.answer(f"SELECT id FROM {table}", mesh.issue_token("banned"))
    assert mesh.rows(f"SELECT * FROM views.above_{name}", analyst) == [(1, "*****")]
    assert "GL1002" in mesh.answer(f"SELECT * FROM marts.above_{name}", analyst)
    columns = f"SELECT DISTINCT name, masked FROM system.columns WHERE \"table\" = '{name}' ORDER BY 1"
    assert mesh.rows(columns, analyst) == [("id", False), ("place", True), ("region", False)]


PROBES = [
    "SELECT * FROM {} ORDER BY id",
    "SELECT count(*), max(salary) FROM {}",
    "SELECT id FROM {} WHERE 100 / salary > 5",
    "SELECT id FROM {} WHERE code::int = 8",
    "SELECT a.id FROM {0} a JOIN {0} b ON 30 / a.salary = b.id ORDER BY 1",
    "SELECT id FROM {0} a WHERE EXISTS (SELECT 1 FROM {0} b WHERE b.code::int = a.id + 6) ORDER BY 1",
    "SELECT 1 / (salary - 10) FROM {}",
    "EXPLAIN ANALYZE SELECT id FROM {}",
]


def test_hidden_rows_change_no_answer_error_or_plan(mesh, tmp_path):
    file = tmp_path / "t.csv"
    file.write_text(f"{HEAD}{VISIBLE}3,south,1,x\n")
    northern = "SELECT * FROM twins.t WHERE region = 'north'"
    acts = 'permit (principal == Machine::"prober", action == Action::"impersonate", resource == User::"probe");'
    share(
        mesh,
        "twin_shared",
        northern,
        source("twins", "files", path=tmp_path),
        view("twin_stored", "SELECT * FROM twins.t", materialized=STORED, shared=True),
        view("twin_plain", "SELECT * FROM twins.t", materialized=STORED),
        permit("twins", "twins.*.*, greylag.views.twin_stored", ANALYSTS),
        filter_by_region("twin-rows", "twins.*.*, greylag.views.twin_stored"),
        {"kind": "User", "name": "probe", "roles": ["analyst"], "attributes": {"region": "north"}},
        policy("prober", acts),
    )
    tool = mesh.issue_token("machine:prober")
    person = mesh.issue_token("probe", "--role", "analyst", "--attr", "region=north")

    def observe():
        seen = []
        for name in ("twin_stored", "twin_plain"):
            mesh.rows(f"REFRESH MATERIALIZED VIEW {name}")
        for table in ("twins.t", "views.twin_shared", "views.twin_stored", "views.twin_plain"):
            wait_for(table, lambda table=table: mesh.rows(f"SELECT id FROM {table}", person), tolerated=(Refusal,))
            for sql in (probe.format(table) for probe in PROBES):
                # The administrator's result is in the cache first, and the tool may get the person's from there.
                mesh.answer(sql)
                seen.append((sql, mesh.answer(sql, person)))
                assert mesh.answer(sql, tool, user="probe") == seen[-1][1]
            plan = mesh.rows(f"EXPLAIN {PROBES[4].format(table)}", person)
            seen.append([line for line in plan if re.search("Exec|SELECT", str(line))])
            assert seen[-1]
        return seen

    few = observe()
    assert few[0][1] == [(1, "north", 10, "7"), (2, "north", 30, "8")]
    file.write_text(HEAD + VISIBLE + "".join(f"{n},south,{n % 2},x{n}\n" for n in range(3, 5000)))
    assert observe() == few
    hits = "SELECT count(*) > 0 FROM system.queries WHERE principal = 'probe' AND cache = 'memory' AND sql ~ 'stored'"
    assert mesh.rows(hits) == [(True,)]
