"""Dialects as their users meet them: drivers, the command line, and the examples of docs/dialects.md."""

import datetime
import json
import os
import re
import shutil
import subprocess
from typing import Any

import psycopg
import snowflake_api
from cases import HERE


def make_url(node, dialect):
    return f"postgres://admin:{node.token}@127.0.0.1:{node.ports['postgres']}/greylag?options=-c%20greylag.dialect%3D{dialect}"


def connect(node, dialect):
    return psycopg.connect(make_url(node, dialect), autocommit=True)


def run(node, *command, given="", variables=None):
    environment = os.environ | (variables or {})
    environment |= {"GREYLAG_SERVER": f"127.0.0.1:{node.ports['flight']}", "GREYLAG_TOKEN": node.token}
    environment["PATH"] = f"{node.folder / 'bin'}:{environment['PATH']}"
    if not (node.folder / "bin").exists():
        (node.folder / "bin").mkdir()
        (node.folder / "bin" / "greylag").symlink_to(node.greylag)
    return subprocess.run(
        command, check=False, input=given, capture_output=True, text=True, env=environment, cwd=node.folder, timeout=120
    )


def explain(connection, sql):
    return " ".join(" ".join(str(row) for (row,) in connection.execute(f"EXPLAIN (FORMAT tree) {sql}")).split())


def check_placeholders(node):
    with connect(node, "snowflake") as connection:
        cursor = psycopg.RawCursor(connection)
        for marks in (("?", "?"), ("$1", "$2"), (":1", ":2")):
            sql = "SELECT GREATEST(id, {}) / 2 FROM orders WHERE shipped_on = {}::DATE".format(*marks)
            assert cursor.execute(sql, [103, datetime.date(2024, 2, 1)]).fetchall() == [(51.5,)], marks
        sql = "SELECT UPPER(?), DATEADD(day, ?, shipped_on) FROM orders WHERE id = ? AND note LIKE ? LIMIT ?"
        assert cursor.execute(sql, ["a", 2, 101, "gift%", 1]).fetchall() == [("A", datetime.date(2024, 2, 3))]
    with connect(node, "prql") as connection:
        assert psycopg.RawCursor(connection).execute(
            "from orders | filter id == $1 | select quantity", [101]
        ).fetchall() == [(7,)]


def check_numbered_columns_beside_parameters(node: Any) -> None:
    cases = [
        ("SELECT id FROM (SELECT id FROM orders) WHERE id = $1", 101, 101),
        ("WITH o AS (SELECT * FROM orders WHERE id = 101) SELECT quantity * $1::INT FROM o", 2, 14),
        ("SELECT $1::INT + 1 FROM (SELECT 7) LIMIT $1", 2, 3),
        ("SELECT t.$2 FROM (VALUES (7, 8)) t WHERE t.$1 = :1", 7, 8),
        ("SELECT $2 FROM orders WHERE $1 = ?", 103, 2),
    ]
    with connect(node, "snowflake") as connection:
        for sql, parameter, value in cases:
            assert psycopg.RawCursor(connection).execute(sql, [parameter]).fetchall() == [(value,)], sql


def write_chain(first: str, step: str, length: int) -> str:
    """The aliases `a0` to `aLENGTH`. In `step`, `@` is the alias before."""
    steps = (f"{step.replace('@', f'a{at}')} AS a{at + 1}" for at in range(length))
    return ", ".join([f"{first} AS a0", *steps])


