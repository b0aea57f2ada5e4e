"""The ways out of an edge: its list of addresses, its proxy, and the identities of pods and tasks.

Each edge here has all variables of its identities, and they name servers of the test. Names in `.invalid` exist only
for the proxy.
"""

import socket
import threading
from contextlib import suppress
from socketserver import StreamRequestHandler, ThreadingTCPServer
from urllib.parse import parse_qsl, urlsplit

import pyarrow.flight
import pytest

from api import Api, Reply
from cases import SALES
from mesh import Source
from processes import HOST
from proxy import Proxy
from store import OPEN_BUCKET
from writers import to_csv

EDGE = "outbound_only = true\nsources.allow_http = true\nsources.allow_instance_credentials = true\n"
LATER = "2999-01-01T00:00:00Z"
ASSUMED_ROLE = f"""<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>
<AccessKeyId>key-of-pod</AccessKeyId><SecretAccessKey>secret</SecretAccessKey><SessionToken>session</SessionToken>
<Expiration>{LATER}</Expiration></Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>"""
ISSUED = {
    "/sts": ASSUMED_ROLE.encode(),
    "/task": {"AccessKeyId": "key-of-task", "SecretAccessKey": "secret", "Token": "session", "Expiration": LATER},
    "/tenant/oauth2/v2.0/token": {"access_token": "token-of-pod", "expires_in": 3600},
}
TABLES = f"s3://{OPEN_BUCKET}/egress"


class Relay(StreamRequestHandler):
    """A forward proxy that leads each name of its server's `ports` to that port of this machine."""

    rbufsize = 0

    def handle(self):
        line = self.rfile.readline()
        method, target, _ = line.decode().split()
        name = urlsplit(f"//{target}" if method == "CONNECT" else target).hostname
        with suppress(OSError), socket.create_connection((HOST, self.server.ports[name])) as far:
            if method == "CONNECT":
                while self.rfile.readline().strip():
                    pass
                self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            else:
                far.sendall(line)
            threading.Thread(target=self.copy, args=(self.connection, far), daemon=True).start()
            self.copy(far, self.connection)

    @staticmethod
    def copy(source, target):
        with suppress(OSError):
            while content := source.recv(65536):
                target.sendall(content)
            target.shutdown(socket.SHUT_WR)


@pytest.fixture(scope="module")
def relay():
    with ThreadingTCPServer((HOST, 0), Relay) as relay:
        relay.ports, relay.daemon_threads, relay.block_on_close = {}, True, False
        threading.Thread(target=relay.serve_forever, args=[0.02], daemon=True).start()
        yield relay
        relay.shutdown()


@pytest.fixture(scope="module")
def issuer(mesh, store, relay, tmp_path_factory):
    """The server of all identities. The edges `pod` and `task` run while it does."""
    with store.files.open_output_stream(f"{OPEN_BUCKET}/egress/t.csv") as stream:
        stream.write(to_csv(SALES))
    proof = tmp_path_factory.mktemp("identity") / "proof"
    proof.write_text("proof")
    with Api(lambda request: Reply(ISSUED[request.path])) as issuer:
        pod = {
            "AWS_WEB_IDENTITY_TOKEN_FILE": str(proof),
            "AWS_ROLE_ARN": "arn:aws:iam::111122223333:role/edge",
            "AWS_ENDPOINT_URL_STS": f"{issuer.endpoint}/sts",
            "AZURE_FEDERATED_TOKEN_FILE": str(proof),
            "AZURE_CLIENT_ID": "client",
            "AZURE_TENANT_ID": "tenant",
            "AZURE_AUTHORITY_HOST": issuer.endpoint,
        }
        task = {
            "AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{issuer.endpoint}/task",
            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": str(proof),
        }
        confined = 'egress.allow = ["store.invalid", "api.invalid", "flight.invalid"]\n'
        confined += f'egress.proxy = "http://{HOST}:{relay.server_address[1]}"\n'
        mesh.start_edges("pod", "pod", settings=EDGE, variables=pod)
        mesh.start_edges("task", "task", settings=EDGE + confined, variables=task)
        yield issuer
        for name in ("pod", "task"):
            mesh.nodes.pop(name).kill()
            mesh.run("node", "remove", name)


