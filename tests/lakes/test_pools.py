"""Pools on three nodes and a restricted edge. A statement runs for as long as the test holds the API that it reads."""

import json
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import duckdb
import psycopg
import pytest

from api import Api, Reply
from manual import list_examples
from mesh import STATEMENT_SECONDS, Mesh, Refusal, Source
from processes import wait_for

pytestmark = pytest.mark.sampled(1)

ROWS = 100_000
FACTS = f"SELECT id, id % 40 AS kind, md5(id::text) AS name FROM range({ROWS}) AS numbers(id)"
POLICIES = """
@id("readers") @tables("lake.*.*, api.*.*, copies.*.*")
permit (principal in Role::"etl", action, resource);
@id("viewers") @tables("lake.*.*, api.*.*")
permit (principal in Role::"viewer", action, resource);
@id("some-facts") @tables("lake.main.facts")
permit (principal in Role::"auditor", action, resource is Row) when { resource has kind && resource.kind < 30 };
"""
HELD = "SELECT count(*) FROM items"
GROUPS = "SELECT kind, count(*) FROM facts GROUP BY 1 ORDER BY 1"
ENDLESS = "SELECT count(*) FROM facts a JOIN facts b ON a.kind = b.kind AND md5(a.name || b.name) < '0'"
LATEST = "SELECT {} FROM system.queries WHERE principal LIKE '%{}' ORDER BY started DESC LIMIT 1"
MIB = 1 << 20


class Scene:
    def __init__(self, mesh, api):
        self.mesh = mesh
        self.api = api
        self.tokens = {role: mesh.issue_token(role, "--role", role) for role in ["etl", "viewer", "auditor"]}

    def connect(self, role, node="node-1", options=""):
        login = {"user": role, "password": self.tokens[role], "options": f"-c greylag.cache=false {options}"}
        return psycopg.connect(self.mesh.locate_postgres(node), autocommit=True, **login)

    def run(self, role, sql, node="node-1", options=""):
        with self.connect(role, node, options) as connection:
            return connection.execute(sql).fetchall()

    def declare(self, **pools):
        """A `_` in a name stands for a dot. Returns once `node-3` knows the pools too."""
        documents = [{"kind": "Pool", "name": name.replace("_", "."), **pool} for name, pool in pools.items()]
        self.mesh.apply("pools.yaml", "\n---\n".join(json.dumps(document) for document in documents))
        wait_for("the pools at node-3", lambda: len(self.ask("node-3", "SELECT 1 FROM system.pools")) >= len(pools))

    def ask(self, node, sql):
        with psycopg.connect(self.mesh.locate_postgres(node), autocommit=True) as connection:
            return connection.execute(sql).fetchall()

    def read_pool(self, name, columns, node="node-1"):
        return self.ask(node, f"SELECT {columns} FROM system.pools WHERE name = '{name}'")[0]

    def await_load(self, name, running, queued, node="node-1"):
        load = (running, queued)
        wait_for(f"a load of {load} in {name}", lambda: self.read_pool(name, "running, queued", node) == load)

    def read_latest(self, role, column):
        return self.mesh.column(LATEST.format(column, role))[0]

    def name_nodes(self, ids):
        names = dict(self.mesh.rows("SELECT id, name FROM system.nodes"))
        return {names[node] for node in ids}

    @contextmanager
    def hold_api(self):
        """Returns a function that starts a statement. The API answers after the block."""
        release = threading.Event()
        self.api.answer = lambda _: release.wait(STATEMENT_SECONDS) and Reply([{"kind": 1}])
        with ThreadPoolExecutor(32) as threads:
            try:
                yield lambda *arguments: threads.submit(self.run, *arguments)
            finally:
                release.set()


@pytest.fixture(scope="module")
def started(pytestconfig, tmp_path_factory):
    home = tmp_path_factory.mktemp("pools")
    (home / "lake").mkdir()
    duckdb.sql(f"COPY ({FACTS}) TO '{home}/lake/facts.parquet'")
    mesh = Mesh(pytestconfig.getoption("binary"), home, "limits.running_statements_max = 4\n")
    lake = Source("lake", "files", {"path": str(home / "lake")}, "disk")
    try:
        mesh.start()
        with Api(lambda _: Reply([{"kind": 1}])) as api, mesh.declare(lake, api.source({})):
            mesh.apply("policies.cedar", POLICIES)
            yield Scene(mesh, api)
    finally:
        mesh.kill()


