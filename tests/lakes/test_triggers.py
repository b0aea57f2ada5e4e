"""Triggers, and memories with vectors, in a mesh whose coordinators may call this machine."""

import base64
import json
import secrets
import sqlite3
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from standardwebhooks import Webhook

from api import Api, Reply
from manual import list_examples
from memories import Agent, declare_notes
from mesh import Mesh, Refusal, Source
from processes import HOST, PATIENCE_SECONDS, wait_for

SECRET = "whsec_" + base64.b64encode(secrets.token_bytes(32)).decode()
VECTORS = {"refund complaint": [3, 4, 0], "wants money back": [4, 3, 0], "refund policy read": [0, 1, 9]}
VECTORS |= {"a refund complaint of another length": [1], "zero": [0, 0, 0], "huge": [1e39, 0, 0], "none": []}


def embed(request):
    asked = json.loads(request.body)
    assert (request.path, asked["model"]) == ("/v1/embeddings", "all-MiniLM-L6-v2")
    return Reply({"data": [{"embedding": VECTORS[asked["input"]]}]}) if asked["input"] in VECTORS else Reply({}, 500)


@pytest.fixture(scope="module")
def embedder():
    with Api(embed) as api:
        yield api


@pytest.fixture(scope="module")
def mesh(pytestconfig, tmp_path_factory, embedder):
    tables = list_examples("agent-memory.md", "toml")[0].replace("http://127.0.0.1:8081", embedder.endpoint)
    tables += f'[egress]\nallow = ["{HOST}"]\n'
    mesh = Mesh(pytestconfig.getoption("binary"), tmp_path_factory.mktemp("triggers"), tables)
    try:
        mesh.start()
        yield mesh
    finally:
        mesh.kill()


class Hook(Api):
    """Has the data of the firings that it has accepted, by their ids."""

    def __init__(self, mesh, file):
        super().__init__(self.receive)
        self.mesh, self.secret, self.status, self.accepted = mesh, f"file:{file}", 204, {}
        file.write_text(SECRET)

    def receive(self, request):
        event, status = Webhook(SECRET).verify(request.body, request.headers), self.status
        if status == 204:
            self.accepted[request.headers["webhook-id"]] = event["data"]
        return Reply(b"", status, {"Location": "/elsewhere"})

    def declare_example(self, number, more=""):
        text = list_examples("triggers.md", "yaml")[number].replace("https://hooks.example", self.endpoint)
        text = text.replace("env:HOOK_SECRET", self.secret).replace("5 minutes", "1 second")
        self.mesh.apply("trigger.yaml", text + more)

    def declare(self, token=None, **fields):
        usual = {"kind": "Trigger", "name": "t", "sql": "SELECT 1", "url": self.endpoint, "secret": self.secret}
        self.mesh.call_json("PUT", "/v1/resources", usual | fields, token)

    def await_field(self, field, count):
        wait_for("the firings", lambda: len(self.accepted) >= count)
        return [data[field] for data in list(self.accepted.values())]


@pytest.fixture
def hook(mesh, tmp_path):
    with Hook(mesh, tmp_path / "secret") as hook:
        yield hook
        for name in mesh.column("SELECT name FROM system.triggers"):
            mesh.rows(f'DROP TRIGGER "{name}"')


@pytest.fixture
def shop(mesh, tmp_path):
    with closing(sqlite3.connect(tmp_path / "shop.db")) as database:
        database.executescript("CREATE TABLE orders (id INTEGER, total INTEGER)")
        with mesh.declare(Source("shop", "sqlite", {"path": str(tmp_path / "shop.db")}, "cloud")):
            yield database.executescript


@pytest.fixture
def scribe(mesh, tmp_path_factory):
    with declare_notes(mesh, tmp_path_factory.mktemp("notes")):
        yield Agent(mesh, "agent:scribe")


def await_trigger(mesh, condition, token=None):
    wait_for(condition, lambda: mesh.rows(f"SELECT 1 FROM system.triggers WHERE {condition}", token))


def await_check(mesh):
    await_trigger(mesh, f"checked > timestamptz '{mesh.column('SELECT now()')[0]}'")


def test_memories_are_found_by_their_vectors(mesh, scribe, embedder):
    scribe.remember(near="wants money back", far="refund policy read", words="a refund complaint of another length")
    found = scribe.call("/recall", query="refund complaint")["memories"]
    assert [(one["id"], one["score"]) for one in found] == [("words", 1), ("near", 0.96), ("far", 0.088345)]
    for text in ["zero", "huge", "none", "fails"]:
        with pytest.raises(Refusal, match="GL7002"):
            scribe.remember(near=text)
    assert ("near", "wants money back") in scribe.read_texts()
    asked = len(embedder.requests)
    with pytest.raises(Refusal, match="GL2003"):
        Agent(mesh, "eve").recall("refund complaint")
    assert len(embedder.requests) == asked


def test_a_condition_fires_when_its_rows_change(mesh, shop, hook):
    hook.declare_example(0)
    for change in [
        "INSERT INTO orders VALUES (1, 2000), (2, 2000)",
        "UPDATE orders SET id = 3 - id",
        "DELETE FROM orders WHERE id = 2",
        "UPDATE orders SET total = 0",
        "UPDATE orders SET total = 3000",
    ]:
        shop(change)
        await_check(mesh)
    await_trigger(mesh, "pending = 0 AND delivered = 3")
    assert hook.await_field("rows", 3) == [2, 1, 1]
    assert json.loads(list_examples("triggers.md", "json")[0])["data"] in hook.accepted.values()


