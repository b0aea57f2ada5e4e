"""Two organisations on one restricted edge: `sales` manages its own, and tries to reach what `hr` has."""

from types import SimpleNamespace

import pytest

from manual import list_examples
from mesh import Refusal
from processes import wait_for

LABELS = {"site": "cloud"}
EVERYTHING = "permit (principal, action, resource);"


def put(mesh, token, kind, name, query="", **fields):
    return mesh.call_json("PUT", f"/v1/resources{query}", {"kind": kind, "name": name} | fields, token)


def refusal(call, *arguments, **named):
    with pytest.raises(Refusal) as refused:
        call(*arguments, **named)
    return str(refused.value)


@pytest.fixture(scope="module")
def teams(mesh, tmp_path_factory):
    root, before, tokens = tmp_path_factory.mktemp("teams"), mesh.call_json("GET", "/v1/resources"), {}
    grants, own = list_examples("teams.md", "yaml")
    own = own.replace("connector:", "labels: {site: cloud}\nconnector:")
    mesh.apply("stewards.cedar", list_examples("teams.md", "cedar")[0])
    for team, table, rows in [("sales", "deals", "id,total\n1,10\n2,20\n"), ("hr", "wages", "id,salary\n1,777\n")]:
        (root / team / "exports").mkdir(parents=True)
        (root / team / f"exports/{table}.csv").write_text(rows)
        mesh.apply("team.yaml", grants.replace("sales", team).replace("/srv", str(root)) + "labels: {site: cloud}\n")
        tokens[team] = mesh.issue_token("ada", "--org", team, "--role", "steward")
        mesh.apply("own.yaml", own.replace("sales", team).replace("/srv", str(root)), tokens[team])
    mesh.await_sources({"sales_files", "hr_files"})
    mesh.rows("CREATE VIEW hr_pay AS SELECT salary FROM wages", tokens["hr"])
    yield SimpleNamespace(root=root, **tokens)
    for resource in reversed(mesh.call_json("GET", "/v1/resources")):
        if resource not in before:
            mesh.call_json("DELETE", f"/v1/resources/{resource['kind'].lower()}/{resource['name']}")


def test_an_organisation_manages_its_views_policies_and_keys(mesh, teams):
    ada = teams.sales
    mesh.rows("CREATE VIEW sales_all AS SELECT * FROM deals", ada)
    mesh.rows("COMMENT ON COLUMN deals.total IS 'Net'", ada)
    put(mesh, ada, "Tag", "sales/money", on=[{"tables": "sales_files.*.*", "columns": "total"}])
    mask = 'forbid (principal in Role::"sales/intern", action, resource is Column in Tag::"sales/money");'
    mesh.apply("mask.cedar", f'@id("sales/mask") @tables("sales_files.*.*") @mask("null") {mask}', ada)
    holder = ["agent:sales/bot", "--org", "sales", "--role", "sales/intern"]
    key = mesh.run("key", "create", *holder, "--scope", "query", token=ada).split()[0]
    assert mesh.rows("SELECT * FROM sales_all ORDER BY id", key) == [(1, None), (2, None)]
    assert "sales/mask" in mesh.run("policy", "why", "--as", *holder, "SELECT * FROM sales_all", token=ada)
    assert "sales/bot" in mesh.run("key", "list", token=ada)
    assert "sales/bot" not in mesh.run("key", "list", token=teams.hr)
    assert "GL2003" in refusal(mesh.run, "key", "revoke", key.split("_")[1], token=teams.hr)
    mesh.run("key", "revoke", key.split("_")[1], token=ada)
    assert "GL2001" in mesh.error("SELECT 1", key)
    names = [resource["name"] for resource in mesh.call_json("GET", "/v1/resources", token=ada)]
    assert "sales_all" in names and all(name.startswith("sales") for name in names)
    policies = mesh.run("policy", "list", token=ada)
    assert "sales/mask" in policies and "hr/" not in policies
    assert mesh.rows("SHOW SOURCES", teams.hr) == [("hr_files", "files", "ready")]
    assert mesh.call_json("GET", "/v1/resources/organisation/sales", token=ada)["labels"] == LABELS
    mesh.rows("DROP VIEW sales_all", ada)


