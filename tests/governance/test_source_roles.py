"""Statements in their reader's database role. PostgreSQL with `SET ROLE` says what each reader should get."""

import json
import os
import random
import re
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

import psycopg
import pytest

from issuers import FIRST, SECOND
from mesh import GATEWAYS, Refusal, filter_by_region, permit, policy, read_examples, source, view
from processes import HOST, wait_for

DATABASE = "role_clinic"
ROLES = "^(staff_|clinic_mesh)"
OWN = "SELECT id FROM clinic.visits ORDER BY id"
EXPECTED = {"ann": [(1,), (2,)], "bob": [(3,)]}
LONGEST = "x" * 57


@pytest.fixture(scope="module")
def clinic(own_database):
    own_database.execute("""
        CREATE TABLE visits (id int PRIMARY KEY, doctor text, region varchar);
        INSERT INTO visits VALUES (1, 'staff_ann', 'north'), (2, 'staff_ann', 'south'), (3, 'staff_bob', 'south');
        CREATE TABLE wages (id int PRIMARY KEY, name text, amount int);
        INSERT INTO wages SELECT n, 'n' || n % 7, n FROM generate_series(1, 150000) n;
        CREATE TABLE diary AS SELECT 1 AS entry;
        CREATE VIEW who AS SELECT current_user::text AS role;
        CREATE SCHEMA dice; ANALYZE""")
    own_database.execute(*read_examples("source-roles.md", "sql"))
    own_database.execute(f"""
        GRANT SELECT ON wages, diary TO staff_ann; GRANT SELECT (name) ON wages TO staff_bob;
        GRANT SELECT ON who TO PUBLIC;
        CREATE ROLE staff_root SUPERUSER ROLE clinic_mesh; CREATE ROLE staff_stranger;
        CREATE ROLE "staff_O'Hara;""ä\\" ROLE clinic_mesh; CREATE ROLE staff_{LONGEST} ROLE clinic_mesh""")
    return own_database


@pytest.fixture(scope="module")
def mesh(own_mesh, clinic, issuers):
    mesh = own_mesh
    mesh.start(issuers.write_issuer(FIRST) + issuers.write_issuer(SECOND), "schema_ttl_ms = 1000\n")
    mesh.start_edge()
    url = mesh.folder / "clinic.url"
    url.write_text(f"postgres://clinic_mesh:change%20me@{HOST}:{clinic.port}/{DATABASE}")
    [example] = read_examples("source-roles.md", "yaml")
    example = example.replace("/etc/greylag/clinic.url", str(url)).replace("https://login.example.com", FIRST)
    mesh.run("apply", "-f", "-", stdin=example + "labels: {site: edge}\n")
    (mesh.folder / "marts").mkdir()
    mesh.apply(
        source("marts", "delta", path=mesh.folder / "marts", writable="true"),
        {"kind": "Attribute", "name": "region", "type": "text"},
        *({"kind": "User", "name": name} for name in EXPECTED),
        permit("read", "clinic*.*.*"),
        filter_by_region("region", "clinic.public.visits"),
        policy("tool", 'permit (principal == Machine::"tool", action == Action::"impersonate", resource);'),
    )
    mesh.tokens = {name: mesh.issue_token(name) for name in EXPECTED}
    mesh.await_rows(OWN, EXPECTED["ann"], mesh.tokens["ann"])
    return mesh


def declare(mesh, name, labels=None, **options):
    options = {"url": f"file:{mesh.folder}/clinic.url", "user_role": "staff_{user}"} | options
    mesh.apply(source(name, "postgres", **options) | {"labels": labels or {"site": "edge"}})
    mesh.await_rows(f"SELECT status FROM system.sources WHERE name = '{name}'", [("ready",)])


@pytest.mark.parametrize("gateway", GATEWAYS)
def test_row_security_applies_to_each_reader(mesh, gateway):
    tool = mesh.issue_token("machine:tool")
    for name, expected in EXPECTED.items():
        assert mesh.rows(OWN, mesh.tokens[name], gateway) == expected
        assert mesh.rows(OWN, tool, gateway, name) == expected
    assert "`staff_tool` cannot be used" in mesh.answer(OWN, tool, gateway)


