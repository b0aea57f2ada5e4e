"""Compares a node's OpenAPI document with what the node does: fixed calls get a real result of each operation, and
schemathesis generates valid and invalid requests from the document.

Usage: openapi.py PATH_TO_GREYLAG. `run.py` runs it too. The node is one of its own, and connects only to a model
of this script.
"""

import contextlib
import http.server
import json
import os
import pathlib
import re
import subprocess
import sys
import threading
import urllib.parse
from collections.abc import Callable, Iterator
from typing import Any

import jsonschema
import node
import requests

DATA = pathlib.Path(__file__).resolve().parents[2] / "config" / "clinic" / "data"
FORMATS = ["json", "ndjson", "csv", "spreadsheet", "arrow", "parquet", "frames"]
ANSWER = "SELECT 1 AS n"
# They succeed only with an issuer, or with a second node.
ONLY_REFUSED = {"beginSignIn", "finishSignIn", "drainNode", "removeNode"}
# Generated requests could declare a source at any host, take away the test's own access, or never end.
NOT_GENERATED = [
    "applyResources",
    "deleteResource",
    "drainNode",
    "removeNode",
    "revokeToken",
    "rotateCa",
    "watchStatements",
]
# All operations read these headers with the same code.
WITH_GENERATED_HEADERS = {"getSession", "runStatement"}
# A command line reads files beside the documents. A server refuses these fields.
FILE_FIELDS = {"file", "policies", "resources"}
RESOURCES = [
    {"kind": "Source", "name": "clinic", "connector": "files", "options": {"path": str(DATA)}},
    {"kind": "Governance", "utc_offset": "+02:00", "prices": {}, "budgets": [{"rows_max": 10**9}], "weights": {"a": 2}},
    {"kind": "Attribute", "name": "ward", "type": "text"},
    {"kind": "Tag", "name": "a", "on": [{"tables": "clinic.main.patients", "columns": "phone"}]},
    {"kind": "Quota", "organisation": "clinic", "agent": "scribe", "period": "day", "credits": 1.5},
    {"kind": "View", "name": "one", "description": "1", "sql": "SELECT 1 AS n", "measures": {"all": "sum(n)"}},
    {"kind": "Contract", "name": "greylag.views.one", "owner": "office", "checks": {"positive": "n > 0"}},
    {"kind": "User", "name": "ada@example.org", "id": "1001", "issuer": "https://login.example", "groups": ["staff"]},
    {"kind": "Organisation", "name": "Sales", "prefix": "sales", "paths": ["/srv/sales"], "hosts": ["db:5432"]},
    {"kind": "Pool", "name": "batch", "running_statements_max": 2, "cpu_max": "1 hour", "rules": [{"role": "etl"}]},
    {"kind": "Term", "name": "ward", "definition": "A part of the clinic.", "owner": "office"},
    {
        "kind": "Description",
        "name": "clinic.main.staff",
        "text": "Who works here.",
        "owner": "office",
        "terms": ["ward"],
    },
    {
        "kind": "Dashboard",
        "name": "one",
        "title": "One",
        "panels": [{"title": "n", "sql": "SELECT 1", "chart": "number", "width": 3}],
    },
    {
        "kind": "Policy",
        "name": "north",
        "text": '@tables("clinic.main.patients") permit (principal in Role::"doctor", action, resource) '
        'when { !(resource is Row) || (resource has ward && (resource.ward == "north" || resource.ward like "e*")) };',
    },
    {
        "kind": "Policy",
        "name": "phones",
        "text": '@mask("partial:0*2") forbid (principal, action == Action::"select", resource is Column in Tag::"a");',
    },
]
POLICY_TEST = {
    "tables": {"clinic.main.patients": {"columns": {"name": "text", "ward": "text", "phone": "text"}}},
    "settings": {},
    "principals": {"berta": {"roles": ["doctor"]}},
    "cases": [{"name": "a", "as": "berta", "tables": ["clinic.main.patients"], "claimed": {}, "expect": "deny"}],
}
# 503 and 504 are documented answers, for example to a generated time limit.
SETTINGS = """
headers = {{ Authorization = "Bearer {admin}" }}
[checks.not_a_server_error]
expected-statuses = ["2xx", "3xx", "4xx", "503", "504"]
[[operations]]
include-operation-id = ["runStatement", "submitJob"]
headers = {{ Authorization = "Bearer {guest}" }}
"""


