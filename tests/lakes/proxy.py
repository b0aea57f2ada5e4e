"""An HTTP proxy between edges and the store, which records requests and can stop one half-way.

By default, it changes nothing. Writers go to the store directly, so it sees only what edges ask for.
"""

import http.client
import re
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, Self
from urllib.parse import unquote, urlsplit

from processes import HOST, PATIENCE_SECONDS

OWN_HEADERS = ("connection", "content-length", "transfer-encoding")


@dataclass(frozen=True)
class Request:
    method: str
    # `/bucket/key`. A listing has only the bucket.
    path: str
    authorization: str

    @property
    def key_id(self) -> str:
        found = re.search("Credential=([^/]*)", self.authorization)
        return found[1] if found else ""


@dataclass
class Hold:
    """Stops each GET whose path contains `part`, until `released` is set.

    Without `cut`, a request waits before the store sees it. With it, the edge gets half of the response at once, and
    loses the connection on release.
    """

    part: str
    cut: bool
    requests: list[Request] = field(default_factory=list)
    reached: threading.Event = field(default_factory=threading.Event)
    released: threading.Event = field(default_factory=threading.Event)

    def applies_to(self, request: Request) -> bool:
        return request.method == "GET" and self.part in request.path and not self.released.is_set()

    def stop(self, request: Request) -> None:
        self.requests.append(request)
        self.reached.set()
        self.released.wait()


class Proxy(ThreadingHTTPServer):
    request_queue_size = 256
    block_on_close = False

    def __init__(self, target_port: int, rewrite: Callable[[bytes], bytes] = bytes, is_anonymous: bool = False) -> None:
        """`rewrite` changes the body of each response. If it `is_anonymous`, the store gets no credentials."""
        super().__init__((HOST, 0), Forwarder)
        self.target_port, self.rewrite, self.is_anonymous = target_port, rewrite, is_anonymous
        self.endpoint = f"http://{HOST}:{self.server_port}"
        self.requests: list[Request] = []
        self.current_hold: Hold | None = None

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    @contextmanager
    def record(self, part: str) -> Iterator[list[str]]:
        """After the block, the list has the paths with `part` that were requested in it."""
        paths: list[str] = []
        start = len(self.requests)
        yield paths
        paths += [request.path for request in self.requests[start:] if part in request.path]

    @contextmanager
    def hold(self, part: str, cut: bool = False) -> Iterator[Hold]:
        hold = self.current_hold = Hold(part, cut)
        try:
            yield hold
        finally:
            hold.released.set()


class Forwarder(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Proxy

    def handle(self) -> None:
        # If the store or the edge is gone, the other one loses its connection, as without a proxy.
        with suppress(OSError, http.client.HTTPException):
            super().handle()

    def log_message(self, format: str, *args: Any) -> None:
        pass

    def forward(self) -> None:
        request = Request(self.command, unquote(urlsplit(self.path).path), self.headers.get("Authorization", ""))
        self.server.requests.append(request)
        hold = self.server.current_hold
        if hold and not hold.cut and hold.applies_to(request):
            hold.stop(request)
        content = self.send_head()
        if hold and hold.cut and hold.applies_to(request):
            self.wfile.write(content[: len(content) // 2])
            hold.stop(request)
            self.close_connection = True
        else:
            self.wfile.write(content)

    def send_head(self) -> bytes:
        """Asks the store, passes on the head of its response, and returns the body."""
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.server.is_anonymous:
            del self.headers["Authorization"], self.headers["X-Amz-Security-Token"]
        with closing(http.client.HTTPConnection(HOST, self.server.target_port, timeout=PATIENCE_SECONDS)) as store:
            store.request(self.command, self.path, body or None, dict(self.headers))
            response = store.getresponse()
            content = self.server.rewrite(response.read())
        self.send_response_only(response.status)
        for name, value in response.getheaders():
            if name.lower() not in OWN_HEADERS:
                self.send_header(name, value)
        length = response.getheader("Content-Length", "0") if self.command == "HEAD" else str(len(content))
        self.send_header("Content-Length", length)
        self.end_headers()
        return content

    do_GET = do_HEAD = do_POST = do_PUT = do_DELETE = forward
