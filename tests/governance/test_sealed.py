"""Passwords that are typed, and sealed for a source's edges. Each test builds on those before it."""

import os
import pty
import signal
import subprocess
import termios

import pytest

from mesh import Refusal, policy, read_examples, source
from processes import HOST, PATIENCE_SECONDS, wait_for

DATABASE = "billing"
ROLES = "^billing_reader$"
MARK = "Zebra4711Quartz"
PASSWORD = f' {MARK} "ä" '
TOTAL = "SELECT sum(amount) FROM billing.invoices"
HOLDERS = """SELECT n.name FROM system.nodes n, system.sources s
    WHERE s.name = 'billing' AND n.id = ANY (regexp_split_to_array(s.sealed_for, ', ?')) ORDER BY 1"""


@pytest.fixture(scope="module")
def mesh(own_mesh, own_database):
    own_database.execute(f"""
        CREATE TABLE invoices AS SELECT 7 AS amount;
        CREATE ROLE billing_reader LOGIN PASSWORD '{PASSWORD}'; GRANT SELECT ON invoices TO billing_reader""")
    own_mesh.variables = {"GREYLAG_LOG": "info,greylag=trace"}
    own_mesh.start("")
    return own_mesh


@pytest.fixture
def declare(mesh, own_database):
    def apply_example(site="branch", host=HOST, more=""):
        text = read_examples("secrets.md", "yaml")[0].replace("5432", str(own_database.port))
        text = text.replace("db.example.com", host).replace("branch", site).replace("options:", f"options:\n  {more}")
        return mesh.run("apply", "-f", "-", stdin=text)

    return apply_example


def seal(mesh, value=PASSWORD):
    [example] = read_examples("secrets.md", "sh")
    return mesh.run(*example.split()[1:], stdin=f"{value}\n")


def test_each_missing_step_is_named(mesh, declare):
    with pytest.raises(Refusal, match="declare it first"):
        seal(mesh)
    assert "greylag seal billing password" in declare()
    with pytest.raises(Refusal, match="no member can serve"):
        seal(mesh)
    mesh.start_edge("first", "branch")
    mesh.await_error(TOTAL, "no value has been sealed")
    seal(mesh, "wrong")
    mesh.await_error(TOTAL, "password authentication failed")


@pytest.mark.parametrize(
    ("value", "status"), [("", 400), ("a\0b", 400), ("x" * 8193, 400), ("x" * 8192, 200)], ids=range(4)
)
def test_the_size_is_limited(mesh, value, status):
    assert mesh.send("PUT", "/v1/sources/billing/secrets/password", {"value": value}, mesh.token).status == status


@pytest.mark.parametrize("is_interrupted", [True, False])
def test_a_terminal_does_not_show_the_password(mesh, is_interrupted):
    screen, terminal = pty.openpty()
    command = [mesh.binary, "seal", "billing", "--server", f"{HOST}:{mesh.gateways['flight']}", "--token", mesh.token]
    with subprocess.Popen(command, stdin=terminal, stdout=terminal, stderr=terminal) as child:
        wait_for("the prompt", lambda: not termios.tcgetattr(terminal)[3] & termios.ECHO)
        if is_interrupted:
            child.send_signal(signal.SIGINT)
        else:
            os.write(screen, f"{PASSWORD}\n".encode())
        assert (child.wait(PATIENCE_SECONDS) != 0) == is_interrupted
    assert termios.tcgetattr(terminal)[3] & termios.ECHO
    assert MARK.encode() not in os.read(screen, 4096)
    if not is_interrupted:
        mesh.await_rows(TOTAL, [(7,)])


def test_a_later_replica_takes_over(mesh):
    mesh.start_edge("outsider", "branch", role="edge:other")
    mesh.start_edge("distant", "far")
    mesh.start_edge("second", "branch", role="edge:billing")
    mesh.await_rows(HOLDERS, [("first",), ("second",)])
    mesh.nodes["first"].kill()
    mesh.await_rows(TOTAL, [(7,)])


def test_the_password_follows_new_labels_once_a_holder_runs(mesh, declare):
    mesh.nodes["second"].kill()
    declare("far")
    mesh.await_error(TOTAL, "no node has passed the sealed value")
    mesh.nodes["second"].start()
    mesh.await_rows(TOTAL, [(7,)])
    seal(mesh)
    assert mesh.rows(HOLDERS) == [("distant",)]


def test_the_password_goes_to_no_other_host(mesh, declare):
    assert "greylag seal" in declare("far", host="localhost")
    mesh.await_error(TOTAL, "options have changed since it was sealed")
    declare("far")
    assert "greylag seal" not in declare("far", more='connections_max: "2"')
    mesh.await_rows(TOTAL, [(7,)])


def test_only_a_manager_of_the_source_may_seal(mesh, own_database):
    mesh.apply(
        {"kind": "Organisation", "name": "Sales", "prefix": "sales", "hosts": [f"{HOST}:{own_database.port}"]},
        policy("leads", 'permit (principal in Role::"lead", action == Action::"manage", resource is Managed);'),
    )
    lead = mesh.issue_token("lea", "--role", "lead", "--org", "Sales")
    for token in (lead, mesh.issue_token("reader")):
        with pytest.raises(Refusal, match="GL2003"):
            mesh.run("seal", "billing", token=token, stdin=PASSWORD)
    with pytest.raises(Refusal, match="cannot seal a `url`"):
        mesh.apply(source("sales_db", "postgres", url="sealed"), token=lead)
    place = {"host": HOST, "port": own_database.port, "database": DATABASE, "user": "billing_reader"}
    mesh.apply(source("sales_db", "postgres", **place, password="sealed") | {"labels": {}}, token=lead)
    mesh.run("seal", "sales_db", token=lead, stdin=PASSWORD)
    mesh.await_rows("SELECT amount FROM sales_db.invoices", [(7,)])


def test_the_password_is_readable_nowhere(mesh):
    with pytest.raises(Refusal, match="only `password`"):
        mesh.run("seal", "billing", MARK, stdin="in the place of the option")
    mesh.await_rows("SELECT count(*) FROM system.audit WHERE action = 'seal secret' AND statement = 'billing'", [(1,)])
    mesh.run("snapshot", "save", str(mesh.folder / "mesh.backup"))
    assert b"wrapped_keys" not in (mesh.folder / "mesh.backup").read_bytes()
    shown = mesh.run("export") + mesh.run("history", "source", "billing")
    for (table,) in mesh.rows("SELECT table_name FROM information_schema.tables WHERE table_schema = 'system'"):
        shown += str(mesh.read_json(f'SELECT * FROM system."{table}"', mesh.token))
    assert "seal secret" in shown
    assert MARK not in shown
    assert mesh.list_files_with("billing_reader")
    assert mesh.list_files_with(MARK) == []


def test_the_password_ends_with_its_source(mesh, declare):
    mesh.run("drop", "source", "billing")
    declare("far")
    mesh.await_error(TOTAL, "no value has been sealed")


def test_a_mesh_below_level_11_refuses_all_three(single):
    single.start("level_max = 10\n")
    for options in ({"url": "sealed"}, {"url": "vault:kv/a#b"}, {"url": "env:UNSET", "user_role": "{user}"}):
        with pytest.raises(Refusal, match="GL4018"):
            single.apply(source("early", "postgres", **options))