def test_a_firing_outlasts_its_condition_and_all_nodes(mesh, shop, hook):
    hook.status = 307
    shop("INSERT INTO orders VALUES (1, 2000)")
    hook.declare_example(0)
    await_trigger(mesh, "pending = 1 AND error LIKE 'GL7006%status 307%'")
    shop("DROP TABLE orders")
    mesh.kill()
    for name in list(mesh.nodes):
        mesh.restart(name)
    mesh.await_ready()
    hook.status = 204
    await_trigger(mesh, "pending = 0 AND delivered = 1")
    assert {(one.path, one.headers["webhook-id"]) for one in hook.requests} == {("/greylag", *hook.accepted)}


def test_another_coordinator_repeats_what_a_killed_one_was_sending(mesh, hook):
    killed = threading.Event()
    hook.answer = lambda request: hook.receive(request) if killed.is_set() else hold()

    def hold():
        killed.wait(PATIENCE_SECONDS)
        return Reply(b"", 500)

    for name in "abc":
        hook.declare(name=name)
    sending = "SELECT n.name FROM system.triggers t JOIN system.nodes n ON t.node = n.id WHERE n.name <> 'node-1'"
    wait_for("the attempts", lambda: len({one.headers["webhook-id"] for one in hook.requests}) == 3)
    victim = wait_for("a sender", lambda: mesh.column(sending))[0]
    mesh.nodes[victim].kill()
    killed.set()
    assert sorted(hook.await_field("trigger", 3)) == ["a", "b", "c"]
    assert {one.headers["webhook-id"] for one in hook.requests} == set(hook.accepted)
    mesh.restart(victim)
    mesh.await_ready()


@pytest.mark.long
def test_each_similar_new_memory_fires_also_beyond_a_full_outbox(mesh, scribe, hook):
    scribe.remember(before="wants money back")
    hook.declare_example(1, "check_every: 1 hour\n")
    await_trigger(mesh, "checked IS NOT NULL AND node IS NULL")
    Agent(mesh, "agent:other").remember(foreign="wants money back")
    scribe.remember(far="refund policy read", near="wants money back")
    assert (hook.await_field("memory", 1), hook.await_field("score", 1)) == (["near"], [0.96])
    hook.status = 500
    hook.declare_example(1, "check_every: 1 second\n")
    with ThreadPoolExecutor(12) as pool:
        list(pool.map(lambda n: scribe.call("", id=f"m{n}", text="wants money back"), range(60)))
    await_trigger(mesh, "pending = 50")
    hook.status = 204
    hook.declare_example(1, "check_every: 1 hour\n")
    in_order = mesh.rows("SELECT id FROM notes.memories WHERE id LIKE 'm%' ORDER BY created", scribe.token)
    assert hook.await_field("memory", 61) == ["near", *(name for (name,) in in_order)]


def test_a_trigger_has_the_rights_of_its_principal_or_organisation(mesh, shop, hook):
    shop("INSERT INTO orders VALUES (1, 2000), (2, 2000)")
    rule = 'permit (principal in Group::"one", action, resource is Row) when { resource has id && resource.id == 1 };'
    mesh.apply("one.cedar", f'@id("one") @tables("shop.*.*") {rule}\n' + list_examples("teams.md", "cedar")[0])
    hook.declare_example(0, "principal: {id: ada, groups: [one]}\n")
    assert hook.await_field("rows", 1) == [1]
    grants = {"secrets": [hook.secret], "hosts": [f"{HOST}:{hook.server_port}"]}
    mesh.call_json("PUT", "/v1/resources", {"kind": "Organisation", "name": "sales"} | grants)
    ada = mesh.issue_token("ada", "--org", "sales", "--role", "steward")
    for fields in [{"secret": "env:LAKE_SECRET"}, {"principal": {"id": "bob", "organisation": "sales"}}]:
        with pytest.raises(Refusal, match="GL2003"):
            hook.declare(ada, name="sales/t", **fields)
    hook.declare(ada, name="sales/t", sql="SELECT * FROM shop.orders")
    await_trigger(mesh, "error LIKE 'GL1002%'", ada)
    assert mesh.rows("SELECT name FROM system.triggers", ada) == [("sales/t",)]
    hook.declare(ada, name="sales/t")
    assert hook.await_field("trigger", 2) == ["large-orders", "sales/t"]


def test_wrong_triggers_say_why(hook):
    for fields, why in [
        ({"url": hook.endpoint.replace(HOST, "127.0.0.2")}, "egress.allow"),
        ({"url": hook.endpoint.replace("//", "//a:b@")}, "without credentials"),
        ({"secret": SECRET}, "must be a reference"),
        ({"secret": "env:LAKE_KEY"}, "Base64"),
        ({"sql": "DROP SOURCE shop"}, "GL1"),
        ({"similar_to": "a"}, "either"),
        ({"sql": None, "similar_to": "a"}, "needs the `principal`"),
        ({"name": "a.b.c"}, "a name has"),
    ]:
        with pytest.raises(Refusal, match=why) as refused:
            hook.declare(**fields)
        assert SECRET not in str(refused.value)
    assert hook.requests == []
