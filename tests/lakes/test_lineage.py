"""Lineage by column, the events of OpenLineage, and the metrics of contracts, in a mesh that reports to a mock."""

import json
import math
import re
import urllib.request

import psycopg
import pytest

from api import Api, Reply
from manual import list_examples
from mesh import Mesh, Refusal
from processes import wait_for
from stored_views import await_run, create, declare_marts, declare_shop

ORDERS = "shop.main.orders"
READING = '@id("analysts") permit (principal in Role::"analyst", action, resource);'


@pytest.fixture(scope="module")
def server():
    """It refuses the first event once."""
    refused = set()

    def receive(request):
        assert (request.path, request.headers["authorization"]) == ("/api/v1/lineage", "Bearer lineage-key")
        if not refused:
            refused.add(request.body)
            return Reply({}, 503)
        api.events.append(json.loads(request.body))
        return Reply({}, 201)

    with Api(receive) as api:
        api.events = []
        yield api


@pytest.fixture(scope="module")
def mesh(pytestconfig, tmp_path_factory, server):
    folder = tmp_path_factory.mktemp("lineage")
    (folder / "key").write_text("lineage-key\n")
    tables = list_examples("lineage.md", "toml")[0].replace("http://127.0.0.1:5000", server.endpoint)
    mesh = Mesh(pytestconfig.getoption("binary"), folder, f'{tables}key = "file:{folder / "key"}"\n')
    try:
        mesh.start()
        yield mesh
    finally:
        mesh.kill()


@pytest.fixture
def shop(mesh, tmp_path):
    with declare_marts(mesh, tmp_path), declare_shop(mesh, tmp_path) as run:
        yield run


def list_flows(mesh, table, token=None):
    """Returns the origins of each column, with the orders' columns by their short names."""
    flows = {}
    for origin, how, column in mesh.rows(list_examples("lineage.md", "sql")[0], token):
        if column.startswith(f"{table}."):
            flows.setdefault(column.removeprefix(f"{table}."), []).append(f"{how} {origin.removeprefix(f'{ORDERS}.')}")
    return flows


def await_run_events(server, job, last):
    """Returns the events of a job's first run that has ended like this."""

    def find():
        ended = [event for event in server.events if (event["job"]["name"], event["eventType"]) == (job, last)]
        return ended and [event for event in server.events if event["run"]["runId"] == ended[0]["run"]["runId"]]

    return wait_for(f"{last} of {job}", find)


def test_columns_are_traced_through_every_operator(mesh, shop):
    mesh.rows("CREATE VIEW base AS SELECT id AS n, region, total * id AS weight, day FROM shop.orders WHERE total > 0")
    for query, expected in [
        (
            "SELECT n AS a, 1 AS b, weight AS c FROM views.base",
            {"a": ["copied id"], "c": ["computed id", "computed total"]},
        ),
        (
            "SELECT region AS a, max(day) AS b, count(*) AS c FROM views.base GROUP BY ROLLUP (1)",
            {"a": ["computed region"], "b": ["aggregated day"]},
        ),
        ("SELECT id AS a FROM shop.orders UNION SELECT total FROM shop.orders", {"a": ["copied id", "copied total"]}),
        (
            (
                "WITH w AS (SELECT id, lag(total) OVER () AS t FROM shop.orders) "
                "SELECT w.t AS a, o.day AS b FROM w LEFT JOIN shop.orders o USING (id) ORDER BY o.region"
            ),
            {"a": ["computed total"], "b": ["copied day"]},
        ),
        ("SELECT (SELECT min(day) FROM shop.orders) AS a", {"a": ["aggregated day"]}),
        ("SELECT a FROM shop.orders o, unnest(ARRAY[o.id]) AS u (a)", {"a": ["computed id"]}),
        ("SELECT l.a FROM shop.orders o, LATERAL (SELECT o.id AS a) l", {"a": ["copied id"]}),
        (
            "SELECT (SELECT o.id + max(i.total) FROM shop.orders i) AS a FROM shop.orders o",
            {"a": ["computed id", "aggregated total"]},
        ),
        (
            (
                "WITH RECURSIVE r (a, b, n) AS (SELECT 0::bigint, id, 1 FROM shop.orders "
                "UNION ALL SELECT b, a, n + 1 FROM r WHERE n < 2) SELECT a FROM r"
            ),
            {"a": ["copied id"]},
        ),
    ]:
        mesh.rows(f"CREATE OR REPLACE VIEW traced AS {query}")
        assert list_flows(mesh, "greylag.views.traced") == expected, query

    policy = '@id("no-totals") forbid (principal == User::"ada", action, resource is Column)'
    mesh.apply("lineage.cedar", f'{policy} when {{ resource.name == "total" }}; {READING}')
    mesh.rows("CREATE TABLE marts.t AS SELECT id AS a, total AS b FROM shop.orders")
    mesh.rows("GRANT SELECT ON marts.t TO PUBLIC")
    assert list_flows(mesh, "marts.main.t", mesh.issue_token("ada", "--role", "analyst")) == {"a": ["copied id"]}
    mesh.run("drop", "policy", "no-totals")
    mesh.rows("DROP VIEW base CASCADE")