def close_objects(value: Any) -> Any:
    """The same schemas, but refusing the fields that they do not name."""
    if isinstance(value, list):
        return [close_objects(item) for item in value]
    if not isinstance(value, dict):
        return value
    closed = {"additionalProperties": False} if "properties" in value else {}
    return closed | {key: close_objects(item) for key, item in value.items()}


class Api:
    """Calls operations by their ids, and checks requests and responses against the document."""

    def __init__(self, started: node.Node) -> None:
        self.node = started
        self.url = f"http://127.0.0.1:{started.ports['http']}"
        self.session = requests.Session()
        self.session.trust_env = False
        self.document = self.session.get(f"{self.url}/v1/openapi.json", timeout=node.PATIENCE).json()
        self.components = close_objects(self.document["components"])
        self.operations = {
            operation["operationId"]: (method, path, operation)
            for path, methods in self.document["paths"].items()
            for method, operation in methods.items()
        }
        self.succeeded: set[tuple[str, str]] = set()

    def resolve(self, value: dict[str, Any]) -> dict[str, Any]:
        if "$ref" not in value:
            return value
        section, name = value["$ref"].split("/")[2:]
        return self.components[section][name]

    def make_validator(self, schema: dict[str, Any]) -> jsonschema.Draft202012Validator:
        return jsonschema.Draft202012Validator(schema | {"components": self.components})

    def get_body_schema(self, name: str) -> dict[str, Any]:
        return self.operations[name][2]["requestBody"]["content"]["application/json"]["schema"]

    def send(self, name: str, body: Any, values: dict[str, Any]) -> requests.Response:
        method, path, operation = self.operations[name]
        places = {p["name"]: p["in"] for p in map(self.resolve, operation.get("parameters", []))}
        path = path.format(**{key: urllib.parse.quote(str(value), safe="%") for key, value in values.items()})
        query = {key: value for key, value in values.items() if places[key] == "query"}
        headers = {"Authorization": f"Bearer {self.node.token}"}
        return self.session.request(
            method, self.url + path, params=query, json=body, headers=headers, stream=True, timeout=node.PATIENCE
        )

    def call(self, operation: str, body: Any = None, status: int = 200, **values: Any) -> Any:
        """Returns the result if it is JSON, or a list of its lines."""
        if body is not None and status == 200:
            self.make_validator(self.get_body_schema(operation)).validate(body)
        with self.send(operation, body, values) as response:
            assert response.status_code == status, f"{operation}: {response.status_code} {response.text}"
            described = self.resolve(self.operations[operation][2]["responses"][str(status)])
            media_type = response.headers["content-type"]
            validator = self.make_validator(described["content"][media_type]["schema"])
            # This node corrects no statements, and all its results are complete and unmasked.
            absent = {header for header in described.get("headers", []) if header not in response.headers}
            marks = {"correction", "missing-sources", "filtered-tables", "masked-columns"}
            assert absent <= {f"greylag-{mark}" for mark in marks}, response.headers
            if status == 200:
                self.succeeded.add((operation, media_type))
            if not media_type.endswith("json"):
                assert response.content, operation
                return None
            if media_type == "application/json":
                validator.validate(response.json())
                return response.json()
            lines = [next(response.iter_lines())] if operation == "watchStatements" else response.iter_lines()
            results = [json.loads(line) for line in lines]
            assert results, operation
            for result in results:
                validator.validate(result)
            return results

    def get_example(self, name: str) -> Any:
        return self.resolve(self.get_body_schema(name))["examples"][0]


