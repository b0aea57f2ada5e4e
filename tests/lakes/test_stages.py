"""Statements whose stages keep their output, on disk or in S3, while workers are lost. DuckDB has the right rows.

Each statement also reads an API, which answers only when the test lets it. So a fault meets a statement whose other
stages have finished, however busy the machine is.
"""

import json
import shutil
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import duckdb
import psycopg
import pyarrow.fs
import pytest

from api import Api, Reply
from manual import list_examples
from mesh import STATEMENT_SECONDS, Mesh, Source
from processes import wait_for
from store import BUCKET, KEY_VARIABLE, SECRET_VARIABLE

pytestmark = pytest.mark.long

KINDS = 40
FACTS = f"SELECT id, id % {KINDS} AS kind, 'confidential ' || md5(id::text) AS secret FROM range(200000) AS numbers(id)"
ITEMS = [{"kind": kind} for kind in range(KINDS)]
# A full join waits for both of its sides, whichever is estimated to be smaller.
GROUPS = """
SELECT count(*), sum(n), min(secret), max(secret)
FROM (SELECT {key} AS kind, count(*) AS n, max(secret) AS secret FROM facts GROUP BY 1) g FULL JOIN items USING (kind)
"""
EXACT = GROUPS.format(key="kind")
# Each attempt puts a row into another group. Readers of two attempts would count it twice, or not at all.
BY_CHANCE = GROUPS.format(key=f"floor(random() * {KINDS})::bigint").replace(", min(secret),", ",")
LATEST = "SELECT {} FROM system.queries WHERE sql LIKE '%items%' AND sql NOT LIKE '%system.%' ORDER BY started DESC"
SPILLED = "SELECT sum(used) FROM system.bounds WHERE name = 'limits.spill_bytes_max'"


class Scene:
    """A mesh with the tables `facts` and `items` behind its restricted edge."""

    def __init__(self, mesh, api, home, uses_store):
        self.mesh = mesh
        self.api = api
        self.home = home
        self.uses_store = uses_store

    def run(self, sql):
        options = "-c greylag.distribution=always -c greylag.stage_output=kept -c greylag.cache=false"
        with psycopg.connect(self.mesh.locate_postgres(), autocommit=True, options=options) as connection:
            return connection.execute(sql).fetchall()

    def judge(self, sql):
        tables = f"facts AS (FROM '{self.home}/lake/facts.parquet'), items AS (FROM range({KINDS}) AS kinds(kind))"
        return duckdb.sql(f"WITH {tables} {sql}").fetchall()

    def read_latest(self, column):
        return self.mesh.column(LATEST.format(column))[0]

    def list_causes(self):
        return {task["cause"] for task in json.loads(self.read_latest("repeated_tasks") or "[]")}

    @contextmanager
    def hold(self, sql):
        """Runs a statement as far as it gets without the API, and lets it go on after the block."""
        plans = [row[1] for row in self.run(f"EXPLAIN {sql.removeprefix('EXPLAIN ANALYZE')}") if "stage" in row[0]]
        # The two stages of the groups and that of the API come before the join and the last stage.
        early_tasks = sum(int(plan.split(",")[0].removeprefix("tasks=")) for plan in plans[:-2])
        release = threading.Event()
        self.api.answer = lambda _: release.wait(STATEMENT_SECONDS) and Reply(ITEMS)
        self.api.requests.clear()
        with ThreadPoolExecutor() as pool:
            try:
                result = pool.submit(self.run, sql)
                wait_for("the request", lambda: self.api.requests or result.done() and result.result())
                wait_for("the early tasks", lambda: sum(self.count_tasks().values()) >= early_tasks)
                yield result
            finally:
                release.set()

    def count_tasks(self):
        names = dict(self.mesh.rows("SELECT id, name FROM system.nodes"))
        return {names[worker["node"]]: worker["tasks"] for worker in json.loads(self.read_latest("workers") or "[]")}

    def choose_victim(self):
        """Returns the worker of another node than the coordinator's that has had the most tasks."""
        tasks = self.count_tasks()
        return max(["node-2", "node-3"], key=tasks.__getitem__)

    def await_health(self):
        self.mesh.await_ready()
        self.mesh.await_sources({"lake", "api"})
        self.api.answer = lambda _: Reply(ITEMS)
        probe = "EXPLAIN ANALYZE SELECT kind FROM items GROUP BY 1"

        def has_all_workers():
            try:
                return sum(row[0] == "worker" for row in self.run(probe)) == 3
            except psycopg.Error:
                return False

        wait_for("all workers", has_all_workers)


@pytest.fixture(scope="module", params=["disk", "store"])
def started(request, pytestconfig, tmp_path_factory):
    home = tmp_path_factory.mktemp("stages")
    (home / "lake").mkdir()
    duckdb.sql(f"COPY ({FACTS}) TO '{home}/lake/facts.parquet'")
    tables = ""
    if request.param == "store":
        example = list_examples("workers.md", "toml")[0].replace("s3://example", f"s3://{BUCKET}")
        example = example.replace("S3_SECRET", SECRET_VARIABLE).replace("S3_KEY_ID", KEY_VARIABLE)
        tables = f'sources.allow_http = true\n{example}endpoint = "{request.getfixturevalue("store").endpoint}"\n'
    mesh = Mesh(pytestconfig.getoption("binary"), home, tables)
    lake = Source("lake", "files", {"path": str(home / "lake")}, "cloud")
    try:
        mesh.start()
        with Api(lambda _: Reply(ITEMS)) as api, mesh.declare(lake, api.source({})):
            yield Scene(mesh, api, home, uses_store=bool(tables))
    finally:
        mesh.kill()


