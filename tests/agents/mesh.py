"""A private mesh of real processes on loopback: three nodes with gateways, and restricted edges."""

import json
import time
from pathlib import Path

import httpx2
import jwt
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

import processes
from launcher import Member, find_ports, run_command, write_founding, write_joining

ROOT = Path(__file__).resolve().parents[2]
PATIENCE = 120
ISSUER = "https://issuer.test"
# A busy machine must not look like a lost node, nor like a client that does not authenticate.
TIMING = """heartbeat_ms = 500
election_ms_min = 3000
election_ms_max = 5000
keep_alive_ms = 1000
idle_timeout_ms = 8000
call_timeout_ms = 30000
authentication_ms = 300000
"""
GATEWAYS = ("flight", "postgres", "http", "mcp", "metrics")


def wait_for(what, condition):
    tolerated = (OSError, httpx2.TransportError, AssertionError)
    return processes.wait_for(what, condition, PATIENCE, tolerated, poll_seconds=0.1)


class Node(Member):
    def __init__(self, mesh, name, ports, settings):
        self.mesh = mesh
        settings += f"\n[timing]\n{mesh.timing}{mesh.shared}"
        super().__init__(mesh.binary, mesh.folder, name, ports, settings, {"SECRET": "sesame"})

    def make_url(self, gateway, path=""):
        return f"http://127.0.0.1:{self.ports[gateway]}{path}"

    def post(self, path, body, token=None, **headers):
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        headers["authorization"] = f"Bearer {token or self.mesh.token}"
        return self.mesh.http.post(self.make_url("http", path), json=body, headers=headers)

    def select(self, sql, token=None, **headers):
        reply = self.post("/v1/sql", {"sql": sql}, token, **headers)
        assert reply.status_code == 200, reply.text
        return reply.json()["rows"]

    def refuse(self, sql, token=None, **headers):
        """The error of a statement that must fail."""
        reply = self.post("/v1/sql", {"sql": sql}, token, **headers)
        assert reply.status_code != 200, reply.text
        return reply.json()["error"]

    def run(self, *words, token=None, text=""):
        done = run_command(self.mesh.binary, self.ports["flight"], token or self.mesh.token, words, text, seconds=900)
        assert done.returncode == 0, done.stderr
        return done


class Mesh:
    """`shared` is in the configuration of every node, and each of `racks` in that of one node with gateways."""

    def __init__(self, binary, folder, shared, racks, timing=TIMING):
        self.binary, self.folder, self.shared = binary, folder, shared
        self.timing = timing
        self.http = httpx2.Client(timeout=600, trust_env=False)
        self.issuer_key = Ed25519PrivateKey.generate()
        key = jwt.algorithms.OKPAlgorithm.to_jwk(self.issuer_key.public_key(), as_dict=True) | {"kid": "1"}
        (folder / "keys.json").write_text(json.dumps({"keys": [key]}))
        issuer = (
            f'issuer = "{ISSUER}"\naudience = ["greylag"]\nalgorithms = ["EdDSA"]\njwks = "file://{folder}/keys.json"'
        )
        ports = [find_ports(*GATEWAYS) for _ in racks]
        self.seed_ports = [own["listen"] for own in ports]
        forming = write_founding(self.seed_ports)
        rest = f'[labels]\nsite = "rack"\n[[identity.issuers]]\n{issuer}\n'
        self.racks = [Node(self, f"rack-{n + 1}", ports[n], forming + own + rest) for n, own in enumerate(racks)]
        self.edges = []

    def wait_until_formed(self):
        self.token = self.racks[0].wait_for_admin_token()
        self.wait_until_well()

    def add_edge(self, site):
        token = self.racks[0].run("token", "create", "--role", "edge").stdout.split()[0]
        settings = write_joining(self.seed_ports, token) + f'outbound_only = true\n[labels]\nsite = "{site}"\n'
        self.edges.append(Node(self, f"edge-{len(self.edges) + 1}", find_ports(), settings))

    def wait_until_well(self):
        sql = """SELECT
            (SELECT count(*) FROM system.nodes WHERE status = 'up' AND health NOT IN ('unreachable', 'one-way')) AS up,
            (SELECT count(*) FROM system.sources WHERE status <> 'ready') AS ailing"""
        well = [{"up": len(self.racks) + len(self.edges), "ailing": 0}]
        for node in self.racks:
            wait_for(f"a healthy mesh at {node.name}", lambda node=node: node.select(sql) == well)

    def apply(self, *documents):
        file = self.folder / "documents.yaml"
        file.write_text("\n---\n".join(each if isinstance(each, str) else json.dumps(each) for each in documents))
        self.racks[0].run("apply", "-f", str(file))
        # A call of an administrator first applies all that is committed.
        for node in self.racks[1:]:
            node.run("export")

    def sign(self, subject, **claims):
        """A token of the issuer that all nodes trust."""
        claims |= {"iss": ISSUER, "aud": "greylag", "sub": subject, "exp": int(time.time()) + 7200}
        return jwt.encode(claims, self.issuer_key, "EdDSA", {"kid": "1"})

    def stop(self):
        for node in self.racks + self.edges:
            node.kill()
