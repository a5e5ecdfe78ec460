"""Fetch what a repair needs from peers and mirrors (specs/protocol/storage.md, S24, S26).

Copies are asked one after another, and the repair verifies each reply, so a wrong one costs only time. Nobody is blamed
for it, because that copy's disk may be failing too.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, suppress
from hashlib import sha256

import trio

from glasslog.consensus.messages import BlockBody, BlockRequest, Chain, ChainRequest, Message, Proposal
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import NOTE_BYTES_MAX, Note
from glasslog.crypto.tiles import TILE_WIDTH, entries_path, split_entries, tile_width
from glasslog.errors import ProtocolError
from glasslog.ledger.block import Ref
from glasslog.limits import LEAF_BYTES_MAX
from glasslog_host.errors import OperatingError
from glasslog_host.http.http_client import ConnectionPool
from glasslog_host.http.http_messages import NoResponseError

_REMEMBERED = 1_024  # requests whose late replies are still recognised
_BUNDLE_BYTES_MAX = TILE_WIDTH * (2 + LEAF_BYTES_MAX)


class RepairRequests:
    """The requests that a repair sends to peers, one at a time.

    Their replies never reach the replica, which would judge an old block by the current epoch's keys.
    """

    def __init__(self, send: Callable[[str, Message], None]) -> None:
        self._send = send
        self._asked = deque[bytes](maxlen=_REMEMBERED)  # hashes of blocks, and digests of proposals
        self._awaited: tuple[str, bytes] | None = None
        self._reply: Message | None = None
        self._arrived = trio.Event()

    async def ask(self, peer: str, request: BlockRequest | ChainRequest, seconds: float) -> Message | None:
        """Return a peer's unverified reply, or None if it sends none in time."""
        digest = request.last_hash if isinstance(request, BlockRequest) else request.digest
        self._asked.append(digest)
        self._awaited = peer, digest
        self._reply = None
        self._arrived = trio.Event()
        self._send(peer, request)
        with trio.move_on_after(seconds):
            await self._arrived.wait()
        self._awaited = None
        return self._reply

    def take(self, peer: str, message: Message) -> bool:
        """Return whether a message is the reply to a repair's request, and keep it if that request still waits."""
        if not self._asked:
            return False
        if isinstance(message, BlockBody):
            digest = sha256(message.header).digest()
        elif isinstance(message, Chain) and message.proposals:
            digest = message.proposals[-1].digest
        else:
            return False
        if self._awaited == (peer, digest):
            self._reply = message
            self._arrived.set()
        return digest in self._asked


class PeersAndMirrors:
    """A node's ``OtherCopies``. Its methods block, and must run in a trio worker thread.

    ``seconds`` is how long one copy may take for one reply.
    """

    def __init__(
        self, requests: RepairRequests, list_peers: Callable[[], list[str]], mirrors: Sequence[str], seconds: float
    ) -> None:
        self.seconds = seconds
        self._requests = requests
        self._list_peers = list_peers
        self._mirrors = mirrors
        self._failed_at: dict[str, float] = {}  # by peer or mirror

    def _take_turns(self, copies: Sequence[str]) -> Iterator[str]:
        """Yield the copies, those that failed recently last. A caller that asks for the next was not satisfied."""
        for copy in sorted(copies, key=lambda name: self._failed_at.get(name, 0.0)):
            trio.from_thread.check_cancelled()
            yield copy
            self._failed_at[copy] = time.monotonic()

    def _ask_peers(self, request: BlockRequest | ChainRequest) -> Iterator[Message | None]:
        for peer in self._take_turns(trio.from_thread.run_sync(self._list_peers)):
            yield trio.from_thread.run(self._requests.ask, peer, request, self.seconds)

    def find_block(self, ref: Ref) -> Iterator[BlockBody]:
        """See ``OtherCopies``."""
        for reply in self._ask_peers(BlockRequest(ref.author, ref.seq, ref.seq, ref.hash)):
            if isinstance(reply, BlockBody):
                yield reply

    def find_chain(self, epoch: int, view: int, digest: bytes) -> Iterator[tuple[Proposal, ...]]:
        """See ``OtherCopies``."""
        for reply in self._ask_peers(ChainRequest(epoch, view, digest)):
            if isinstance(reply, Chain):
                yield reply.proposals

    def find_leaves(self, start: int, end: int) -> Iterator[list[bytes]]:
        """See ``OtherCopies``."""
        for address in self._take_turns(self._mirrors):
            leaves: list[bytes] = []
            with suppress(NoResponseError, OperatingError, ProtocolError), closing(ConnectionPool(address)) as pool:
                leaves = self._download_leaves(pool, start, end)
            if len(leaves) == end - start:
                yield leaves

    def _download_leaves(self, pool: ConnectionPool, start: int, end: int) -> list[bytes]:
        # A mirror has only the partial bundle of its own checkpoint.
        size = Checkpoint.parse(Note.parse(self._download(pool, "checkpoint", NOTE_BYTES_MAX)).text).size
        if not 0 <= start <= end <= size:
            return []
        leaves: list[bytes] = []
        for first in range(start - start % TILE_WIDTH, end, TILE_WIDTH):
            index = first // TILE_WIDTH
            paths = (entries_path(index, tile_width(size, 0, index), has_stubs=each) for each in (False, True))
            bundle = next(filter(None, (self._download(pool, path, _BUNDLE_BYTES_MAX) for path in paths)), b"")
            leaves += split_entries(bundle)[max(0, start - first) : end - first]
        return leaves

    def _download(self, pool: ConnectionPool, path: str, size_max: int) -> bytes:
        trio.from_thread.check_cancelled()
        response = pool.send(f"/{path}", size_max=size_max, ends=time.monotonic() + self.seconds)
        return response.body if response.status == 200 else b""
