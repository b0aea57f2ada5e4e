"""What a connection keeps between statements: its time zone, settings and prepared statements. And what a statement
may do to other connections, or learn about keys."""

import concurrent.futures
import functools
import re

import node
import psycopg
import requests
from node import wait_for

# Each runs on a connection of its own, which starts in New York.
SCRIPTS = {
    "the zone of the start": """SHOW timezone; SELECT opened FROM desk.tickets ORDER BY id;
        SELECT count(*) FROM desk.tickets WHERE opened >= '2025-04-30 19:00'; SET TIME ZONE 'Asia/Tokyo';
        SELECT count(*) FROM desk.tickets WHERE opened >= '2025-04-30 19:00'; RESET timezone; SHOW timezone;
        SET TIME ZONE 'UTC'; DISCARD ALL; SELECT current_setting('TimeZone')""",
    "days in a zone": """SET TIME ZONE 'Europe/Madrid'; SELECT opened::date FROM desk.tickets ORDER BY id;
        SELECT date_trunc('month', opened), count(*) FROM desk.tickets GROUP BY 1 ORDER BY 1;
        SELECT id FROM desk.tickets WHERE extract(year FROM opened) = 2026;
        SELECT id FROM desk.tickets WHERE opened::date = '2025-05-01';
        SELECT id FROM desk.tickets WHERE opened BETWEEN date '2025-05-01' AND timestamp '2025-05-02 11:45' ORDER BY 1;
        SELECT opened + interval '6 months', to_char(opened, 'HH24 TZ'), opened::text FROM desk.tickets ORDER BY id;
        SELECT array_agg(opened ORDER BY id), json_agg(opened ORDER BY id) FROM desk.tickets""",
    "offsets": """SET TIME ZONE -7; SHOW timezone; SELECT min(opened) FROM desk.tickets;
        SET TIME ZONE INTERVAL '+05:30' HOUR TO MINUTE; SHOW timezone; SELECT min(opened) FROM desk.tickets;
        SET TIME ZONE 'GMT+3'; SELECT min(opened) FROM desk.tickets; SET TIME ZONE LOCAL; SHOW timezone;
        SET TIME ZONE 'Nowhere'; SHOW timezone""",
    "transactions": """BEGIN; SET LOCAL TIME ZONE 'Asia/Tokyo'; SHOW timezone; COMMIT; SHOW timezone;
        BEGIN; SET TIME ZONE 'Asia/Tokyo'; ROLLBACK; SHOW timezone;
        BEGIN; SET TIME ZONE 'Asia/Tokyo'; SET LOCAL TIME ZONE 'UTC'; SHOW timezone; COMMIT; SHOW timezone;
        BEGIN; SET TIME ZONE 'UTC'; SELECT 1 / 0; COMMIT; SHOW timezone""",
    "set_config": """SELECT set_config('TimeZone', 'Europe/Madrid', false); SELECT min(opened) FROM desk.tickets;
        SELECT set_config('app.tenant', 'a', false); SELECT current_setting('app.tenant');
        BEGIN; SELECT set_config('app.tenant', 'b', true); SELECT current_setting('app.tenant'); COMMIT;
        SHOW app.tenant; SELECT set_config('TimeZone', 'Nowhere', false); SELECT set_config('nothing', '1', false);
        SELECT set_config('TimeZone', 'UTC', false) WHERE false; SHOW timezone""",
    "PREPARE": """PREPARE one AS SELECT 1; EXECUTE one; PREPARE one AS SELECT 2; EXECUTE other;
        PREPARE two (int, timestamptz) AS SELECT id, $1 + 1 FROM desk.tickets WHERE opened > $2 ORDER BY id LIMIT $1;
        EXECUTE two (1, '2025-04-30 19:00'); EXECUTE two (1 + 1, date '2025-01-01'); EXECUTE two (1);
        PREPARE three AS SELECT id FROM desk.tickets WHERE id = ANY ($1) AND region <> $2 ORDER BY 1;
        EXECUTE three (ARRAY[1, 2], 'it''s, (not)'); EXECUTE three ('{2}', NULL); EXECUTE three (id, 'x');
        DEALLOCATE three; EXECUTE three ('{1}', 'x'); PREPARE four AS SELECT nothing""",
    "parameters keep their types": """PREPARE half (float8, int) AS SELECT 5 / $1, round($2) / 2; EXECUTE half (2, 5);
        PREPARE docs (jsonb, int) AS SELECT $1 -> $2, $1 || $1, jsonb_build_array($1); EXECUTE docs ('[10, 20]', 0);
        PREPARE days (int, interval) AS SELECT date '2024-01-03' + $1, date '2024-01-03' - $1, 2 * $2;
        EXECUTE days (3, '1 day'); PREPARE label AS SELECT $1 || 7; EXECUTE label ('no. ');
        PREPARE twice AS SELECT x FROM (VALUES (1, 2::bigint)) v (x, y) WHERE x = $1 OR y = $1; EXECUTE twice (2)""",
}
POLICIES = {
    "desk-keys": """@tables("desk.*.*") permit (principal in Role::"desk", action, resource);""",
    "desk-rows": """@tables("desk.desk.tickets") forbid (principal in Role::"desk", action, resource is Row)
        unless { resource has opened && resource.opened < datetime("2025-05-01T00:00:00Z") };""",
    "desk-no-queue": """forbid (principal in Role::"desk", action, resource == Column::"desk.desk.queues.number");""",
    "desk-no-agents": """forbid (principal in Role::"desk", action, resource == Table::"desk.people.agents");""",
}
ENDLESS = (
    "SELECT max(a + b + c) FROM generate_series(1, 20000) a, generate_series(1, 20000) b, generate_series(1, 999) c"
)


