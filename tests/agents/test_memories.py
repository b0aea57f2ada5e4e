"""Memories over MCP, in a mesh whose three nodes each write the same folder."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from agent import Agent
from mesh import Mesh

POLICY = '@tables("notes.main.memories") permit (principal is Agent, action in Action::"read", resource);'


@pytest.fixture(scope="module")
def mesh(pytestconfig, tmp_path_factory):
    folder, notes = tmp_path_factory.mktemp("memories"), tmp_path_factory.mktemp("notes")
    mesh = Mesh(pytestconfig.getoption("binary"), folder, "[sources]\nallow_writes = true\n", ["", "", ""])
    try:
        mesh.wait_until_formed()
        options = {"path": str(notes), "writable": True, "memories": True}
        source = {"kind": "Source", "name": "notes", "connector": "delta", "replicas": 3, "options": options}
        mesh.apply(source, {"kind": "Policy", "name": "remember", "text": POLICY})
        mesh.wait_until_well()
        yield mesh
    finally:
        mesh.stop()


def test_what_one_node_has_stored_another_recalls(mesh):
    token = mesh.sign("scribe", kind="agent")
    writer, reader = Agent(mesh.racks[0], token), Agent(mesh.racks[1], token, "stdio")
    name = writer.call("remember", text="Berta wants kilograms.", metadata={"task": 7})["id"]
    [found] = reader.call("recall", query="kilogram")["memories"]
    assert (found["id"], found["metadata"]) == (name, {"task": 7})
    assert Agent(mesh.racks[2], mesh.sign("other", kind="agent")).call("recall")["memories"] == []
    assert reader.call("forget", id=name) == {"forgotten": 1}
    for text in ["a" * 8000, "b" * 8000, "\x01" * 8000]:
        writer.call("remember", text=text)
    answer = writer.call("recall")
    assert answer["left_out"] == 1 and answer["memories"][1]["text"] == "b" * 8000


def test_edges_that_write_at_once_lose_nothing(mesh):
    token = mesh.sign("busy", kind="agent")
    with ThreadPoolExecutor(6) as pool:
        replies = list(pool.map(lambda n: mesh.racks[n % 3].post("/v1/memories", {"text": str(n)}, token), range(24)))
    assert [reply.text for reply in replies if reply.status_code != 200] == []
    rows = mesh.racks[0].select("SELECT text::int AS n FROM notes.memories ORDER BY n", token)
    assert [row["n"] for row in rows] == list(range(24))