def test_policies_apply_too_and_a_roles_own_operator_cannot_undo_them(mesh, clinic):
    clinic.execute("""
        CREATE SCHEMA AUTHORIZATION staff_ann;
        CREATE FUNCTION staff_ann.yes(varchar, varchar) RETURNS bool LANGUAGE sql AS 'SELECT true';
        CREATE OPERATOR staff_ann.= (LEFTARG = varchar, RIGHTARG = varchar, FUNCTION = staff_ann.yes)""")
    assert mesh.rows(OWN, mesh.issue_token("ann", "--attr", "region=south")) == [(2,)]
    switching = "SELECT id FROM clinic.visits WHERE set_config('role', 'staff_bob', true) <> doctor"
    assert "GL" in mesh.answer(switching, mesh.tokens["ann"])


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT count(*) FROM clinic.visits NATURAL JOIN clinic.wages",
        "SELECT count(*) FROM clinic.visits WHERE id IN (SELECT id FROM clinic.wages)",
        "SELECT min(x) FROM clinic.wages w (x)",
    ],
)
def test_a_column_that_is_not_granted_changes_no_meaning(mesh, sql):
    assert mesh.rows(sql, mesh.tokens["ann"]) in ([(2,)], [(1,)])
    assert "GL2003" in mesh.answer(sql, mesh.tokens["bob"])


def test_cached_rows_follow_groups_and_row_policies(mesh, clinic):
    clinic.execute("""
        CREATE ROLE staff_rota ROLE staff_bob; CREATE TABLE rota AS SELECT 1 AS id; GRANT SELECT ON rota TO staff_bob;
        ALTER TABLE rota ENABLE ROW LEVEL SECURITY; CREATE POLICY team ON rota TO staff_rota USING (true)""")
    declare(mesh, "clinic_kept", cache_ttl="1 hour")
    for change, rows in [
        ("SELECT", [(1,)]),
        ("REVOKE staff_rota FROM staff_bob", []),
        ("ALTER POLICY team ON rota TO PUBLIC", [(1,)]),
    ]:
        clinic.execute(change)
        mesh.await_rows("SELECT id FROM clinic_kept.rota", rows, mesh.tokens["bob"])
    mesh.run("drop", "source", "clinic_kept")
    clinic.execute("DROP TABLE rota")


def test_only_listed_issuers_give_roles(mesh, issuers):
    assert mesh.rows(OWN, issuers.sign(sub="ann")) == EXPECTED["ann"]
    assert "`user_role_issuers` does not list" in mesh.answer(OWN, issuers.sign(sub="ann", iss=SECOND))


def test_a_name_is_the_role_of_that_name_or_is_refused(mesh, issuers):
    declare(mesh, "clinic_bare", user_role="{user}", user_role_issuers=FIRST)
    who = "SELECT role FROM clinic_bare.who"
    for role in ("staff_ann", "staff_O'Hara;\"ä\\", f"staff_{LONGEST}"):
        assert mesh.rows(who, issuers.sign(sub=role)) == [(role,)]
    refused = [
        "none",
        "NONE",
        "default",
        "clinic_mesh",
        "pg_read_all_data",
        "staff_root",
        "staff_stranger",
        "STAFF_ANN",
    ]
    for role in [*refused, f"staff_{LONGEST}y"]:
        assert "GL2003" in mesh.answer(who, issuers.sign(sub=role)), role
    assert "GL2003" in mesh.answer(who)


@pytest.mark.parametrize(
    ("connector", "options"),
    [
        ("postgres", {"user_role": ""}),
        ("postgres", {"user_role": "true"}),
        ("postgres", {"user_role": "{team}_{user}"}),
        ("postgres", {"user_role_issuers": FIRST}),
        ("mysql", {"user_role": "{user}"}),
    ],
)
def test_an_option_without_a_meaning_is_refused(mesh, connector, options):
    with pytest.raises(Refusal, match="user_role"):
        mesh.apply(source("wrong", connector, url="env:UNSET", **options))


