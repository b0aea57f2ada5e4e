"""SIGTERM and SIGHUP, while clients read results that no buffer can hold."""

import json
import signal
import socket
import sqlite3
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest

from mesh import PATIENT_TIMING, Mesh
from processes import HOST, Process, wait_for

ROWS = 100_000
LARGE = f"SELECT n, repeat(md5(n::text), 10) AS filler FROM generate_series(1, {ROWS}) AS t(n) ORDER BY n"
SMALL = "SELECT n FROM shop.items LIMIT 1"
WAITING = "waiting for running statements and sub-queries"
# Longer than any test waits, so a node that stops has not just run out of time.
ENDLESS_MS = 3_600_000


def start_node(binary: Path, folder: Path, processes: list[Process], grace_ms: int = ENDLESS_MS) -> Mesh:
    timing = f"stop_grace_ms = {grace_ms}\nresult_idle_ms = {ENDLESS_MS}\nrestart_grace_ms = 0\n"
    mesh = Mesh(binary, folder, 1, PATIENT_TIMING + timing)
    processes += mesh.nodes
    return mesh


def begin_over_postgres(mesh: Mesh, sql: str) -> Iterator[tuple[object, ...]]:
    """Reads the first row, and returns the others."""
    rows = mesh.connect(mesh.nodes[0]).cursor().stream(sql.encode())
    assert next(rows)[0] == 1
    return rows


def assert_rest(rows: Iterator[tuple[object, ...]]) -> None:
    assert [row[0] for row in rows] == list(range(2, ROWS + 1))


@pytest.mark.parametrize("gateway", ["flight", "postgres", "http"])
def test_a_running_result_ends_whole_and_nothing_new_begins(
    binary: Path, tmp_path: Path, processes: list[Process], gateway: str
) -> None:
    mesh = start_node(binary, tmp_path, processes)
    (node,) = mesh.nodes
    rows: Iterator[tuple[object, ...]]
    if gateway == "postgres":
        rows = begin_over_postgres(mesh, LARGE)
    else:
        if gateway == "flight":
            target = ["--server", f"{HOST}:{node.ports['flight']}", "--token", mesh.token]
            client = subprocess.Popen([binary, "sql", *target, "--format", "csv", "-c", LARGE], stdout=subprocess.PIPE)
            assert client.stdout
            lines = iter(client.stdout)
        else:
            lines = iter(mesh.request(node, "/v1/sql?format=csv", LARGE))
        assert next(lines).startswith(b"n,")
        rows = ((int(line.split(b",")[0]),) for line in lines)
        assert next(rows) == (1,)

    node.send_signal(signal.SIGTERM)
    node.wait_for_log(WAITING)

    readiness = mesh.request(node, "/health/ready")
    assert readiness.status == 503 and "stopping" in readiness.read().decode()
    assert mesh.request(node, "/health/live").status == 200
    assert "GL5005" in mesh.run(node, "sql", "-c", "SELECT 1").stderr
    assert json.load(mesh.request(node, "/v1/sql", "SELECT 1"))["error"]["code"] == "GL5005"
    assert_rest(rows)
    assert node.wait_for_exit() == 0
    if gateway == "flight":
        assert client.wait() == 0


def test_a_statement_of_the_extended_protocol_gets_the_reply_to_its_sync(
    binary: Path, tmp_path: Path, processes: list[Process]
) -> None:
    mesh = start_node(binary, tmp_path, processes)
    (node,) = mesh.nodes
    connection = mesh.connect(node)
    wire = connection.pgconn
    wire.nonblocking = 0
    wire.enter_pipeline_mode()
    wire.send_query_params(b"SELECT 6 * 7", None)
    wire.send_flush_request()
    wire.flush()
    rows = wire.get_result()
    assert rows and rows.get_value(0, 0) == b"42" and wire.get_result() is None

    node.send_signal(signal.SIGTERM)
    node.wait_for_log(WAITING)

    wire.pipeline_sync()
    end = wire.get_result()
    assert end and end.status == psycopg.pq.ExecStatus.PIPELINE_SYNC
    assert node.wait_for_exit() == 0


def test_idle_clients_do_not_delay_a_stop(binary: Path, tmp_path: Path, processes: list[Process]) -> None:
    mesh = start_node(binary, tmp_path, processes)
    (node,) = mesh.nodes
    connection = mesh.connect(node)
    connection.execute("BEGIN")
    assert connection.execute("SELECT %s::int", [7], prepare=True).fetchall() == [(7,)]
    job = mesh.administer("job", "submit", "-c", "SELECT 7").strip()
    mesh.administer("job", "fetch", job)
    mesh.administer("job", "submit", "-c", "SELECT 8")
    watch = mesh.request(node, "/v1/watch", json.dumps({"statements": ["SELECT name FROM system.nodes"]}))
    assert watch.status == 200, watch.read()

    assert node.stop() == 0


