"""Iceberg REST catalogs as they are deployed. A server of the test's own names a table that lies in the store."""

import hashlib
import hmac
import json
import re
from urllib.parse import parse_qsl, quote, unquote

import pytest

from api import Api, Reply
from iceberg_tables import Iceberg, create_catalog
from mesh import Source
from samples import generate_sales
from store import REGION, SECRET

ODD_NAME = "a/b?c#d %41"
TOTAL = "SELECT sum(id) FROM ice.shop.t"


@pytest.fixture(scope="module")
def table(bucket):
    return Iceberg(create_catalog(bucket, "deployed"), "t").create(generate_sales(0, 6))


@pytest.fixture
def serve(table):
    """Returns the replies of a catalog in which each of `names` is the table, in each of `namespaces`."""

    def serve(request, namespaces=("shop",), names=("t",), **more):
        match [unquote(segment) for segment in request.path.split("/")[2:]]:
            case ["config"]:
                return Reply({"defaults": {}, "overrides": {}})
            case ["namespaces"]:
                return Reply({"namespaces": [] if "parent" in request.query else [[name] for name in namespaces]})
            case ["namespaces", namespace, "tables"] if namespace in namespaces:
                return Reply({"identifiers": [{"namespace": [namespace], "name": name} for name in names]})
            case ["namespaces", namespace, "tables", name] if namespace in namespaces and name in names:
                metadata = json.loads(table.metadata.model_dump_json())
                return Reply({"metadata-location": table.metadata_location, "metadata": metadata} | more)
        return Reply({}, 404)

    return serve


def declare(mesh, bucket, catalog, **options):
    return mesh.declare(bucket.source("ice", "iceberg", "deployed", catalog=catalog.endpoint, **options))


def test_names_are_escaped_and_a_denied_namespace_affects_no_other(mesh, bucket, serve):
    def answer(request):
        is_denied = "/namespaces/hr" in request.path or request.query.get("parent") == "hr"
        return Reply({}, 403) if is_denied else serve(request, ("hr", "shop", ODD_NAME), ("t", ODD_NAME))

    with Api(answer) as catalog, declare(mesh, bucket, catalog):
        assert mesh.column(TOTAL) == mesh.column(f'SELECT sum(id) FROM ice."{ODD_NAME}"."{ODD_NAME}"') == [15]
        (reason,) = mesh.column("SELECT reason FROM system.files WHERE source = 'ice' AND status = 'skipped'")
        assert "403" in reason


def test_a_list_that_never_ends_affects_no_other(mesh, bucket, serve):
    def answer(request):
        if request.path.endswith("/hr/tables"):
            return Reply({"identifiers": [], "next-page-token": "again"})
        return serve(request, ("hr", "shop"))

    with Api(answer) as catalog, declare(mesh, bucket, catalog):
        assert mesh.column(TOTAL) == [15]
        (reason,) = mesh.column("SELECT reason FROM system.files WHERE source = 'ice' AND status = 'skipped'")
        assert "an earlier page" in reason


def test_a_busy_catalog_is_asked_again(mesh, bucket, serve):
    faults = []
    with Api(lambda request: faults.pop() if faults else serve(request)) as catalog, declare(mesh, bucket, catalog):
        faults += [Reply({}, 503), Reply({}, 429, {"Retry-After": "0"})]
        assert mesh.column(TOTAL) == [15] and not faults


def test_tokens_come_from_another_server_and_are_renewed(mesh, bucket, serve, tmp_path):
    (tmp_path / "credential").write_text("edge:s&cret")
    valid = []

    def issue(_):
        valid.append(f"token-{len(issuer.requests)}")
        return Reply({"access_token": valid[-1], "token_type": "bearer", "expires_in": 3600})

    def answer(request):
        return serve(request) if request.headers["authorization"].removeprefix("Bearer ") in valid else Reply({}, 401)

    with Api(issue) as issuer, Api(answer) as catalog:
        options = {"credential": f"file:{tmp_path}/credential", "oauth2_server_uri": issuer.endpoint, "scope": "read"}
        with declare(mesh, bucket, catalog, **options):
            assert mesh.column(TOTAL) == [15]
            valid.clear()
            assert mesh.column(TOTAL) == [15]
    assert dict(parse_qsl(issuer.requests[0].body.decode())) == {
        "grant_type": "client_credentials",
        "client_id": "edge",
        "client_secret": "s&cret",
        "scope": "read",
    }


def test_vended_keys_are_used_only_on_request_and_only_at_the_declared_store(mesh, bucket, proxy, serve):
    with Api(lambda _: Reply({}, 500)) as other:
        keys = {"s3.access-key-id": "twin-1", "s3.secret-access-key": SECRET, "s3.endpoint": other.endpoint}
        vended = {"storage-credentials": [{"prefix": bucket.locate("deployed"), "config": keys}]}
        with Api(lambda request: serve(request, **vended)) as catalog:
            own = {"path": bucket.locate("deployed"), "endpoint": proxy.endpoint, "catalog": catalog.endpoint}
            for source, key_id in [
                (Source("ice", "iceberg", own | {"vended_credentials": "true"}, "cloud"), "twin-1"),
                (Source("own", "iceberg", own | bucket.source_options, "cloud"), "edge"),
            ]:
                start = len(proxy.requests)
                with mesh.declare(source):
                    assert mesh.column(f"SELECT sum(id) FROM {source.name}.shop.t") == [15]
                assert {one.key_id for one in proxy.requests[start:] if "/deployed/" in one.path} == {key_id}
    assert catalog.requests[0].headers["x-iceberg-access-delegation"] == "vended-credentials" and not other.requests


def compute_signature(request, service):
    """Follows AWS's description of SigV4, by which services other than S3 escape the path twice."""
    names = re.search("SignedHeaders=([^,]*)", request.headers["authorization"])[1]
    query = "&".join(f"{name}={quote(value, safe='')}" for name, value in sorted(request.query.items()))
    headers = "".join(f"{name}:{request.headers[name]}\n" for name in names.split(";"))
    canonical = "\n".join(["GET", quote(request.path), query, headers, names, hashlib.sha256(b"").hexdigest()])
    moment = request.headers["x-amz-date"]
    scope = [moment[:8], REGION, service, "aws4_request"]
    text = "\n".join(["AWS4-HMAC-SHA256", moment, "/".join(scope), hashlib.sha256(canonical.encode()).hexdigest()])
    key = f"AWS4{SECRET}".encode()
    for part in [*scope, text]:
        key = hmac.digest(key, part.encode(), "sha256")
    return key.hex()


def test_requests_are_signed_for_a_service_of_aws(mesh, bucket, serve):
    def answer(request):
        is_signed = request.headers["authorization"].endswith(compute_signature(request, "s3tables"))
        return serve(request, ("shop", ODD_NAME)) if is_signed else Reply({}, 403)

    warehouse = "arn:aws:s3tables:us-east-1:111122223333:bucket/sales"
    with Api(answer) as catalog:
        with declare(mesh, bucket, catalog, signing_name="s3tables", warehouse=warehouse):
            assert mesh.column(f'SELECT sum(id) FROM ice."{ODD_NAME}".t') == [15]
        with declare(mesh, bucket, catalog, signing_name="glue"):
            assert "403" in mesh.error(TOTAL)
