"""A mesh without TLS on loopback, and its clients."""

import http.client
import subprocess
from pathlib import Path

import psycopg

from launcher import Member, find_ports, run_command, write_founding, write_joining
from processes import HOST, PATIENCE_SECONDS

# A busy machine must not look like a lost node.
PATIENT_TIMING = "[timing]\nidle_timeout_ms = 8000\ncall_timeout_ms = 30000\n"


class Mesh:
    """`count` voters. `settings` is the end of each node's configuration."""

    def __init__(self, binary: Path, folder: Path, count: int, settings: str) -> None:
        self.binary = binary
        self.folder = folder
        self.settings = settings
        all_ports = [find_ports("flight", "postgres", "http") for _ in range(count)]
        self.seed_ports = [ports["listen"] for ports in all_ports]
        founding = write_founding(self.seed_ports) if count > 1 else ""
        self.nodes = [
            Member(binary, folder, f"node{number}", ports, founding + settings, {})
            for number, ports in enumerate(all_ports, 1)
        ]
        self.token = self.nodes[0].wait_for_admin_token()
        for node in self.nodes:
            self.wait_for_value(node, "SELECT count(*) FROM system.nodes WHERE status = 'up'", str(count))

    def add_edge(self, name: str, source: str) -> Member:
        """Starts a restricted edge with the label `serves`."""
        token = self.administer("token", "create", "--role", f"edge:{source}").strip()
        joining = write_joining(self.seed_ports, token)
        ports = find_ports()
        # Rows of a node with a host name are compressed, as between machines.
        advertising = f'advertise = "localhost:{ports["listen"]}"\n'
        settings = f'{joining}{advertising}labels.serves = "{source}"\n{self.settings}'
        return Member(self.binary, self.folder, name, ports, settings, {})

    def run(self, node: Member, *arguments: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        return run_command(self.binary, node.ports["flight"], self.token, arguments, stdin)

    def administer(self, *arguments: str, stdin: str = "") -> str:
        """Runs a command at the first node, and returns its output."""
        done = self.run(self.nodes[0], *arguments, stdin=stdin)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def wait_for_value(self, node: Member, sql: str, value: str) -> None:
        def has_value() -> bool:
            return self.run(node, "sql", "--format", "csv", "-c", sql).stdout.splitlines()[1:] == [value]

        node.wait_for(f"{sql}: {value}", has_value)

    def connect(self, node: Member, token: str = "", user: str = "admin") -> psycopg.Connection[tuple[object, ...]]:
        port = node.ports["postgres"]
        password = token or self.token
        return psycopg.connect(host=HOST, port=port, dbname="greylag", user=user, password=password, autocommit=True)

    def request(self, node: Member, path: str, body: str | None = None) -> http.client.HTTPResponse:
        connection = http.client.HTTPConnection(HOST, node.ports["http"], timeout=PATIENCE_SECONDS)
        headers = {"Authorization": f"Bearer {self.token}"}
        connection.request("GET" if body is None else "POST", path, body, headers)
        return connection.getresponse()
