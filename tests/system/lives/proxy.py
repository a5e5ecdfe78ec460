"""A reverse proxy on loopback, which fails once in the way that it was told to."""

from __future__ import annotations

from collections.abc import Generator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler
from urllib.parse import urlsplit

from support.waiting import PATIENCE
from support.web_server import PAGE, run_server

_HOP_HEADERS = ("connection", "content-length", "transfer-encoding")


@dataclass(frozen=True)
class Fault:
    """Answer the next such request about a submission with the proxy's own page, or hang up if `status` is None."""

    method: str
    status: int | None
    reaches_node: bool = False


WAITING_FAULTS = tuple(Fault("GET", status) for status in (502, 504, None))
FAULTS = (
    *WAITING_FAULTS,
    *(Fault("GET", status) for status in (200, 404)),
    *(Fault("POST", status) for status in (200, 400, 403, 413, 503)),
    *(Fault("POST", status, reaches_node=True) for status in (502, 504, None)),
)


@dataclass
class Proxy:
    target: str
    url: str = ""
    fault: Fault | None = None
    failures: int = 0

    def take_fault(self, method: str, path: str) -> Fault | None:
        fault = self.fault
        if fault is None or fault.method != method or not path.startswith("/v1/submissions"):
            return None
        self.fault = None
        self.failures += 1
        return fault


@contextmanager
def run_proxy(target: str) -> Generator[Proxy]:
    proxy = Proxy(target)

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = self.rfile.read(int(self.headers.get("content-length") or 0))
            fault = proxy.take_fault(self.command, self.path)
            if fault is None:
                self.reply(*self.forward(body))
                return
            if fault.reaches_node:
                self.forward(body)
            if fault.status is not None:
                self.reply(fault.status, [("content-type", "text/html")], PAGE)

        do_POST = do_GET  # noqa: N815 - the library's name

        def forward(self, body: bytes) -> tuple[int, list[tuple[str, str]], bytes]:
            with closing(HTTPConnection(urlsplit(proxy.target).netloc, timeout=PATIENCE)) as node:
                try:
                    node.request(self.command, self.path, body or None, dict(self.headers))
                    response = node.getresponse()
                    return response.status, response.getheaders(), response.read()
                except OSError, HTTPException:
                    return 502, [("content-type", "text/html")], PAGE

        def reply(self, status: int, headers: list[tuple[str, str]], body: bytes) -> None:
            self.send_response_only(status)
            for name, value in headers:
                if name.lower() not in _HOP_HEADERS:
                    self.send_header(name, value)
            self.send_header("content-length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    with run_server(Handler) as proxy.url:
        yield proxy
