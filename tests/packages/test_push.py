"""`greylag init` and `greylag push`. Every node of these tests was configured by `init`."""

import os
import pty
import shutil
import subprocess
from pathlib import Path

import greylag

from machines import BINARY, ROOT, Machine, run, wait_for_rows

CLINIC = ROOT / "config/clinic"


def name_target(machine):
    return ["--server", machine.server, "--token", machine.token]


def test_init_refuses_before_it_writes(tmp_path):
    for options, text in [
        ("rack --seeds a", "--advertise"),
        ("rack --seeds a:b --advertise a", "HOST:PORT"),
        ("rack --seeds a --advertise a --set limits.typo=1", "GL6001"),
        ("edge --seeds a", "--token-file"),
        ("edge --seeds a --token-file -", "token"),
        ("--seeds a", "`rack` and `edge`"),
        ("--set flight=0.0.0.0:1", "requires TLS"),
    ]:
        assert text in run(BINARY, "init", *options.split(), fails=True)
    assert not list(tmp_path.iterdir())


def test_init_keeps_what_exists():
    command = [BINARY, "init", "rack", "--seeds", "a,b,[::1]", "--advertise", "a", "--name", 'a "b"\\']
    said, token = run(*command), Path("join.token").read_text()
    assert token.strip() not in said and Path("join.token").stat().st_mode & 0o777 == 0o600
    assert "--force" in run(*command, fails=True)
    run(*command, "--force", "--set", "flight.advertise=a:1")
    assert Path("join.token").read_text() == token
    assert "flight.listen" in run(BINARY, "node", "--config", "greylag.toml", "--explain")
    assert run(BINARY, "init", "--reference") == (ROOT / "config/greylag.toml").read_text()


def test_from_a_laptop_to_a_restricted_edge(single, rack, embedded, tmp_path):
    Path("sources.yaml").write_text((CLINIC / "sources.yaml").read_text().replace("/srv/clinic", str(CLINIC)))
    for db in (embedded, single.connect()):
        db.apply("sources.yaml", CLINIC / "governance.yaml", CLINIC / "policies.cedar")
        db.sql("CREATE VIEW wards AS SELECT name, ward FROM patients")
    token = rack[0].run("token", "create", "--role", "edge:clinic")
    options = ["--name", "edge", "--seeds", rack[0].seed, "--token-file", "-", "--set", "labels.site=clinic"]
    edge = Machine(tmp_path / "edge", "edge", *options, token=token)
    wait_for_rows(rack[0].connect, "SELECT count(release) FROM system.nodes WHERE name = 'edge'", [(1,)])
    data = shutil.copytree(CLINIC / "data", edge.folder / "data")
    rack[0].run("drop", "policy", "everyone-sees-own-statements")
    before, push = rack[0].run("export"), ["push", *name_target(rack[0]), "--label", "clinic.site=clinic"]

    assert "view wards: to create" in single.run(*push, "--dry-run") and rack[0].run("export") == before
    said = single.run(*push, "--option", f"clinic.path={tmp_path}/absent", fails=True)
    assert "nothing was applied" in said and rack[0].run("export") == before
    assert "view wards: applied" in single.run(*push, "--option", f"clinic.path={data}")
    assert "0 to create, 1 to change" in single.run(*push, "--option", f"clinic.path={data}/", "--replace-sources")
    said = single.run(*push)
    assert "source clinic: differs" in said and "0 to create, 0 to change" in said
    assert "everyone-sees-own-statements" not in rack[0].run("export")

    sql, seen = "SELECT * FROM wards ORDER BY name, ward", []
    for role in ("admin", "doctor", "analyst"):
        local = embedded.impersonate("berta", roles=role, attributes={"organisation": "clinic", "ward": "north"})
        seen.append(local.sql(sql).fetchall())
        token = rack[0].run("token", "bearer", "berta", "--role", role, "--org", "clinic", "--attr", "ward=north")
        wait_for_rows(lambda token=token: greylag.connect(rack[1].server, token=token), sql, seen[-1])
    assert {ward for _, ward in seen[1]} == {"north"} and len(seen[0]) == len(seen[2]) and seen[0] != seen[2]
    assert "GL2003" in single.run("push", "--server", rack[0].server, "--token", token, fails=True)
    rack[0].run("apply", "--prune", "-f", "-", input=before)
    rack[0].run("node", "remove", "edge")
    edge.process.kill()


def test_a_founding_policy_is_pushed_only_if_it_was_changed(embedded):
    assert embedded.export() == ""
    Path("OWN.CEDAR").write_text('@id("everyone-lists-tables") permit (principal in Role::"staff", action, resource);')
    embedded.apply("OWN.CEDAR")
    assert "name: everyone-lists-tables" in embedded.export()


def test_push_checks_first(single):
    Path("a.yaml").write_text("kind: Attribute\nname: a\ntype: text\n---\nkind: Source\nname: s\nconnector: oracle\n")
    before, push = single.run("export"), [BINARY, "push", *name_target(single)]
    assert "nothing was applied" in run(*push, "-f", "a.yaml", fails=True)
    assert "no local source" in run(*push, "-f", "a.yaml", "--option", "t.path=/", fails=True)
    assert "push files with -f" in run(*push, "--data-dir", "absent", fails=True)
    # The laptop's admin token must not be sent to another mesh.
    assert "--token" in single.run("push", "--server", single.server, fails=True)
    assert single.run("export") == before


def test_push_asks_at_a_terminal(single):
    db = single.connect()
    db.sql("CREATE VIEW v AS SELECT 1 AS n")
    Path("v.yaml").write_text("kind: View\nname: v\nsql: SELECT 3 AS n\n")
    keyboard, terminal = pty.openpty()
    command = [BINARY, "push", "-f", "v.yaml", *name_target(single)]
    for reply, meanwhile, value in [
        ("", "SELECT 1", 1),
        ("y", "CREATE OR REPLACE VIEW v AS SELECT 2", 2),
        ("y", "SELECT 1", 3),
    ]:
        with subprocess.Popen(command, stdin=terminal, stderr=subprocess.PIPE) as push:
            assert b"[y/N]" in push.stderr.readline()
            db.sql(meanwhile)
            os.write(keyboard, f"{reply}\n".encode())
            assert (push.wait() == 0) == (value == 3)
        assert db.sql("SELECT * FROM v").fetchall() == [(value,)]
