"""The HTTP/1.1 server (RFC 9112): h11 parses and frames, an ASGI application answers, one task per connection.

An error in a connection ends only that connection, and every wait for a client is bounded. The limits are listed in
specs/reference/http-api.md.

Hypercorn is not used, because it was slower, and still held five stalled downloads after 35 seconds.
"""

from __future__ import annotations

import math
import os
import re
import socket
import struct
from collections.abc import Awaitable, Callable, Generator
from contextlib import contextmanager, suppress
from functools import partial
from urllib.parse import unquote
from wsgiref.handlers import format_date_time

import h11
import structlog
import trio
from starlette.requests import ClientDisconnect
from starlette.types import ASGIApp, Message, Scope

from glasslog_host.errors import RequestError
from glasslog_node.api.error_responses import problem
from glasslog_node.network.socket_io import write_some

HEAD_BYTES_MAX = 32 << 10
HEADERS_MAX = 256  # a parsed header takes far more memory than its bytes
HEAD_SECONDS_MAX = 10.0  # from the connection's start, or the previous response, to the end of a request's head
WRITE_SECONDS_MAX = 20.0  # for each _WRITE_BYTES of a response
GRACE_SECONDS = 3.0
CONNECTIONS_MAX = 4_096
UNSENT_BYTES_MAX = 256 << 20  # of all responses that wait for their clients to read

_READ_BYTES = 256 << 10
_WRITE_BYTES = 64 << 10
_SKIPPED_BYTES_MAX = 1 << 20  # of a body that the application did not read; a longer one ends the connection
_LINGER_SECONDS = 1.0
_ABSOLUTE_FORM = re.compile(rb"https?://[^/?]+/?", re.IGNORECASE)
_HTTP2_SETTINGS = re.compile(rb"(?:[\w+/-]{8})*")  # base64 of six bytes per setting
_QUOTED_INPUT = re.compile(r": (?:bytearray\()?b['\"].*", re.DOTALL)


