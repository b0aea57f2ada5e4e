"""The result cache, in a mesh whose three founders have all tiers."""

import random
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import psycopg
import pyarrow
import pyarrow.fs
import pytest
from deltalake import write_deltalake

from api import Api, Reply
from manual import list_examples
from mesh import Mesh, Refusal
from processes import PATIENCE_SECONDS, wait_for
from store import BUCKET, KEY_VARIABLE, SECRET_VARIABLE

LAST = "SELECT cache FROM system.queries WHERE sql NOT LIKE '%system.%' ORDER BY started DESC LIMIT 1"
SCAN = "SELECT name FROM api.items"
POLICIES = """
@id("rows") @tables("lake.main.people, folder.main.people")
permit (principal in Role::"reader", action, resource is Row) when {{ {} }};
@id("names") @mask("{}")
forbid (principal == User::"{}", action, resource == Column::"lake.main.people.name");
"""
CONDITIONS = ["true", "resource has n && resource.n > 4", "resource has name && resource.name == principal.id"]
STATEMENTS = [
    ("SELECT * FROM lake.people ORDER BY 1, 2", None),
    ("SELECT count(*) FROM lake.people JOIN folder.people USING (name)", None),
    ("SELECT sum(n) FROM folder.people WHERE n > %s", [2]),
    ("SELECT sum(n) FROM folder.people WHERE n > %s", [6]),
    ("SELECT current_user, count(*) FROM lake.people", None),
    ("SELECT to_timestamp(max(n))::text FROM lake.people", None),
]


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    return tmp_path_factory.mktemp("cached")


@pytest.fixture(scope="module")
def mesh(pytestconfig, home, store):
    tables = list_examples("cache.md", "toml")[0].replace("s3://example", f"s3://{BUCKET}")
    tables = tables.replace("CACHE_KEY", SECRET_VARIABLE).replace("S3_SECRET", SECRET_VARIABLE)
    tables = tables.replace("S3_KEY_ID", KEY_VARIABLE).replace("1073741824", str(64 << 20))
    mesh = Mesh(
        pytestconfig.getoption("binary"), home, f'sources.allow_http = true\n{tables}endpoint = "{store.endpoint}"\n'
    )
    try:
        mesh.start()
        yield mesh
    finally:
        mesh.kill()


@pytest.fixture
def api(mesh):
    with Api(lambda _: Reply([{"name": "confidential"}])) as api, mesh.declare(api.source({"cache_ttl": "1 hour"})):
        api.requests.clear()
        yield api


def run_at(mesh, node, sql):
    """The rows and the tier, once the node answers."""

    def run():
        with suppress(psycopg.OperationalError), psycopg.connect(mesh.locate_postgres(node)) as connection:
            return connection.execute(sql).fetchall(), connection.execute(LAST).fetchone()[0]

    return wait_for(node, run)


def test_a_hit_asks_no_source_and_is_decided_charged_and_audited(mesh, api):
    policy = '@id("items") @tables("api.main.items") permit (principal in Role::"agent", action, resource);'
    mesh.apply("items.cedar", policy)
    token = mesh.issue_token("asker", "--role", "agent")
    assert "result cache: miss" in str(mesh.rows(f"EXPLAIN {SCAN}", token))
    assert mesh.rows(SCAN, token) == mesh.rows("select name /* again */ from api.items", token) == [("confidential",)]
    assert len(api.requests) == 1 and "result cache: hit in memory" in str(mesh.rows(f"EXPLAIN {SCAN}", token))
    ((query, age, cost),) = mesh.rows("SELECT query, cache_age_ms, cost FROM system.queries WHERE cache = 'memory'")
    assert age >= 0 and cost >= 1000
    record = wait_for("the record", lambda: mesh.rows(f"SELECT * FROM system.audit WHERE query = '{query}'"))
    assert "asker" in str(record) and "api.main.items" in str(record)
    mesh.rows("DROP POLICY items")
    assert "GL1002" in mesh.error(SCAN, token)


def test_what_may_differ_is_not_kept(mesh, api):
    clocks = ["now()", "'today'::date", "age(timestamp '2000-01-01')"]
    for column in [*clocks, "random()", "(SELECT count(*) FROM system.nodes)", "repeat(name, 800000)"]:
        api.requests.clear()
        for _ in range(2):
            mesh.read(f"SELECT name, {column} FROM api.items")
        assert len(api.requests) == 2, column
    with psycopg.connect(mesh.locate_postgres(), autocommit=True) as connection:
        mesh.rows(SCAN)
        for setting in ["BEGIN ISOLATION LEVEL REPEATABLE READ", "ROLLBACK;" + list_examples("cache.md", "sql")[0]]:
            api.requests.clear()
            connection.execute(setting)
            assert connection.execute(SCAN).fetchall() and len(api.requests) == 1, setting


def test_a_hit_through_a_view_follows_the_view_and_the_reader(mesh, api):
    sql, stranger = "SELECT * FROM views.shown", mesh.issue_token("stranger")
    for column, value in [("name", "confidential"), ("length(name)", 12)]:
        mesh.rows(f"CREATE OR REPLACE VIEW shown AS SELECT {column} FROM api.items")
        assert [mesh.column(sql) for _ in range(3)] == [[value]] * 3 and mesh.column(LAST) == ["memory"]
        assert "GL1002" in mesh.error(sql, stranger)
    mesh.rows("DROP VIEW shown")
    assert "GL1002" in mesh.error(sql) and len(api.requests) == 2