def find_request(issuer, path):
    return next(request for request in issuer.requests if request.path == path)


def test_a_pod_has_its_web_identity(mesh, store, issuer):
    with Proxy(store.port, is_anonymous=True) as own:
        options = {"path": TABLES, "endpoint": own.endpoint, "credentials": "instance"}
        with mesh.declare(Source("out", "files", options, "pod")):
            assert mesh.column("SELECT sum(amount) FROM out.t") == [100]
    assert {request.key_id for request in own.requests} == {"key-of-pod"}
    assert find_request(issuer, "/sts").query["WebIdentityToken"] == "proof"


def test_a_pod_has_its_workload_identity(mesh, issuer):
    with Api(lambda _: Reply(b"<EnumerationResults><Blobs></Blobs></EnumerationResults>")) as azure:
        options = {"path": "az://container", "account": "a", "endpoint": azure.endpoint, "credentials": "instance"}
        with mesh.declare(Source("out", "files", options, "pod")):
            assert mesh.column("SELECT error FROM system.sources WHERE name = 'out'") == [None]
            assert {request.headers["authorization"] for request in azure.requests} == {"Bearer token-of-pod"}
    form = dict(parse_qsl(find_request(issuer, "/tenant/oauth2/v2.0/token").body.decode()))
    assert (form["client_id"], form["client_assertion"]) == ("client", "proof")


def test_a_task_reaches_its_store_through_the_proxy_and_its_keys_directly(mesh, store, relay, issuer):
    with Proxy(store.port, is_anonymous=True) as own:
        relay.ports["store.invalid"] = own.server_port
        options = {"path": TABLES, "endpoint": "http://store.invalid", "credentials": "instance"}
        with mesh.declare(Source("out", "files", options, "task")):
            assert mesh.column("SELECT sum(amount) FROM out.t") == [100]
    assert {request.key_id for request in own.requests} == {"key-of-task"}
    assert find_request(issuer, "/task").headers["authorization"] == "proof"


class ClosedServer(pyarrow.flight.FlightServerBase):
    def get_flight_info(self, context, descriptor):
        raise pyarrow.flight.FlightUnauthorizedError("closed for the holidays")


def test_apis_and_flight_servers_are_reached_through_the_proxy(mesh, relay, issuer):
    with Api(lambda _: Reply([{"n": 1}])) as api, ClosedServer(f"grpc://{HOST}:0") as server:
        relay.ports |= {"api.invalid": api.server_port, "flight.invalid": server.port}
        far = Source("far", "flight_sql", {"endpoint": "grpc://flight.invalid:50051"}, "task")
        with mesh.declare(api.source({"endpoint": "http://api.invalid"}, "task"), far):
            assert mesh.column("SELECT n FROM api.items") == [1]
            assert "closed for the holidays" in mesh.error("SELECT * FROM far.t")


def test_no_client_calls_an_address_that_is_not_listed(mesh, issuer):
    with Api(lambda _: Reply({}, 500)) as other:
        sources = [
            Source("a", "files", {"path": TABLES, "endpoint": other.endpoint}, "task"),
            Source("b", "iceberg", {"path": "/tables", "catalog": other.endpoint}, "task"),
            Source("c", "flight_sql", {"endpoint": other.endpoint.replace("http", "grpc")}, "task"),
        ]
        with mesh.declare(*sources):
            errors = mesh.column("SELECT error FROM system.sources WHERE name IN ('a', 'b', 'c')")
    assert ["`egress.allow`" in error for error in errors] == [True] * 3 and not other.requests
