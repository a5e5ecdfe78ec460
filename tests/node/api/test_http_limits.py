"""The HTTP server's limits and its error boundary, over real sockets."""

from __future__ import annotations

import errno
import os
import resource
import socket
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager, suppress
from functools import partial

import pytest
import structlog.testing
import trio
import trio.testing
from starlette.responses import Response, StreamingResponse
from starlette.types import Receive, Scope, Send

from glasslog_node.api import http_server
from glasslog_node.api.app import serve
from node.api_world import bound, open_stream
from support.waiting import FOREVER, PATIENCE

LARGE = bytes(16 << 20)


@pytest.fixture(autouse=True)
def _no_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep the server's timeouts from closing a connection that the limit under test should close."""
    monkeypatch.setattr(http_server, "HEAD_SECONDS_MAX", FOREVER)
    monkeypatch.setattr(http_server, "WRITE_SECONDS_MAX", FOREVER)


class Site:
    """An application with one path for each kind of response."""

    def __init__(self, address: tuple[str, int]) -> None:
        self.address = address
        self.released = trio.Event()
        self.finished, self.finishes = trio.open_memory_channel[str](100)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        try:
            if scope["path"] == "/bug":
                raise KeyError("planted")
            if scope["path"] == "/poll":
                await self.released.wait()
            response = Response(LARGE if scope["path"] == "/large" else b"ok")
            await (StreamingResponse(self._stream()) if scope["path"] == "/stream" else response)(scope, receive, send)
        finally:
            self.finished.send_nowait(scope["path"])

    async def _stream(self) -> AsyncGenerator[bytes]:
        yield b"first"
        await self.released.wait()
        yield b"second"

    async def open(self, path: str | None) -> trio.SocketStream:
        """Connect, request the path if there is one, and wait until the server has done what it can."""
        stream = await open_stream(self.address)
        if path is not None:
            await stream.send_all(b"GET %s HTTP/1.1\r\nhost: n\r\nconnection: close\r\n\r\n" % path.encode())
        await trio.testing.wait_all_tasks_blocked(0.02)
        return stream


@asynccontextmanager
async def open_site() -> AsyncGenerator[Site]:
    listener = bound()
    site = Site(listener.getsockname())
    with trio.fail_after(PATIENCE):
        async with trio.open_nursery() as nursery:
            await nursery.start(partial(serve, site, listener))
            yield site
            nursery.cancel_scope.cancel()


async def read_all(stream: trio.SocketStream) -> bytes:
    answer = bytearray()
    async with stream:
        with suppress(trio.BrokenResourceError):
            async for part in stream:
                answer += part
    return bytes(answer)


def test_exception_ends_only_its_connection() -> None:
    async def main() -> None:
        async with open_site() as site:
            polling = await site.open("/poll")
            assert await read_all(await site.open("/bug")) == b""
            site.released.set()
            assert (await read_all(polling)).endswith(b"ok")

    with structlog.testing.capture_logs() as logs:
        trio.run(main)
    assert [line["event"] for line in logs] == ["bug: connection failed"]


def test_long_poll_and_stream_outlast_the_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    clock, timeout = trio.testing.MockClock(rate=1), PATIENCE / 3
    monkeypatch.setattr(http_server, "HEAD_SECONDS_MAX", timeout)
    monkeypatch.setattr(http_server, "WRITE_SECONDS_MAX", timeout)

    async def main() -> None:
        async with open_site() as site:
            polling, streaming = await site.open("/poll"), await site.open("/stream")
            assert (await streaming.receive_some()).endswith(b"5\r\nfirst\r\n")
            idle = await site.open(None)
            clock.jump(timeout)
            assert await read_all(idle) == b""
            site.released.set()
            assert (await read_all(polling)).endswith(b"ok")
            assert await read_all(streaming) == b"6\r\nsecond\r\n0\r\n\r\n"

    trio.run(main, clock=clock)


def test_head_that_trickles_in_is_cut_off(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http_server, "HEAD_SECONDS_MAX", 0.3)

    async def trickle(stream: trio.SocketStream) -> None:
        while True:
            await stream.send_all(b"G")
            await trio.sleep(0.02)

    async def main() -> None:
        async with open_site() as site, await open_stream(site.address) as stream:
            with pytest.raises(trio.BrokenResourceError):
                await trickle(stream)

    trio.run(main)


def test_client_that_reads_nothing_is_cut_off(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http_server, "WRITE_SECONDS_MAX", 0.2)

    async def main() -> None:
        async with open_site() as site:
            stream = await site.open("/large")
            await site.finishes.receive()
            assert len(await read_all(stream)) < len(LARGE)

    trio.run(main)


def test_unread_responses_share_one_memory_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http_server, "UNSENT_BYTES_MAX", 2 * len(LARGE))

    async def main() -> None:
        async with open_site() as site:
            streams = [await site.open("/large") for _ in range(3)]
            assert [(await read_all(stream)).endswith(LARGE) for stream in streams] == [False, True, True]

    trio.run(main)


def test_at_the_connection_limit_idle_clients_give_way_and_requests_do_not(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http_server, "CONNECTIONS_MAX", 2)

    async def main() -> None:
        async with open_site() as site:
            first, idle, second = await site.open("/poll"), await site.open(None), await site.open("/poll")
            assert await read_all(idle) == b""
            refusal = await read_all(await site.open("/"))
            assert refusal.startswith(b"HTTP/1.1 503")
            assert b"HTTP-08" in refusal
            site.released.set()
            assert [(await read_all(stream))[-2:] for stream in (first, second)] == [b"ok", b"ok"]

    trio.run(main)


def test_accept_without_a_free_descriptor_is_retried(caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        async with open_site() as site:
            limits = resource.getrlimit(resource.RLIMIT_NOFILE)
            client = socket.create_connection(site.address)
            client.sendall(b"GET / HTTP/1.0\r\n\r\n")
            resource.setrlimit(resource.RLIMIT_NOFILE, (0, limits[1]))
            try:
                while os.strerror(errno.EMFILE) not in caplog.text:
                    await trio.sleep(0.01)
            finally:
                resource.setrlimit(resource.RLIMIT_NOFILE, limits)
            assert (await read_all(trio.SocketStream(trio.socket.from_stdlib_socket(client)))).endswith(b"ok")

    trio.run(main)