class Server:
    """An HTTP server for an ASGI application. When it is full, it drops the connections that have waited longest."""

    def __init__(self, app: ASGIApp, connections_max: int | None = None) -> None:
        import resource  # Unix only, like nodes, but this module is imported on any system

        self.app = app
        self.is_stopping = False
        # Half of the descriptors stay free: a node that cannot open its own files has to stop.
        files = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
        wanted = connections_max or CONNECTIONS_MAX
        self._connections_max = wanted if files < 0 else min(wanted, files // 2)
        self._connections: set[_Connection] = set()
        self._waiting: dict[_Connection, tuple[trio.CancelScope, int]] = {}  # oldest first, with the bytes each holds
        self._unsent_bytes = 0

    async def run(self, listener: trio.SocketListener, stop: Callable[[], Awaitable[None]]) -> None:
        """Serve until ``stop`` returns, then give the requests in progress ``GRACE_SECONDS`` to finish."""
        async with trio.open_nursery() as clients:
            async with trio.open_nursery() as accepting:
                # Trio pauses and retries when accept() runs out of descriptors or memory.
                accepting.start_soon(partial(trio.serve_listeners, self.serve, [listener], handler_nursery=clients))
                await stop()
                accepting.cancel_scope.cancel()
            self.is_stopping = True
            for connection in [connection for connection in self._waiting if connection.is_idle]:
                self._drop(connection)
            clients.cancel_scope.deadline = trio.current_time() + GRACE_SECONDS

    async def serve(self, stream: trio.SocketStream) -> None:
        """Serve one connection until it ends. The caller closes the stream."""
        connection = _Connection(self, stream)
        self._connections.add(connection)
        try:
            while len(self._connections) > self._connections_max and self._waiting:
                self._drop(next(iter(self._waiting)))
            await connection.run(is_admitted=len(self._connections) <= self._connections_max)
        except ClientDisconnect:
            pass
        except Exception:  # noqa: BLE001 - the boundary: an error in one connection ends only that connection
            structlog.get_logger().exception("bug: connection failed")
        finally:
            self._connections.discard(connection)

    @contextmanager
    def wait_for_client(self, connection: _Connection, seconds: float, unsent_bytes: int = 0) -> Generator[None]:
        """Bound a wait for a client. Only this wait is ever cancelled, never the application's work.

        Raises:
            ClientDisconnect: the connection broke, the time ran out, or the connection was dropped to make room.
        """
        if connection not in self._connections:
            raise ClientDisconnect
        if unsent_bytes and self._unsent_bytes + unsent_bytes > UNSENT_BYTES_MAX:
            for other, (_, held) in list(self._waiting.items()):
                if held and self._unsent_bytes + unsent_bytes > UNSENT_BYTES_MAX:
                    self._drop(other)
        with trio.move_on_after(seconds) as scope:
            self._waiting[connection] = (scope, unsent_bytes)
            self._unsent_bytes += unsent_bytes
            try:
                yield
            except (OSError, trio.BrokenResourceError, trio.ClosedResourceError) as error:
                raise ClientDisconnect from error
            finally:
                self._unsent_bytes -= self._waiting.pop(connection, (scope, 0))[1]
        if scope.cancelled_caught or connection not in self._connections:
            raise ClientDisconnect

    def _drop(self, connection: _Connection) -> None:
        scope, unsent_bytes = self._waiting.pop(connection)
        self._unsent_bytes -= unsent_bytes
        self._connections.discard(connection)
        scope.cancel()


class _Connection:
    """One client's requests, answered in order."""

    def __init__(self, server: Server, stream: trio.SocketStream) -> None:
        self._server = server
        self._stream = stream
        self._http = h11.Connection(h11.SERVER)
        self._response_head = b""  # is sent with the body, in one write
        self._is_head_request = False
        self._may_skip_body = False
        self._peer = _identify_peer(stream)
        self.is_idle = True

    async def run(self, *, is_admitted: bool) -> None:
        """Answer a connection's requests until the last one or a rejected one, then close without losing a response."""
        try:
            if not is_admitted:
                fact = "the server has reached its limit of concurrent requests"
                raise RequestError("HTTP-08", fact, "try again in a moment", status=503)  # noqa: TRY301 - one way out
            while await self._answer_next():
                pass
        except RequestError as error:
            if self._http.our_state in (h11.IDLE, h11.SEND_RESPONSE):
                await problem(error, {"connection": "close"})({"type": "http"}, self._receive, self._send)
        # Closing with unread input resets the connection, which can discard the response (RFC 9112, 9.6).
        with self._server.wait_for_client(self, _LINGER_SECONDS):
            await self._stream.send_eof()
            while await self._read():
                pass

    async def _answer_next(self) -> bool:
        """Answer one request, and return whether another may follow."""
        self.is_idle, self._is_head_request = True, False
        if self._server.is_stopping:
            return False
        with self._server.wait_for_client(self, HEAD_SECONDS_MAX):
            request = await self._read_head()
        self.is_idle, self._is_head_request = False, request.method == b"HEAD"
        scope = _make_scope(request)
        scope["peer"] = self._peer
        fields = dict(scope["headers"])
        is_short = int(fields.get(b"content-length", 0)) <= _SKIPPED_BYTES_MAX
        self._may_skip_body = is_short and b"transfer-encoding" not in fields and b"expect" not in fields
        await self._server.app(scope, self._receive, self._send)
        return self._http.our_state is h11.DONE  # not after "connection: close", or an incomplete response

    async def _read_head(self) -> h11.Request:
        while self._http.their_state is h11.SEND_BODY:  # what the application left of the previous body
            await self._next_event()
        data = self._http.trailing_data[0]
        # A parser per request, because h11 refuses the empty lines that may precede one (RFC 9112, 2.2).
        self._http = h11.Connection(h11.SERVER, HEAD_BYTES_MAX)
        if data:
            await trio.lowlevel.checkpoint()  # pipelined requests must not starve the node's other tasks
        while not (data := data.lstrip(b"\r\n")):
            data = await self._read()
            if not data:
                raise ClientDisconnect
        self._http.receive_data(data)
        request = await self._next_event()
        assert isinstance(request, h11.Request)
        return request

    async def _next_event(self) -> object:
        """Return the next part of the HTTP request.

        Raises:
            RequestError: HTTP-13 (400), the request is malformed; HTTP-04 (431), its head is too large.
            ClientDisconnect: the client closed before the request was complete.
        """
        try:
            while (event := self._http.next_event()) is h11.NEED_DATA:
                if not (data := await self._read()):
                    raise ClientDisconnect
                self._http.receive_data(data)
        except h11.RemoteProtocolError as error:
            if error.error_status_hint == 431:
                raise _head_too_large() from error
            raise _malformed(_QUOTED_INPUT.sub("", str(error))[:200]) from error
        return event

    async def _read(self) -> bytes:
        """Read once the socket is readable. trio's ``receive_some`` would try to read first, wasting a task switch."""
        while True:
            await trio.lowlevel.wait_readable(self._stream.socket)
            with suppress(BlockingIOError):
                return os.read(self._stream.socket.fileno(), HEAD_BYTES_MAX if self.is_idle else _READ_BYTES)

    async def _receive(self) -> Message:
        """Return the next part of the body (ASGI). The application limits its size and its total time."""
        if self._http.their_state is not h11.SEND_BODY:
            await trio.sleep_forever()  # only a disconnect could follow, and the next write reports that
        if self._http.they_are_waiting_for_100_continue:
            await self._write(self._http.send(h11.InformationalResponse(status_code=100, headers=[])))
        with self._server.wait_for_client(self, math.inf):
            event = await self._next_event()
        if not isinstance(event, h11.Data):
            return {"type": "http.request", "body": b"", "more_body": False}
        if event.chunk_start:
            await trio.lowlevel.checkpoint()  # one read can hold thousands of chunks
        return {"type": "http.request", "body": bytes(event.data), "more_body": True}

    async def _send(self, message: Message) -> None:
        """Send a part of the response (ASGI)."""
        if message["type"] == "http.response.start":
            fields = [*message.get("headers", ()), (b"date", format_date_time(None).encode())]
            is_stuck = self._http.their_state is h11.SEND_BODY and not self._may_skip_body
            if (is_stuck or self._http.their_state is h11.ERROR) and (b"connection", b"close") not in fields:
                fields.append((b"connection", b"close"))
            self._response_head = self._http.send(h11.Response(status_code=message["status"], headers=fields))
            return
        pieces, self._response_head = [self._response_head], b""
        if message.get("body") and not self._is_head_request:
            pieces += self._http.send_with_data_passthrough(h11.Data(message["body"])) or ()
        if not message.get("more_body"):
            pieces.append(self._http.send(h11.EndOfMessage()))
        for piece in pieces if sum(map(len, pieces)) > _WRITE_BYTES else [b"".join(pieces)]:
            await self._write(piece)

    async def _write(self, data: bytes) -> None:
        try:
            for start in range(write_some(self._stream, data), len(data), _WRITE_BYTES):
                with self._server.wait_for_client(self, WRITE_SECONDS_MAX, len(data)):
                    await self._stream.send_all(memoryview(data)[start : start + _WRITE_BYTES])
        except ClientDisconnect:
            self._http.send_failed()
            with suppress(OSError):  # reset on close, or the kernel would keep what the client does not read
                self._stream.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            raise


def _identify_peer(stream: trio.SocketStream) -> dict[str, object]:
    """Return the client's IP address, or for a Unix socket its user ID where the system reports it."""
    try:
        if stream.socket.family != socket.AF_UNIX:
            return {"peer": stream.socket.getpeername()[0]}
        option = getattr(socket, "SO_PEERCRED", None)
        uid = None if option is None else struct.unpack("iII", stream.getsockopt(socket.SOL_SOCKET, option, 12))[1]
    except OSError:  # the client has already reset the connection
        return {"peer": None}
    return {"peer": "unix", "uid": uid}


def _make_scope(request: h11.Request) -> Scope:
    """Return the ASGI scope of a request, after the checks that h11 leaves to the server. Upgrades are ignored.

    Raises:
        RequestError: HTTP-13 (400), it is malformed; HTTP-04 (431), its head is too large.
    """
    headers, target = list(request.headers), request.target
    fields = dict(headers)
    size = len(target) + sum(len(name) + len(value) + 4 for name, value in headers)
    if size > HEAD_BYTES_MAX or len(headers) > HEADERS_MAX:
        raise _head_too_large()  # h11 limits only a head that is still incomplete
    if not request.http_version.startswith(b"1."):
        raise _malformed(f"its version is HTTP/{request.http_version.decode()}")
    if b"transfer-encoding" in fields and (b"content-length" in fields or request.http_version == b"1.0"):
        raise _malformed("it uses Transfer-Encoding with Content-Length or with HTTP/1.0")  # RFC 9112, 6.1
    if not _HTTP2_SETTINGS.fullmatch(fields.get(b"http2-settings", b"")):
        raise _malformed("illegal HTTP2-Settings")
    if absolute := _ABSOLUTE_FORM.match(target):  # no route depends on the host
        target = b"/" + target[absolute.end() :]
    if request.method == b"CONNECT" or not (target.startswith(b"/") or (request.method, target) == (b"OPTIONS", b"*")):
        raise _malformed("its target is not a path on this server")
    path, _, query = target.partition(b"?")
    return {
        "type": "http",
        "asgi": {"spec_version": "2.4", "version": "3.0"},
        "scheme": "http",
        "root_path": "",
        "http_version": request.http_version.decode(),
        "method": request.method.decode(),
        "headers": headers,
        "path": unquote(path.decode()),
        "raw_path": path,
        "query_string": query,
    }


def _malformed(reason: str) -> RequestError:
    fact = f"the request is not valid HTTP/1.1: {reason}"
    return RequestError("HTTP-13", fact, "send HTTP/1.1 without TLS, and percent-encode the path", status=400)


def _head_too_large() -> RequestError:
    fact = f"the head of the request has more than {HEAD_BYTES_MAX} bytes or more than {HEADERS_MAX} headers"
    return RequestError("HTTP-04", fact, "send a shorter path and fewer headers", status=431)
