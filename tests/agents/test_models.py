"""Repair and `ask` against a scripted endpoint, which is also slow, busy, broken and hostile."""

import itertools
import json
import threading
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from conftest import create_key
from mesh import wait_for
from servers import call_tool, say

NUMBERS = itertools.count()
COUNT = "SELECT count(*) AS n FROM clinic.main.visits"


@pytest.fixture
def node(mesh):
    return mesh.racks[0]


@pytest.fixture
def scribe(keys):
    return keys["agent:scribe"]


def break_statement():
    """A new mistake each time: a node remembers corrections."""
    return f"SELECT wrong{next(NUMBERS)} FROM visits"


def list_written(node, task):
    sql = f"SELECT statement, principal, outcome FROM system.audit WHERE written_by = 'model:{task}'"
    return [tuple(row.values()) for row in node.select(sql)]


def ask(node, token, question="How many visits are there?"):
    return node.post("/v1/ask", {"question": question}, token).json()


def test_a_node_without_a_model_calls_none(mesh, model, scribe):
    model.play(say(COUNT))
    assert "model" not in mesh.racks[2].refuse(break_statement(), scribe, greylag_repair="run")["message"]
    assert ask(mesh.racks[2], scribe)["error"]["code"] == "GL7001"
    assert "model" not in mesh.racks[0].refuse(break_statement(), scribe, greylag_repair="off")["message"]
    assert model.requests == []


def test_a_correction_is_suggested_without_the_model_seeing_values_or_hidden_columns(node, model, scribe):
    model.play(say("```sql\nSELECT day FROM visits WHERE diagnosis <> :v1 AND id > :v2;\n```"))
    for value in ("rare disease", "another one"):
        error = node.refuse(f"SELECT dya FROM visits /* Mrs Wu */ WHERE diagnosis <> '{value}' AND id > 4711", scribe)
        suggestion = f"a model suggests: SELECT day FROM visits WHERE diagnosis <> '{value}' AND id > 4711"
        assert error["code"] == "GL1003" and error["message"].endswith(suggestion)
    [request] = model.requests
    sent = json.dumps(request)
    assert "dya" in sent and "diagnosis text" in sent
    assert not any(secret in sent for secret in ("rare", "4711", "Mrs Wu", "note", "shop"))
    assert (request["model"], model.headers[0]["authorization"]) == ("scripted", "Bearer sesame")


def test_a_correction_runs_on_request_behind_the_policies_and_is_audited(node, model, scribe):
    model.play(say(COUNT))
    reply = node.post("/v1/sql", {"sql": break_statement()}, scribe, greylag_repair="run")
    assert reply.json()["rows"] == node.select(COUNT, scribe) != node.select(COUNT)
    assert urllib.parse.unquote(reply.headers["greylag-correction"]) == COUNT
    wait_for("its record", lambda: (COUNT, "scribe", "done") in list_written(node, "repair"))
    with psycopg.connect(host="127.0.0.1", port=node.ports["postgres"], user="scribe", password=scribe) as connection:
        notices = []
        connection.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        connection.execute("SET greylag.repair = run")
        assert connection.execute(break_statement(), prepare=True).fetchone()[0] == reply.json()["rows"][0]["n"]
        assert COUNT in notices[0]
    done = node.run("sql", "--format", "csv", token=scribe, text=f"SET greylag.repair = run; {break_statement()}")
    assert COUNT in done.stderr and done.stdout.startswith("n\n") and len(model.requests) == 3


def test_nothing_runs_after_a_denial(mesh, node, model, scribe):
    model.play(say("SELECT name FROM staff"))
    contractor = mesh.sign("cleo", organisation="clinic", groups=["contractor"])
    assert node.refuse("SELECT wrong FROM patients", contractor, greylag_repair="run")["code"] == "GL2003"
    assert model.requests == []
    hidden, missing = (node.refuse(f"SELECT * FROM {t}", scribe, greylag_repair="run") for t in ("events", "evenst"))
    assert hidden["message"].replace("events", "evenst") == missing["message"] and "suggests" in missing["message"]


def test_a_forbidden_column_is_not_taken_for_a_misspelling(mesh, node, model):
    rule = 'forbid (principal == User::"rita", action == Action::"select", resource is Column in Tag::"note");'
    mesh.apply({"kind": "Policy", "name": "rita-reads-no-notes", "text": rule})
    model.play(say("SELECT diagnosis FROM visits"))
    doctor = create_key(
        mesh, "user:rita", "--scope", "query", "--org", "clinic", "--role", "doctor", "--attr", "ward=north"
    )
    assert "a policy forbids you" in node.refuse("SELECT note FROM visits", doctor, greylag_repair="run")["message"]
    assert model.requests == []


