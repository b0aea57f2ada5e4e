"""REST and Flight SQL sources over TLS: only a server with a trusted certificate is asked anything."""

import ssl
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address

import pyarrow.flight
import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from api import Api, Reply
from mesh import Source
from processes import HOST


@pytest.fixture
def identity(tmp_path):
    """The files of a self-signed certificate and of its key."""
    key, name = ec.generate_private_key(ec.SECP256R1()), x509.Name.from_rfc4514_string("CN=source")
    now, day = datetime.now(UTC), timedelta(days=1)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, now - day, now + day)
    builder = builder.add_extension(x509.SubjectAlternativeName([x509.IPAddress(ip_address(HOST))]), critical=False)
    (tmp_path / "certificate").write_bytes(builder.sign(key, SHA256()).public_bytes(Encoding.PEM))
    (tmp_path / "key").write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    return tmp_path / "certificate", tmp_path / "key"


def test_an_api(mesh, identity):
    api, context = Api(lambda _: Reply([{"n": 1}])), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*identity)
    api.socket, api.endpoint = context.wrap_socket(api.socket, server_side=True), api.endpoint.replace("http", "https")
    with api:
        with mesh.declare(api.source({})):
            assert "certificate" in mesh.error("SELECT n FROM api.items") and not api.requests
        with mesh.declare(api.source({"tls_ca": str(identity[0])})):
            assert mesh.column("SELECT n FROM api.items") == [1]


class ClosedServer(pyarrow.flight.FlightServerBase):
    def get_flight_info(self, context, descriptor):
        raise pyarrow.flight.FlightUnauthorizedError("closed for the holidays")


def test_a_flight_server(mesh, identity):
    pair = tuple(file.read_bytes() for file in identity)
    with ClosedServer(f"grpc+tls://{HOST}:0", tls_certificates=[pair]) as server:
        endpoint = {"endpoint": f"grpc+tls://{HOST}:{server.port}"}
        for options, words in [({}, "certificate"), ({"tls_ca": str(identity[0])}, "closed for the holidays")]:
            with mesh.declare(Source("far", "flight_sql", endpoint | options, "cloud")):
                assert words in mesh.error("SELECT * FROM far.t")