def check_chains_of_aliases(node: Any) -> None:
    """Each step adds 1, and uses the alias before it three times."""
    for step, length in (("@ + @ - @ + 1", 15), ("IFF(@ < 0, @, @ + 1)", 15), ("IFF(@ < 0, @, @ + 1)", 40)):
        last = f"a{length}"
        of_rows = write_chain("customer_id", step, length)
        of_groups = write_chain("COUNT(*)", step, length)
        of_windows = write_chain("ROW_NUMBER() OVER (ORDER BY id)", step, length)
        cases = [
            (f"SELECT {of_rows} FROM orders WHERE id = 105", 3),
            (f"SELECT {write_chain('3', step, length)}", 3),
            (f"SELECT {of_rows} FROM orders WHERE {last} = {length + 6}", 6),
            (f"SELECT * FROM (SELECT {of_rows} FROM orders) WHERE {last} = {length + 6}", 6),
            (f"SELECT {of_rows} FROM orders ORDER BY -{last} LIMIT 1", 7),
            (f"SELECT {of_rows} FROM orders GROUP BY customer_id HAVING COUNT(*) = 3", 1),
            (f"SELECT {of_rows}, COUNT(*) + {last} - 3 FROM orders GROUP BY ALL HAVING COUNT(*) = 3", 1),
            (f"SELECT {of_rows} FROM orders QUALIFY RANK() OVER (ORDER BY {last} DESC NULLS LAST) = 3", 6),
            (f"SELECT {of_groups} FROM orders GROUP BY status HAVING {last} > {length + 5}", 6),
            (f"SELECT {of_groups} FROM orders GROUP BY ROLLUP (status) HAVING {last} > {length + 6}", 12),
            (f"SELECT {of_windows} FROM orders QUALIFY {last} = {length + 2}", 2),
            (f"SELECT (SELECT {last} FROM (SELECT {of_rows} FROM orders WHERE id = 105))", 3),
        ]
        with connect(node, "snowflake") as connection:
            connection.execute("SET statement_timeout = '2min'")
            for sql, first in cases:
                rows = connection.execute(sql).fetchall()
                assert [row[-1] for row in rows] == [first + length], f"{sql[-90:]}: {rows}"


def check_errors_of_values(node: Any) -> None:
    long_step = f"NVL(@, '{'x' * 600}')"
    messages = {
        "SELECT $3 FROM VALUES (1, 2)": "has 2 columns",
        "SELECT PARSE_JSON(0)::DATE": "cannot be converted to DATE",
        "SELECT PARSE_URL('example.com')": "no scheme",
        "SELECT ARRAY_GENERATE_RANGE(1, 2, 0)": "must not be 0",
        "SELECT UNIFORM(2, 1, 0)": "must not be greater",
        "SELECT TIME_SLICE(shipped_on, 1, 'HOUR') FROM orders": "a day or more",
        "SELECT TIME_SLICE(ordered_at, 0, 'HOUR') FROM orders": "1 or more",
        "SELECT REGEXP_SUBSTR(note, 'a', id - 101) FROM orders": "1 or more",
        "SELECT REGEXP_SUBSTR_ALL('a', '(a)', 1, 1, 'e', 2)": "no group",
        f"SELECT {write_chain('SUM(id)', '@ + @', 12)} FROM orders WHERE a12 > 0": "not allowed in WHERE",
        f"SELECT {write_chain('id', '@ + @', 12)} FROM orders GROUP BY status": "`id` must be in GROUP BY",
        f"SELECT {write_chain('note', long_step, 210)} FROM orders": "200 long aliases",
    }
    with connect(node, "snowflake") as connection:
        for sql, words in messages.items():
            try:
                outcome = str(connection.execute(sql).fetchall())
            except psycopg.Error as error:
                outcome = str(error)
            assert words in outcome, f"{sql[-90:]}: {outcome}"


def check_explain_shows_confidence(node):
    with connect(node, "snowflake") as connection:
        plan = str(connection.execute("EXPLAIN USING TEXT SELECT NVL(note, '') FROM orders").fetchall())
        assert "snowflake, confidence exact" in plan, plan
        plan = str(connection.execute("EXPLAIN SELECT MEDIAN(amount) FROM orders").fetchall())
        assert "confidence approximate; MEDIAN" in plan, plan
    with connect(node, "prql") as connection:
        assert "prql, confidence exact" in str(connection.execute("EXPLAIN from orders | take 1").fetchall())


