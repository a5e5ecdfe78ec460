"""Clients' connections. Plain requests are answered here, one after the other and by one task.

A head is looked at before it is read. So at the first that is not plain, Hypercorn gets the connection for good, with
every byte of that request still in it.
"""

from __future__ import annotations

import socket
from collections.abc import Awaitable, Callable, Generator
from contextlib import contextmanager, suppress
from functools import partial

import structlog
import trio
from hypercorn.config import Config
from hypercorn.trio.tcp_server import TCPServer
from hypercorn.trio.worker_context import WorkerContext
from hypercorn.utils import suppress_body, wrap_app  # pyright: ignore[reportUnknownVariableType] - half typed there
from starlette.types import ASGIApp, Message

from glasslog_node.api.plain import HEAD_BYTES_MAX, PlainRequest, format_head, read_head
from glasslog_node.network.sockets import write_all

_READ_BYTES = 256 << 10
_SKIPPED_BYTES_MAX = 1 << 20  # of a body that nobody read; after a longer one the connection ends
_LINGER_SECONDS = 1.0  # to close with unread bytes would reset the connection, and could cost the client its answer
_GONE = (trio.BrokenResourceError, trio.ClosedResourceError, OSError)


async def serve_connections(
    app: ASGIApp, config: Config, listener: trio.SocketListener, stop: Callable[[], Awaitable[None]]
) -> None:
    """Serve until ``stop`` returns, and then requests that are in progress for ``config.graceful_timeout``."""
    context = WorkerContext(None)
    wrapped = wrap_app(app, config.wsgi_max_body_size, "asgi")  # type: ignore[arg-type]  # Starlette's types are wider

    async def serve_one(stream: trio.SocketStream) -> None:
        try:
            await converse(stream)
        except Exception:  # noqa: BLE001 - the boundary: an error in one connection ends only that connection
            structlog.get_logger().exception("connection failed")

    async def converse(stream: trio.SocketStream) -> None:
        if await _Connection(stream, app, config, context).serve_plain():
            async with trio.open_nursery() as nursery:
                nursery.start_soon(_close_when_cancelled, stream)
                await TCPServer(wrapped, config, context, {}, stream).run()  # type: ignore[arg-type]  # TLS is optional
                nursery.cancel_scope.cancel()

    async with trio.open_nursery() as clients:
        async with trio.open_nursery() as accepting:
            accepting.start_soon(partial(trio.serve_listeners, serve_one, [listener], handler_nursery=clients))
            await stop()
            accepting.cancel_scope.cancel()
        await context.terminated.set()
        clients.cancel_scope.deadline = trio.current_time() + config.graceful_timeout


async def _close_when_cancelled(stream: trio.SocketStream) -> None:
    """Hypercorn shields its writes: a client that reads nothing would keep the node from ending."""
    async with stream:
        await trio.sleep_forever()


class _Connection:
    def __init__(self, stream: trio.SocketStream, app: ASGIApp, config: Config, context: WorkerContext) -> None:
        self._stream = stream
        self._app = app
        self._patience = config.keep_alive_timeout
        self._ended = context.terminated
        self._idle_since: float | None = trio.current_time()  # None: a request is in progress

    async def serve_plain(self) -> bool:
        """Answer plain requests. True: another kind comes next; False: the connection is over."""
        is_other = False
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._end_when_idle, nursery.cancel_scope)
            # Trio's own sockets would first try in vain, and give up their turn at every call.
            with suppress(*_GONE), _borrow(self._stream) as plain:
                is_other = await self._answer_all(plain)
            nursery.cancel_scope.cancel()
        return is_other

    async def _answer_all(self, plain: socket.socket) -> bool:
        while data := await _receive(plain, HEAD_BYTES_MAX, socket.MSG_PEEK):
            if (request := read_head(data)) is None:
                return True
            self._idle_since = None
            first = plain.recv(min(len(data), request.head_bytes + request.body_bytes))[request.head_bytes :]
            exchange = _Exchange(self._stream, plain, request, first)
            await exchange.answer(self._app)
            self._idle_since = trio.current_time()
            if exchange.is_last or self._ended.is_set():
                if exchange.unread:
                    await self._linger(plain)
                break
            await exchange.skip_body()
        return False

    async def _linger(self, plain: socket.socket) -> None:
        plain.shutdown(socket.SHUT_WR)
        with trio.move_on_after(_LINGER_SECONDS):
            while await _receive(plain, _READ_BYTES):
                pass

    async def _end_when_idle(self, serving: trio.CancelScope) -> None:
        """End after ``keep_alive_timeout`` without a request, or where the server stops between two."""
        while not self._ended.is_set():
            since = self._idle_since
            if since is not None and trio.current_time() >= since + self._patience:
                break
            with trio.move_on_at((trio.current_time() if since is None else since) + self._patience):
                await self._ended.wait()
        if self._idle_since is not None:
            serving.cancel()


