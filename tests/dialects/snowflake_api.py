"""A mock of Snowflake's SQL API on loopback, after its manual: a statement runs asynchronously, and its result has a
second partition, which is compressed. It knows one result."""

import contextlib
import gzip
import http.server
import json
import threading

TOKEN = "a token"
HANDLE = "01b2c3d4-0000-1111-2222-333344445555"
TYPES = ["fixed", "fixed", "real", "text", "boolean", "date", "timestamp_ntz", "timestamp_tz", "time", "variant"]
PARTITIONS = [
    [["102", "19.990", None, None, "false", "19786", "1709164800.000000000", None, "0.000000000", None]],
    [
        [
            "101",
            "250.00",
            "0.10000000000001",
            "gift,fragile",
            "true",
            "19754",
            "1706745599.000000000",
            "1616173619.500000000 1500",
            "86399.000000000",
            '{\n  "b": 1,\n  "a": [\n    101\n  ]\n}',
        ]
    ],
]
# The statement whose rows those are.
STATEMENT = """SELECT id, amount, discount, note, amount > 100, shipped_on, ordered_at,
  IFF(id = 101, '2021-03-19 18:06:59.5 +01:00'::TIMESTAMP_TZ, NULL), ordered_at::TIME,
  IFF(id = 101, {'a': [id], 'b': 1}, NULL)
FROM orders WHERE id < 103"""


class Handler(http.server.BaseHTTPRequestHandler):
    def reply(self, status, body, is_packed=False):
        if self.headers["Authorization"] != f"Bearer {TOKEN}":
            status, body = 401, {"message": "the token is not valid"}
        data = gzip.compress(json.dumps(body).encode()) if is_packed else json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(data)))
        if is_packed:
            self.send_header("Content-Encoding", "gzip")
        self.end_headers()
        self.wfile.write(data)

    def do_POST(self):
        if self.path == f"/api/v2/statements/{HANDLE}/cancel":
            self.server.cancellations += 1
            return self.reply(200, {})
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.server.faults:
            return self.reply(self.server.faults.pop(), {})
        self.server.requests.append(request)
        if self.path == "/api/v2/statements" and request["statement"] == STATEMENT:
            self.reply(202, {"statementHandle": HANDLE, "message": "Asynchronous execution in progress."})
        else:
            self.reply(422, {"code": "001003", "message": "SQL compilation error"})

    def do_GET(self):
        if self.server.is_busy:
            return self.reply(429, {})
        if self.path == f"/api/v2/statements/{HANDLE}?partition=1":
            return self.reply(200, {"data": PARTITIONS[1]}, is_packed=True)
        metadata = {
            "numRows": 2,
            "rowType": [{"name": "C", "type": name} for name in TYPES],
            "partitionInfo": [{"rowCount": 1}, {"rowCount": 1}],
        }
        status = 200 if self.path == f"/api/v2/statements/{HANDLE}" else 404
        self.reply(status, {"statementHandle": HANDLE, "resultSetMetaData": metadata, "data": PARTITIONS[0]})

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def serve():
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.requests = []
        # The statuses with which the next statements are refused, and whether all polls are.
        server.faults = []
        server.is_busy = False
        server.cancellations = 0
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