@pytest.fixture
def scene(started):
    yield started
    for name in started.mesh.column("SELECT name FROM system.pools ORDER BY name DESC"):
        started.mesh.run("drop", "pool", name)


def test_the_examples_of_the_manual_work(scene):
    scene.mesh.apply("pools.yaml", list_examples("pools.md", "yaml")[0])
    assert scene.run("etl", GROUPS) == duckdb.sql(f"WITH facts AS ({FACTS}) {GROUPS}").fetchall()
    assert scene.read_latest("etl", "pool") == "batch"
    rows = scene.mesh.rows(list_examples("pools.md", "sql")[0])
    assert [row[:2] for row in rows] == [("batch", 0), ("batch.agents", 0), ("dashboards", 0)]
    with pytest.raises(Refusal, match=r"contains `batch\.agents`"):
        scene.mesh.run("drop", "pool", "batch")
    scene.mesh.call_json("POST", "/v1/sql", {"sql": "DROP POOL batch.agents"})
    assert scene.mesh.column("SELECT count(*) FROM system.pools") == [2]


def test_limits_hold_across_coordinators_and_within_the_pool_around(scene):
    scene.declare(
        all={"running_statements_max": 1, "queue_statements_max": 2},
        all_etl={"rules": [{"role": "etl"}]},
        all_viewers={"rules": [{"role": "viewer"}]},
    )
    with scene.hold_api() as start:
        results = [start("etl", HELD, "node-3")]
        scene.await_load("all", 1, 0)
        results += [start("etl", HELD, "node-1"), start("viewer", HELD, "node-3")]
        scene.await_load("all", 1, 2)
        assert scene.read_pool("all.viewers", "running, queued") == (0, 1)
        assert scene.read_latest("viewer", "state || ' in ' || pool") == "queued in all.viewers"
        with pytest.raises(psycopg.errors.TooManyConnections, match=r"GL5013.*`all` lets 2 statements wait"):
            scene.run("viewer", HELD)
    assert [result.result() for result in results] == [[(1,)]] * 3
    scene.await_load("all", 0, 0)
    assert scene.read_pool("all", "admitted, rejected") == (3, 1)


def test_those_that_wait_hold_up_no_other_pool_and_are_authorized_again(scene):
    scene.declare(batch={"running_statements_max": 0, "rules": [{"role": "etl"}]}, others={"rules": [{}]})
    with scene.hold_api() as start:
        # The coordinator runs only four statements at a time.
        results = [start("etl", GROUPS) for _ in range(8)]
        scene.await_load("batch", 0, 8)
        assert len(scene.run("viewer", GROUPS)) == 40
        scene.mesh.run("drop", "policy", "readers")
        scene.declare(batch={"running_statements_max": 1, "rules": [{"role": "etl"}]})
    scene.mesh.apply("policies.cedar", POLICIES)
    assert all(isinstance(result.exception(), psycopg.Error) for result in results)
    scene.await_load("batch", 0, 0)


def test_a_statement_leaves_the_queue_at_its_time_limit(scene):
    scene.declare(paused={"running_statements_max": 0, "rules": [{"role": "etl"}, {"role": "auditor"}]})

    # A busy machine may take longer to plan a statement than its time limit.
    def fail(role):
        with pytest.raises(psycopg.errors.QueryCanceled) as raised:
            scene.run(role, GROUPS, options="-c statement_timeout=1000")
        return str(raised.value)

    wait_for("the pool's name", lambda: "waited for a place in the pool `paused`" in fail("etl"))
    wait_for("no name behind a row filter", lambda: "waited for a place in its pool" in fail("auditor"))
    scene.await_load("paused", 0, 0)
    assert scene.mesh.column("SELECT subject FROM system.problems WHERE kind LIKE 'pool%'") == ["paused"]