class _Exchange:
    """One plain request and its answer, as ASGI has them."""

    def __init__(self, stream: trio.SocketStream, plain: socket.socket, request: PlainRequest, first: bytes) -> None:
        self._stream = stream
        self._plain = plain
        self._scope = request.scope
        self._first: bytes | None = first  # of the body, until the application has it
        self.unread = request.body_bytes - len(first)
        self._head = b""  # of the answer: it leaves with the body, in one write
        self._has_body = True
        self._is_answered = False
        self.is_last = request.is_last

    async def answer(self, app: ASGIApp) -> None:
        """Run the application. Where it leaves no whole answer, only the connection's end can tell the client."""
        try:
            await app(self._scope, self._receive, self._send)
        except Exception:  # noqa: BLE001 - the boundary: a client's request must not end the node
            structlog.get_logger().exception("bug: request failed", path=self._scope["path"])
        self.is_last |= not self._is_answered

    async def skip_body(self) -> None:
        """Read what the application did not, so that the next request comes next."""
        while self.unread and await self._read():
            pass

    async def _read(self) -> bytes:
        data = await _receive(self._plain, min(self.unread, _READ_BYTES))
        self.unread -= len(data)
        return data

    async def _receive(self) -> Message:
        body, self._first = self._first, None
        if body is None and not self.unread:
            await trio.sleep_forever()  # only the client's leaving could follow, and that shows at the next write
        if not body and self.unread:
            with suppress(*_GONE):
                body = await self._read()
            if not body:
                return {"type": "http.disconnect"}
        return {"type": "http.request", "body": body, "more_body": self.unread > 0}

    async def _send(self, message: Message) -> None:
        if message["type"] == "http.response.start":
            self._begin(message["status"], message.get("headers", []))
            return
        data, self._head = self._head + message.get("body", b"") if self._has_body else self._head, b""
        try:
            await write_all(self._stream, data)
        except _GONE:
            self.is_last = True
        self._is_answered = not message.get("more_body", False)

    def _begin(self, status: int, fields: list[tuple[bytes, bytes]]) -> None:
        named, self._has_body = dict(fields), not suppress_body(self._scope["method"], status)
        is_endless = self._has_body and b"content-length" not in named
        self.is_last |= is_endless or self.unread > _SKIPPED_BYTES_MAX or named.get(b"connection") == b"close"
        closing = [(b"connection", b"close")] if self.is_last and b"connection" not in named else []
        self._head = format_head(status, fields + closing)


@contextmanager
def _borrow(stream: trio.SocketStream) -> Generator[socket.socket]:
    """Yield the stream's socket as the standard library's, which never waits."""
    plain = socket.socket(fileno=stream.socket.fileno())
    try:
        plain.setblocking(False)
        yield plain
    finally:
        plain.detach()


async def _receive(plain: socket.socket, most: int, flags: int = 0) -> bytes:
    """Return the bytes that came, none at the end. Whoever waits here holds no buffer."""
    while True:
        await trio.lowlevel.wait_readable(plain)
        with suppress(BlockingIOError):
            return plain.recv(most, flags)
