"""An HTTP API whose replies a test writes, and which records its requests."""

import json
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, Self
from urllib.parse import parse_qsl, urlsplit

from mesh import Source
from processes import HOST


@dataclass(frozen=True)
class Request:
    path: str
    query: dict[str, str]
    headers: dict[str, str]
    at: float
    body: bytes


@dataclass(frozen=True)
class Reply:
    """A body other than bytes is sent as JSON."""

    body: Any
    status: int = 200
    headers: dict[str, str] = field(default_factory=dict)


class Api(ThreadingHTTPServer):
    def __init__(self, answer: Callable[[Request], Reply]) -> None:
        super().__init__((HOST, 0), Handler)
        self.answer, self.endpoint = answer, f"http://{HOST}:{self.server_port}"
        self.requests: list[Request] = []

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def source(self, options: dict[str, str], site: str = "cloud") -> Source:
        """The source `api`, with the table `items`."""
        return Source("api", "rest", {"endpoint": f"{self.endpoint}/v1", "items.path": "items"} | options, site)


class Handler(BaseHTTPRequestHandler):
    server: Api

    def do_GET(self) -> None:
        url, headers = urlsplit(self.path), {name.lower(): value for name, value in self.headers.items()}
        content = self.rfile.read(int(headers.get("content-length", 0)))
        request = Request(url.path, dict(parse_qsl(url.query)), headers, time.monotonic(), content)
        self.server.requests.append(request)
        reply = self.server.answer(request)
        body = reply.body if isinstance(reply.body, bytes) else json.dumps(reply.body).encode()
        with suppress(ConnectionError):
            self.send_response(reply.status)
            for name, value in ({"Content-Length": str(len(body))} | reply.headers).items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)

    def do_POST(self) -> None:
        self.do_GET()

    def log_message(self, format: str, *args: Any) -> None:
        pass