def call_statements(api: Api) -> None:
    statement = {"sql": "SELECT $1 AS n, 'a' AS t, [1.5] AS list, NULL AS nothing", "parameters": [7]}
    job = api.call("submitJob", {"sql": "SELECT name FROM system.nodes"})["job"]
    node.wait_for("the job", lambda: api.call("getJob", job=job, wait_ms=1000)["state"] == "done")
    for name in FORMATS:
        api.call("runStatement", statement if "json" in name else {"sql": "SELECT 1"}, format=name)
        api.call("getJobRows", job=job, format=name)
        api.call("getSystemTable", table="nodes", format=name)
    assert api.call("cancelJob", job=job) == {"cancelled": True}
    assert api.call("cancelQuery", query=job) == {"cancelled": False}
    empty = api.call("submitJob", {"sql": "SELECT name FROM system.nodes WHERE name = ''"})["job"]
    assert api.call("getJobRows", job=empty)["row_count"] == 0
    failing = api.call("submitJob", {"sql": "SELECT 1 / (count(*) - 1) FROM system.nodes"})["job"]
    node.wait_for("the failure", lambda: api.call("getJob", job=failing, wait_ms=1000)["error"])
    api.call("runStatement", api.get_example("runStatement"))
    for double in [0.9999999999999999, 123456789.12345679]:
        comparison = {"sql": f"SELECT 1 WHERE $1 = '{double}'::float8", "parameters": [double]}
        assert api.call("runStatement", comparison)["row_count"] == 1, double
    assert api.call("askQuestion", api.get_example("askQuestion"))["sql"] == ANSWER
    api.call("watchStatements", api.get_example("watchStatements"))
    api.call("watchStatements", {"statements": []}, status=400)
    assert api.call("getSystemTable", table="%FF", status=400)["error"]["code"] == "GL6002"


def call_graphql(api: Api) -> None:
    assert api.call("runGraphQl", api.get_example("runGraphQl"))["data"]
    assert api.call("runGraphQl", {"query": "{ nothing }"})["errors"][0]["locations"]
    assert api.call("readGraphQl", query="{ __typename }") == {"data": {"__typename": "Query"}}
    api.call("readGraphQl")
    api.call("readGraphQl", query="{ __typename }", variables="[]", status=400)


def call_memories(api: Api) -> None:
    """The trigger's condition never holds."""
    (folder := api.node.folder / "notes").mkdir()
    options = {"path": str(folder), "writable": True, "memories": True}
    api.node.apply(json.dumps({"kind": "Source", "name": "notes", "connector": "delta", "options": options}))
    api.call("storeMemory", api.get_example("storeMemory") | {"metadata": {"task": 7}})
    assert api.call("recallMemories", api.get_example("recallMemories"))["memories"]
    assert api.call("forgetMemories", api.get_example("forgetMemories")) == {"forgotten": 1}
    (secret := api.node.folder / "secret").write_text("A" * 32)
    trigger = {"kind": "Trigger", "name": "a", "similar_to": "a", "principal": {"id": "a", "roles": ["admin"]}}
    api.call("applyResources", trigger | {"url": api.url, "secret": f"file:{secret}"})


