"""Clients' connections: Hypercorn speaks HTTP on them, and this carries its bytes and closes those that idle.

Hypercorn's own worker for trio begins a task and takes three locks for the idle timer of every request, and gives up
its turn six times for every write. On a lab's node that cost more than all of its part in the agreement.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import TypeAlias

import h11
import structlog
import trio
from hypercorn.config import Config
from hypercorn.events import Closed, Event, RawData, Updated
from hypercorn.protocol import ProtocolWrapper
from hypercorn.protocol.h11 import H11Protocol
from hypercorn.trio.task_group import TaskGroup
from hypercorn.trio.worker_context import WorkerContext
from hypercorn.typing import AppWrapper, ASGIReceiveEvent, ASGISendEvent, ConnectionState, Scope
from hypercorn.utils import parse_socket_addr  # pyright: ignore[reportUnknownVariableType] - half typed there

from glasslog_node.network.sockets import acquire, read_some, write_all

_READ_BYTES = 64 << 10
_GATHERED_BYTES = 16 << 10  # of an answer, before any of it is written
_ENDING_SECONDS = 0.05  # between two looks at a busy connection, once the server stops
_GONE = (trio.BrokenResourceError, trio.ClosedResourceError)
_Channel: TypeAlias = tuple[trio.MemorySendChannel[ASGIReceiveEvent], trio.MemoryReceiveChannel[ASGIReceiveEvent]]


async def serve_connections(
    app: AppWrapper, config: Config, listener: trio.SocketListener, stop: Callable[[], Awaitable[None]]
) -> None:
    """Serve until ``stop`` returns, and then requests that are in progress for ``config.graceful_timeout``."""
    context = WorkerContext(None)

    async def serve_one(stream: trio.SocketStream) -> None:
        await _Connection(stream, app, config, context).run()

    async with trio.open_nursery() as clients:
        async with trio.open_nursery() as accepting:
            accepting.start_soon(partial(trio.serve_listeners, serve_one, [listener], handler_nursery=clients))
            await stop()
            accepting.cancel_scope.cancel()
        await context.terminated.set()
        clients.cancel_scope.deadline = trio.current_time() + config.graceful_timeout


class _Requests(TaskGroup):
    """The tasks of one connection's requests. Handing over what is there already costs nobody a turn."""

    async def spawn_app(
        self, app: AppWrapper, config: Config, scope: Scope, send: Callable[[ASGISendEvent | None], Awaitable[None]]
    ) -> Callable[[ASGIReceiveEvent], Awaitable[None]]:
        channel: _Channel = trio.open_memory_channel(config.max_app_queue_size)
        inlet, outlet = channel

        async def put(event: ASGIReceiveEvent) -> None:
            try:
                return inlet.send_nowait(event)
            except trio.WouldBlock:
                return await inlet.send(event)

        async def take() -> ASGIReceiveEvent:
            try:
                return outlet.receive_nowait()
            except trio.WouldBlock:
                return await outlet.receive()

        async def answer() -> None:
            """Who is cancelled says nothing: Hypercorn would make up a 500, where the node has merely ended."""
            try:
                await app(scope, take, send, trio.to_thread.run_sync, trio.from_thread.run)
            except Exception:  # noqa: BLE001 - the boundary: a client's request must not end the node
                structlog.get_logger().exception("bug: request failed")
            await send(None)

        self.spawn(answer)  # pyright: ignore[reportUnknownMemberType] - half typed there
        return put


class _Connection:
    def __init__(self, stream: trio.SocketStream, app: AppWrapper, config: Config, context: WorkerContext) -> None:
        self._stream = stream
        self._app = app
        self._config = config
        self._context = context
        self._writing = trio.Lock()
        self._idle_since: float | None = trio.current_time()  # None: a request is in progress
        self._unwritten = b""
        self._protocol: ProtocolWrapper

    async def run(self) -> None:
        socket = self._stream.socket
        try:
            client, server = socket.getpeername(), socket.getsockname()
        except OSError:
            return  # it has left already
        ends = parse_socket_addr(socket.family, client), parse_socket_addr(socket.family, server)
        async with trio.open_nursery() as watching:
            async with _Requests() as requests:
                self._protocol = ProtocolWrapper(
                    self._app, self._config, self._context, requests, ConnectionState({}), False, *ends, self._send
                )
                await self._protocol.initiate()
                watching.start_soon(self._close_when_idle)
                await self._read()
            watching.cancel_scope.cancel()
        await self._close()

    async def _read(self) -> None:
        while True:
            try:
                data = await read_some(self._stream, _READ_BYTES)
            except _GONE:
                break
            await self._protocol.handle(RawData(data))
            if not data:
                break
        await self._protocol.handle(Closed())

    async def _send(self, event: Event) -> None:
        if isinstance(event, Updated):
            self._idle_since = trio.current_time() if event.idle else None
        elif isinstance(event, Closed):
            await self._close()
            await self._protocol.handle(Closed())
        elif isinstance(event, RawData):
            self._unwritten += event.data
            if self._unwritten and not self._may_gather():
                data, self._unwritten = self._unwritten, b""
                if not await self._write(data):
                    await self._protocol.handle(Closed())

    def _may_gather(self) -> bool:
        """Whether more of a short answer is about to come: head and body leave in one write. No route trickles."""
        spoken = self._protocol.protocol
        is_unfinished = isinstance(spoken, H11Protocol) and spoken.connection.our_state is h11.SEND_BODY
        return is_unfinished and len(self._unwritten) < _GATHERED_BYTES

    async def _write(self, data: bytes) -> bool:
        await acquire(self._writing)
        try:
            await write_all(self._stream, data)
        except _GONE:
            return False
        finally:
            self._writing.release()
        return True

    async def _close_when_idle(self) -> None:
        """Close after ``keep_alive_timeout`` without a request's whole head, and between two requests at the end."""
        patience, ended = self._config.keep_alive_timeout, self._context.terminated
        while (since := self._idle_since) is None or (trio.current_time() < since + patience and not ended.is_set()):
            if ended.is_set():
                await trio.sleep(_ENDING_SECONDS)
            with trio.move_on_at((trio.current_time() if since is None else since) + patience):
                await ended.wait()
        await self._send(Closed())

    async def _close(self) -> None:
        with suppress(*_GONE, trio.BusyResourceError):
            await self._stream.send_eof()
        await self._stream.aclose()