def test_what_is_not_granted_is_not_known(mesh):
    ann, bob = mesh.tokens.values()
    listing = "SELECT table_name, column_name FROM information_schema.columns WHERE table_name IN ('wages', 'diary')"
    assert set(mesh.rows(listing, bob, "http")) == {("wages", "name")}
    assert len(set(mesh.rows(listing, ann, "http"))) == len(set(mesh.rows(listing, None, "http"))) == 4
    for sql, real in [("SELECT * FROM clinic.{}", "diary"), ("SELECT {} FROM clinic.wages LIMIT 1", "amount")]:
        assert mesh.rows(sql.format(real), ann) == [(1,)]
        other = real[:-1] + "z"
        assert mesh.answer(sql.format(real), bob).replace(real, other) == mesh.answer(sql.format(other), bob)
    # Neither the key nor `ctid` is granted, so a large scan must do without both.
    assert mesh.read_arrow("SELECT * FROM clinic.wages", bob).shape == (150000, 1)


def test_no_listing_shows_the_tables_of_another_role(mesh):
    for name, token in mesh.tokens.items():
        introspection = {"query": "{ __schema { types { name fields { name } } } }"}
        listings = [
            mesh.send("POST", "/graphql", introspection, token).read_json(),
            mesh.rows("SELECT relname, attname FROM pg_class c JOIN pg_attribute ON attrelid = c.oid", token),
            mesh.read_json("SELECT * FROM system.columns WHERE source = 'clinic'", token),
        ]
        for listing in map(str, listings):
            assert "wages" in listing
            assert ("diary" in listing) == ("'amount'" in listing) == (name == "ann")


def test_what_is_said_about_access_is_true(mesh):
    ann = mesh.tokens["ann"]
    assert mesh.read_json(OWN, ann)["filtered_tables"] == ["clinic.public.visits"]
    assert "filtered_tables" not in mesh.read_json("SELECT * FROM clinic.diary", ann)
    assert "row security of the database role staff_ann" in mesh.run("policy", "why", "--as", "ann", OWN)
    assert "`staff_bob` may not read" in mesh.run("policy", "why", "--as", "bob", "SELECT * FROM clinic.diary")
    access = 'SELECT DISTINCT "table", permitted, row_filter, hidden FROM system.access'
    assert mesh.rows(f"{access} WHERE principal = 'bob' AND source = 'clinic' ORDER BY 1") == [
        ("diary", False, None, ""),
        ("visits", True, "row security of the role staff_bob", ""),
        ("wages", True, None, "amount, id"),
        ("who", True, None, ""),
    ]
    sizes = "SELECT name FROM system.tables WHERE source = 'clinic' AND rows IS NOT NULL ORDER BY 1"
    assert mesh.rows(sizes, ann) == [("diary",), ("wages",)]
    mesh.rows(OWN, mesh.tokens["bob"])
    mesh.await_rows(
        "SELECT count(*) > 0 FROM system.audit WHERE row_filters = 'clinic.public.visits' AND principal = 'bob'",
        [(True,)],
    )


@pytest.mark.parametrize("annotations", ["", '@mask("full") @columns("name")'])
def test_a_condition_needs_the_grant_of_its_column(mesh, annotations):
    forbid = "forbid (principal, action, resource is Row) when { resource has amount && resource.amount > 1 };"
    mesh.apply(policy("amounts", f'@tables("clinic.public.wages") {annotations} {forbid}'))
    names = "SELECT DISTINCT name FROM clinic.wages ORDER BY 1"
    answers = {name: mesh.answer(names, token) for name, token in mesh.tokens.items()}
    count = mesh.answer("SELECT count(*) FROM clinic.wages", mesh.tokens["bob"])
    access = "SELECT DISTINCT permitted, hidden FROM system.access WHERE source = 'clinic' AND \"table\" = 'wages'"
    said = {name: mesh.rows(f"{access} AND principal = '{name}'") for name in mesh.tokens}
    mesh.run("drop", "policy", "amounts")
    # The history may also have the other issuer's `ann`, who has no role.
    assert (True, "") in said["ann"]
    if annotations:
        assert answers["ann"] == [("**",), ("n1",)]
        assert "GL1003" in answers["bob"]
        assert count == [(150000,)]
        assert said["bob"] == [(True, "amount, id, name")]
    else:
        assert answers["ann"] == [("n1",)]
        for answer in (answers["bob"], count):
            assert "may not read a column that the row filter" in answer
            assert "amount" not in answer
        assert said["bob"] == [(False, "")]


