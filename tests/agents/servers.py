"""The servers that nodes call: a scripted model, and a collector of traces."""

import gzip
import http.server
import json
import subprocess
import sys
import threading
from dataclasses import dataclass
from pathlib import Path

import rotel
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

from processes import find_free_port


class Server(http.server.ThreadingHTTPServer):
    """Answers each `POST` with the status, headers and body that `answer` returns."""

    def __init__(self):
        owner = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                status, headers, body = owner.answer(self, self.rfile.read(int(self.headers["content-length"])))
                self.send_response(status)
                for name, value in (headers | {"content-length": len(body)}).items():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_):
                pass

        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *arguments):
        # Nodes hang up on replies that are too late or too long.
        if not isinstance(sys.exception(), ConnectionError):
            super().handle_error(*arguments)


class ScriptedModel(Server):
    """Gives the replies of its script in order, and repeats the last. One that is an event is waited for."""

    def play(self, *replies):
        self.replies, self.requests, self.headers = list(replies), [], []

    def answer(self, request, body):
        assert request.path == "/v1/chat/completions"
        self.requests.append(json.loads(body))
        self.headers.append(request.headers)
        reply = self.replies.pop(0) if len(self.replies) > 1 else self.replies[0]
        if isinstance(reply, threading.Event):
            reply.wait()
            return say("")
        return reply


def say(content, finish_reason="stop", **more):
    choice = {"message": {"role": "assistant", "content": content, **more}, "finish_reason": finish_reason}
    return 200, {"content-type": "application/json"}, json.dumps({"choices": [choice]}).encode()


def call_tool(name, **arguments):
    call = {"id": "1", "type": "function", "function": {"name": name, "arguments": json.dumps(arguments)}}
    return say(None, "tool_calls", tool_calls=[call])


@dataclass
class Span:
    node: str
    name: str
    trace: str
    id: str
    parent: str
    attributes: dict
    has_failed: bool


def read_attributes(pairs):
    return {pair.key: getattr(pair.value, pair.value.WhichOneof("value")) for pair in pairs}


class Collector(Server):
    """Rotel takes the nodes' spans, and passes them on to this server."""

    def __init__(self, log):
        super().__init__()
        self.spans, self.received = [], b""
        grpc = f"127.0.0.1:{find_free_port()}"
        http = f"127.0.0.1:{find_free_port()}"
        self.endpoint = f"http://{http}"
        command = [Path(rotel.__file__).with_name("rotel-agent"), "start", "--exporter", "otlp"]
        command += ["--otlp-grpc-endpoint", grpc, "--otlp-http-endpoint", http, "--otlp-exporter-endpoint", self.url]
        command += ["--otlp-exporter-protocol", "http", "--otlp-exporter-compression", "gzip"]
        with open(log, "w") as output:
            self.process = subprocess.Popen(command, env={}, stdout=output, stderr=output)

    def answer(self, _, body):
        body = gzip.decompress(body)
        self.received += body
        for resource in ExportTraceServiceRequest.FromString(body).resource_spans:
            node = read_attributes(resource.resource.attributes)["greylag.node.name"]
            for span in (span for scope in resource.scope_spans for span in scope.spans):
                ids = span.trace_id.hex(), span.span_id.hex(), span.parent_span_id.hex()
                has_failed = span.status.code == span.status.STATUS_CODE_ERROR
                self.spans.append(Span(node, span.name, *ids, read_attributes(span.attributes), has_failed))
        return 200, {"content-type": "application/x-protobuf"}, b""

    def find_trace(self, trace):
        return [span for span in self.spans if span.trace == trace]

    def stop(self):
        self.process.kill()
        self.process.wait()