def test_a_written_table_collects_its_origins_and_reports_only_commits(mesh, shop, server):
    with psycopg.connect(mesh.locate_postgres(), autocommit=True) as session:
        session.execute("BEGIN; CREATE TABLE marts.never AS SELECT id FROM shop.orders; ROLLBACK")
        session.execute(
            "BEGIN; CREATE TABLE marts.draft AS SELECT region, sum(total) AS revenue, 0 AS n FROM shop.orders GROUP BY 1;"
            "ALTER TABLE marts.draft RENAME TO totals; COMMIT"
        )
        session.execute("CREATE TEMPORARY TABLE news AS SELECT region, id FROM shop.orders WHERE id = 2")
        session.execute("UPDATE marts.totals t SET n = news.id + 1 FROM news WHERE news.region = t.region")
        session.execute("ALTER TABLE marts.totals RENAME revenue TO sales")
    flows = {"region": ["copied region"], "sales": ["aggregated total"], "n": ["computed id"]}
    assert list_flows(mesh, "marts.main.totals") == flows
    assert mesh.column("SELECT from_name FROM system.relations WHERE relation = 'feeds' AND to_kind = 'table'") == [
        ORDERS
    ]

    started, completed = await_run_events(server, "marts.main.totals", "COMPLETE")
    assert started["eventType"] == "START" and started["eventTime"] <= completed["eventTime"]
    assert [dataset["name"] for dataset in completed["inputs"]] == [ORDERS]
    [origin] = completed["outputs"][0]["facets"]["columnLineage"]["fields"]["revenue"]["inputFields"]
    assert (origin["name"], origin["field"], origin["transformations"][0]["subtype"]) == (
        ORDERS,
        "total",
        "AGGREGATION",
    )
    assert not [event for event in server.events if re.search("never|draft|news", json.dumps(event))]


def test_origins_follow_their_own_table_and_never_pass_to_another_of_the_same_name(mesh, shop, server):
    mesh.rows("CREATE TABLE marts.early AS SELECT id AS a, id AS b FROM shop.orders WHERE false")
    mesh.rows("CREATE OR REPLACE TABLE marts.early AS SELECT * FROM marts.early")
    assert list_flows(mesh, "marts.main.early") == {"a": ["copied id"], "b": ["copied id"]}
    mesh.rows("GRANT SELECT ON marts.early TO PUBLIC")
    mesh.rows("CREATE TABLE marts.late AS SELECT a, b, 0 AS c FROM marts.early UNION ALL SELECT 1, 2, 3")
    mesh.rows("UPDATE marts.late SET c = a + 1")
    mesh.rows("ALTER TABLE marts.late RENAME a TO first")
    mesh.rows("ALTER TABLE marts.late RENAME TO last")
    own = {"c": ["computed marts.main.last.first"]}
    mesh.rows("ALTER TABLE marts.early DROP COLUMN b")
    mesh.rows("ALTER TABLE marts.early ADD COLUMN b int")
    assert list_flows(mesh, "marts.main.last") == {"first": ["copied marts.main.early.a"], **own}
    mesh.rows("DROP TABLE marts.early")
    mesh.rows("CREATE TABLE marts.early (a int)")
    assert list_flows(mesh, "marts.main.last") == own

    def list_changes(table):
        ended = [event for event in server.events if (event["job"]["name"], event["eventType"]) == (table, "COMPLETE")]
        changes = [event["outputs"][0]["facets"].get("lifecycleStateChange") for event in ended]
        return [(change["lifecycleStateChange"], change.get("previousIdentifier")) for change in changes if change]

    expected = [("CREATE", None), ("OVERWRITE", None), ("DROP", None), ("CREATE", None)]
    wait_for("the events", lambda: list_changes("marts.main.early") == expected)
    [(change, former)] = list_changes("marts.main.last")
    assert (change, former["name"]) == ("RENAME", "marts.main.late")