def call_resources(api: Api) -> None:
    api.node.apply(json.dumps(RESOURCES[0]))
    for resource in RESOURCES:
        api.call("applyResources", resource)
    example = api.get_example("applyResources")
    assert not api.call("applyResources", example, dry_run=True)["applied"]
    api.call("applyResources", example, dry_run="perhaps", status=400)
    api.call("getResource", kind="view", name=example["name"], status=404)
    kinds = {variant["title"] for variant in api.components["schemas"]["ResourceDocument"]["oneOf"]}
    assert {resource["kind"] for resource in api.call("listResources")} == kinds
    question = {"principal": {"id": "berta", "roles": ["doctor"]}, "sql": "SELECT * FROM clinic.main.patients"}
    [table] = api.call("explainDecision", question)["tables"]
    assert table["filter"] and table["masks"], table
    assert "Deny" in api.call("explainDecision", question | {"principal": {"id": "otto"}})["verdict"]
    api.call("explainDecision", api.get_example("explainDecision"))
    assert api.call("testPolicies", POLICY_TEST)["failed"] == 1
    assert api.call("tryPolicies", {"delete": [{"kind": "policy", "name": "north"}]})["complete"]
    quota = {"kind": "quota", "name": "clinic/scribe/day"}
    assert api.call("getResource", **quota)["credits"] == 1.5
    api.call("deleteResource", **quota)
    assert [change["resource"] is None for change in api.call("listHistory", **quota)] == [False, True]
    api.call("applyResources", {"kind": "Source", "name": "typed", "connector": "mysql", "options": {"url": "sealed"}})
    assert api.call("sealSecret", api.get_example("sealSecret"), source="typed", option="url")["changed"]
    api.call("sealSecret", api.get_example("sealSecret"), source="typed", option="token", status=400)
    api.call("deleteResource", kind="source", name="typed")


def call_credentials(api: Api) -> None:
    assert api.call("signIn", {})["principal"] == api.call("getSession")["principal"]
    api.call("signOut")
    assert api.call("listIssuers") == []
    assert api.call("listSignInMethods") == {"password": False}
    api.call("beginSignIn", to="/", status=400)
    api.call("finishSignIn", state="a", code="b", status=400)
    api.call("revokeKey", key=api.call("createKey", api.get_example("createKey"))["id"])
    before = {row["id"] for row in api.call("getSystemTable", table="tokens")["rows"]}
    api.call("createToken", api.get_example("createToken"))
    [created] = {row["id"] for row in api.call("getSystemTable", table="tokens")["rows"]} - before
    api.call("revokeToken", token=created)
    api.call("createJoinToken", api.get_example("createJoinToken"))
    [restricted] = [token for token in api.call("listJoinTokens") if token["allowed"]]
    api.call("revokeJoinToken", token=restricted["id"])


def call_nodes(api: Api) -> None:
    for name in ["checkLiveness", "getMetrics", "getOpenApi", "copyAuditLog", "getUpgrade", "finalizeUpgrade"]:
        api.call(name)
    node.wait_for("readiness", lambda: api.call("checkReadiness"))
    api.call("listNodeRoles", node="n1")
    api.call("removeNode", node="n99", status=400)
    assert "overlap_secs" in api.call("rotateCa", status=400)["error"]["message"]
    api.call("rotateCa", overlap_secs=3600)
    api.call("drainNode", node="n1", status=400)
    api.call("undrainNode", node="n1")


def check_results(api: Api) -> None:
    """Each operation has answered with each of its content types."""
    for calls in [call_statements, call_graphql, call_memories, call_resources, call_credentials, call_nodes]:
        calls(api)
    described = {
        (name, media_type)
        for name, (_, _, operation) in api.operations.items()
        if name not in ONLY_REFUSED
        for media_type in operation["responses"]["200"]["content"]
    }
    assert described == api.succeeded, described ^ api.succeeded


def list_expected(api: Api, operation: str, body: Any) -> set[str]:
    """The words that the node's parser names when it refuses an unknown one."""
    message = api.call(operation, body, status=400)["error"]["message"]
    return set(re.findall(r"\w+", message.partition("expected")[2])) - {"one", "of", "or"}