def test_a_result_lives_as_long_as_its_source_says(mesh):
    with Api(lambda _: Reply([{"name": len(api.requests)}])) as api:
        with mesh.declare(api.source({})):
            assert mesh.rows(SCAN) != mesh.rows(SCAN) and "cache_ttl" in str(mesh.rows(f"EXPLAIN {SCAN}"))
        with mesh.declare(api.source({"cache_ttl": "1s"})):
            first = mesh.rows(SCAN)
            wait_for("a new result", lambda: mesh.rows(SCAN) != first)
        with pytest.raises(Refusal, match="a number and a unit"):
            mesh.apply("api.yaml", api.source({"cache_ttl": "60"}).to_yaml())


@pytest.mark.parametrize("first", [200, 404])
def test_equal_statements_run_once_and_share_no_failure(mesh, api, first):
    release = threading.Event()

    def answer(_):
        release.wait(PATIENCE_SECONDS)
        return Reply([{"name": "x"}], first if len(api.requests) == 1 else 200)

    api.answer = answer
    running = f"SELECT count(*) FROM system.queries WHERE sql = '{SCAN}' AND state IN ('planning', 'running')"
    with ThreadPoolExecutor(6) as pool:
        results = [pool.submit(mesh.rows_or_error, SCAN, ["404"]) for _ in range(6)]
        wait_for("all statements", lambda: mesh.column(running) == [6])
        release.set()
        answered = [result.result() for result in results].count([("x",)])
    assert (answered, len(api.requests)) == ((6, 1) if first == 200 else (5, 2))


def test_tiers_are_shared_encrypted_and_may_be_damaged(mesh, api, store, home):
    def list_objects():
        found = store.files.get_file_info(pyarrow.fs.FileSelector(f"{BUCKET}/cache", True, True))
        return [file.path for file in found if file.is_file and file.size > 120_000]

    sql, rows = "SELECT repeat(name, 10000) FROM api.items", [("confidential" * 10_000,)]
    assert run_at(mesh, "node-1", sql) == (rows, "miss")
    (path,) = wait_for("the upload", list_objects)
    assert [run_at(mesh, "node-3", sql) for _ in range(2)] == [(rows, "store"), (rows, "memory")]
    mesh.nodes["node-3"].stop()
    blocks = {file: file.read_bytes() for file in (home / "node-3/cache").iterdir()}
    stored = store.files.open_input_stream(path).read()
    assert all(b"confidential" not in content for content in [stored, *blocks.values()])
    mesh.restart("node-3")
    assert run_at(mesh, "node-3", sql) == (rows, "disk") and len(api.requests) == 1
    mesh.nodes["node-3"].kill()
    for file, content in blocks.items():
        file.write_bytes(content[:50_000] + b"damage" + content[50_006:])
    with store.files.open_output_stream(path) as stream:
        stream.write(stored[:-40])
    mesh.restart("node-3")
    assert run_at(mesh, "node-3", sql) == (rows, "miss")
    mesh.nodes["node-3"].kill()
    for file in blocks:
        file.write_bytes(random.Random(33).randbytes(100_000))
    mesh.restart("node-3")
    assert run_at(mesh, "node-3", sql)[0] == rows


def test_cached_answers_equal_uncached_ones(pytestconfig, mesh, disk):
    chance, users = random.Random(33), ["ada", "bob", "eve"]

    def make_rows():
        return {"n": [chance.randrange(10) for _ in range(4)], "name": chance.choices(users, k=4)}

    def write_lake():
        if chance.random() < 0.3:
            shutil.rmtree(disk.locate("cached/lake/people"), ignore_errors=True)
        mode = chance.choice(["append", "overwrite"])
        write_deltalake(disk.locate("cached/lake/people"), pyarrow.table(make_rows()), mode=mode)

    def write_file():
        lines = "".join(f"{n},{name}\n" for n, name in zip(*make_rows().values(), strict=True))
        disk.put("cached/folder", {"people.csv": f"n,name\n{lines}".encode()})

    def change_policies():
        choices = map(chance.choice, [CONDITIONS, ["hash", "full", "null"], users])
        mesh.apply("people.cedar", POLICIES.format(*choices))

    def connect(user):
        token = mesh.issue_token(user, "--role", "reader")
        return psycopg.connect(mesh.locate_postgres(), user=user, password=token, autocommit=True)

    write_lake()
    write_file()
    with mesh.declare(disk.source("lake", "delta", "cached/lake"), disk.source("folder", "files", "cached/folder")):
        change_policies()
        connections = [connect(user) for user in users]
        for step in range(250 if pytestconfig.getoption("long") else 100):
            if chance.random() < 0.1:
                chance.choice([write_lake, write_file, change_policies])()
            connection, statement, answers = chance.choice(connections), chance.choice(STATEMENTS), []
            zone = chance.choice(["UTC", "UTC", "UTC", "Asia/Tokyo"])
            for switch in ("on", "off"):
                connection.execute(f"SET greylag.cache = {switch}; SET TIME ZONE '{zone}'")
                answers.append(connection.execute(*statement).fetchall())
            assert answers[0] == answers[1], (step, statement)
        hits = "SELECT count(*) FROM system.query_history WHERE cache = 'memory' AND principal IN ('ada', 'bob', 'eve')"
        assert mesh.column(hits)[0] > step // 8
