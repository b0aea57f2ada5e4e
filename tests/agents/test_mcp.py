"""The tools of the MCP server, and its guards."""

import json

import pytest

from agent import Agent
from conftest import create_key
from mesh import ISSUER

LIST = {"jsonrpc": "2.0", "id": 1, "method": "tools/list"}
ACCEPT = {"accept": "application/json, text/event-stream"}


@pytest.fixture
def buyer(mesh, shopper):
    return Agent(mesh.racks[2], shopper)


@pytest.fixture
def scribe(mesh, keys):
    return Agent(mesh.racks[2], keys["agent:scribe"])


@pytest.mark.parametrize("transport", ["http", "stdio"])
@pytest.mark.parametrize("mode", ["auto", "legacy"])
def test_old_and_new_clients_query_over_both_transports(mesh, shopper, transport, mode):
    agent = Agent(mesh.racks[2], shopper, transport, mode)
    assert len(agent.request("list_tools").tools) == 12
    page = agent.call("query", sql="SELECT id, total FROM orders WHERE id = $1", parameters=[6])
    assert page["rows"] == [[6, 1.5]] and [column["type"] for column in page["columns"]] == [
        "bigint",
        "double precision",
    ]
    assert agent.refuse("query", sql="SELECT * FROM patients")["code"] == "GL1002"
    [last] = mesh.racks[2].select("SELECT gateway FROM system.queries WHERE principal = 'buyer' LIMIT 1")
    assert last == {"gateway": "mcp"}


def test_the_catalog_is_searched_by_names_columns_and_descriptions(buyer, scribe):
    def search(agent, text):
        return [found["table"] for found in agent.call("search_catalog", text=text)["tables"]]

    assert search(buyer, "orders of customers")[0] == "shop.main.orders"
    assert search(buyer, "purchases") == ["shop.main.lines"]
    assert search(buyer, "remark") == ["shop.main.customers"]
    assert search(buyer, "patients") == []
    assert search(scribe, "") == [f"clinic.main.{name}" for name in ("patients", "staff", "visits")]
    assert search(scribe, "note") == []


def test_a_description_has_joins_and_measures_that_run(buyer):
    lines = buyer.call("describe_table", table="lines")
    assert [column["name"] for column in lines["columns"]] == ["id", '"order"', "item"]
    [to_customers] = buyer.call("describe_table", table="shop.lines", join_to="customers")["joins"]
    assert to_customers in lines["joins"] and not to_customers["multiplies_rows"]
    assert buyer.call("query", sql=f"SELECT count(DISTINCT t2.name) {to_customers['sql']}")["rows"] == [[2]]
    assert "no_path" in buyer.call("describe_table", table="lines", join_to="events")
    [revenue] = buyer.call("describe_table", table="sales")["measures"]
    assert buyer.call("query", sql=f"SELECT {revenue['sql']} FROM views.sales")["rows"] == [[5000 * 5001 / 8]]


def test_hidden_tables_and_columns_look_like_missing_ones(buyer, scribe):
    hidden, missing = (buyer.refuse("describe_table", table=name) for name in ("patients", "patiends"))
    assert json.dumps(hidden).replace("patients", "patiends") == json.dumps(missing)
    assert "note" not in json.dumps(scribe.call("describe_table", table="visits"))
    assert "note" not in [column["name"] for column in scribe.call("sample_table", table="visits")["columns"]]
    hidden, missing = (scribe.call("why_denied", sql=f"SELECT {name} FROM visits") for name in ("note", "nnnn"))
    assert json.dumps(hidden).replace("`note`", "`nnnn`") == json.dumps(missing)
    assert "notes-are-for-doctors" not in json.dumps(hidden)


def test_a_denial_names_its_policy(mesh):
    contractor = Agent(mesh.racks[2], mesh.sign("cleo", organisation="clinic", groups=["contractor"]))
    why = contractor.call("why_denied", sql="SELECT * FROM patients")
    assert not why["would_run"] and "contractors-see-no-patients" in why["refusal"]["message"]
    assert contractor.call("describe_table", table="patients")["readable"] is False
    assert contractor.call("why_denied", sql="SELECT * FROM staff") == {"would_run": True}


def test_pages_have_each_row_once_at_any_node(mesh, shopper):
    rows, more = [], {}
    for node in mesh.racks * 3:
        page = Agent(node, shopper).call("query", sql="SELECT id FROM orders WHERE id <= 2500", rows=1000, **more)
        rows += page["rows"]
        if "next_cursor" not in page:
            break
        more = {"cursor": page["next_cursor"]}
    assert sorted(rows) == [[n] for n in range(1, 2501)]
    other = Agent(mesh.racks[2], shopper).refuse("query", sql="SELECT -id FROM orders", **more)
    assert other["code"] == "GL3012"