@pytest.mark.parametrize("ending", ["a second signal", "`timing.stop_grace_ms` has passed"])
def test_a_result_that_is_not_read_ends_with_an_error(
    binary: Path, tmp_path: Path, processes: list[Process], ending: str
) -> None:
    has_second_signal = "signal" in ending
    mesh = start_node(binary, tmp_path, processes, ENDLESS_MS if has_second_signal else 200)
    (node,) = mesh.nodes
    rows = begin_over_postgres(mesh, LARGE)

    node.send_signal(signal.SIGTERM)
    if has_second_signal:
        node.wait_for_log(WAITING)
        node.send_signal(signal.SIGINT)
    wait_for(ending, lambda: ending in node.log.read_text())

    with pytest.raises(psycopg.OperationalError):
        list(rows)
    assert node.wait_for_exit() == 0


def serve_shop(mesh: Mesh, processes: list[Process], filler: str) -> Process:
    """Returns the only edge of a table whose second column has this expression."""
    with sqlite3.connect(mesh.folder / "shop.db") as database:
        database.execute("CREATE TABLE numbers (n INTEGER)")
        database.executemany("INSERT INTO numbers VALUES (?)", ((n + 1,) for n in range(ROWS)))
        database.execute(f"CREATE VIEW items AS SELECT n, CAST({filler} AS TEXT) AS filler FROM numbers")
    edge = mesh.add_edge("first", "shop")
    processes.append(edge)
    source = f"kind: Source\nname: shop\nconnector: sqlite\noptions: {{path: {mesh.folder}/shop.db}}\n"
    mesh.administer("apply", "-f", "-", stdin=source + "labels: {serves: shop}\nreplicas: 2\n")
    mesh.wait_for_value(mesh.nodes[0], SMALL, "1")
    return edge


def test_rows_that_have_left_an_edge_are_read_after_it_has_stopped(
    binary: Path, tmp_path: Path, processes: list[Process]
) -> None:
    mesh = start_node(binary, tmp_path, processes)
    # Compressed, all rows fit into the stream's window. Otherwise they fit into no buffer.
    edge = serve_shop(mesh, processes, "hex(zeroblob(1000))")
    rows = begin_over_postgres(mesh, "SELECT n, filler FROM shop.items")

    assert edge.stop() == 0

    assert_rest(rows)


def test_an_edge_finishes_its_sub_queries_and_leaves_new_ones_to_others(
    binary: Path, tmp_path: Path, processes: list[Process]
) -> None:
    mesh = start_node(binary, tmp_path, processes)
    (node,) = mesh.nodes
    first = serve_shop(mesh, processes, "hex(randomblob(1000))")
    rows = begin_over_postgres(mesh, "SELECT n, filler FROM shop.items")

    first.send_signal(signal.SIGTERM)
    first.wait_for_log(WAITING)

    # The only edge of a source goes on serving it.
    assert mesh.connect(node).execute(SMALL).fetchall() == [(1,)]
    processes.append(mesh.add_edge("second", "shop"))
    mesh.wait_for_value(node, "SELECT count(*) FROM system.roles WHERE role = 'edge/shop' AND held", "2")
    served = "SELECT count(*) > 0 FROM system.subqueries s JOIN system.nodes n ON n.id = s.edge WHERE n.name = 'second'"

    def has_second_served() -> bool:
        connection = mesh.connect(node)
        assert connection.execute(SMALL).fetchall() == [(1,)]
        return connection.execute(served.encode()).fetchall() == [(True,)]

    first.wait_for("a sub-query at the second edge", has_second_served)
    assert_rest(rows)
    assert first.wait_for_exit() == 0
    mesh.wait_for_value(node, "SELECT max(attempt) FROM system.subqueries WHERE rows > 1", "1")


def test_a_node_without_a_certificate_survives_a_hangup(binary: Path, tmp_path: Path, processes: list[Process]) -> None:
    mesh = start_node(binary, tmp_path, processes)
    (node,) = mesh.nodes

    node.send_signal(signal.SIGHUP)

    node.wait_for_log("nothing to reload")
    mesh.administer("sql", "-c", "SELECT 1")


def test_a_silent_server_does_not_hold_up_the_next(binary: Path, tmp_path: Path, processes: list[Process]) -> None:
    mesh = start_node(binary, tmp_path, processes)
    # One connection fills this queue, and the kernel then drops further requests as a lost machine would.
    with socket.create_server((HOST, 0), backlog=0) as silent, socket.create_connection(silent.getsockname()):
        # Tried one after the other, eight of them would take 40 seconds.
        servers = [f"{HOST}:{silent.getsockname()[1]}"] * 8 + [f"{HOST}:{mesh.nodes[0].ports['flight']}"]
        began = time.monotonic()
        command = [str(binary), "sql", "--server", ",".join(servers), "--token", mesh.token, "-c", "SELECT 6 * 7"]
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=35)
    print(f"eight silent servers cost {time.monotonic() - began:.1f} s")
    assert "42" in done.stdout, done.stderr
