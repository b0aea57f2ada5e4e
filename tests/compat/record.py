#!/usr/bin/env python3
"""Records a fixture with the binary of a commit: record.py BINARY COMMIT.

Writes fixtures/COMMIT.tar.xz, which README.md describes. Uses ports 13401 to 13425 on loopback.
"""

import json
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

HERE = Path(__file__).resolve().parent
VOTERS = ["a", "b", "c"]
NODES = [*VOTERS, "edge", "single"]
MESH_PORT, FLIGHT_PORT = 13401, 13421
DAY_SECS = 86_400
WAIT_SECS_MAX = 120
# Raft takes its first snapshot after this many entries.
SNAPSHOT_ENTRIES = 1024
ANALYST = "user:ada --role analyst --org clinic --attr ward=north"
ROWS = "SELECT id, name, ward FROM {}.main.people ORDER BY id"
ENDLESS = "SELECT sum(value % 7) FROM range(1000000000000)"
# Statements whose rows must be the same in every later release.
STATE = [
    "SELECT name, kind, version, replicas, options, labels FROM system.sources ORDER BY name",
    "SELECT id, version, changed_by, text FROM system.policies ORDER BY id",
    "SELECT id, principal, roles, scopes, revoked IS NULL AS valid FROM system.keys ORDER BY id",
    "SELECT organisation, agent, period, limit_microcredits FROM system.quotas WHERE limit_microcredits > 0 ORDER BY 3",
]
# What a node has leased when it is killed counts as spent.
USED = "SELECT settled_microcredits + leased_microcredits FROM system.quotas WHERE period = 'month'"
NOTICE = (
    "All keys, certificates and tokens here were made for this test fixture. They are public and protect nothing.\n"
)


def wait_for(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + WAIT_SECS_MAX
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"timed out waiting for {what}")
        time.sleep(0.2)


def find_address(node: str, base: int = MESH_PORT) -> str:
    return f"127.0.0.1:{base + NODES.index(node)}"


