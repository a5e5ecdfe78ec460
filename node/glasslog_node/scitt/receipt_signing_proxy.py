"""Issue SCITT receipts from the public process, which has no key, by asking the node to sign roots (E8).

An attacker who controls this process can only get roots of the node's own log signed. One signature serves a whole
checkpoint, and requests to the node are throttled, so public load stays in this process.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Sequence
from contextlib import asynccontextmanager

import httpx2
import trio

from glasslog.errors import ProtocolError
from glasslog.scitt.receipt import CoseReceipt
from glasslog.scitt.receipt_keys import ReceiptKey, decode_key_set
from glasslog_host.errors import RequestError
from glasslog_host.http.http_routes import NO_TLS
from glasslog_host.node_address import UNIX_PREFIX
from glasslog_node.scitt.receipt_service import Registration, TransparencyService
from glasslog_store.finalized_log_reader import Ledger

PAUSE_SECONDS = 0.02  # between requests of one kind: at most 50 a second, each about a millisecond for the node
WAITING_MAX = 64
KEPT_MAX = 4_096
KEYS_SECONDS = 60.0


class _RequestQueue[K, V]:
    """A throttled queue and cache for one kind of request to the signing node, independent of the other kinds."""

    def __init__(self) -> None:
        self.kept: dict[K, V] = {}
        self._lock = trio.Lock()

    def keep(self, key: K, value: V) -> V:
        while len(self.kept) >= KEPT_MAX:
            del self.kept[next(iter(self.kept))]
        self.kept[key] = value
        return value

    @asynccontextmanager
    async def turn(self) -> AsyncGenerator[None]:
        """Wait for a turn to send a request.

        Raises:
            RequestError: SCITT-05 (429), too many are waiting.
        """
        if self._lock.statistics().tasks_waiting >= WAITING_MAX:
            fact = f"{WAITING_MAX} requests are already waiting for the signing node"
            raise RequestError("SCITT-05", fact, status=429)
        async with self._lock:
            yield
            await trio.sleep(PAUSE_SECONDS)


class RelayedService(TransparencyService):
    """A transparency service that reads the store directly and asks the node for signatures, keys and lookups."""

    def __init__(self, log: Ledger, client: httpx2.AsyncClient) -> None:
        self._log = log
        self._client = client
        self._digests = _RequestQueue[bytes, int]()
        self._newest = _RequestQueue[int, CoseReceipt]()
        self._older = _RequestQueue[int, CoseReceipt]()
        self._keys = _RequestQueue[None, tuple[float, Sequence[ReceiptKey]]]()

    async def find(self, digest: bytes) -> Registration | None:
        """Ask the node for a statement's log index, which is cached because it never changes."""
        if (index := self._digests.kept.get(digest)) is not None:
            return Registration(index)
        async with self._digests.turn():
            response = await self._ask(f"/entries/{digest.hex()}")
        if response.status_code == 404:
            return None
        if response.status_code == 410:
            fact = "the node acknowledged this statement, but a reconfiguration has barred it from the log"
            return Registration(None, RequestError("SUBMIT-12", fact, status=410))
        if response.status_code != 200:
            return Registration(None)
        return Registration(self._digests.keep(digest, _read(response).numbers[1]))

    async def sign(self, size: int) -> CoseReceipt:
        """Return the node's signature over the root at ``size``, checked against the local root and cached."""
        published = self._log.published()
        queue = self._newest if published is not None and size == published.size else self._older
        if (signed := self._kept(size)) is not None:
            return signed
        async with queue.turn():
            if (signed := self._kept(size)) is not None:  # an earlier waiter fetched the same size
                return signed
            response = await self._ask(f"/entries/0?size={size}")
            signed = _read(response)
            if (signed.checkpoint.size, signed.checkpoint.root) != (size, self._log.hash_reader(size).root()):
                raise _unusable("it signed a different root than this log has")
            return queue.keep(size, signed)

    def _kept(self, size: int) -> CoseReceipt | None:
        return self._newest.kept.get(size) or self._older.kept.get(size)

    async def keys(self) -> Sequence[ReceiptKey]:
        """Return the node's public receipt keys, cached for at most a minute."""
        if (keys := self._fresh_keys()) is not None:
            return keys
        async with self._keys.turn():
            if (keys := self._fresh_keys()) is None:
                response = await self._ask("/.well-known/scitt-keys")
                try:
                    keys = decode_key_set(response.content)
                except ProtocolError as error:
                    raise _unusable(str(error)) from error
                self._keys.keep(None, (trio.current_time(), keys))
        return keys

    def _fresh_keys(self) -> Sequence[ReceiptKey] | None:
        fetched_at, keys = self._keys.kept.get(None, (float("-inf"), ()))
        return keys if trio.current_time() - fetched_at < KEYS_SECONDS else None

    async def _ask(self, path: str) -> httpx2.Response:
        """Send a GET to the node and return its response, which is 200, 404, 410, or 204 or 302 for a pending entry.

        Raises:
            RequestError: SCITT-01 (501) the node has no receipt key, SCITT-06 (503) it is unavailable.
        """
        try:
            response = await self._client.get(path)
        except httpx2.HTTPError as error:
            raise _unusable(str(error) or type(error).__name__) from error
        if response.status_code == 501:
            step = "ask another validator"
            raise RequestError("SCITT-01", "this node has no receipt key and cannot issue receipts", step, status=501)
        if response.status_code not in (200, 204, 302, 404, 410):
            raise _unusable(f"it responded with status {response.status_code}")
        return response


def _read(response: httpx2.Response) -> CoseReceipt:
    try:
        return CoseReceipt.parse(response.content)
    except ProtocolError as error:
        raise _unusable(str(error)) from error


def _unusable(reason: str) -> RequestError:
    fact = f"the signing node returned no receipt: {reason[:200]}"
    return RequestError("SCITT-06", fact, status=503)


@asynccontextmanager
async def relay_to(log: Ledger, bind: str) -> AsyncGenerator[RelayedService]:
    """Yield a transparency service that relays to the node whose ``http.bind`` is ``bind``."""
    async with connect_to_node(bind) as client:
        yield RelayedService(log, client)


def connect_to_node(bind: str) -> httpx2.AsyncClient:
    """Return an HTTP client for the node whose ``http.bind`` is ``bind``."""
    if bind.startswith(UNIX_PREFIX):
        transport, base = httpx2.AsyncHTTPTransport(uds=bind[len(UNIX_PREFIX) :], verify=NO_TLS), "http://node"
    else:
        transport, base = httpx2.AsyncHTTPTransport(verify=NO_TLS), f"http://{bind}"
    return httpx2.AsyncClient(base_url=base, transport=transport, timeout=5.0, trust_env=False)
