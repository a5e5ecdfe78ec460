"""The SCITT paths of the public's process, which holds no key: it asks the node, seldom, and adds paths itself (E8).

Whoever takes this process over can have roots of the node's own log signed and nothing else. Its questions are few,
since a signature serves a whole checkpoint, and paced, so that strangers' load stays with this process.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Sequence
from contextlib import asynccontextmanager
from typing import Generic, TypeVar

import httpx
import trio

from glasslog.errors import ProtocolError
from glasslog.scitt.keys import ReceiptKey, decode_key_set
from glasslog.scitt.receipt import CoseReceipt
from glasslog_host.errors import RequestError
from glasslog_host.node_address import UNIX_PREFIX
from glasslog_host.plain_http import NO_TLS
from glasslog_node.scitt.service import Registration, TransparencyService
from glasslog_store.ledger import Ledger

PAUSE_SECONDS = 0.02  # between two questions of a kind: at most 50 a second, each about a millisecond of the node's
WAITING_MAX = 64
KEPT_MAX = 4_096
KEYS_SECONDS = 60.0

K = TypeVar("K")
V = TypeVar("V")


class _Lane(Generic[K, V]):
    """Questions of one kind, one after another; answers are kept. None of another kind is kept waiting."""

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
        """Wait for a turn to ask.

        Raises:
            RequestError: SCITT-05 (429), too many wait already.
        """
        if self._lock.statistics().tasks_waiting >= WAITING_MAX:
            fact = f"{WAITING_MAX} questions to the node that signs are waiting already"
            raise RequestError("SCITT-05", fact, status=429)
        async with self._lock:
            yield
            await trio.sleep(PAUSE_SECONDS)


class RelayedService(TransparencyService):
    """Of a process that reads the log of a node and asks that node for the rest."""

    def __init__(self, log: Ledger, client: httpx.AsyncClient) -> None:
        self._log = log
        self._client = client
        self._digests = _Lane[bytes, int]()
        self._newest = _Lane[int, CoseReceipt]()
        self._older = _Lane[int, CoseReceipt]()
        self._keys = _Lane[None, tuple[float, Sequence[ReceiptKey]]]()

    async def find(self, digest: bytes) -> Registration | None:
        """Ask the node where a statement stands; its place, once it has one, never changes."""
        if (index := self._digests.kept.get(digest)) is not None:
            return Registration(index)
        async with self._digests.turn():
            answer = await self._ask(f"/entries/{digest.hex()}")
        if answer.status_code == 404:
            return None
        if answer.status_code != 200:
            return Registration(None)
        return Registration(self._digests.keep(digest, _read(answer).numbers[1]))

    async def sign(self, size: int) -> CoseReceipt:
        """Have the node sign the root at this size, if it has not; the root has to be the one that is read here."""
        published = self._log.published()
        lane = self._newest if published is not None and size == published.size else self._older
        if (signed := self._kept(size)) is not None:
            return signed
        async with lane.turn():
            if (signed := self._kept(size)) is not None:  # whoever waited before asked for the same
                return signed
            answer = await self._ask(f"/entries/0?size={size}")
            signed = _read(answer)
            if (signed.checkpoint.size, signed.checkpoint.root) != (size, self._log.hash_reader(size).root()):
                raise _unusable("it signed another root than this log has")
            return lane.keep(size, signed)

    def _kept(self, size: int) -> CoseReceipt | None:
        return self._newest.kept.get(size) or self._older.kept.get(size)

    async def keys(self) -> Sequence[ReceiptKey]:
        """Return the node's keys, at most a minute old."""
        if (keys := self._fresh_keys()) is not None:
            return keys
        async with self._keys.turn():
            if (keys := self._fresh_keys()) is None:
                answer = await self._ask("/.well-known/scitt-keys")
                try:
                    keys = decode_key_set(answer.content)
                except ProtocolError as error:
                    raise _unusable(str(error)) from error
                self._keys.keep(None, (trio.current_time(), keys))
        return keys

    def _fresh_keys(self) -> Sequence[ReceiptKey] | None:
        asked, keys = self._keys.kept.get(None, (float("-inf"), ()))
        return keys if trio.current_time() - asked < KEYS_SECONDS else None

    async def _ask(self, path: str) -> httpx.Response:
        """Return the node's answer, which is 200, 302 or 404.

        Raises:
            RequestError: SCITT-01 (501) the node has no receipt key, SCITT-06 (503) it does not answer.
        """
        try:
            answer = await self._client.get(path)
        except httpx.HTTPError as error:
            raise _unusable(str(error) or type(error).__name__) from error
        if answer.status_code == 501:
            step = "ask another validator"
            raise RequestError("SCITT-01", "this node has no receipt key and gives no receipts", step, status=501)
        if answer.status_code not in (200, 302, 404):
            raise _unusable(f"it answered {answer.status_code}")
        return answer


def _read(answer: httpx.Response) -> CoseReceipt:
    try:
        return CoseReceipt.parse(answer.content)
    except ProtocolError as error:
        raise _unusable(str(error)) from error


def _unusable(reason: str) -> RequestError:
    fact = f"the node that signs gives no receipt: {reason[:200]}"
    return RequestError("SCITT-06", fact, status=503)


@asynccontextmanager
async def relay_to(log: Ledger, bind: str) -> AsyncGenerator[RelayedService]:
    """Serve with the help of the node at ``bind``, its ``http.bind``."""
    if bind.startswith(UNIX_PREFIX):
        transport, base = httpx.AsyncHTTPTransport(uds=bind[len(UNIX_PREFIX) :], verify=NO_TLS), "http://node"
    else:
        transport, base = httpx.AsyncHTTPTransport(verify=NO_TLS), f"http://{bind}"
    async with httpx.AsyncClient(base_url=base, transport=transport, timeout=5.0, trust_env=False) as client:
        yield RelayedService(log, client)