def check_documents(api: Api) -> None:
    """Other crates than the server's parse resources and test cases. Their fields are those of the schemas."""
    schemas = api.components["schemas"]
    kinds = {variant["title"]: variant for variant in schemas["ResourceDocument"]["oneOf"]}
    assert list_expected(api, "applyResources", {"kind": "?"}) == set(kinds)
    unknown = {"?": 1}
    for kind, schema in kinds.items():
        fields = list_expected(api, "applyResources", {"kind": kind} | unknown) | {"kind"}
        assert fields - FILE_FIELDS == set(schema["properties"]), (kind, fields)
    for name, body in {
        "PolicyTest": unknown,
        "TestTable": {"tables": {"a": unknown}},
        "TestPrincipal": {"principals": {"a": unknown}},
        "TestCase": {"cases": [unknown]},
        "TestAction": {"cases": [{"action": "?"}]},
        "TestVerdict": {"cases": [{"expect": "?"}]},
    }.items():
        words = list_expected(api, "testPolicies", body)
        assert words - FILE_FIELDS == set(schemas[name].get("enum") or schemas[name]["properties"]), (name, words)


def check_generated(api: Api) -> None:
    """Statements are sent without the role `admin`, so that none can declare a source."""
    document = json.loads(json.dumps(api.document))
    for methods in document["paths"].values():
        for operation in methods.values():
            if operation["operationId"] not in WITH_GENERATED_HEADERS:
                parameters = operation.get("parameters", [])
                operation["parameters"] = [p for p in parameters if api.resolve(p)["in"] != "header"]
    assert set(NOT_GENERATED) < set(api.operations)
    guest = api.call("createToken", {"principal": {"id": "guest"}, "ttl_secs": 3600})["token"]
    folder = api.node.folder
    (folder / "openapi.json").write_text(json.dumps(document))
    (folder / "schemathesis.toml").write_text(SETTINGS.format(admin=api.node.token, guest=guest))
    checks = "status_code_conformance,content_type_conformance,response_headers_conformance,response_schema_conformance"
    command = [pathlib.Path(sys.executable).with_name("schemathesis"), "run", "openapi.json", "--url", api.url]
    command += ["--checks", f"not_a_server_error,{checks}", "--phases", "examples,coverage,fuzzing", "--seed", "1"]
    command += ["--max-examples", "10", "--suppress-health-check", "all", "--request-timeout", str(node.PATIENCE)]
    command += [f"--exclude-operation-id={name}" for name in NOT_GENERATED]
    environment = os.environ | {"no_proxy": "*"}
    done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, (done.stdout + done.stderr)[-8000:]
    assert f"Tested: {len(api.operations) - len(NOT_GENERATED)}\n" in done.stdout, done.stdout
    assert any(line["record"].get("who", {}).get("principal") == "guest" for line in api.call("copyAuditLog"))
    assert "panicked" not in (folder / "node.log").read_text()


class Model(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["content-length"]))
        self.send_response(200)
        self.end_headers()
        reply = {"message": {"role": "assistant", "content": ANSWER}, "finish_reason": "stop"}
        self.wfile.write(json.dumps({"choices": [reply]}).encode())

    def log_message(self, *_: Any) -> None:
        pass


@contextlib.contextmanager
def start_api(greylag: str) -> Iterator[Api]:
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Model) as model:
        threading.Thread(target=model.serve_forever, daemon=True).start()
        settings = f'metrics = "127.0.0.1:{node.free_port()}"\n'
        settings += f'[model]\nurl = "http://127.0.0.1:{model.server_port}/v1"\nrepair = false\n'
        settings += '[sources]\nallow_writes = true\n[egress]\nallow = ["127.0.0.1"]\n'
        try:
            with node.started(greylag, settings) as started:
                yield Api(started)
        finally:
            model.shutdown()


def run_checks(greylag: str, check: Callable[[str, Callable[[], None]], None]) -> None:
    with start_api(greylag) as api:
        check("OpenAPI: the fields of resources and test cases", lambda: check_documents(api))
        check("OpenAPI: a result of each operation", lambda: check_results(api))
    with start_api(greylag) as api:
        check("OpenAPI: schemathesis", lambda: check_generated(api))


if __name__ == "__main__":
    run_checks(sys.argv[1], lambda _, test: test())