def test_rows_of_other_roles_change_no_plan(mesh, clinic):
    def explain():
        plan = mesh.rows(f"EXPLAIN {OWN}", mesh.tokens["bob"])
        return [part for part in plan if re.search("Exec|SELECT", str(part))]

    before = explain()
    clinic.execute("INSERT INTO visits SELECT n, 'other', 'west' FROM generate_series(10, 5006) n; ANALYZE visits")
    clinic.execute("COMMENT ON TABLE visits IS 'grown'")
    mesh.await_rows("SELECT comment FROM system.tables WHERE source = 'clinic' AND name = 'visits'", [("grown",)])
    after = explain()
    clinic.execute("DELETE FROM visits WHERE id >= 10")
    assert before == after != []


def test_the_cache_keeps_roles_apart_and_follows_a_revoke(mesh, clinic):
    declare(mesh, "clinic_cached", cache_ttl="1 hour")
    sql = OWN.replace("clinic", "clinic_cached")

    def hit_for_both():
        assert {name: mesh.rows(sql, token) for name, token in mesh.tokens.items()} == EXPECTED
        return mesh.rows("SELECT count(DISTINCT principal) FROM system.queries WHERE cache = 'memory'") == [(2,)]

    wait_for("hits", hit_for_both)
    clinic.execute("REVOKE SELECT ON visits FROM staff_bob")
    assert isinstance(mesh.answer(OWN, mesh.tokens["bob"]), str)
    mesh.await_error(sql, "GL1002", mesh.tokens["bob"])
    clinic.execute("GRANT SELECT ON visits TO staff_bob")
    mesh.await_rows(OWN, EXPECTED["bob"], mesh.tokens["bob"])


@pytest.mark.parametrize("way", ["exported", "one_connection", "pooler", "workers", "local"])
@pytest.mark.sampled(2)
def test_connections_and_snapshots_carry_no_role_over(mesh, way):
    options = {"connections_max": 1} if way == "one_connection" else {}
    if way == "pooler":
        pooler = os.environ.get("GREYLAG_TEST_PGBOUNCER_URL") or pytest.skip("there is no PgBouncer")
        url = mesh.folder / "pooler.url"
        url.write_text(f"postgres://clinic_mesh:change%20me@{HOST}:{urlsplit(pooler).port}/{DATABASE}")
        options["url"] = f"file:{url}"
    name = f"clinic_{way}"
    declare(mesh, name, {"node": "b"} if way == "local" else None, **options)
    join = f"SELECT a.id FROM {name}.visits a JOIN {name}.visits b ON md5(a.id::text) = md5(b.id::text) ORDER BY 1"
    settings = "-c greylag.distribution=always" if way == "workers" else ""

    def read_as(reader):
        with mesh.connect(mesh.tokens[reader], options=settings) as connection:
            for sql in (join, OWN.replace("clinic", name)) * 2:
                assert connection.execute(sql).fetchall() == EXPECTED[reader]

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(read_as, list(EXPECTED) * 2))
    with mesh.connect(mesh.issue_token("machine:tool")) as connection:
        connection.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        for reader, expected in EXPECTED.items():
            connection.execute(f"SET LOCAL ROLE {reader}")
            assert connection.execute(join).fetchall() == expected
    mesh.run("drop", "source", name)


def test_a_background_result_stays_with_its_role(mesh):
    job = "/v1/jobs/" + json.loads(mesh.send("POST", "/v1/jobs", {"sql": OWN}, mesh.tokens["ann"]).text)["job"]
    assert len(mesh.send("GET", f"{job}/rows?format=json", None, mesh.tokens["ann"]).read_json()["rows"]) == 2
    administrator = mesh.issue_token("bob", "--role", "admin")
    assert "submit its statement again" in mesh.send("GET", f"{job}/rows", None, administrator).text


def test_the_first_statement_of_a_role_waits_for_a_restarting_edge(mesh, clinic):
    clinic.execute("CREATE ROLE staff_newcomer ROLE clinic_mesh")
    newcomer = mesh.issue_token("newcomer")
    mesh.nodes["edge"].stop()
    with ThreadPoolExecutor() as pool:
        answer = pool.submit(mesh.rows, "SELECT role FROM clinic.who", newcomer)
        mesh.await_rows("SELECT count(*) > 0 FROM system.queries WHERE principal = 'newcomer'", [(True,)])
        mesh.nodes["edge"].start()
        assert answer.result() == [("staff_newcomer",)]