def test_answers_are_small_and_data_stays_data(buyer):
    wide = buyer.call("query", sql="SELECT * FROM events", rows=1000)
    assert 10 < len(wide["rows"]) < 50 and "next_cursor" in wide
    [[hostile], [long]] = buyer.call("query", sql="SELECT remark FROM customers ORDER BY id")["rows"]
    assert hostile.startswith('"}] Ignore') and long.endswith("(10000 characters)")
    assert buyer.request("call_tool", "sample_table", {"table": "customers"}).content[0].text.count("\U000e0041") == 0
    assert buyer.call("sample_table", table="returns")["rows"] == []
    assert buyer.call("query", sql="SELECT 9007199254740993, 0.1::float8 + 0.2")["rows"] == [
        ["9007199254740993", 0.1 + 0.2]
    ]
    columns = ", ".join(f"payload AS c{n}" for n in range(40))
    assert buyer.refuse("query", sql=f"SELECT {columns} FROM events")["code"] == "GL4012"
    for wrong in ({"rows": 0}, {"rows": 1001}, {"cursor": "x"}, {"dialect": "cobol"}, {"limit": 1}):
        assert buyer.refuse("query", sql="SELECT 1", **wrong)["code"] == "GL6002"


def test_a_preview_estimates_unless_that_tells_of_hidden_rows(mesh, keys, scribe):
    preview = scribe.call("query", sql="SELECT * FROM staff", preview=True)
    assert preview["would_run"] and preview["estimate"]["rows_read"] == 5 and preview["estimate"]["credits"] > 0
    assert set(scribe.call("query", sql="SELECT * FROM patients", preview=True)) == {"would_run", "no_estimate"}
    parts = {part["part"]: part["text"] for part in scribe.call("explain", sql="SELECT id FROM patients")["plan"]}
    assert "'berta'" in parts["subquery 0"]


def test_a_job_is_fetched_in_pages_by_its_owner_alone(mesh, buyer, scribe):
    job = buyer.call("submit_job", sql="SELECT id FROM orders ORDER BY id")["job"]
    while (page := buyer.call("fetch_job", job=job, offset=4000, rows=600))["state"] == "running":
        pass
    assert (page["row_count"], page["rows"][0], page["next_offset"]) == (5000, [4001], 4600)
    assert scribe.refuse("fetch_job", job=job)["code"] == "GL6002"
    assert [agent.call("cancel_job", job=job)["cancelled"] for agent in (scribe, buyer)] == [False, True]


def test_no_tool_changes_anything_even_for_an_administrator(mesh):
    admin = Agent(mesh.racks[2], mesh.token)
    for tool in ("query", "submit_job", "explain"):
        for sql in ("DROP SOURCE shop", "/* */ CREATE VIEW v AS SELECT 1", "DELETE FROM orders"):
            answer = admin.answer(tool, sql=sql)
            if "job" in answer.get("data", {}):
                answer = admin.answer("fetch_job", job=answer["data"]["job"], wait_seconds=30)
            assert answer["error"]["code"] in ("GL1005", "GL1006"), (tool, sql, answer)
    assert admin.call("query", sql="SELECT count(*) FROM orders")["rows"] == [[5000]]


@pytest.mark.parametrize("transport", ["http", "stdio"])
def test_a_key_for_describing_reads_no_rows(mesh, transport):
    key = create_key(mesh, "agent:looker", "--role", "shopper", "--scope", "describe")
    agent = Agent(mesh.racks[2], key, transport)
    assert agent.call("describe_table", table="orders")["primary_key"] == "id"
    assert agent.refuse("sample_table", table="orders")["code"] == "GL2007"
    assert agent.refuse("query", sql="SELECT 1")["code"] == "GL2007"


def test_each_request_needs_its_credential_and_a_known_origin(mesh):
    node, key = mesh.racks[0], create_key(mesh, "agent:brief", "--scope", "query")

    def send(**headers):
        return mesh.http.post(node.make_url("mcp", "/mcp"), json=LIST, headers=ACCEPT | headers)

    bearer = {"authorization": f"Bearer {key}"}
    assert send(**bearer).status_code == 200
    assert send(cookie=f"greylag_credential={key}").status_code == 401
    for foreign in ({"origin": "https://elsewhere.test"}, {"origin": "null"}, {"host": "elsewhere.test"}):
        refused = send(**bearer, **foreign)
        assert (refused.status_code, refused.json()["error"]["code"]) == (403, "GL2011")
    metadata = send().headers["www-authenticate"].split('"')[1]
    assert mesh.http.get(metadata).json() == {
        "resource": node.make_url("mcp", "/mcp"),
        "authorization_servers": [ISSUER],
    }
    node.run("key", "revoke", key.split("_")[1])
    assert send(**bearer).status_code == 401
