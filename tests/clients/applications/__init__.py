"""Frameworks, drivers and other databases as clients. Each reads the tables of desk.sql from PostgreSQL and from the
mesh, and must show the same.

A client is a function that takes a server, and returns texts by name. One that begins with `ERROR` is a failure.
"""

import contextlib
import difflib
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import urllib.parse
from collections.abc import Callable, Iterator

import duck
import javascript
import psycopg
from node import Node
from programs import Server, command

from . import sessions

HERE = pathlib.Path(__file__).parent
SECONDS_MAX = 180
SOURCE = """kind: Source
name: desk
connector: postgres
options: { url: 'env:GREYLAG_TEST_POSTGRES_URL', schemas: 'desk,people' }"""
TYPES = "bool bytea date float4 float8 int2 int4 int8 interval json jsonb numeric text time timestamp timestamptz uuid"

Results = dict[str, str]

# The mesh shows enums as text, so no statement asks for the type of `urgency`.
DUCKDB = {
    "tables": "SELECT table_name FROM duckdb_tables() WHERE schema_name = 'desk' ORDER BY 1",
    "columns": 'SELECT column_name, column_type, "null", key FROM (DESCRIBE pg.desk.replies)',
    "rows": "SELECT * EXCLUDE (doc, urgency), urgency::VARCHAR FROM pg.desk.tickets ORDER BY id",
    "jsonb": "SELECT doc, doc ->> 'n' FROM pg.desk.tickets ORDER BY id",
    "count": "SELECT count(*) FROM pg.desk.tickets",
    "conditions": """SELECT id FROM pg.desk.tickets WHERE id IN (1, 2) AND opened > '2025-05-01' AND region = 'south'
        AND code = 'abcdef22-2222-4222-8222-222222222222'""",
    "join": """SELECT title, sum(minutes) FROM pg.desk.replies r JOIN pg.desk.tickets t ON t.id = ticket_id
        JOIN pg.desk.queues q ON q.region = t.region AND number = queue GROUP BY 1 ORDER BY 1""",
    "postgres_query": "FROM postgres_query('pg', 'SELECT id + 1 AS next, doc, code FROM desk.tickets') ORDER BY 1",
}

FOREIGN = {
    "columns": """SELECT table_name, column_name, udt_name, is_nullable, character_maximum_length, numeric_scale
        FROM information_schema.columns WHERE table_schema = 'public' AND column_name <> 'urgency'
        ORDER BY 1, ordinal_position""",
    "rows": "SELECT t::text FROM tickets t ORDER BY id",
    "conditions": """SELECT id FROM tickets WHERE id = ANY ('{1,2}') AND region LIKE 's%' AND cost > 2.5
        AND opened > '2025-05-01 00:00Z' AND spent < '49 hours'""",
    "uuid": "SELECT id FROM tickets WHERE code = 'abcdef22-2222-4222-8222-222222222222'",
    "jsonb": """SELECT id FROM tickets WHERE doc @> '{"n": 12}'""",
    "arrays": "SELECT id FROM tickets WHERE labels && '{b,c}' AND scores[1] > 1",
    "join": "SELECT t.id, r.body FROM tickets t LEFT JOIN replies r ON r.ticket_id = t.id ORDER BY t.id, r.id",
    "aggregates": "SELECT ticket_id, count(*), sum(minutes), max(day) FROM replies GROUP BY 1 ORDER BY 1",
    "limit": "SELECT id FROM tickets ORDER BY opened DESC LIMIT 1 OFFSET 1",
    "parameters": """SET plan_cache_mode = force_generic_plan;
        PREPARE one (int, uuid) AS SELECT id FROM tickets WHERE id >= $1 AND code <> $2 ORDER BY id LIMIT $1;
        EXECUTE one (2, 'abcdef22-2222-4222-8222-222222222222')""",
    "parameters for each row": """SELECT n, (SELECT max(body) FROM replies WHERE ticket_id = n)
        FROM generate_series(1, 3) n""",
    "savepoint": "BEGIN; SAVEPOINT s; SELECT count(*) FROM queues; ROLLBACK TO s; SELECT count(*) FROM replies; COMMIT",
}


def rows(url: str, statements: str) -> str:
    """The rows of all statements, as psql prints them."""
    arguments = ["psql", "-XAtq", "-c", statements, url]
    done = subprocess.run(arguments, capture_output=True, text=True, timeout=SECONDS_MAX, check=False)
    return f"ERROR {done.stderr}" if done.returncode else done.stdout


def script(*arguments: str, **options: object) -> Results:
    return dict(json.loads(command(*arguments, timeout=SECONDS_MAX, **options)))


def duckdb(server: Server) -> Results:
    return dict(json.loads(duck.run("attach.py", server.url(), given=json.dumps(DUCKDB))))


@contextlib.contextmanager
def empty_database() -> Iterator[str]:
    """The URL of a new database, for a superuser."""
    url = urllib.parse.urlparse(os.environ["GREYLAG_TEST_POSTGRES_ADMIN_URL"])
    name = f"{url.path[1:]}_foreign"
    with psycopg.connect(url.geturl(), autocommit=True) as connection:
        connection.execute(f"DROP DATABASE IF EXISTS {name} WITH (FORCE)")
        connection.execute(f"CREATE DATABASE {name}")
        try:
            yield url._replace(path=f"/{name}").geturl()
        finally:
            connection.execute(f"DROP DATABASE {name} WITH (FORCE)")