def test_a_promise_tells_a_reader_nothing_of_rows_that_it_may_not_see(mesh, shop):
    filtering = '@id("north") @tables("shop.*.*") forbid (principal == User::"eve", action, resource is Row)'
    mesh.apply("north.cedar", f'{filtering} unless {{ resource has region && resource.region == "north" }}; {READING}')
    mesh.rows("CREATE TABLE marts.open AS SELECT 1 AS n")
    mesh.rows("CREATE VIEW marts.passed AS SELECT * FROM shop.orders")
    mesh.rows("GRANT SELECT ON marts.open, marts.passed TO PUBLIC")
    tables = {"own": "marts.open", "foreign": "shop.orders", "viewed": "marts.passed"}
    contract = {
        "kind": "Contract",
        "name": "marts.main.open",
        "metrics": {name: {"sql": f"SELECT count(*) FROM {table}"} for name, table in tables.items()},
        "checks": {"positive": "n > 0", "joined": "n IN (SELECT id FROM shop.orders)"},
    }
    mesh.call_json("PUT", "/v1/resources", contract)
    for user, expected in [("eve", ["own", "positive"]), ("ada", ["foreign", "joined", "own", "positive"])]:
        token = mesh.issue_token(user, "--role", "analyst")
        assert [name for (name,) in mesh.rows("SELECT check_name FROM system.contracts ORDER BY 1", token)] == expected
    mesh.run("drop", "contract", "marts.main.open")
    mesh.run("drop", "policy", "north")


def test_refreshes_are_reported_with_their_outcomes(mesh, shop, server):
    create(mesh, "daily", "AS SELECT day, 60 / sum(total) AS share FROM shop.orders GROUP BY 1")
    create(mesh, "days", "AS SELECT day FROM views.daily")
    started, completed = await_run_events(server, "greylag.views.days", "COMPLETE")
    assert [dataset["name"] for dataset in started["inputs"] + completed["inputs"]] == ["marts.main.daily"] * 2
    [output] = completed["outputs"]
    assert (output["name"], output["facets"]["schema"]["fields"]) == (
        "marts.main.days",
        [{"name": "day", "type": "date"}],
    )
    shop("UPDATE orders SET total = 0")
    code = re.findall(r"GL\d{4}", mesh.error("REFRESH MATERIALIZED VIEW daily"))[0]
    _, failed = await_run_events(server, "greylag.views.daily", "FAIL")
    assert failed["run"]["facets"]["errorMessage"]["message"] == code


def test_a_contract_publishes_values_and_judges_their_goals(mesh, shop):
    def read_metric(name, metric):
        with urllib.request.urlopen(mesh.locate_metrics()) as page:
            [value] = re.findall(
                rf'^greylag_contract_{name}{{metric="{metric}"}} (.*)', page.read().decode(), re.MULTILINE
            )
        return float(value)

    def await_findings(expected):
        sql = "SELECT check_name, status, value FROM system.contracts WHERE kind = 'metric' ORDER BY 1"
        wait_for(str(expected), lambda: mesh.rows(sql) == expected)

    mesh.apply("contract.yaml", list_examples("contracts.md", "yaml")[0].replace("10 minutes", "1 second"))
    await_findings([("revenue", "kept", 60)])
    assert (read_metric("value", "revenue"), read_metric("goal_met", "revenue")) == (60, 1)
    shop("DELETE FROM orders WHERE id = 3")
    await_findings([("revenue", "breached", 30)])
    assert (read_metric("value", "revenue"), read_metric("goal_met", "revenue")) == (30, 0)

    def declare(**metrics):
        mesh.call_json("PUT", "/v1/resources", {"kind": "Contract", "name": "greylag.views.copy", "metrics": metrics})

    for wrong, reason in [
        ({"revenue": {"sql": "SELECT 1"}}, "another contract"),
        ({'a"b': {"sql": "SELECT 1"}}, "small letters"),
        ({"a": {"sql": "SELECT 1", "goal": "about 5"}}, "`goal` must be"),
        ({"a": {"sql": "DROP TABLE t"}}, "metric `a`"),
    ]:
        with pytest.raises(Refusal, match=reason):
            declare(**wrong)
    mesh.run("drop", "contract", ORDERS)
    wait_for("the end of the metric", lambda: math.isnan(read_metric("value", "revenue")))

    # A missed goal keeps no rows back, and a metric of a view is about the rows that it would publish.
    create(mesh, "copy", "AS SELECT * FROM shop.orders")
    shop("DELETE FROM orders WHERE id = 2")
    declare(few={"sql": "SELECT count(*) FROM views.copy", "goal": "> 1"}, many={"sql": "VALUES (1), (2)"})
    await_findings([("few", "breached", 1), ("many", "failed", None)])
    assert await_run(mesh, "copy") is None and mesh.column("SELECT id FROM views.copy") == [1]
