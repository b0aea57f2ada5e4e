"""History that outlives its node, because an object store has a copy."""

import json
import shutil
from contextlib import suppress

import psycopg
import pyarrow.fs

from mesh import Mesh
from processes import wait_for
from store import BUCKET, KEY_VARIABLE, REGION, SECRET_VARIABLE

MARKED = "SELECT rows, state FROM system.query_history WHERE sql = 'SELECT 2929 AS mark' AND error IS NULL"


def test_the_statements_of_a_lost_node_are_read_from_the_store(pytestconfig, tmp_path, store):
    tables = f"""[sources]
allow_http = true
[history]
upload_ms = 200
[history.store]
path = "s3://{BUCKET}/history"
endpoint = "{store.endpoint}"
region = "{REGION}"
access_key_id = "env:{KEY_VARIABLE}"
secret_access_key = "env:{SECRET_VARIABLE}"
"""

    def read_statements():
        """With another program's Zstandard."""
        files = store.files.get_file_info(pyarrow.fs.FileSelector(f"{BUCKET}/history", recursive=True))
        paths = [file.path for file in files if file.base_name.startswith("queries-")]
        lines = b"".join(store.files.open_input_stream(path, compression="zstd").read() for path in paths)
        return [json.loads(line)["sql"] for line in lines.splitlines()]

    def run_statement():
        with suppress(psycopg.OperationalError), psycopg.connect(mesh.locate_postgres("node-3")) as connection:
            return connection.execute("SELECT 2929 AS mark").fetchone()

    mesh = Mesh(pytestconfig.getoption("binary"), tmp_path, tables)
    try:
        mesh.start()
        wait_for("node-3", run_statement)
        wait_for("the copy", lambda: "SELECT 2929 AS mark" in read_statements())
        assert mesh.rows(MARKED) == [(1, "done")]
        mesh.nodes.pop("node-3").kill()
        shutil.rmtree(tmp_path / "node-3")
        wait_for("the loss", lambda: "down" in mesh.column("SELECT status FROM system.nodes"))
        assert mesh.rows(MARKED) == [(1, "done")]
    finally:
        mesh.kill()
