"""What the mesh says about access is what statements get."""

import random

import pytest

from mesh import Refusal, filter_by_region, mask, permit, policy, source, view

SCOPES = ['principal in Group::"g1"', 'principal in Group::"g2"', 'principal in Role::"r1"', "principal is Agent"]
TRAITS = [("--group", "g1"), ("--group", "g2"), ("--role", "r1"), ("--attr", "region=north")]
TABLES = ["dice.main.people", "dice.main.staff"]


def forbid_column(name, column, principal, action="action"):
    return policy(name, f'forbid ({principal}, {action}, resource == Column::"{column}");')


def draw_policy(dice, name):
    table = dice.choice(TABLES)
    scope = dice.choice(SCOPES)
    return dice.choice(
        [
            permit(name, table, scope),
            filter_by_region(name, table, scope),
            mask(name, f'Column::"{table}.ssn"', dice.choice(["full", "null", "hash"]), scope),
            forbid_column(name, f"{table}.ssn", scope),
            policy(name, f'forbid ({scope}, action, resource in Table::"{table}");'),
        ]
    )


@pytest.fixture(scope="module")
def stored(mesh, people):
    mesh.apply(
        source("dice", "files", path=people),
        view("v_dice", "SELECT * FROM dice.people", materialized={"source": "marts"}),
    )
    mesh.rows("REFRESH MATERIALIZED VIEW v_dice")
    mesh.await_rows("SELECT count(*) FROM marts.v_dice", [(2,)])
    return "marts.main.v_dice"


def is_explained_as_permitted(mesh, principal, sql):
    try:
        return "permitted" in mesh.run("policy", "why", "--as", *principal, sql).splitlines()[0]
    except Refusal as refusal:
        assert "denied" in str(refusal)
        return False


@pytest.mark.parametrize("seed", range(12))
@pytest.mark.sampled(3)
def test_access_why_marks_and_audit_agree_with_statements(mesh, stored, seed):
    dice = random.Random(seed)
    mesh.apply(permit("dice", "dice.*.*", dice.choice(SCOPES)), *(draw_policy(dice, f"dice-{n}") for n in range(4)))
    mesh.rows("REFRESH MATERIALIZED VIEW v_dice")
    for number in range(3):
        name = f"drawn-{seed}-{number}"
        principal = [f"{dice.choice(['user', 'agent'])}:{name}"]
        principal += [word for trait in TRAITS if dice.random() < 0.7 for word in trait]
        issued = mesh.run(*dice.choice([("token", "bearer"), ("key", "create", "--scope", "query")]), *principal)
        [credential] = [word for word in issued.split() if word.startswith(("glk_", "eyJ"))]
        listed = mesh.rows(
            "SELECT concat_ws('.', source, schema, \"table\"), permitted, row_filter IS NOT NULL, masks <> '', "
            f"hidden <> '' FROM system.access WHERE principal = '{name}'"
        )
        access = {table: facts for table, *facts in listed}
        for table in [*TABLES, stored]:
            is_permitted, is_filtered, is_masked, is_hidden = access[table]
            sql = f"SELECT ssn FROM {table} ORDER BY id"
            answer = mesh.answer(sql, credential, "http")
            gets_rows = isinstance(answer, list)
            assert gets_rows == (is_permitted and not is_hidden) == is_explained_as_permitted(mesh, principal, sql)
            if gets_rows:
                result = mesh.read_json(sql, credential)
                assert (len(answer) == 1) == is_filtered == ("filtered_tables" in result)
                assert (answer[0] != ("abc",)) == is_masked == ("masked_columns" in result)
                recorded = "SELECT DISTINCT row_filters <> '', masks <> '' FROM system.audit"
                mesh.await_rows(
                    f"{recorded} WHERE principal = '{name}' AND tables = '{table}'", [(is_filtered, is_masked)]
                )


@pytest.fixture(scope="module")
def reader(mesh, people):
    analysts = 'principal in Role::"analyst"'
    mesh.apply(
        source("marked", "files", path=people),
        permit("marked", "marked.*.*"),
        filter_by_region("marked-rows", "marked.main.people"),
        mask("marked-ssn", 'Column::"marked.main.people.ssn"'),
        forbid_column("described", "marked.main.staff.ssn", analysts, 'action == Action::"select"'),
        forbid_column("concealed", "marked.main.staff.region", analysts),
    )
    mesh.await_rows("SELECT count(*) FROM marked.people", [(2,)])
    return mesh.issue_token("reader", "--role", "analyst", "--attr", "region=north")


def test_every_gateway_marks_a_restricted_result(mesh, reader):
    sql = "SELECT id FROM marked.people WHERE ssn LIKE 'a%'"
    marks = {"filtered_tables": ["marked.main.people"], "masked_columns": ["marked.main.people.ssn"]}
    notice = "policies filter the rows of `marked.main.people`, and mask `marked.main.people.ssn`"
    for token, is_marked in [(reader, True), (mesh.token, False)]:
        headers = mesh.send("POST", "/v1/sql?format=csv", {"sql": sql}, token).headers
        graphql = mesh.send("POST", "/graphql", {"query": "{ marked_people { ssn } }"}, token).read_json()
        metadata = mesh.read_arrow(sql, token).schema.metadata or {}
        for mark, [name] in marks.items():
            for result in (
                mesh.read_json(sql, token),
                mesh.call_tool("query", token, sql=sql),
                graphql.get("extensions", {}),
            ):
                assert result.get(mark) == ([name] if is_marked else None)
            assert headers[f"greylag-{mark.replace('_', '-')}"] == (name if is_marked else None)
            assert metadata.get(f"greylag.{mark}".encode()) == (name.encode() if is_marked else None)
        assert (notice in mesh.run("sql", "-c", sql, token=token)) is is_marked
        assert list_notices(mesh, sql, token) == [notice] * is_marked
    assert "masked_columns" not in mesh.read_json("SELECT id FROM marked.people", reader)


def list_notices(mesh, sql, token):
    notices = []
    with mesh.connect(token) as connection:
        connection.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        connection.execute(sql)
    return notices


def test_a_column_that_may_only_be_described_is_not_offered_for_reading(mesh, reader):
    listing = "SELECT name, readable FROM system.columns WHERE source = 'marked' AND \"table\" = 'staff' ORDER BY 1"
    assert mesh.rows(listing, reader) == [("id", True), ("ssn", False)]
    fields = {"query": '{ __type(name: "marked_staff") { fields { name } } }'}
    assert mesh.send("POST", "/graphql", fields, reader).read_json()["data"]["__type"]["fields"] == [{"name": "id"}]
    assert "a policy forbids you to read" in mesh.answer("SELECT s.ssn FROM marked.staff s", reader)
    concealed = mesh.answer("SELECT region FROM marked.staff", reader)
    assert concealed.replace("region", "absent") == mesh.answer("SELECT absent FROM marked.staff", reader)