@pytest.fixture
def scene(started):
    started.await_health()
    return started


only_disk = pytest.mark.parametrize("started", ["disk"], indirect=True)
only_store = pytest.mark.parametrize("started", ["store"], indirect=True)


def list_objects(store):
    found = store.files.get_file_info(pyarrow.fs.FileSelector(f"{BUCKET}/stages", True, True))
    return [file.path for file in found if file.is_file]


@pytest.mark.parametrize("sql", [EXACT, BY_CHANCE], ids=["exact", "by chance"])
def test_a_killed_worker_costs_only_its_own_tasks(scene, sql):
    with scene.hold(sql) as result:
        victim = scene.choose_victim()
        scene.mesh.nodes[victim].kill()
    scene.mesh.restart(victim)
    assert result.result() == scene.judge(sql)
    assert scene.read_latest("restarts") == 0
    causes = scene.list_causes()
    assert ("output_lost" in causes) != scene.uses_store
    if sql == EXACT:
        assert "input_changed" not in causes
        repeated = json.loads(scene.read_latest("repeated_tasks") or "[]")
        # Other workers repeat only what was reading from the victim, and the task that the test has held up.
        losers = {task["former_node"] for task in repeated if task["cause"] not in ("input_lost", "slow_worker")}
        assert losers <= set(scene.mesh.column(f"SELECT id FROM system.nodes WHERE name = '{victim}'"))


@only_disk
def test_a_stalled_worker_is_replaced_and_explain_says_so(scene):
    with scene.hold(f"EXPLAIN ANALYZE {EXACT}") as result:
        victim = scene.mesh.nodes[scene.choose_victim()]
        victim.send_signal(signal.SIGSTOP)
    try:
        lines = result.result()
    finally:
        victim.send_signal(signal.SIGCONT)
    assert any(row[0] == "repeated task" and "cause=output_lost" in row[1] for row in lines), lines
    assert scene.read_latest("restarts") == 0
    wait_for("the files to go", lambda: scene.mesh.column(SPILLED) == [0])


@only_disk
def test_a_slow_task_is_overtaken_by_a_copy(scene):
    release = threading.Event()
    first = threading.Lock()

    def answer(_):
        if first.acquire(blocking=False):
            release.wait(STATEMENT_SECONDS)
        return Reply(ITEMS)

    scene.api.answer = answer
    copies = " UNION ALL ".join(f"SELECT kind + {number} AS kind FROM items" for number in range(4))
    sql = f"SELECT kind, count(*) FROM ({copies}) t GROUP BY 1 ORDER BY 1"
    try:
        assert scene.run(sql) == scene.judge(sql)
    finally:
        release.set()
    assert "slow_worker" in scene.list_causes()


@only_disk
def test_full_disks_cost_their_tasks_and_at_last_the_keeping(scene):
    folders = [scene.home / name / "scratch" for name in ["node-3", "node-2", "node-1"]]
    try:
        for folder, restarts in zip(folders, [0, 0, 1], strict=True):
            shutil.rmtree(folder, ignore_errors=True)
            folder.touch()
            assert scene.run(EXACT) == scene.judge(EXACT)
            assert "no_room" in scene.list_causes()
            assert scene.read_latest("restarts") == restarts
    finally:
        for folder in folders:
            if folder.is_file():
                folder.unlink()


@only_store
def test_objects_are_encrypted_and_deleted_also_after_a_crash(scene, store):
    wait_for("the deletion of earlier objects", lambda: not list_objects(store))
    with scene.hold(EXACT) as result:
        contents = [store.files.open_input_stream(path).read() for path in list_objects(store)]
        assert contents and all(b"confidential" not in content for content in contents)
    assert result.result() == scene.judge(EXACT)
    wait_for("the deletion", lambda: not list_objects(store))
    with scene.hold(EXACT) as result:
        scene.mesh.nodes["node-1"].kill()
    assert isinstance(result.exception(), psycopg.OperationalError) and list_objects(store)
    scene.mesh.restart("node-1")
    wait_for("the deletion after the crash", lambda: not list_objects(store))


@only_store
def test_a_coordinator_that_stops_deletes_its_objects(scene, store):
    coordinator = scene.mesh.nodes["node-1"]
    with scene.hold(EXACT) as result:
        assert list_objects(store)
        coordinator.send_signal(signal.SIGTERM)
    # A busy machine may take longer for the statement than the node waits. A worker's upload can then arrive after the
    # node has deleted the others.
    has_failed = result.exception() is not None
    assert coordinator.wait_for_exit() == 0
    has_given_up = "may remain in `stages.store`" in (scene.home / "node-1.log").read_text()
    left = list_objects(store)
    coordinator.start()
    if has_failed or has_given_up:
        wait_for("the deletion after the restart", lambda: not list_objects(store))
    else:
        assert not left


@only_store
def test_a_stalled_store_is_given_up(scene, store):
    store.send_signal(signal.SIGSTOP)
    try:
        assert scene.run(EXACT) == scene.judge(EXACT)
    finally:
        store.send_signal(signal.SIGCONT)
    assert scene.read_latest("restarts") == 1


@only_store
def test_changed_objects_are_never_used(scene, store):
    with scene.hold(EXACT) as result:
        for path in list_objects(store):
            content = store.files.open_input_stream(path).read()
            with store.files.open_output_stream(path) as stream:
                stream.write(content if path.endswith("index") else bytes(len(content)))
    assert result.result() == scene.judge(EXACT)
    assert scene.read_latest("restarts") == 1