def check_conditions_reach_the_source(node):
    conditions = [
        "id = 101 AND status IN ('open', 'shipped')",
        "UPPER(note) LIKE 'G%' AND SUBSTR(status, 1, 1) = 's'",
        "shipped_on >= '2024-03-01'::DATE AND ordered_at < DATEADD(day, -1, '2024-06-01'::DATE)",
    ]
    with connect(node, "snowflake") as connection:
        for condition in conditions:
            plan = explain(connection, f"SELECT id FROM orders WHERE {condition}")
            assert " WHERE " in plan and "snowflake_" not in plan, plan
        assert "FilterExec" not in explain(connection, f"SELECT id FROM orders WHERE {conditions[0]}")
        assert "snowflake_" not in explain(connection, "SELECT COUNT(note), COUNT(DISTINCT id) FROM orders")


def check_names_of_columns(node):
    with connect(node, "snowflake") as connection:
        sql = (
            'SELECT ID, id AS Key, id AS "Key", id AS "KEY", NVL(id, 0), id::TEXT, payload:User.Name, 1 / 2 FROM events'
        )
        names = [column.name for column in connection.execute(sql).description]
        assert names == ["id", "key", "Key", "KEY", "nvl", "id", "name", "?column?"], names


def check_listings_and_catalog(node):
    for dialect in ("snowflake", "prql"):
        with connect(node, dialect) as connection:
            assert "orders" in str(connection.execute("SHOW TABLES").fetchall())
            assert "revenue" in str(connection.execute("DESCRIBE sales").fetchall())
            sql = r"SELECT c.relname, 7 / 2 FROM pg_catalog.pg_class c WHERE c.relname ~ '^sale\w$'"
            assert connection.execute(sql).fetchall() == [("sales", 3)]
            assert "Greylag" in connection.execute("SELECT version()").fetchone()[0]
            sql = "SELECT source, schema, name, rows FROM system.tables ORDER BY 1, 2, 3"
            assert "orders" in str(connection.execute(sql).fetchall())
        if shutil.which("psql"):
            done = run(
                node,
                "psql",
                "-X",
                "-v",
                "ON_ERROR_STOP=1",
                make_url(node, dialect),
                given="\\dt\n\\d+ sales\n\\dn\n\\l\n",
            )
            assert done.returncode == 0 and "revenue" in done.stdout, done


def check_views_keep_their_meaning(node):
    with connect(node, "snowflake") as connection:
        connection.execute("CREATE VIEW halves AS SELECT id, quantity / 2 AS half, half + 1 AS more FROM orders")
    with connect(node, "postgresql") as connection:
        assert connection.execute("SELECT half, more FROM views.halves WHERE id = 101").fetchall() == [(3.5, 4.5)]
        connection.execute("DROP VIEW halves")


def check_scripts_are_split_by_dialect(node):
    script = "SET greylag.dialect = 'snowflake'; SELECT 'a\\';b' AS x // it's;\n; SET greylag.dialect = 'prql';\n"
    script += "from sales # it's;\naggregate {x = count this}"
    with connect(node, "postgresql") as connection:
        cursor, rows = connection.execute(script), []
        while cursor.nextset():
            rows += cursor.fetchall() if cursor.description else []
        assert rows == [("a';b",), (7,)], rows
    for place in ((), ("--local", "shop")):
        done = run(node, "greylag", "sql", *place, "--format", "json", given=script)
        assert done.stdout.split() == ['{"x":"a\';b"}', '{"x":7}'], done


def check_the_dialect_option(node):
    options = ("--dialect", "snowflake", "-c", "SELECT IFF(7 / 2 > 3, 'half', 'whole') AS x")
    for place in ((), ("--local", "shop")):
        assert "half" in run(node, "greylag", "sql", *place, *options).stdout
    handle = run(node, "greylag", "job", "submit", *options).stdout.strip()
    assert "half" in run(node, "greylag", "job", "fetch", handle).stdout


