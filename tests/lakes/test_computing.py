"""Nodes that have joined with `--role worker`: they compute for others, learn nothing else, and come and go."""

import json
import re
import time

import duckdb
import psycopg
import pytest

from manual import list_examples
from mesh import Mesh, Refusal, Source
from processes import wait_for

MACHINES = ["machine-1", "machine-2"]
FACTS = "SELECT id, id % 40 AS kind, md5((id % 500)::text) AS hushed FROM range(20000) AS numbers(id)"
POLICIES = """
@id("some-facts") @tables("treasury.main.facts")
permit (principal in Role::"auditor", action, resource is Row) when { resource has kind && resource.kind < 30 };
@id("plans") @tables("treasury.main.facts")
permit (principal in Role::"auditor", action == Action::"explain", resource is Table);
@id("hashed-facts") @mask("hash")
forbid (principal in Role::"auditor", action, resource == Column::"treasury.main.facts.hushed");
"""
# The result is the same whether `hushed` is hashed or not.
GROUPS = """
SELECT count(*), sum(n), max(kinds)
FROM (SELECT a.hushed, count(*) AS n, count(DISTINCT b.kind) AS kinds FROM facts a JOIN facts b USING (id) GROUP BY 1) g
"""
# Each mask comes after a limit, and so in a stage that reads no source.
LIMITED = [f"(SELECT DISTINCT hushed FROM (SELECT hushed FROM facts LIMIT {30000 + n}) l) t{n}" for n in range(3)]
LATE_MASKS = "SELECT count(*) FROM {} FULL JOIN {} USING (hushed) FULL JOIN {} USING (hushed)".format(*LIMITED)
WORKERS_OF_ADA = "SELECT workers FROM system.queries WHERE principal LIKE '%ada' ORDER BY started DESC LIMIT 1"
ABSENCE_SECONDS = 60


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    return tmp_path_factory.mktemp("computing")


@pytest.fixture(scope="module")
def started(pytestconfig, home):
    (home / "lake").mkdir()
    duckdb.sql(f"COPY ({FACTS}) TO '{home}/lake/facts.parquet'")
    mesh = Mesh(pytestconfig.getoption("binary"), home)
    try:
        mesh.start()
        with mesh.declare(Source("treasury", "files", {"path": str(home / "lake")}, "cloud")):
            mesh.apply("policies.cedar", POLICIES)
            (command,) = [example for example in list_examples("workers.md", "sh") if "--role worker" in example]
            token = mesh.run(*command.split()[1:]).split()[0]
            mesh.start_with_token(token, "spare", *MACHINES)
            yield mesh
    finally:
        mesh.kill()


@pytest.fixture
def mesh(started):
    wait_for("all workers", lambda: count_workers(started) == 3 + len(MACHINES))
    return started


def run(mesh, sql, output="streamed", **login):
    options = f"-c greylag.distribution=always -c greylag.stage_output={output} -c greylag.cache=false"
    with psycopg.connect(mesh.locate_postgres(), autocommit=True, options=options, **login) as connection:
        return connection.execute(sql).fetchall()


def judge(sql, condition="true"):
    return duckdb.sql(f"WITH facts AS (FROM ({FACTS}) WHERE {condition}) {sql}").fetchall()


def count_workers(mesh):
    return sum(row[0] == "worker" for row in run(mesh, f"EXPLAIN ANALYZE {GROUPS}"))


def find_ids(mesh):
    return {name: node for name, node in mesh.rows("SELECT name, id FROM system.nodes") if name in MACHINES}


def list_stages(lines):
    """Returns the operators of each stage, with the nodes of its tasks."""
    return [(row[1], set(row[3].split(", "))) for row in lines if re.fullmatch(r"stage \d+", row[0])]


@pytest.mark.parametrize("output", ["streamed", "kept"])
@pytest.mark.parametrize("sql", [GROUPS, LATE_MASKS], ids=["groups", "late masks"])
def test_they_compute_but_read_no_source_and_apply_no_mask(mesh, sql, output):
    auditor = {"user": "ada", "password": mesh.issue_token("ada", "--role", "auditor")}
    assert run(mesh, sql, output) == judge(sql)
    assert run(mesh, sql, output, **auditor) == judge(sql, "kind < 30")
    machines = set(find_ids(mesh).values())
    workers = json.loads(mesh.column(WORKERS_OF_ADA)[0])
    assert {worker["node"] for worker in workers if worker["tasks"]} > machines
    stages = list_stages(run(mesh, f"EXPLAIN {sql}", output, **auditor))
    theirs = "".join(operators for operators, nodes in stages if nodes & machines)
    assert "AggregateExec" in theirs and "EdgeScan" not in theirs and "mask(" not in theirs, stages
    has_late_mask = any("mask(" in operators and "EdgeScan" not in operators for operators, _ in stages)
    assert has_late_mask == (sql == LATE_MASKS)


def test_their_disks_and_logs_name_no_source_policy_or_person(mesh, home):
    run(mesh, GROUPS, user="ada", password=mesh.issue_token("ada", "--role", "auditor"))

    def read_files(name):
        files = [home / f"{name}.log", *(home / name).rglob("*")]
        return b"".join(file.read_bytes() for file in files if file.is_file())

    for word in [b"treasury", b"hushed", b"auditor"]:
        assert word in read_files("node-1")
        assert all(word not in read_files(name) for name in MACHINES)
    assert mesh.column("SELECT DISTINCT allowed FROM system.nodes WHERE name LIKE 'machine-%'") == ["worker"]


def test_the_role_goes_with_no_other(mesh):
    with pytest.raises(Refusal, match="goes with no other role"):
        mesh.run("token", "create", "--role", "worker", "--role", "edge")


def test_one_that_stops_is_no_problem_and_may_use_its_token_again(mesh):
    before = find_ids(mesh)["machine-2"]
    assert mesh.nodes["machine-2"].stop() == 0
    assert run(mesh, GROUPS) == judge(GROUPS)
    wait_for("its absence", lambda: mesh.column("SELECT status FROM system.nodes WHERE name = 'machine-2'") == ["down"])
    assert not mesh.column("SELECT message FROM system.problems WHERE message LIKE '%machine-2%'")
    mesh.run("node", "remove", "machine-2")
    mesh.nodes["machine-2"].start()
    wait_for("its return", lambda: find_ids(mesh).get("machine-2", before) != before)


def test_one_can_be_drained(mesh):
    mesh.run("node", "drain", "machine-1")
    assert count_workers(mesh) == 2 + len(MACHINES)
    mesh.run("node", "undrain", "machine-1")


@pytest.mark.long
def test_one_that_stays_away_is_removed(mesh):
    mesh.nodes["machine-1"].kill()
    time.sleep(ABSENCE_SECONDS)
    wait_for("its removal", lambda: "machine-1" not in find_ids(mesh))
    mesh.nodes["machine-1"].start()
    wait_for("its return", lambda: "machine-1" in find_ids(mesh))
