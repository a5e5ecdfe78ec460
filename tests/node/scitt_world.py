"""A node's SCITT paths on the real server, over a real store and the real author's pipeline."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Coroutine, Sequence
from contextlib import asynccontextmanager, closing
from dataclasses import dataclass
from typing import Any

import httpx2
import trio
from starlette.types import ASGIApp

from glasslog.encoding import codec
from glasslog.encoding.codec import Tagged, Value
from glasslog.scitt.receipt_keys import Es256Signer, ReceiptSigner
from glasslog_host.http.http_routes import NO_TLS
from glasslog_node.api.app import node_app, public_app, serve
from glasslog_node.api.private_routes import NodeServices
from glasslog_node.api.request_validation import BodyLimits
from glasslog_node.api.scitt_routes import RegistrationPolicy, scitt_read_routes, scitt_write_routes
from glasslog_node.operations.telemetry import Metrics
from glasslog_node.scitt.receipt_service import SigningService, TransparencyService
from glasslog_node.scitt.receipt_signing_proxy import RelayedService, relay_to
from glasslog_store.published_log_reader import PublishedLog
from glasslog_store.search_index import SearchIndex
from node.api_world import TOKEN, StillNode, bound, fixed_access
from node.author_world import AUTHOR, Office, until
from support.waiting import FOREVER, PATIENCE

ORIGIN = "log.example/testnet"
SIGNER = Es256Signer(b"\x05" * 32)
COSE = "application/cose"


def signed_statement(payload: bytes = b"p", *, unprotected: Value = None) -> bytes:
    """Return a Signed Statement that nobody's key signed: the log leaves signatures to its readers."""
    protected = codec.encode({1: -7, 4: b"k", 15: {1: "https://lab.example", 2: "model:x"}})
    return codec.encode(Tagged(18, [protected, unprotected or {}, payload, b"s" * 64]))


@dataclass
class Scitt:
    """What a test has at hand: a client of the node, one of its public face, and what stands behind."""

    client: httpx2.AsyncClient
    public: httpx2.AsyncClient
    office: Office
    index: SearchIndex
    metrics: Metrics
    relay: RelayedService

    async def post(self, body: bytes, **headers: str) -> httpx2.Response:
        sent = {"authorization": f"Bearer {TOKEN}", "content-type": COSE} | headers
        return await self.client.post("/entries", content=body, headers=sent)

    async def publish(self) -> int:
        """Finalize and publish everything that is spooled."""
        await until(lambda: self.office.store.spool_depth().waiting == 0)
        self.office.finalize()
        return self.office.publish()


@asynccontextmanager
async def open_scitt(
    office: Office,
    *,
    signers: Sequence[ReceiptSigner] = (SIGNER,),
    door: RegistrationPolicy | None = None,
    draft: int = 10,
) -> AsyncGenerator[Scitt]:
    store, metrics = office.store, Metrics()
    with closing(SearchIndex(office.path.with_name("index"))) as index:
        service = TransparencyService(AUTHOR)
        if signers:
            service = SigningService(store, ORIGIN, AUTHOR, signers, office.author, index)
        writes = NodeServices(
            office.author,
            StillNode().status,
            metrics,
            fixed_access(TOKEN),
            BodyLimits(1 << 20, FOREVER),
            FOREVER,
            lambda: 0,
        )
        routes = [
            *scitt_read_routes(store, service, draft),
            *scitt_write_routes(writes, store, service, door or RegistrationPolicy(), draft),
        ]
        reader = PublishedLog(store)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(office.author.run)
            address = await start(nursery, node_app(reader, writes, routes))
            async with relay_to(store, address) as relay:
                # The public's process as it is, but for being a process.
                public_address = await start(nursery, public_app(reader, scitt_read_routes(store, relay, draft)))
                async with (
                    httpx2.AsyncClient(base_url=f"http://{address}", timeout=PATIENCE, verify=NO_TLS) as client,
                    httpx2.AsyncClient(base_url=f"http://{public_address}", timeout=PATIENCE, verify=NO_TLS) as public,
                ):
                    yield Scitt(client, public, office, index, metrics, relay)
            nursery.cancel_scope.cancel()


async def start(nursery: trio.Nursery, app: ASGIApp) -> str:
    """Serve an application on a free port; return its address."""
    listener = bound()
    address = f"127.0.0.1:{listener.getsockname()[1]}"
    await nursery.start(lambda task_status: serve(app, listener, task_status=task_status))
    return address


def with_scitt(office: Office, work: Callable[[Scitt], Coroutine[Any, Any, None]], **options: Any) -> None:
    """Run ``work`` against a served node."""

    async def main() -> None:
        with trio.fail_after(PATIENCE):
            async with open_scitt(office, **options) as scitt:
                await work(scitt)

    trio.run(main)


def problem_of(response: httpx2.Response) -> tuple[int, str]:
    """Return the status and the code of a concise problem (RFC 9290)."""
    assert response.headers["content-type"] == "application/concise-problem-details+cbor"
    value = codec.decode(response.content, size_max=4_096)
    assert isinstance(value, dict)
    title, detail = value[-1], value[-2]
    assert isinstance(title, str)
    assert isinstance(detail, str)
    assert detail.startswith("Next: ")
    return response.status_code, title.split()[0]
