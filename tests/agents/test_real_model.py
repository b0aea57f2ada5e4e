"""llama.cpp with a model of 135 million parameters. It errs, so only protocol and guards are asserted."""

import subprocess

import pytest

from conftest import create_key, declare_clinic
from mesh import Mesh, wait_for
from processes import find_free_port

MISTAKES = ["SELEC name FROM staff", "SELECT nmae FROM staff", "SELECT name FORM staff", "SELECT name FROM staf"]


@pytest.fixture(scope="module")
def node(pytestconfig, tmp_path_factory):
    if not (llama := pytestconfig.getoption("llama")):
        pytest.skip("needs --long and micromamba")
    folder = tmp_path_factory.mktemp("llama")
    port = find_free_port()
    command = [llama / "bin/llama-server", "-m", llama / "model.gguf", "--host", "127.0.0.1", "--port", str(port)]
    # Several threads wait for each other by spinning, which a busy machine makes very slow.
    command += ["--threads", "1"]
    # After a query this model talks on, often up to the limit of a reply.
    command += ["--reverse-prompt", ";"]
    with open(folder / "llama.log", "w") as log:
        server = subprocess.Popen([*command, "--offline", "--jinja", "-c", "8192"], stdout=log, stderr=log)
    settings = f'[model]\nurl = "http://127.0.0.1:{port}/v1"\ntimeout_ms = 600000\nsteps_max = 2\n'
    mesh = Mesh(pytestconfig.getoption("binary"), folder, "", [settings])
    try:
        mesh.wait_until_formed()
        declare_clinic(mesh)
        wait_for("the model", lambda: mesh.http.get(f"http://127.0.0.1:{port}/health").status_code == 200)
        yield mesh.racks[0]
    finally:
        mesh.stop()
        server.kill()


@pytest.fixture(scope="module")
def key(node):
    return create_key(node.mesh, "user:ines", "--org", "clinic", "--scope", "query", "--role", "analyst")


@pytest.mark.parametrize("sql", MISTAKES)
def test_a_suggestion_can_be_planned(node, key, sql):
    message = node.refuse(sql, key)["message"]
    print(sql, "->", message)
    if "suggests: " in message:
        node.select("EXPLAIN " + message.split("suggests: ")[1], key)
    assert "the model has not corrected" not in (node.mesh.folder / "rack-1.log").read_text()


def test_an_answer_has_the_rows_of_its_sql(node, key):
    question = "How many staff are there?"
    answer = node.post("/v1/ask", {"question": question}, key).json()
    print(question, "->", answer.get("sql") or answer["error"]["message"])
    if "error" in answer:
        assert answer["error"]["code"] == "GL7003"
    else:
        assert len(answer["rows"]) == len(node.select(answer["sql"], key))