class Recorder:
    """Runs the nodes and commands of one binary in the current directory."""

    def __init__(self, binary: Path) -> None:
        self.binary = str(binary)
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.server = "a"
        # Only c2e87b9 has neither views nor the section [gateway].
        self.first_release = b"view" not in subprocess.check_output([self.binary, "drop", "--help"])

    def build_command(self, words: str, *more: str) -> list[str]:
        server = [
            "--server",
            find_address(self.server, FLIGHT_PORT),
            "--tls-ca",
            "tls/ca.pem",
            "--data-dir",
            self.server,
        ]
        return [self.binary, *words.split(), *more, *server]

    def try_command(self, words: str, *more: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(self.build_command(words, *more), capture_output=True, text=True, check=False)

    def run_command(self, words: str, *more: str) -> str:
        done = self.try_command(words, *more)
        if done.returncode:
            sys.exit(f"greylag {words}: {done.stdout}{done.stderr}")
        return done.stdout.strip()

    def expect_refusal(self, words: str, *more: str) -> None:
        if self.try_command(words, *more).returncode != 1:
            sys.exit(f"greylag {words}: was not refused")

    def run_query(self, sql: str, *more: str) -> str:
        return self.run_command("sql --format csv -c", sql, *more)

    def wait_for_query(self, sql: str) -> None:
        wait_for(sql, lambda: len(self.try_command("sql --format csv -c", sql).stdout.splitlines()) > 1)

    def write_config(self, node: str) -> None:
        lines = [f'name = "{node}"', 'mesh = "throw-away"', f'data_dir = "{node}"', f'listen = "{find_address(node)}"']
        if node not in ("a", "single"):
            lines += [f'seeds = ["{find_address("a")}"]', f'join_token = "file:{node}.token"']
        section, flight = "door" if self.first_release else "gateway", find_address(node, FLIGHT_PORT)
        if node == "edge":
            lines += ["outbound_only = true"]
        else:
            if self.first_release:
                lines += [f'flight = "{flight}"', "[door]", f'advertise = "{flight}"']
            else:
                lines += ["[flight]", f'listen = "{flight}"', f'advertise = "{flight}"', "[gateway]"]
            lines += ['certificate = "tls/server.pem"', 'key = "tls/throw-away.key"', 'client_ca = "tls/ca.pem"']
            lines += ["require_client_certificate = false"]
        lines += ["[labels]", f'site = "{"remote" if node == "edge" else "centre"}"']
        lines += ["[limits]", f"{section}_connections_max = 1000"]
        lines += ["[audit]", 'mode = "strict"', "heads_ms = 500", "file_bytes_max = 65536"]
        Path(f"{node}.toml").write_text("\n".join(lines) + "\n")

    def start_node(self, node: str, *more: str) -> None:
        self.write_config(node)
        with open(f"{node}.log", "ab") as log:
            command = [self.binary, "node", "--config", f"{node}.toml", *more]
            self.processes[node] = subprocess.Popen(command, stdout=log, stderr=log)
        self.wait_for_query(f"SELECT 1 FROM system.nodes WHERE name = '{node}'")

    def restart_node(self, node: str, *more: str) -> None:
        self.processes[node].terminate()
        self.processes[node].wait()
        self.start_node(node, *more)

    def kill_all(self) -> None:
        for process in self.processes.values():
            process.kill()
        while self.processes:
            self.processes.popitem()[1].wait()

    def declare_resources(self) -> None:
        self.run_command("apply -f resources.yaml")
        self.wait_for_query(ROWS.format("clinic"))
        self.run_command("apply -f policies.cedar")
        if not self.first_release:
            self.run_command("apply -f views.yaml")

    def create_credentials(self) -> dict[str, str]:
        return {
            "key": self.run_command(f"key create {ANALYST} --scope query --scope describe"),
            "revoked_key": self.run_command(f"key create {ANALYST} --scope query"),
            "admin_key": self.run_command(
                "key create user:root --role admin --scope query --scope describe --scope manage"
            ),
            "bearer": self.run_command(f"token bearer {ANALYST} --ttl {365 * DAY_SECS}"),
            "join_token": self.run_command(f"token create --ttl {30 * DAY_SECS}"),
        }

    def make_changes(self, revoked_key: str) -> None:
        """Makes changes that are refused or taken back, so a wrong replay of the log shows."""
        self.run_command("apply -f deleted.yaml")
        for resource in ["policy deleted", "tag deleted", "attribute deleted", "source deleted", "quota deleted/hour"]:
            self.run_command(f"drop {resource}")
        self.expect_refusal("drop policy deleted")
        self.expect_refusal("drop source deleted")
        self.run_command("key revoke", revoked_key.replace("_", ".").split(".")[1])
        for change in ["set colour grey", "set deleted 1", "remove deleted", "add counter 7"]:
            self.run_command(f"register {change}")
        self.expect_refusal("register cas colour blue --value-is red")
        self.expect_refusal("register add colour 1")

    def send_request_id(self, token: str) -> None:
        """Makes an audited call with a header that the command line cannot send: a Flight action, in gRPC's framing."""
        kind, call = b"greylag.admin", b'{"RevokeKey":{"id":"none"}}'
        action = bytes([0x0A, len(kind), *kind, 0x12, len(call), *call])
        command = ["curl", "-sS", "--noproxy", "*", "--http2", "--cacert", "tls/ca.pem", "--data-binary", "@-"]
        for header in ["content-type: application/grpc", f"authorization: Bearer {token}", "greylag-request-id: r-1"]:
            command += ["-H", header]
        command += [f"https://{find_address(self.server, FLIGHT_PORT)}/arrow.flight.protocol.FlightService/DoAction"]
        subprocess.run(command, input=len(action).to_bytes(5, "big") + action, stdout=subprocess.DEVNULL, check=True)

    def record_answers(self, credentials: dict[str, str], backup: str) -> dict[str, object]:
        key = ["--token", credentials["key"]]
        self.expect_refusal("sql -c", "SELECT ssn FROM clinic.main.people", *key)
        self.expect_refusal("drop policy no-ssn", *key)
        self.send_request_id(credentials["admin_key"])
        answers: dict[str, object] = {
            **credentials,
            "rows": self.run_query(ROWS.format("clinic"), *key),
            # Empty for a single node, and for 3b136f7, whose restricted edges refuse all queries.
            "remote_rows": self.try_command("sql --format csv -c", ROWS.format("remote"), *key).stdout.strip(),
            "state": {sql: self.run_query(sql) for sql in STATE},
            "registers": {name: self.run_command("register get", name) for name in ["colour", "counter"]},
        }
        answers["quota_used"] = self.run_query(USED).splitlines()[1]
        self.run_command("snapshot save", backup)
        return answers

    def kill_during_statement(self) -> None:
        command = self.build_command("sql -c", ENDLESS)
        self.processes["client"] = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.wait_for_query("SELECT 1 FROM system.queries WHERE state = 'running' AND sql LIKE 'SELECT sum%'")
        self.kill_all()

    def retire_audit_files(self) -> None:
        retention = ["--set", "audit.keep_bytes_max=131072"]
        explain = [self.binary, "node", "--config", "a.toml", "--explain", *retention]
        known = subprocess.run(explain, capture_output=True, check=False)
        # c2e87b9 and 3b136f7 refuse this key, so they never wrote a `retired` record.
        if known.returncode == 0:
            self.restart_node("a", *retention)
            wait_for("a retired audit file", lambda: not Path("a/audit", f"audit-{1:020}.ndjson").exists())

    def record_single(self) -> dict[str, object]:
        self.server = "single"
        self.start_node("single")
        self.declare_resources()
        self.restart_node("single")
        self.wait_for_query(ROWS.format("clinic"))
        credentials = self.create_credentials()
        self.make_changes(credentials["revoked_key"])
        answers = self.record_answers(credentials, "single.backup")
        self.kill_during_statement()
        return answers

    def record_mesh(self) -> dict[str, object]:
        self.server = "a"
        self.start_node("a")
        for node, roles in [("b", ""), ("c", ""), ("edge", "--role edge:remote")]:
            Path(f"{node}.token").write_text(self.run_command(f"token create {roles}"))
            self.start_node(node)
        self.wait_for_query("SELECT 1 FROM system.nodes WHERE voter HAVING count(*) = 3")
        self.declare_resources()
        self.run_command("apply -f remote.yaml")
        credentials = self.create_credentials()
        print(f"writing {SNAPSHOT_ENTRIES} log entries", file=sys.stderr)
        for _ in range(SNAPSHOT_ENTRIES):
            self.run_command("register add counter 1")
        self.retire_audit_files()
        self.make_changes(credentials["revoked_key"])
        answers = self.record_answers(credentials, "mesh.backup")
        self.kill_during_statement()
        return answers


def create_certificates() -> None:
    Path("tls").mkdir()
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 36500"
    for arguments in [
        "-subj /CN=throw-away-ca -keyout throw-away-ca.key -out ca.pem",
        "-subj /CN=throw-away -keyout throw-away.key -out server.pem -CA ca.pem -CAkey throw-away-ca.key "
        + "-addext subjectAltName=IP:127.0.0.1,DNS:localhost -addext basicConstraints=CA:FALSE",
    ]:
        subprocess.run(f"{request} {arguments}".split(), cwd="tls", check=True, capture_output=True)


def clear_owner(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    entry.uid = entry.gid = entry.mtime = 0
    entry.uname = entry.gname = ""
    return entry


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    recorder, fixture = Recorder(Path(sys.argv[1]).resolve()), HERE / "fixtures" / f"{sys.argv[2]}.tar.xz"
    if fixture.exists():
        sys.exit(f"{fixture} exists already; a fixture is recorded once")
    work = tempfile.mkdtemp(prefix="greylag-fixture.")
    print(f"recording in {work}, where the logs stay after a failure", file=sys.stderr)
    shutil.copytree(HERE / "input", work, dirs_exist_ok=True)
    os.chdir(work)
    if recorder.first_release:
        Path("views.yaml").unlink()
    create_certificates()
    try:
        answers = {"single": recorder.record_single(), "mesh": recorder.record_mesh(), "unix_secs": int(time.time())}
    finally:
        recorder.kill_all()
    Path("answers.json").write_text(json.dumps(answers, indent=2) + "\n")
    Path("THROW-AWAY-KEYS.txt").write_text(NOTICE)
    with tarfile.open(fixture, "w:xz", preset=9) as archive:
        for path in sorted(Path().iterdir()):
            if path.suffix != ".log":
                archive.add(path, filter=clear_owner)
    shutil.rmtree(work)
    print(f"{fixture}: {fixture.stat().st_size} bytes")


if __name__ == "__main__":
    main()
