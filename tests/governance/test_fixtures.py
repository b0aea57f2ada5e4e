"""Data directories that earlier builds have written, at the protocol levels that added to what a mesh stores."""

import json
import subprocess

import pytest

from mesh import source
from processes import wait_for
from record import FIXTURES, SEALED_URL


@pytest.mark.parametrize("level", [10, 11, 13, 14])
def test_users_sharing_and_secrets_are_kept(single, level):
    archive = FIXTURES / f"level-{level}.tar.xz"
    subprocess.run(["tar", "-xf", archive, "--exclude=admin.token"], cwd=single.folder, check=True)
    keys = json.loads((single.folder / "keys.json").read_text())
    single.start('labels.site = "edge"\nsources.allow_writes = true\n')
    assert single.rows("SELECT mesh_level FROM system.nodes") == [(level,)]
    single.run("upgrade", "finalize")
    total = "SELECT amount FROM views.total"
    wait_for("the shared view", lambda: single.answer(total, keys["tool"], user="ada") == [(42,)])
    assert "is not known" in single.answer(total, keys["tool"])
    single.await_rows("SELECT n FROM marts.people", [(2,)], keys["owner"])
    if level >= 13:
        limits = "SELECT name, running_statements_max, memory_bytes_max, cpu_ms_max FROM system.pools ORDER BY name"
        assert single.rows(limits) == [("all", 3, None, 3_600_000), ("all.owners", None, 1 << 28, None)]
        used = "SELECT DISTINCT pool FROM system.queries WHERE principal LIKE '%owner'"
        assert single.rows(used) == [("all.owners",)]
    if level >= 14:
        single.rows("INSERT INTO marts.written VALUES (3, 1)")
        assert single.rows("SELECT * FROM marts.written_total") == [(33,)]
        single.rows("REFRESH MATERIALIZED VIEW merged")
        settings = "SELECT time_zone, unique_key, version FROM system.materialized_views WHERE name = 'merged'"
        assert single.rows(settings) == [("Asia/Tokyo", "id", 1)]
    if level < 11:
        # The node's key is older than sealing, and must open a secret too.
        single.apply(source("shop", "postgres", url="sealed"))
        single.run("seal", "shop", "url", stdin=SEALED_URL)
    single.await_error("SELECT * FROM shop.orders", "only_in_the_sealed_value")
