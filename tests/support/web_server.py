"""Loopback web servers for tests: with scripted replies, with a folder's files, or with any handler."""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable, Generator, Mapping
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from http.server import BaseHTTPRequestHandler, SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from ssl import SSLContext, SSLError
from typing import Any

PAGE = b"<!doctype html><title>Sign in to continue</title><p>Your institute asks who you are."


@dataclass(frozen=True)
class Reply:
    """An answer. ``sent`` is how many bytes of the body go out before the connection ends; None: all."""

    status: int = 200
    body: bytes = b""
    headers: Mapping[str, str] = field(default_factory=dict[str, str])
    sent: int | None = None


Script = Callable[[str, int], Reply]
"""What to answer to a path, and how often that was asked for before."""


@contextmanager
def serve(script: Script) -> Generator[tuple[str, list[str]]]:
    """Give the server's address, and the paths that it was asked for; a proxy is asked for whole addresses."""
    asked = list[str]()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.rfile.read(int(self.headers.get("content-length") or 0))
            before = asked.count(self.path)
            asked.append(self.path)
            reply = script(self.path, before)
            self.send_response(reply.status)
            for name, value in {"content-length": str(len(reply.body)), **reply.headers}.items():
                self.send_header(name, value)
            self.end_headers()
            with suppress(ConnectionError):  # a reader that waits no longer
                self.wfile.write(reply.body[: reply.sent])

        do_POST = do_GET  # noqa: N815 - the library's name

        def log_message(self, format: str, *args: object) -> None:  # noqa: A002 - the library's name
            """Say nothing."""

    with run_server(Handler) as address:
        yield address, asked


class _Server(ThreadingHTTPServer):
    request_queue_size = 128  # a reader opens many connections at once, and an overflow delays or resets some

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Ignore a client that hangs up, as a reader does on its prefetches: the traceback would reach its stderr."""
        if not isinstance(sys.exception(), ConnectionError | SSLError):
            super().handle_error(request, client_address)


@contextmanager
def run_server(handler: Callable[..., BaseHTTPRequestHandler], tls: SSLContext | None = None) -> Generator[str]:
    """Give the address of a server that answers by this handler."""
    server = _Server(("127.0.0.1", 0), handler)
    if tls is not None:
        server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
    try:
        yield f"{'http' if tls is None else 'https'}://127.0.0.1:{server.server_port}"
    finally:
        server.shutdown()
        server.server_close()


class _QuietFileHandler(SimpleHTTPRequestHandler):
    def log_message(self, format: str, *args: object) -> None:  # noqa: A002 - the library's name
        """Keep standard error for the command under test."""


def serve_folder(folder: Path) -> AbstractContextManager[str]:
    """Serve a folder with the standard library's file server, and yield its address."""
    return run_server(partial(_QuietFileHandler, directory=str(folder)))