def test_what_others_have_is_refused_as_if_it_did_not_exist(mesh, teams):
    for sql, real, missing in [
        ("DROP SOURCE {}", "hr_files", "hr_other"),
        ("CREATE OR REPLACE VIEW {} AS SELECT 1", "hr_pay", "hr_not"),
        ("REFRESH MATERIALIZED VIEW {}", "hr_pay", "hr_not"),
        ("COMMENT ON SOURCE {} IS 'x'", "hr_files", "hr_other"),
        ("COMMENT ON COLUMN {}.salary IS 'x'", "hr_pay", "hr_not"),
        ("CREATE VIEW sales_spy AS SELECT * FROM hr_files.main.{}", "wages", "wagez"),
        ("CREATE VIEW sales_spy AS SELECT * FROM {}", "hr_pay", "hr_not"),
    ]:
        one, other = (mesh.error(sql.format(name), teams.sales).replace(name, "?") for name in (real, missing))
        assert one == other, sql
    for method, path in [
        ("GET", "resources/source/hr_files"),
        ("GET", "resources/organisation/hr"),
        ("GET", "history/policy/hr/members-read"),
        ("DELETE", "resources/policy/admins-read"),
        ("DELETE", "resources/organisation/sales"),
        ("GET", "join-tokens"),
        ("GET", "audit"),
        ("POST", "nodes/n2/drain"),
        ("POST", "policies/try"),
    ]:
        assert "GL2003" in refusal(mesh.call_json, method, f"/v1/{path}", token=teams.sales), path
    denied = "SELECT 1 FROM system.audit WHERE principal = 'ada' AND action = 'drop policy' AND code = 'GL2003'"
    wait_for("the record", lambda: mesh.rows(denied))


def test_nothing_that_it_declares_reaches_further(mesh, teams):
    def source(connector, labels=LABELS, **options):
        return "Source", "sales_spy", {"connector": connector, "options": options, "labels": labels}

    member = 'permit (principal in Organisation::"sales", action, resource);'
    for kind, name, fields in [
        source("files", path=f"{teams.root}/hr/exports"),
        source("files", path=f"{teams.root}/sales/../hr/exports"),
        source("files", labels={}, path=f"{teams.root}/sales"),
        source("postgres", url="env:HR_URL"),
        ("Policy", "sales/spy", {"text": member}),
        ("Policy", "sales/spy", {"text": f'@tables("sales_files.*.*, hr_files.*.*") {member}'}),
        ("Policy", "sales/spy", {"text": f'@tables("sales_files.*.*") {EVERYTHING}'}),
        ("Policy", "sales/spy", {"text": member.replace("resource", "resource is Managed")}),
        ("Tag", "sales/spy", {"on": [{"tables": "*"}]}),
        ("Contract", "hr_files.main.wages", {}),
        ("Organisation", "sales", {"paths": ["/"]}),
    ]:
        for query in ["?dry_run=true", ""]:
            assert "GL2003" in refusal(put, mesh, teams.sales, kind, name, query, **fields), fields
    mesh.rows("CREATE VIEW sales_one AS SELECT 1", teams.sales)
    assert "GL1002" in mesh.error("SELECT * FROM sales_one", teams.hr)
    assert mesh.rows("SELECT name FROM system.views WHERE name LIKE 'sales%'", teams.hr) == []


def test_its_credentials_pose_as_nobody(mesh, teams):
    own = {"id": "sales/bot", "kind": "agent", "organisation": "sales"}
    for path, rest in [("/v1/keys", {"scopes": ["query"]}), ("/v1/tokens", {"ttl_secs": 60})]:
        mesh.call_json("POST", path, {"principal": own | {"groups": ["sales/eu"]}} | rest, teams.sales)
        for more in [
            {"id": "ada"},
            {"organisation": "hr"},
            {"roles": ["admin"]},
            {"groups": ["hr/eu"]},
            {"acts_for": "ada"},
            {"attributes": {"ward": "north"}},
            {"attributes": {"may:acts_for:ada": ""}},
            {"attributes": {"priority": "high"}},
            {"attributes": {"credential": "scheduler"}},
        ]:
            assert "GL2003" in refusal(mesh.call_json, "POST", path, {"principal": own | more} | rest, teams.sales)


