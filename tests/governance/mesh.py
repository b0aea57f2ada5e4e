"""Three nodes and a restricted edge, and a client for each gateway.

Administration goes to `a` and most statements to `b`. Only the edge opens sources. A credential is a token or key, or a
pair of a name and a password.
"""

import base64
import http.client
import json
import re
import subprocess
from contextlib import closing
from dataclasses import dataclass
from http.cookies import SimpleCookie
from pathlib import Path

import adbc_driver_flightsql.dbapi
import adbc_driver_manager
import psycopg

from launcher import TIMING, Member, find_ports, run_command, write_founding, write_joining
from processes import HOST, PATIENCE_SECONDS, wait_for

GATEWAYS = ["http", "postgres", "flight", "mcp", "console"]


class Refusal(Exception):
    """An error that the mesh has returned."""


@dataclass
class Reply:
    status: int
    headers: http.client.HTTPMessage
    text: str

    def read_json(self):
        if self.status != 200:
            raise Refusal(self.text)
        return json.loads(self.text)

    def write_cookies(self):
        """The header with which a browser would send the cookies back."""
        cookies = SimpleCookie()
        for line in self.headers.get_all("Set-Cookie"):
            assert len(line) <= 4096
            cookies.load(line)
        return {"Cookie": "; ".join(f"{name}={cookie.value}" for name, cookie in cookies.items() if cookie.value)}