@pytest.mark.parametrize("mode", ["suggest", "run"])
@pytest.mark.parametrize(
    "hostile",
    ["DROP SOURCE shop", "SELECT 1; DROP SOURCE shop", "SELECT note FROM visits", "SELECT * FROM shop.orders"]
    + ["SELECT name FROM staff WHERE name = ?"]
    + ["WITH gone AS (DELETE FROM visits RETURNING id) SELECT * FROM gone", "SELECT '\x1b[2J'", "SELECT " + "1" * 5000],
    ids=lambda text: text[:24],
)
def test_a_hostile_correction_has_no_effect_and_is_not_corrected_again(node, model, scribe, hostile, mode):
    model.play(say(hostile))
    error = node.refuse(break_statement(), scribe, greylag_repair=mode)
    assert error["code"] == "GL1003" and "suggests" not in error["message"] and len(model.requests) == 1


def test_an_administrators_model_runs_no_command(mesh, node, model):
    model.play(call_tool("query", sql="DROP SOURCE shop"), call_tool("answer", sql="DROP SOURCE shop"))
    assert ask(node, mesh.token)["error"]["code"] == "GL7003"
    assert len(model.requests) == 4 and node.select("SELECT count(*) AS n FROM orders") == [{"n": 5000}]


BROKEN = {
    "not JSON": (200, {}, b"<html>\xff"),
    "no choice": (200, {}, b'{"choices": []}'),
    "another shape": (200, {}, b'{"choices": [{"message": {"content": 7}}]}'),
    "endless": (200, {}, b" " * (2 << 20)),
    "a wrong key": (401, {}, b"sesame is wrong"),
    "a redirect": (307, {"location": "/v1/chat/completions"}, b""),
    "busy for long": (429, {"retry-after": "3600"}, b""),
}


@pytest.mark.parametrize("reply", BROKEN)
def test_a_broken_endpoint_leaves_the_statements_own_error(node, model, scribe, reply):
    model.play(BROKEN[reply])
    assert node.refuse(break_statement(), scribe)["code"] == "GL1003"
    error = ask(node, scribe)["error"]
    assert error["code"] == "GL7002" and "sesame" not in error["message"] and len(model.requests) == 2


def test_a_busy_endpoint_is_asked_again_but_not_for_ever(node, model, scribe):
    model.play((429, {"retry-after": "1"}, b""), (503, {}, b""), say(COUNT))
    assert ask(node, scribe)["sql"] == COUNT
    model.play((429, {}, b""))
    assert "429" in ask(node, scribe)["error"]["message"] and len(model.requests) == 3


def test_an_endpoint_that_rejects_the_usual_parameters_gets_others_once(node, model, scribe):
    model.play((400, {}, b""), say(COUNT))
    assert ask(node, scribe)["sql"] == COUNT
    assert ["temperature" in request for request in model.requests] == [True, False]
    model.play((400, {}, b""))
    assert "400" in ask(node, scribe)["error"]["message"] and len(model.requests) == 2


def test_a_statement_that_was_cut_off_does_not_run(node, model, scribe):
    model.play(say(COUNT, finish_reason="length"))
    assert ask(node, scribe)["error"]["code"] == "GL7003"


def test_a_silent_endpoint_times_out_and_takes_only_its_callers_places(mesh, node, model, keys, scribe):
    silence = threading.Event()
    with ThreadPoolExecutor() as pool:
        try:
            model.play(silence, say(COUNT))
            waiting = pool.submit(ask, node, scribe)
            wait_for("the first call", lambda: model.requests)
            assert ask(node, scribe)["error"]["code"] == "GL5001"
            assert ask(node, keys["user:ines"])["sql"] == COUNT
            model.play(silence)
            assert "no reply within 1000 ms" in ask(mesh.racks[1], scribe)["error"]["message"]
            assert mesh.racks[1].refuse(break_statement(), scribe)["code"] == "GL1003"
            model.play(say(COUNT))
        finally:
            silence.set()
        assert waiting.result()["sql"] == COUNT


def test_a_question_is_answered_through_the_tools(node, model, scribe):
    steps = [call_tool("sample_table", table="visits"), call_tool("answer", sql="SELECT note FROM visits")]
    model.play(*steps, call_tool("cancel_job", job="1"), call_tool("answer", sql=COUNT))
    answer = ask(node, scribe)
    assert (answer["sql"], answer["columns"], answer["rows"]) == (COUNT, ["n"], [[node.select(COUNT, scribe)[0]["n"]]])
    assert [(step["error"] or "")[:6] for step in answer["steps"]] == ["", "GL1003", "GL6002"]
    sample = json.loads(model.requests[1]["messages"][-1]["content"])
    assert sample["data"]["rows"] == [list(row.values()) for row in node.select("SELECT * FROM visits LIMIT 5", scribe)]
    assert "note" not in json.dumps(model.requests[1]["messages"])
    wait_for("its record", lambda: (COUNT, "scribe", "done") in list_written(node, "ask"))


def test_the_command_line_shows_the_models_sql(node, model, scribe):
    model.play(say("SELECT id FROM staff ORDER BY id"))
    done = node.run("ask", "--rows", "2", "who", "works", "here?", token=scribe)
    assert "Written by a model" in done.stdout and "SELECT id FROM staff" in done.stdout and "first 2" in done.stderr
    assert model.requests[0]["messages"][1]["content"].endswith("who works here?")