def postgres_fdw(server: Server) -> Results:
    declared = f"""
        CREATE EXTENSION postgres_fdw;
        CREATE SCHEMA desk;
        CREATE TYPE desk.level AS ENUM ('low', 'medium', 'high');
        CREATE SERVER other FOREIGN DATA WRAPPER postgres_fdw
            OPTIONS (host '{server.host}', port '{server.port}', dbname '{server.database}', fetch_size '2');
        CREATE USER MAPPING FOR PUBLIC SERVER other OPTIONS (user '{server.user}', password '{server.password}');
        IMPORT FOREIGN SCHEMA desk FROM SERVER other INTO public"""
    with empty_database() as url:
        failure = rows(url, declared)
        assert not failure, failure
        return {name: rows(url, statements) for name, statements in FOREIGN.items()}


def django(server: Server) -> Results:
    address = str(server.port), server.database, server.user, server.password
    return script(sys.executable, "-B", str(HERE / "django_desk.py"), *address)


def knex(server: Server) -> Results:
    return script("node", "knex.mjs", server.url(), cwd=javascript.HOME)


def postgres_js(server: Server) -> Results:
    return script("node", "postgres.mjs", server.url(), cwd=javascript.HOME)


def pgcli(server: Server) -> Results:
    """Types into pgcli, which sets the session's time zone to the local one."""
    typed = (
        "SHOW timezone;\nSELECT 'at ' || opened FROM desk.tickets ORDER BY id;\n\\d desk.replies\n\\dt desk.*\n\\q\n"
    )
    with tempfile.TemporaryDirectory() as folder:
        settings = pathlib.Path(folder) / "settings"
        settings.write_text("[main]\nkeyring = False\nenable_pager = False\ntiming = False\ntable_format = psql\n")
        environment = os.environ | {"TZ": "Europe/Berlin", "HOME": folder, "XDG_CONFIG_HOME": folder}
        program = [sys.executable, "-m", "pgcli", "--pgclirc", str(settings), server.url()]
        done = subprocess.run(
            program, input=typed, capture_output=True, text=True, env=environment, timeout=SECONDS_MAX, check=False
        )
    # pgcli's completion thread fails to redraw the prompt if it happens to finish between two prompts, with any server.
    tracebacks = done.stderr.split("Traceback")[1:]
    if done.returncode or any("self.prompt_app.app.invalidate()" not in traceback for traceback in tracebacks):
        return {"starts": f"ERROR {done.stderr[-1500:]}"}
    patterns = {
        "starts": r"^\| (Europe/\w+|at [^|]*?) +\|",
        "\\d": r"^\| (id|ticket_id|body|minutes|day) +\| (.*?) +\| +(.*?) *\|",
        "\\d: foreign keys": r"\"\w+\" FOREIGN KEY .*",
        "\\dt": r"^\| desk +\| (\w+) +\| table ",
    }
    return {name: "\n".join(map(str, re.findall(one, done.stdout, re.MULTILINE))) for name, one in patterns.items()}


def pgcli_completion(server: Server) -> Results:
    return script(sys.executable, "-B", str(HERE / "pgcli_names.py"), server.url())


def catalog(server: Server) -> Results:
    text = (HERE / "catalog.sql").read_text().replace("{types}", ", ".join(map(repr, TYPES.split())))
    return {name: rows(server.url(), sql) for name, sql in re.findall(r"^-- (.*)\n(SELECT[^;]*);", text, re.MULTILINE)}


CLIENTS: dict[str, Callable[[Server], Results]] = {
    "DuckDB": duckdb,
    "postgres_fdw": postgres_fdw,
    "Django": django,
    "knex": knex,
    "postgres.js": postgres_js,
    "pgcli": pgcli,
    "pgcli's completion": pgcli_completion,
    "catalog": catalog,
    "sessions": sessions.run_scripts,
}


def create() -> Server:
    """Creates the tables in PostgreSQL."""
    url = os.environ["GREYLAG_TEST_POSTGRES_URL"]
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute("ALTER ROLE CURRENT_USER SET timezone = 'UTC'")
        connection.execute((HERE / "desk.sql").read_text())
    parts = urllib.parse.urlparse(url)
    return Server(parts.port, parts.path[1:], parts.username, parts.password, "desk")


def declare(started: Node) -> Server:
    """Makes the tables a source of the mesh."""
    started.apply(SOURCE)
    return Server(started.ports["postgres"], "greylag", "admin", started.token, "desk")


def compare(client: str, original: Server, target: Server) -> None:
    """Fails with every result that differs. PostgreSQL's are never empty, so none agrees by accident."""
    wanted = CLIENTS[client](original)
    unfit = {name: text for name, text in wanted.items() if not text.strip() or text.startswith("ERROR")}
    assert wanted and not unfit, f"with PostgreSQL: {unfit}"
    got = CLIENTS[client](target)
    differences = []
    for name, text in wanted.items():
        lines = got.get(name, "").replace("desk.people", "people").splitlines()
        changed = difflib.unified_diff(text.splitlines(), lines, f"PostgreSQL: {name}", "Greylag", lineterm="", n=0)
        differences += [line[:600] for line in changed if not line.startswith("@@")]
    assert not differences, "\n" + "\n".join(differences)