def check_translate(node):
    script = "SELECT 1;\n// a comment;\nSELECT MEDIAN(x)\nFROM t;\nSELECT 1,\n  ST_X(x) FROM t;\nCREATE VIEW v AS\nSELECT NVL(a, b) FROM t"
    done = run(node, "greylag", "translate", "-", "--format", "json", "--sql", given=script)
    *lines, last = map(json.loads, done.stdout.splitlines())
    found = [(line["line"], line["confidence"]) for line in lines]
    assert found == [(1, "exact"), (3, "approximate"), (6, "refused"), (7, "exact")] and done.returncode == 1, done
    assert "coalesce(a, b)" in lines[3]["sql"] and len(last["summary"]["constructs"]) == 2, done
    assert run(node, "greylag", "translate", "-", given="SELECT MEDIAN(x) FROM t").returncode == 0
    assert run(node, "greylag", "translate", "-", "--exact", given="SELECT MEDIAN(x) FROM t").returncode == 1


def shadow(node, script, *options):
    done = run(node, "greylag", "shadow", "-", "--format", "json", *options, given=script)
    lines = [json.loads(line) for line in done.stdout.splitlines()[:-1]]
    assert node.token not in done.stdout + done.stderr
    return [line["verdict"] for line in lines], done


def check_shadow_finds_differences(node):
    """The other server is the same node in its own dialect."""
    verdicts = {
        "SELECT *, ordered_at::timestamptz, amount > 9 FROM orders": "same",
        "SELECT payload, CAST(id AS float) / 3 FROM events ORDER BY id": "same",
        "SELECT quantity / 2 FROM orders": "different",
        "SELECT DISTINCT LEAST(quantity, 0) FROM orders": "different",
        "SELECT id FROM orders ORDER BY GREATEST(quantity, 0), id": "other order",
        "SELECT IFF(true, 1, 2)": "failed there",
        "SELECT ST_X(1)": "failed here",
        "SELECT * FROM orders, sales, events": "failed here",
        "DROP TABLE orders": "skipped",
    }
    flight = ("--other", f"grpc://127.0.0.1:{node.ports['flight']}", "--other-token", node.token)
    for other in (("--other", make_url(node, "postgresql") + "%20-c%20TimeZone%3DUTC"), flight):
        found, done = shadow(node, ";\n".join(verdicts), *other, "--max-rows", "100")
        assert found == list(verdicts.values()) and done.returncode == 1, done
    found, done = shadow(node, "SELECT 7 / 2", *flight, "--other-header", "greylag-dialect=snowflake")
    assert found == ["same"] and done.returncode == 0, done
    found, done = shadow(node, "from orders | select {quantity / 2}", *flight, "--dialect", "prql")
    assert found == ["same"], done


def check_shadow_at_a_mock_of_snowflake(node):
    with snowflake_api.serve() as server:
        other = ("--other", f"http://127.0.0.1:{server.server_port}?warehouse=W", "--other-token")
        server.faults += [429, 503]
        found, done = shadow(
            node, f"{snowflake_api.STATEMENT}; SELECT 1; DELETE FROM orders", *other, snowflake_api.TOKEN
        )
        assert found == ["same", "failed there", "skipped"] and "SQL compilation error" in done.stdout, done
        assert [request["warehouse"] for request in server.requests] == ["W", "W"], server.requests
        assert shadow(node, snowflake_api.STATEMENT, *other, snowflake_api.TOKEN, "--tolerance", "0")[0] == [
            "different"
        ]
        assert "not valid" in shadow(node, snowflake_api.STATEMENT, *other, "another")[1].stdout
        assert server.cancellations == 0
        server.is_busy = True
        _, done = shadow(node, snowflake_api.STATEMENT, *other, snowflake_api.TOKEN, "--timeout", "3")
        assert "longer than --timeout" in done.stdout and server.cancellations == 1, done


def check_the_manual(node):
    """Each `sh` example runs, and prints what the `text` block after it shows, apart from times."""
    page = (HERE.parent.parent / "docs" / "dialects.md").read_text()
    examples = re.findall(r"^```sh\n(.*?)^```\n(?:\n```text\n(.*?)^```)?", page, re.MULTILINE | re.DOTALL)
    assert len(examples) >= 3
    for script, shown in examples:
        done = run(node, "bash", "-c", script, variables={"GREYLAG_OTHER": make_url(node, "postgresql")})
        printed, expected = (re.sub(r"\d+ ms", "ms", text).split() for text in (done.stdout, shown))
        assert printed == expected and not done.stderr, done
