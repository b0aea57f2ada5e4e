"""A tool that runs statements as a person."""

import re

import psycopg
import pytest

from issuers import MANUAL
from mesh import GATEWAYS, policy

WHO = "SELECT current_user, count(*) FROM shop.orders"


def user(name, **fields):
    return {"kind": "User", "name": name, "groups": ["staff"]} | fields


@pytest.fixture(scope="module")
def tool(mesh):
    [example] = re.findall(r"```yaml\n(.*?)```", MANUAL.read_text(), re.DOTALL)
    mesh.run("apply", "-f", "-", stdin=example)
    mesh.apply(user("sam", attributes={"region": "south"}), user("boss", roles=["admin"]), user("guest", groups=[]))
    return mesh.issue_token("machine:metabase")


@pytest.mark.parametrize("gateway", GATEWAYS)
def test_the_tool_gets_the_persons_rows(mesh, tool, gateway):
    assert mesh.rows(WHO, tool, gateway) == [("metabase", 3)]
    assert mesh.rows(WHO, tool, gateway, "sam") == [("sam", 2)]
    assert mesh.rows(WHO, tool, gateway, "ada@example.org") == [("1001", 1)]
    assert "may not run statements as" in mesh.answer(WHO, tool, gateway, "guest")


def test_refusals_do_not_tell_who_exists(mesh, tool):
    [error] = {mesh.answer(WHO, tool, user=name).replace(name, "") for name in ("guest", "boss", "nobody")}
    assert "GL2003" in error
    assert "GL6002" in mesh.answer(WHO, tool, "http", "")


def test_only_a_permit_that_names_the_action_counts(mesh, tool):
    mesh.apply(policy("everything", 'permit (principal == Machine::"wide", action, resource);'))
    for token in (mesh.issue_token("machine:wide"), mesh.token):
        assert "GL2003" in mesh.answer(WHO, token, user="sam")
    mesh.apply(policy("suspended", 'forbid (principal in Role::"suspended", action, resource);'))
    assert "GL2003" in mesh.answer(WHO, mesh.issue_token("machine:metabase", "--role", "suspended"), user="sam")


def test_the_tool_can_manage_nothing_as_a_person(mesh, tool):
    assert "GL2007" in mesh.send("GET", "/v1/resources", None, tool, {"greylag-user": "sam"}).text


def test_set_role_behaves_as_in_postgresql(mesh, tool):
    with mesh.connect(tool) as connection:
        for command, expected in [
            ("SET ROLE sam", "sam"),
            ("RESET ALL", "sam"),
            ('BEGIN; SET LOCAL ROLE "ada@example.org"', "1001"),
            ("COMMIT", "sam"),
            ("BEGIN; RESET ROLE; ROLLBACK", "sam"),
            ("SET ROLE NONE", "metabase"),
            ("SET SESSION AUTHORIZATION 'sam'", "sam"),
            ("DISCARD ALL", "metabase"),
        ]:
            connection.execute(command)
            assert connection.execute(WHO, prepare=False).fetchone()[0] == expected, command
        for refused in ("SELECT set_config('role', 'sam', false)", "SET ROLE guest", WHO):
            with pytest.raises(psycopg.Error):
                connection.execute(refused)


def test_the_user_of_a_connection_string_cannot_be_left(mesh, tool):
    with mesh.connect(tool, options="-c role=sam") as connection:
        with pytest.raises(psycopg.Error, match="cannot be changed"):
            connection.execute('SET ROLE "ada@example.org"')
        connection.execute("SET ROLE NONE; DISCARD ALL")
        assert connection.execute(WHO).fetchall() == [("sam", 2)]


def test_the_audit_log_has_both_names_and_the_person_pays(mesh, tool):
    mesh.apply(user("poor", organisation="poor"))
    assert mesh.rows(WHO, tool, user="poor") == [("poor", 3)]
    mesh.await_rows("SELECT DISTINCT impersonated_by FROM system.audit WHERE principal = 'poor'", [("metabase",)])
    mesh.apply(
        user("poor", organisation="none"), {"kind": "Quota", "organisation": "none", "period": "day", "credits": 0}
    )
    assert "GL5007" in mesh.answer(WHO, tool, user="poor")
    mesh.run("drop", "user", "poor")
    assert "GL2003" in mesh.answer(WHO, tool, user="poor")
    denials = "SELECT principal, outcome FROM system.audit WHERE action = 'impersonate' AND statement = 'poor'"
    mesh.await_rows(denials, [("metabase", "denied")])


def test_the_directory_describes_people_who_are_not_declared(mesh, tool, directory):
    directory.add_person("listed", "staff", l="north")
    assert mesh.rows(WHO, tool, user="listed") == [("listed", 1)]