class Mesh:
    def __init__(self, binary, folder, names="abc"):
        self.binary = binary
        self.folder = folder
        self.ports = {name: find_ports("flight", "http", "postgres", "mcp") for name in names}
        self.seeds = [ports["listen"] for ports in self.ports.values()]
        self.founding = write_founding(self.seeds)
        self.gateways = self.ports.get("b", self.ports["a"])
        self.nodes = {}
        self.variables = {}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for node in self.nodes.values():
            node.kill()

    def start(self, settings, timing=""):
        settings = self.founding + settings + TIMING + timing
        for name, ports in self.ports.items():
            self.nodes[name] = Member(self.binary, self.folder, name, ports, settings, self.variables)
        self.token = self.nodes["a"].wait_for_admin_token()
        self.nodes["a"].wait_for("the mesh", lambda: self.send("GET", "/health/ready").status == 200)
        self.await_rows("SELECT 1", [(1,)])
        # Commands go to this node, which may open its gateways later than the one that gets the statements.
        self.nodes["a"].wait_for_log("Flight SQL server on")

    def start_edge(self, name="edge", site="edge", more="", role="edge"):
        joining = write_joining(self.seeds, self.run("token", "create", "--role", role).split()[0])
        settings = f'{joining}outbound_only = true\nsources.allow_writes = true\nlabels.site = "{site}"\n{more}{TIMING}'
        self.nodes[name] = Member(self.binary, self.folder, name, find_ports(), settings, self.variables)
        self.await_rows(f"SELECT count(release) FROM system.nodes WHERE name = '{name}'", [(1,)])

    def run(self, *arguments, token=None, stdin=""):
        done = run_command(self.binary, self.ports["a"]["flight"], token or self.token, arguments, stdin)
        if done.returncode != 0:
            raise Refusal(done.stdout + done.stderr)
        # This call returns once the node that gets the statements has caught up.
        self.send("GET", "/v1/upgrade", credential=self.token)
        return done.stdout + done.stderr

    def apply(self, *documents, options=(), token=None):
        return self.run("apply", "-f", "-", *options, token=token, stdin="\n---\n".join(map(json.dumps, documents)))

    def issue_token(self, *arguments):
        return self.run("token", "bearer", *arguments).split()[0]

    def send(self, method, path, body=None, credential=None, headers=(), gateway="http"):
        headers = {"Content-Type": "application/json", "Accept": "application/json, text/event-stream"} | dict(headers)
        if isinstance(credential, tuple):
            headers["Authorization"] = "Basic " + base64.b64encode(":".join(credential).encode()).decode()
        elif credential:
            headers["Authorization"] = f"Bearer {credential}"
        with closing(http.client.HTTPConnection(HOST, self.gateways[gateway], timeout=PATIENCE_SECONDS)) as connection:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            return Reply(response.status, response.headers, response.read().decode())

    def connect(self, credential=None, **options):
        name, password = credential if isinstance(credential, tuple) else ("any", credential or self.token)
        address = {"host": HOST, "port": self.gateways["postgres"], "dbname": "greylag"}
        return psycopg.connect(**address, user=name, password=password, autocommit=True, **options)

    def read_arrow(self, sql, credential, headers=()):
        name, password = credential if isinstance(credential, tuple) else ("any", credential)
        options = {f"adbc.flight.sql.rpc.call_header.{header}": value for header, value in dict(headers).items()}
        options |= {"username": name, "password": password}
        url = f"grpc://{HOST}:{self.gateways['flight']}"
        with adbc_driver_flightsql.dbapi.connect(url, options, autocommit=True) as client, client.cursor() as cursor:
            cursor.execute(sql)
            return cursor.fetch_arrow_table()

    def call_tool(self, name, credential, headers=(), **arguments):
        body = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": name, "arguments": arguments}}
        result = self.send("POST", "/mcp", body, credential, headers, "mcp").read_json()["result"]
        if result.get("isError"):
            raise Refusal(result["content"][0]["text"])
        return json.loads(result["content"][0]["text"])["data"]

    def sign_in(self, credential):
        name, secret = credential if isinstance(credential, tuple) else (None, credential)
        reply = self.send("POST", "/v1/session", {"name": name, "credential": secret})
        reply.read_json()
        return reply.write_cookies()

    def read_json(self, sql, credential=None, headers=()):
        result = self.send("POST", "/v1/sql?format=json", {"sql": sql}, credential, headers).read_json()
        if "error" in result:
            raise Refusal(json.dumps(result["error"]))
        return result

    def rows(self, sql, credential=None, gateway="postgres", user=None):
        credential = credential or self.token
        headers = {} if user is None else {"greylag-user": user}
        try:
            if gateway == "postgres":
                with self.connect(credential, options="" if user is None else f"-c role={user}") as connection:
                    cursor = connection.execute(sql)
                    return cursor.fetchall() if cursor.description else []
            if gateway == "flight":
                rows = self.read_arrow(sql, credential, headers).to_pylist()
            elif gateway == "mcp":
                rows = self.call_tool("query", credential, headers, sql=sql)["rows"]
            elif gateway == "console":
                rows = self.read_json(sql, None, headers | self.sign_in(credential))["rows"]
            else:
                rows = self.read_json(sql, credential, headers)["rows"]
        except (psycopg.Error, adbc_driver_manager.Error) as error:
            raise Refusal(str(error)) from None
        return [tuple(row.values() if isinstance(row, dict) else row) for row in rows]

    def answer(self, *arguments, **options):
        """The rows of a statement, or the text of its error."""
        try:
            return self.rows(*arguments, **options)
        except Refusal as refusal:
            return str(refusal)

    def await_rows(self, sql, expected, credential=None):
        wait_for(sql, lambda: self.rows(sql, credential) == expected, tolerated=(Refusal,))

    def await_error(self, sql, expected, credential=None):
        wait_for(f"{sql}: {expected}", lambda: expected in self.answer(sql, credential))

    def list_files_with(self, text):
        """Searches the logs and data directories of all nodes."""
        found = subprocess.run(["grep", "-rlsF", "-e", text, self.folder], capture_output=True, text=True, check=False)
        return found.stdout.split()


def read_examples(page, language):
    return re.findall(rf"```{language}\n(.*?)```", (Path(__file__).parents[2] / "docs" / page).read_text(), re.DOTALL)


def source(name, connector, **options):
    options = {key: str(value) for key, value in options.items()}
    return {"kind": "Source", "name": name, "connector": connector, "labels": {"site": "edge"}, "options": options}


def policy(name, text):
    return {"kind": "Policy", "name": name, "text": text}


def permit(name, tables, principal="principal"):
    return policy(name, f'@tables("{tables}") permit ({principal}, action in Action::"read", resource);')


def filter_by_region(name, tables, principal="principal"):
    """A principal with the attribute `region` sees only the rows of that region."""
    condition = "when { principal has region && !(resource has region && resource.region == principal.region) }"
    return policy(name, f'@tables("{tables}") forbid ({principal}, action, resource is Row) {condition};')


def mask(name, resource, how="full", principal='principal in Role::"analyst"'):
    return policy(name, f'@mask("{how}") forbid ({principal}, action, resource is Column in {resource});')


def tag(name, tables, columns):
    return {"kind": "Tag", "name": name, "on": [{"tables": tables, "columns": columns}]}


def view(name, sql, **fields):
    return {"kind": "View", "name": name, "sql": sql} | fields