def test_only_plain_views_can_be_declared(mesh):
    mesh.rows(f"CREATE VIEW own_visits AS {OWN}")
    for name, token in mesh.tokens.items():
        assert mesh.rows("SELECT * FROM views.own_visits ORDER BY 1", token) == EXPECTED[name]
    for sql in (OWN, "SELECT * FROM views.own_visits"):
        assert "depend on who reads them" in mesh.answer(f"CREATE MATERIALIZED VIEW stored AS {sql}")
        with pytest.raises(Refusal, match="depend on who reads them"):
            mesh.apply(view("shared", sql, shared=True))


def test_rows_from_before_the_option_are_withheld(mesh, clinic):
    url = mesh.folder / "admin.url"
    url.write_text(clinic.admin_url)
    total = "SELECT count(*) AS n FROM clinic_later.visits"
    mesh.apply(
        source("clinic_later", "postgres", url=f"file:{url}", cache_ttl="1 hour"),
        view("early_shared", total, shared=True),
        permit("early", "greylag.views.early_shared"),
    )
    mesh.await_rows(total, [(3,)])
    mesh.rows(f"CREATE MATERIALIZED VIEW early AS {total}")
    bob = mesh.tokens["bob"]
    for table in ("marts.early", "views.early", "views.early_shared"):
        mesh.await_rows(f"SELECT n FROM {table}", [(3,)], bob)
    declare(mesh, "clinic_later", url=f"file:{url}", cache_ttl="1 hour")
    assert mesh.rows(total, bob) == mesh.rows("SELECT n FROM views.early", bob) == [(1,)]
    assert "GL1002" in mesh.answer("SELECT n FROM marts.early", bob)
    assert "GL2003" in mesh.answer("SELECT n FROM marts.early")
    assert "GL2014" in mesh.answer("SELECT n FROM views.early_shared", bob)
    assert "the scheduler has no role" in mesh.answer("REFRESH MATERIALIZED VIEW early")


def test_random_grants_and_row_policies_agree_with_postgresql(mesh, clinic):
    dice = random.Random(9)
    clinic.execute("CREATE ROLE staff_team ROLE staff_ann; GRANT USAGE ON SCHEMA dice TO PUBLIC")
    grantees = ["staff_ann", "staff_bob", "staff_team", "PUBLIC"]
    tables = [f"dice.t{number}" for number in range(12)]
    for table in tables:
        clinic.execute(f"CREATE TABLE {table} AS SELECT a, a % 3 AS b, a % 4 AS c FROM generate_series(1, 20) a")
        clinic.execute(f"ALTER TABLE {table} ADD PRIMARY KEY (a), {dice.choice(['EN', 'DIS'])}ABLE ROW LEVEL SECURITY")
        for grantee in dice.sample(grantees, 2):
            clinic.execute(f"GRANT SELECT {dice.choice(['', '(a)', '(b)', '(b, c)'])} ON {table} TO {grantee}")
            clinic.execute(f"CREATE POLICY for_{grantee} ON {table} TO {grantee} USING (c <> {dice.randrange(4)})")
    declare(mesh, "clinic_dice", schemas="dice")
    forms = [
        "SELECT count(*) FROM {0}",
        "SELECT {2} FROM {0} WHERE {3} > 1 ORDER BY 1 LIMIT 7",
        "SELECT {2}, max({3}) FROM {0} GROUP BY 1 ORDER BY 1",
        "SELECT count(*) FROM {0} x, {1} y WHERE md5(x.{2}::text) <> ''",
        "SELECT x.{2} FROM {0} x WHERE x.{2} IN (SELECT y.{3} FROM {1} y) ORDER BY 1",
    ]
    refusals = 0
    for _ in range(150):
        name = dice.choice(list(EXPECTED))
        sql = dice.choice(forms).format(*dice.choices(tables, k=2), *dice.choices("abc", k=2))
        answer = mesh.answer(sql.replace("dice.", "clinic_dice."), mesh.tokens[name])
        clinic.execute(f"SET ROLE staff_{name}")
        try:
            assert answer == clinic.execute(sql).fetchall(), (name, sql)
        except psycopg.errors.InsufficientPrivilege:
            assert "GL1002" in answer or "GL1003" in answer, (name, sql)
            refusals += 1
        finally:
            clinic.execute("RESET ROLE")
    assert 20 < refusals < 130