def test_a_connection_shares_the_place_of_its_cursor_and_others_do_not(scene):
    scene.declare(
        all={"running_statements_max": 1, "queue_statements_max": 0, "rules": [{"role": "etl"}]},
        all_large={"rules": [{"role": "etl", "rows_min": ROWS // 10}]},
    )
    look_up = "SELECT kind FROM facts WHERE id = 7"
    with scene.connect("etl") as connection:
        # Each of these finds the place of the one before it free.
        assert all(connection.execute(look_up).fetchall() == [(7,)] for _ in range(20))
        with connection.transaction(), connection.cursor("pairs") as cursor:
            cursor.execute("SELECT a.name, b.name FROM facts a JOIN facts b USING (kind)")
            assert len(cursor.fetchmany(10)) == 10
            assert connection.execute(look_up).fetchall() == [(7,)]
            assert len(connection.execute(GROUPS).fetchall()) == 40
            with pytest.raises(psycopg.errors.TooManyConnections):
                scene.run("etl", look_up)
            assert len(cursor.fetchmany(10_000)) == 10_000
    scene.await_load("all", 0, 0)


def test_the_estimate_chooses_the_pool_also_behind_a_row_filter(scene):
    scene.declare(small={"rules": [{}]}, large={"rules": [{"rows_min": ROWS // 10}]})
    look_up = "SELECT name FROM facts WHERE id = 7"
    for role in ["etl", "auditor"]:
        for sql, pool in [(look_up, "small"), (GROUPS, "large"), ("SELECT * FROM facts LIMIT 5", "small")]:
            scene.run(role, sql)
            assert scene.read_latest(role, "pool") == pool, (role, sql)
    assert "pool large" in str(scene.run("etl", f"EXPLAIN {GROUPS}"))
    in_pools = "SELECT count(pool) FROM system.queries WHERE sql LIKE '%GROUP BY 1 ORDER BY 1'"
    assert scene.run("auditor", in_pools) == [(0,)]


def test_stages_and_groups_run_only_on_the_workers_of_the_pool(scene):
    scene.declare(batch={"labels": {"site": "spare"}, "rules": [{"role": "etl"}]})
    expected = scene.run("viewer", GROUPS)
    assert scene.run("etl", GROUPS, options="-c greylag.distribution=always") == expected
    workers = json.loads(scene.read_latest("etl", "workers"))
    assert scene.name_nodes(worker["node"] for worker in workers) == {"node-3"}
    windows = "SELECT max(n) FROM (SELECT row_number() OVER (PARTITION BY kind ORDER BY id) AS n FROM facts) f"
    assert scene.run("etl", windows) == [(ROWS // 40,)]
    moves = "SELECT edge FROM system.subqueries WHERE sql = '(the whole statement)' AND state = 'done' AND query = '{}'"
    assert scene.name_nodes(scene.mesh.column(moves.format(scene.read_latest("etl", "query")))) == {"node-3"}


def test_sub_queries_go_to_an_edge_of_the_pool_if_it_has_one(scene, tmp_path):
    duckdb.sql(f"COPY ({FACTS}) TO '{tmp_path}/copied.parquet'")

    def find_edges(site):
        scene.declare(batch={"labels": {"site": site}, "rules": [{"role": "etl"}]})
        assert scene.run("etl", "SELECT kind FROM copied WHERE id = 47") == [(7,)]
        edges = f"SELECT edge FROM system.subqueries WHERE query = '{scene.read_latest('etl', 'query')}'"
        return scene.name_nodes(scene.mesh.column(edges))

    with scene.mesh.declare(Source("copies", "files", {"path": str(tmp_path)}, None, replicas=4)):
        # The edges start one after the other.
        for site, edge in [("spare", "node-3"), ("cloud", "edge"), ("gateway", "node-1"), ("none", "node-1")]:
            wait_for(f"the edge {edge}", lambda site=site, edge=edge: find_edges(site) == {edge})


@pytest.mark.parametrize("distribution", ["never", "always"])
def test_memory_is_limited_on_coordinators_and_workers(scene, distribution):
    scene.declare(tight={"memory_bytes_max": 32 * MIB, "rules": [{"role": "etl"}]})
    options = f"-c greylag.distribution={distribution}"
    large = "SELECT length(string_agg(repeat(name, 10), '' ORDER BY id)) FROM facts"
    assert scene.run("viewer", large, options=options) == [(ROWS * 320,)]
    with pytest.raises(psycopg.errors.OutOfMemory):
        scene.run("etl", large, options=options)
    assert len(scene.run("etl", GROUPS, options=options)) == 40
    wait_for("the release of all memory", lambda: scene.read_pool("tight", "memory_bytes") == (0,))


def test_an_administrator_reads_system_tables_outside_of_any_pool(scene):
    scene.declare(closed={"memory_bytes_max": 16 * MIB, "rules": [{"role": "admin"}]})
    large = "SELECT length(string_agg(repeat(name, 4000000), '' ORDER BY name)) FROM system.pools"
    assert scene.ask("node-1", large) == [(24000000,)]
    with pytest.raises(psycopg.errors.OutOfMemory):
        scene.ask("node-1", "SELECT length(string_agg(repeat(name, 10), '' ORDER BY id)) FROM facts")


def test_a_pool_that_has_used_its_processor_time_at_an_edge_waits(scene):
    scene.declare(thrifty={"cpu_max": "1 ms", "cpu_period": "1 day", "rules": [{"role": "etl"}]})
    scene.run("etl", "SELECT count(DISTINCT name) FROM facts")
    wait_for("the charge", lambda: scene.read_pool("thrifty", "recent_cpu_ms")[0] > 1)
    with scene.hold_api() as start:
        result = start("etl", GROUPS)
        scene.await_load("thrifty", 0, 1)
        scene.declare(thrifty={"rules": [{"role": "etl"}]})
    assert len(result.result()) == 40


@pytest.mark.parametrize("distribution", ["never", "always"])
def test_a_statement_that_returns_nothing_pays_while_it_computes(scene, distribution):
    token = scene.mesh.issue_token("bea", "--role", "etl", "--org", distribution)
    login = {"user": "bea", "password": token, "options": f"-c greylag.distribution={distribution}"}
    spent = f"SELECT spent_microcredits FROM system.quotas WHERE organisation = '{distribution}'"
    scene.mesh.apply("quota.yaml", f"{{kind: Quota, organisation: {distribution}, period: day, credits: 0.2}}")
    connection = psycopg.connect(scene.mesh.locate_postgres(), autocommit=True, **login)
    with connection, pytest.raises(psycopg.Error, match="GL5007"):
        connection.execute(ENDLESS)
    assert scene.mesh.column(spent)[0] > 100_000
    assert scene.read_latest("bea", "cost") > 100_000


def test_places_survive_the_node_that_counts_them_and_not_their_own(scene):
    scene.declare(batch={"running_statements_max": 1, "rules": [{"role": "etl"}]})
    keeper = scene.mesh.column("SELECT name FROM system.nodes WHERE name LIKE 'node-%' ORDER BY id LIMIT 1")[0]
    with scene.hold_api() as start:
        other = "node-1" if keeper == "node-3" else "node-3"
        results = [start("etl", HELD, other)]
        scene.await_load("batch", 1, 0, other)
        results.append(start("etl", HELD, other))
        scene.await_load("batch", 1, 1, other)
        scene.mesh.nodes[keeper].kill()
        status = f"SELECT status FROM system.nodes WHERE name = '{keeper}'"
        wait_for("the loss", lambda: scene.ask(other, status) == [("down",)])
        scene.mesh.nodes[keeper].start()
        wait_for("the return", lambda: scene.ask(other, status) == [("up",)])
        scene.mesh.await_ready()
        assert scene.read_pool("batch", "running, queued, admitted", other) == (1, 1, 1)
        # The statement of a lost coordinator frees its place.
        scene.mesh.restart(other)
    assert all(result.exception() for result in results)
    scene.mesh.await_ready()
    scene.mesh.await_sources({"lake", "api"})
    assert scene.run("etl", HELD) == [(1,)]