def connect(server, zone="America/New_York"):
    return psycopg.connect(server.url(), autocommit=True, options=f"-c timezone={zone}")


def run_statement(connection, sql):
    result = connection.pgconn.exec_(sql.encode())
    rows = [[result.get_value(row, at) for at in range(result.nfields)] for row in range(result.ntuples)]
    told = connection.info.parameter_status("TimeZone")
    # PostgreSQL reports a POSIX zone as it was written.
    return f"{sql.strip()}: " + ("refused" if result.error_message else f"{rows} {told if '/' in told else ''}")


def run_scripts(server):
    results = {}
    for name, script in SCRIPTS.items():
        with connect(server) as connection:
            results[name] = "\n".join(run_statement(connection, sql) for sql in script.split(";"))
    return results


def select(connection, sql, *values):
    return connection.execute(sql, values or None).fetchall()


def admit(started, server, name):
    """The same server for a principal behind `POLICIES`."""
    started.apply(*(f"kind: Policy\nname: {name}\ntext: '{text}'" for name, text in POLICIES.items()))
    token = started.run("token", "bearer", name, "--role", "desk").split()[0]
    return type(server)(server.port, server.database, name, token, "desk")


def check_policies(started, server):
    reader = admit(started, server, "reader")
    for zone, day in [("UTC", "2025-04-30"), ("Pacific/Kiritimati", "2025-05-01"), ("Etc/GMT+12", "2025-04-30")]:
        with connect(reader, zone) as connection:
            assert select(connection, "SELECT id, opened::date::text FROM desk.tickets") == [(1, day)], zone
    listings = [
        "SELECT DISTINCT name FROM information_schema.foreign_key_columns WHERE source = 'desk' ORDER BY 1",
        "SELECT conname FROM pg_constraint WHERE contype = 'f' ORDER BY 1",
    ]
    with connect(reader) as restricted, connect(server) as administrator:
        for sql in listings:
            assert select(restricted, sql) == [("replies_ticket_id_fkey",), ("tickets_parent_fkey",)]
            assert {("tickets_agent_fkey",), ("tickets_region_queue_fkey",)} < set(select(administrator, sql))
        refusal = restricted.pgconn.exec_(b"SELECT set_config('greylag.agent_id', 'x', false)").error_message
        assert b"GL1005" in refusal, refusal


def check_cancelling(started, server):
    owner, stranger = admit(started, server, "owner"), admit(started, server, "stranger")
    cancel = "SELECT pg_cancel_backend(%s)"
    running = (
        "SELECT 1 FROM system.queries WHERE principal = 'owner' AND state = 'running' AND sql LIKE 'SELECT max(a%'"
    )
    for canceller in (owner, server):
        with connect(owner) as busy, connect(canceller) as allowed, connect(stranger) as refused:
            pid = busy.info.backend_pid
            assert select(busy, "SELECT pg_backend_pid()") == [(pid,)] != select(allowed, "SELECT pg_backend_pid()")
            is_running = functools.partial(select, allowed, running)
            wait_for("the end of the former statement", lambda is_running=is_running: not is_running())
            with concurrent.futures.ThreadPoolExecutor(1) as thread:
                result = thread.submit(busy.pgconn.exec_, ENDLESS.encode())
                wait_for("the statement", is_running)
                assert select(refused, cancel, pid) == select(allowed, cancel, -1) == [(False,)]
                assert not result.done()
                assert select(allowed, cancel, pid) == [(True,)]
                assert b"canceling statement" in result.result(60).error_message
            assert select(busy, "SELECT 1") == [(1,)]


def check_analyzing(server):
    with connect(server) as connection:
        rows = select(connection, "EXPLAIN (ANALYZE, FORMAT tree) SELECT id, body FROM desk.replies")
    text = "\n".join(line for (line,) in rows)
    assert re.search(
        r"^source +desk: rows=3, time=[\d.]+[µm]?s, bytes=[1-9][\d.]* B, attempts=1$", text, re.MULTILINE
    ), text


def check_levels(greylag):
    """While a node may be one that ignores the zone in a ticket, only connections can have one."""
    sql = "SELECT (timestamptz '2025-04-30 22:30Z')::date::text AS day"
    for settings, expected in [("level_max = 3", "GL4018"), ("", "2025-05-01")]:
        with node.started(greylag, settings) as started:
            headers = {"Authorization": f"Bearer {started.token}", "greylag-time-zone": "Asia/Tokyo"}
            reply = requests.post(f"http://127.0.0.1:{started.ports['http']}/v1/sql", sql, headers=headers, timeout=60)
            assert expected in reply.text, reply.text
            url = f"postgres://admin:{started.token}@127.0.0.1:{started.ports['postgres']}/greylag"
            with psycopg.connect(url, options="-c timezone=Asia/Tokyo") as connection:
                assert select(connection, sql) == [("2025-05-01",)]
