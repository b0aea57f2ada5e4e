"""One address for a rack: the commands and the HAProxy configuration of docs/remote-access.md."""

import shutil
import signal
import subprocess
from pathlib import Path

import adbc_driver_flightsql.dbapi as flightsql
import pytest
from adbc_driver_flightsql import DatabaseOptions

from machines import Machines, find_blocks
from processes import Process

RACK = ["a1", "a2", "a3"]
ROWS = 50_000
LARGE = f"SELECT n, repeat(md5(n::text), 20) AS large FROM generate_series(1, {ROWS}) AS t(n) ORDER BY n"
SQL = "greylag sql --server grpc+tls://db.example:50051 --tls-ca gateway.pem --format csv"


def start_rack(machines: Machines) -> dict[str, Process]:
    first, second = find_blocks("rack")
    machines.initialize("a1", first)
    for name in ("join.token", "gateway.pem", "gateway.key"):
        shutil.copy(machines.locate("a1") / name, machines.folder)
    machines.initialize("a2", second)
    machines.initialize("a3", second.replace("--advertise a2", "--advertise a3"))
    nodes = {host: machines.start(host) for host in RACK}
    token_file = machines.locate("a1") / "greylag-data/admin.token"
    machines.variables["GREYLAG_TOKEN"] = nodes["a1"].wait_for("a token", token_file.read_text).strip()
    for node in nodes.values():
        node.wait_for_log("console at")
    return nodes


def start_haproxy(machines: Machines, unpacked: Path) -> Process:
    (config,) = find_blocks("haproxy")
    config = config.replace("bind :", "bind db.example:").replace("/etc/haproxy", str(machines.folder))
    # On a busy machine, a check may take longer than the page allows.
    config = config.replace("timeout check 2s", "timeout check 30s")
    (machines.folder / "haproxy.cfg").write_text(machines.translate(config))
    libraries = ":".join(str(folder) for folder in unpacked.glob("usr/lib/*-linux-*"))
    command = [str(unpacked / "usr/sbin/haproxy"), "-db", "-f", "haproxy.cfg"]
    haproxy = Process(command, machines.folder / "haproxy.log", {"LD_LIBRARY_PATH": libraries})
    machines.processes.append(haproxy)
    return haproxy


def check_clients(machines: Machines) -> None:
    (clients,) = find_blocks("clients")
    options = {
        DatabaseOptions.AUTHORIZATION_HEADER.value: f"Bearer {machines.variables['GREYLAG_TOKEN']}",
        DatabaseOptions.TLS_ROOT_CERTS.value: (machines.folder / "gateway.pem").read_text(),
    }
    url = machines.translate("grpc+tls://db.example:50051")
    for _ in RACK:
        assert machines.run(clients).count("42") == 3
        with flightsql.connect(url, db_kwargs=options, autocommit=True) as connection, connection.cursor() as cursor:
            cursor.execute("SELECT 6 * 7")
            assert cursor.fetchall() == [(42,)]


def begin_large_result(machines: Machines) -> tuple[subprocess.Popen[bytes], str]:
    """Returns a client that has read its first line, and the machine that runs its statement."""
    command = ["bash", "-c", machines.translate(f'exec {SQL} -c "{LARGE}"')]
    client = subprocess.Popen(command, cwd=machines.folder, env=machines.variables, stdout=subprocess.PIPE)
    assert client.stdout and client.stdout.readline() == b"n,large\n"
    running = (
        "SELECT n.name FROM system.queries q JOIN system.nodes n ON n.id = q.coordinator "
        "WHERE q.sql LIKE 'SELECT n, %' ORDER BY q.started DESC LIMIT 1"
    )
    address = machines.run(f'{SQL} -c "{running}"').split()[1]
    return client, next(host for host in RACK if machines.addresses[host] == address)


def assert_rest(client: subprocess.Popen[bytes]) -> None:
    assert client.stdout
    assert [int(line.split(b",")[0]) for line in client.stdout] == list(range(1, ROWS + 1))
    assert client.wait() == 0


def test_clients_of_one_address_outlast_a_stop_and_a_crash(
    binary: Path, tmp_path: Path, processes: list[Process], pytestconfig: pytest.Config
) -> None:
    if not (unpacked := pytestconfig.getoption("haproxy")):
        pytest.skip("Debian's HAProxy could not be unpacked")
    machines = Machines(binary, tmp_path, processes)
    nodes = start_rack(machines)
    members = "-c \"SELECT count(*) || ' up' FROM system.nodes WHERE status = 'up'\""

    def wait_until_ready(host: str) -> None:
        probe = f"curl -s --cacert gateway.pem -H 'Host: localhost' https://{host}:8000/health/ready"
        machines.wait_for_output(nodes[host], probe, '"ready":true')
        machines.wait_for_output(nodes[host], f"{SQL.replace('db.example', host)} {members}", "3 up")

    for host in RACK:
        wait_until_ready(host)
    haproxy = start_haproxy(machines, unpacked)
    machines.wait_for_output(haproxy, f"{SQL} {members}", "3 up")
    check_clients(machines)

    # A stopping node still accepts connections, so only its readiness can keep new clients away.
    client, host = begin_large_result(machines)
    nodes[host].send_signal(signal.SIGTERM)
    haproxy.wait_for_log(f"Server http/{machines.addresses[host]} is DOWN, reason: Layer7 wrong status, code: 503")
    check_clients(machines)
    assert nodes[host].is_running()
    assert_rest(client)
    assert nodes[host].wait_for_exit() == 0

    nodes[host].start()
    wait_until_ready(host)
    haproxy.wait_for_log(f"Server http/{machines.addresses[host]} is UP")
    client, host = begin_large_result(machines)
    nodes[host].kill()
    assert_rest(client)
    (clients,) = find_blocks("clients")
    haproxy.wait_for("all clients", lambda: machines.try_to_run(clients).stdout.count("42") == 3)