def test_policies_decide_who_manages_what(mesh, teams):
    bob = mesh.issue_token("bob", "--org", "sales", "--role", "modeller")
    put(mesh, None, "Policy", "modellers", text='permit (principal in Role::"modeller", action, resource);')
    assert "GL2003" in mesh.error("CREATE VIEW sales_two AS SELECT 2", bob)
    text = 'permit (principal in Role::"modeller", action, resource is Managed) when { resource.kind == "view" };'
    assert "GL6003" in refusal(put, mesh, None, "Policy", "modellers", text=text.replace("kind", "sort"))
    put(mesh, None, "Policy", "modellers", text=text)
    mesh.rows("CREATE VIEW sales_two AS SELECT 2", bob)
    assert "no policy permits" in mesh.error("DROP SOURCE sales_files", bob)


def test_its_runs_have_only_its_rights(mesh, teams):
    ada, folder = teams.sales, teams.root / "sales/marts"
    folder.mkdir()
    options = {"path": str(folder), "writable": True}
    put(mesh, ada, "Source", "sales_marts", connector="delta", options=options, labels=LABELS)
    mesh.await_sources({"sales_marts"})
    put(mesh, ada, "Contract", "greylag.views.sales_sum", checks={"positive": "total > 0"})
    mesh.rows("CREATE MATERIALIZED VIEW sales_sum AS SELECT max(total) AS total FROM deals", ada)
    mesh.rows("REFRESH MATERIALIZED VIEW sales_sum", ada)
    assert mesh.rows("SELECT * FROM sales_marts.main.sales_sum", ada) == [(20,)]
    assert mesh.rows("SELECT rows FROM system.materialized_views", ada) == [(1,)]
    assert mesh.rows("SELECT rows FROM system.materialized_views", teams.hr) == []
    put(mesh, ada, "Contract", "greylag.views.sales_sum", checks={"spy": "SELECT 1 FROM hr_files.main.wages"})
    assert "GL1002" in mesh.error("REFRESH MATERIALIZED VIEW sales_sum", ada)
    (folder / "sales_link").symlink_to(teams.root / "hr", target_is_directory=True)
    mesh.rows("CREATE MATERIALIZED VIEW sales_link AS SELECT 1 AS n", ada)
    assert "is a link" in mesh.error("REFRESH MATERIALIZED VIEW sales_link", ada)
    assert "same owner" in mesh.error("CREATE MATERIALIZED VIEW pay IN sales_marts AS SELECT * FROM wages")


def test_a_link_leads_nowhere(mesh, teams):
    (folder := teams.root / "sales/drop").mkdir()
    (folder / "wages.csv").write_text("id,salary\n1,1\n")
    put(mesh, teams.sales, "Source", "sales_drop", connector="files", options={"path": str(folder)}, labels=LABELS)
    mesh.await_sources({"sales_drop"})
    assert mesh.rows("SELECT salary FROM sales_drop.main.wages", teams.sales) == [(1,)]
    folder.rename(teams.root / "sales/former")
    folder.symlink_to(teams.root / "hr/exports")
    assert "GL3003" in mesh.error("SELECT salary FROM sales_drop.main.wages", teams.sales)
    wait_for("the cause", lambda: mesh.rows("SELECT 1 FROM system.sources WHERE error LIKE '%a link%'", teams.sales))
    mesh.rows("DROP SOURCE sales_drop", teams.sales)


def test_grants_and_names_in_use_stay(mesh, teams):
    assert "drop that first" in refusal(put, mesh, None, "Organisation", "hr")
    assert "it still has" in mesh.error("DROP ORGANISATION hr")
    assert "uses the prefix" in refusal(put, mesh, None, "Organisation", "People", prefix="hr")
    assert "needs a `prefix`" in refusal(put, mesh, None, "Organisation", "hr_eu")
