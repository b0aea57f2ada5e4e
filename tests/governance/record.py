"""Records a mesh of one node for `test_fixtures.py`. tests/compat/README.md has the command."""

import json
import sys
import tarfile
import tempfile
from pathlib import Path

from mesh import Mesh, permit, policy, source, view

FIXTURES = Path(__file__).parents[1] / "compat/governance"
# The edge refuses this parameter by its name, which shows that it has opened the sealed value.
SEALED_URL = "postgres://reader@127.0.0.1/shop?only_in_the_sealed_value=1"
POOLS = [
    {"kind": "Pool", "name": "all", "running_statements_max": 3, "cpu_max": "1 hour", "cpu_period": "1 day"},
    {"kind": "Pool", "name": "all.owners", "memory_bytes_max": 1 << 28, "rules": [{"role": "admin"}]},
]


def record(mesh):
    for name in ("data", "marts"):
        (mesh.folder / name).mkdir()
    (mesh.folder / "data/pay.csv").write_text("id,amount\n1,10\n2,32\n")
    mesh.start('labels.site = "edge"\nsources.allow_writes = true\n')
    keys = {}
    for name, roles in [("owner", ["admin"]), ("tool", [])]:
        body = {"principal": {"id": name, "kind": "service", "roles": roles}, "scopes": ["query", "manage"]}
        keys[name] = mesh.send("POST", "/v1/keys", body, mesh.token).read_json()["key"]
    mesh.apply(
        source("hr", "files", path="/proc/self/cwd/data"),
        source("marts", "delta", path="/proc/self/cwd/marts", writable="true"),
        view("total", "SELECT sum(amount) AS amount FROM hr.pay", shared=True),
        {"kind": "User", "name": "ada", "issuer": "https://login.example", "groups": ["staff"]},
        permit("staff", "greylag.views.total", 'principal in Group::"staff"'),
        policy("tool", 'permit (principal == Machine::"tool", action == Action::"impersonate", resource);'),
        token=keys["owner"],
    )
    mesh.rows("CREATE MATERIALIZED VIEW people AS SELECT count(id) AS n FROM hr.pay")
    mesh.await_rows("SELECT n FROM marts.people", [(2,)])
    level = mesh.send("GET", "/v1/upgrade", None, mesh.token).read_json()["level"]
    if level >= 11:
        mesh.apply(source("shop", "postgres", url="sealed", user_role="{user}"))
        mesh.run("seal", "shop", "url", stdin=SEALED_URL)
    if level >= 13:
        mesh.apply(*POOLS)
    if level >= 14:
        mesh.rows("CREATE TABLE marts.written AS SELECT * FROM hr.pay")
        mesh.rows("UPDATE marts.written SET amount = 0 WHERE id = 1")
        mesh.rows("CREATE VIEW marts.written_total AS SELECT sum(amount) FROM marts.written")
        settings = "TIME ZONE 'Asia/Tokyo' INCREMENTAL BY id LOOK BACK 1 UNIQUE KEY (id) PARTITION BY (id)"
        mesh.rows(f"CREATE MATERIALIZED VIEW merged {settings} AS SELECT * FROM hr.pay")
        mesh.await_rows("SELECT count(*) FROM marts.merged", [(2,)])
    mesh.nodes["a"].stop()
    (mesh.folder / "keys.json").write_text(json.dumps(keys))
    with tarfile.open(FIXTURES / f"level-{level}.tar.xz", "x:xz") as archive:
        for name in ("a", "data", "marts", "keys.json"):
            archive.add(mesh.folder / name, name)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder, Mesh(sys.argv[1], Path(folder), "a") as recorded:
        record(recorded)
