"""A node's HTTP interface on the real server, over a real spool, with a plain list for a log."""

from __future__ import annotations

import json
import socket
from collections.abc import AsyncGenerator, Callable, Coroutine, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx2
import trio

from glasslog.crypto.merkle import hash_leaf, root
from glasslog.crypto.tiles import TilePath, join_entries, tile_width
from glasslog_host.errors import RequestError
from glasslog_host.http.http_routes import NO_TLS
from glasslog_node.api.access import Access
from glasslog_node.api.app import node_app, open_listener, public_app, serve
from glasslog_node.api.audit_log import AuditLog
from glasslog_node.api.private_routes import NodeServices
from glasslog_node.api.request_validation import BodyLimits
from glasslog_node.api.token_store import Tokens, TokenStore, with_default
from glasslog_node.config import SCOPES, Http
from glasslog_node.operations.status import Cause, NodeStatus, PeerStatus, State
from glasslog_node.operations.telemetry import Metrics
from glasslog_store.published_log_reader import PublishedLog
from node.author_world import Office
from support.waiting import FOREVER, PATIENCE

TOKEN = "t" * 32
BODY_MAX = 200_000


@dataclass
class ListLog(PublishedLog):
    """A log's reader the slow and obvious way: every hash from the leaves."""

    leaves: Sequence[bytes]
    size: int = 0

    def checkpoint(self) -> bytes | None:
        return f"log\n{self.size}\n".encode() if self.size else None

    def published_size(self) -> int:
        return self.size

    def archived_size(self) -> int:
        return 0

    def entry(self, index: int) -> bytes | None:
        return self.leaves[index] if index < self.size else None

    def tile(self, path: TilePath) -> bytes | None:
        level = path.level or 0
        if path.width > tile_width(self.size, level, path.index):
            return None
        start, step = path.index * 256 * 256**level, 256**level
        if path.level is None:
            return join_entries(self.leaves[start : start + path.width])
        hashes = [hash_leaf(leaf) for leaf in self.leaves[: self.size]]
        return b"".join(root(b"".join(hashes[at : at + step])) for at in range(start, start + path.width * step, step))

    def dates(self) -> bytes:
        return b"{}"

    def note_of_day(self, day: str) -> bytes | None:
        return b"note" if day == "2026-12-18" else None

    def bundle(self, index: int, *, dated: bool = False) -> bytes:
        if self.leaves[index][0] != 0x84:
            raise RequestError("BUNDLE-01", "this leaf is no entry", "ask for an entry", status=422)
        return (b"dated " if dated else b"") + b"bundle of " + self.leaves[index]


@dataclass
class StillNode:
    """A node that says of itself what it is told to."""

    causes: tuple[Cause, ...] = ()
    rules: int = 1

    def status(self) -> NodeStatus:
        peers = (PeerStatus("v1", "validator", "JP", False, None, None, "connection refused"),)
        return NodeStatus(
            "lab-a",
            "author",
            "DE",
            "testnet",
            "log.example/testnet",
            State.WAITING,
            1,
            7,
            3,
            20,
            b"\x01" * 32,
            12,
            5,
            peers,
            self.causes,
            rules=self.rules,
        )


@dataclass
class Api:
    """What a test has at hand: a client, and what stands behind the server."""

    client: httpx2.AsyncClient
    office: Office
    log: ListLog
    node: StillNode
    metrics: Metrics
    address: Any

    async def post(self, body: bytes, media: str = "application/json", **headers: str) -> httpx2.Response:
        sent = {"authorization": f"Bearer {TOKEN}", "content-type": media}
        return await self.client.post("/v1/submissions", content=body, headers=sent | headers)

    async def raw(self, data: bytes, *, wait: bool = True) -> bytes:
        """Send these very bytes and return what the server says until it closes."""
        stream = await open_stream(self.address)
        async with stream:
            await stream.send_all(data)
            answer = b""
            with trio.fail_after(PATIENCE) if wait else trio.move_on_after(0.5):
                async for part in stream:
                    answer += part
            return answer

    def publish(self) -> int:
        self.office.finalize()
        self.log.size = self.office.publish()
        return self.log.size


async def open_stream(address: Any) -> trio.SocketStream:
    if isinstance(address, str):
        return await trio.open_unix_socket(address)
    return await trio.open_tcp_stream(*address[:2])


@asynccontextmanager
async def open_api(
    office: Office, *, bind: str = "", public: bool = False, body_seconds: float = FOREVER
) -> AsyncGenerator[Api]:
    log, node, metrics = ListLog(office.world.leaves), StillNode(rules=office.term.rules.version), Metrics()
    metrics.show(node.status)
    writes = NodeServices(
        office.author,
        node.status,
        metrics,
        fixed_access(TOKEN),
        BodyLimits(BODY_MAX, body_seconds),
        FOREVER,
        lambda: office.store.published_size,
    )
    app = public_app(log) if public else node_app(log, writes)
    listener = open_listener(bind) if bind else bound()
    address = listener.getsockname()
    if isinstance(address, str):
        transport, base = httpx2.AsyncHTTPTransport(uds=address, verify=NO_TLS), "http://node"
    else:
        transport, base = httpx2.AsyncHTTPTransport(verify=NO_TLS), f"http://127.0.0.1:{address[1]}"
    async with trio.open_nursery() as nursery:
        nursery.start_soon(office.run_author)
        await nursery.start(lambda task_status: serve(app, listener, task_status=task_status))
        async with httpx2.AsyncClient(base_url=base, transport=transport, timeout=PATIENCE) as client:
            yield Api(client, office, log, node, metrics, address)
        nursery.cancel_scope.cancel()


def fixed_access(token: str) -> Access:
    """Return access control with one token that has every scope. Its audit log is never written."""
    http = Http(bind="127.0.0.1:1", token_scopes=list(SCOPES))
    store = TokenStore(with_default(Tokens(), http, token), http, None)
    return Access(store, AuditLog(Path("unused"), 1 << 16))


def bound() -> socket.socket:
    """Return a socket on a free loopback port."""
    listener = socket.socket()
    listener.bind(("127.0.0.1", 0))
    return listener


def with_api(office: Office, work: Callable[[Api], Coroutine[Any, Any, None]], **options: Any) -> None:
    """Run ``work`` against a served interface."""

    async def main() -> None:
        with trio.fail_after(PATIENCE):
            async with open_api(office, **options) as api:
                await work(api)

    trio.run(main)


def request_head(length: str) -> bytes:
    return (
        f"POST /v1/submissions HTTP/1.1\r\nhost: n\r\nauthorization: Bearer {TOKEN}\r\n"
        f"content-type: application/cbor\r\n{length}\r\n\r\n"
    ).encode()


def check_problem(status: int, body: bytes, expected: int, code: str | None) -> None:
    value = json.loads(body)
    assert status == expected == value["status"], value
    assert code in (None, value["code"])
    assert value["fact"]
    assert value["next"]
    assert b"Traceback" not in body
