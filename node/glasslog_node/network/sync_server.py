"""Serve blocks and finalized heights from the store to peers that are catching up (wire.md, W5).

Each peer has its own task, which sends no faster than the peer reads. Each message is sent in the lane for its
type (W3).
"""

from __future__ import annotations

import time
from collections.abc import Collection, Iterator

import structlog
import trio

from glasslog.consensus.effects import Serve
from glasslog.consensus.messages import (
    BlockBody,
    BlockRequest,
    Chain,
    ChainRequest,
    EndingRun,
    FinalizedRun,
    Message,
    NextMembers,
    RunRequest,
    TransitionCheckpoint,
)
from glasslog.consensus.wire import encode_message
from glasslog_node.network.token_bucket import TokenBucket
from glasslog_node.network.transport import Lane, Transport
from glasslog_store.archive_reader import ArchiveError
from glasslog_store.damage import LogDamageError
from glasslog_store.store import Store

QUEUED_BYTES_MAX = 4 << 20  # read ahead per peer
REQUESTS_MAX = 64  # queued per peer; further requests are dropped
BATCH_BYTES = 16 << 10  # of small blocks, read between two turns of the other tasks
CPU_SHARE, CPU_BURST_SECONDS = 0.25, 2.0  # per peer; the requester needs far longer to verify and store an answer
SEND_SECONDS_PER_BYTE = 2e-9  # for encrypting and writing, which another task does
POLL_SECONDS = 0.02
ARCHIVE_SECONDS = 60.0  # between two log lines about an archive that cannot be read


class SyncServer:
    """Serves the requests of peers that are catching up, for blocks and finalized heights."""

    def __init__(self, store: Store, transport: Transport) -> None:
        self._store = store
        self._transport = transport
        self._queues: dict[str, trio.MemorySendChannel[Serve]] = {}  # one peer's requests, in order
        self._nursery: trio.Nursery | None = None
        self._silent_until = float("-inf")

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Serve until cancelled."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            task_status.started()
            await trio.sleep_forever()

    def put(self, request: Serve) -> None:
        """Queue a peer's request, or drop it if the peer has too many queued; the peer will retry."""
        queue = self._queues.get(request.peer)
        if queue is None:
            queue, requests = trio.open_memory_channel[Serve](REQUESTS_MAX)
            self._queues[request.peer] = queue
            assert self._nursery is not None, "requests come only once the node runs"
            self._nursery.start_soon(self._serve_peer, requests)
        try:
            queue.send_nowait(request)
        except trio.WouldBlock:
            return

    async def _serve_peer(self, requests: trio.MemoryReceiveChannel[Serve]) -> None:
        thread = trio.CapacityLimiter(1)  # one per peer, so that archive reads do not delay other peers
        budget = TokenBucket(CPU_SHARE, CPU_BURST_SECONDS)  # a request's size does not show what its answer costs
        async for request in requests:
            answer = _charge_reads(self._answer(request), budget)  # lazily: it is read as fast as the peer takes it
            unflushed = 0
            while (message := await self._read_next(answer, request, thread)) is not None:
                begun = time.thread_time()
                send_message(self._transport, (request.peer,), message)
                size = len(message.header) + len(message.entries) if isinstance(message, BlockBody) else 0
                budget.units -= time.thread_time() - begun + size * SEND_SECONDS_PER_BYTE
                unflushed += size
                if unflushed >= BATCH_BYTES:
                    unflushed = 0
                    await self._flush(request.peer, budget)
            await self._flush(request.peer, budget)

    async def _read_next(
        self, answer: Iterator[Message], request: Serve, thread: trio.CapacityLimiter
    ) -> Message | None:
        """Return the next message for a peer's request, unless the peer has disconnected.

        If the archive is unreadable or the log is damaged, the peer must ask elsewhere (S16, S20).
        """
        if request.peer not in self._transport.links:
            return None
        try:
            if self._store.archived is None or not isinstance(request.request, BlockRequest):
                return next(answer, None)
            return await trio.to_thread.run_sync(lambda: next(answer, None), limiter=thread)
        except LogDamageError:
            return None  # the store has reported it for repair
        except ArchiveError as error:
            if trio.current_time() >= self._silent_until:
                self._silent_until = trio.current_time() + ARCHIVE_SECONDS
                fields = {"code": error.code, "fact": error.fact, "next": error.next_step}
                structlog.get_logger("node").error("cannot serve archived blocks", peer=request.peer, **fields)
            return None

    def _answer(self, request: Serve) -> Iterator[Message]:
        match request.request:
            case BlockRequest(author, first_seq, last_seq, last_hash):
                yield from self._store.blocks(author, first_seq, last_seq, last_hash)
            case RunRequest(height):
                run = self._store.run(height)
                yield from self._store.ending(height) if run is None else (run,)
            case ChainRequest(epoch, view, digest):
                if chain := self._store.chain(epoch, view, digest):
                    yield chain

    async def _flush(self, peer: str, budget: TokenBucket) -> None:
        """Send what is queued, let other tasks run, and wait for the peer's budget and for room in its queue."""
        self._transport.flush()
        await trio.lowlevel.checkpoint()
        await budget.spend()
        while True:
            state = self._transport.peers().get(peer)
            if state is None or not state.connected or state.queued_bytes < QUEUED_BYTES_MAX:
                return
            await trio.sleep(POLL_SECONDS)


def _charge_reads(answer: Iterator[Message], budget: TokenBucket) -> Iterator[Message]:
    """Yield an answer's messages, and subtract the CPU time of reading them from the budget."""
    while True:
        begun = time.thread_time()
        message = next(answer, None)
        budget.units -= time.thread_time() - begun
        if message is None:
            return
        yield message


def send_message(transport: Transport, peers: Collection[str], message: Message) -> None:
    """Queue a message for each of the peers that is connected."""
    links = transport.links
    recipients = [peer for peer in peers if peer in links]
    if recipients:
        transport.queue(recipients, encode_message(message), lane_of(message))


def lane_of(message: Message) -> Lane:
    """Return a message's priority lane. Block bodies and catch-up data are bulk, so that they never delay a vote."""
    bulk = BlockBody | FinalizedRun | EndingRun | NextMembers | Chain | TransitionCheckpoint
    return Lane.BULK if isinstance(message, bulk) else Lane.CONTROL
