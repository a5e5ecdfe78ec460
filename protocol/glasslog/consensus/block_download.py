"""Download the blocks of finalized heights from several peers at once (specs/protocol/consensus.md, A22).

Finalized proposals name each author's last block in each height. The download cuts the authors' chains into ranges at
those blocks, and requests each range from one peer. A peer has about a second of its measured rate in flight, so the
link stays full, and the deadline of a request follows the bytes ahead of it. Blocks wait on disk for their height.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from itertools import takewhile

from glasslog.consensus.messages import BlockRequest, Proposal
from glasslog.consensus.replica_state import ReplicaState
from glasslog.errors import AdmissionError
from glasslog.ledger.block import Ref
from glasslog.ledger.block_body import Block
from glasslog.limits import REQUEST_BLOCKS_MAX

PEERS_MAX = 4  # that serve blocks at the same time
AHEAD_BYTES_MAX = 64 << 20  # requested or stored, but not yet executed
REQUESTS_MAX = 8  # in flight to one peer, which keeps the responses within its free allowance (wire.md, W7)
RANGE_BYTES_MIN, RANGE_BYTES_MAX = 32 << 10, 1 << 20
IN_FLIGHT_MS = 1_000  # a peer's requests in flight take about this long at its rate; above any round trip on Earth
SLACK = 4  # a request is late after this many times its expected duration
PATIENCE_MS_MAX = 120_000
FORGIVEN_MS = 30_000  # after this, a peer that failed is tried again even if others are available
INITIAL_RATE, RATE_MIN = 128.0, 4.0  # bytes per ms: 1 Mbit/s and 32 kbit/s
INITIAL_LEAF_BYTES = 1_000.0
_RATE_WEIGHT_MS = 100.0  # how much measured time an assumed rate counts for
_LEAVES_AVERAGED = 1_000


@dataclass(slots=True)
class _Range:
    """Consecutive blocks of one author, up to a block that a finalized proposal names."""

    first_seq: int
    last: Ref
    height: int  # of the last block
    start: int  # the log's size before the first block's height
    leaves: float  # estimated, because a proposal gives only the total of its authors
    peer: str | None = None  # None while the range waits to be requested
    asked_at: int = 0
    asked_rate: float = 0.0
    asked_leaf_bytes: float = 0.0
    leaves_ahead: float = 0.0  # in flight from that peer at the time of the request, including this range
    owed: dict[str, int] = field(default_factory=dict[str, int])  # by peer: requested blocks that have not arrived


@dataclass(slots=True)
class _Source:
    """A peer's download rate, as a moving average over the time in which it had requests in flight."""

    received: float = INITIAL_RATE * _RATE_WEIGHT_MS
    elapsed: float = _RATE_WEIGHT_MS
    heard_at: int = 0

    @property
    def rate(self) -> float:
        return max(self.received / self.elapsed, RATE_MIN)

    def measure(self, size: int, now: int) -> None:
        waited, self.heard_at = now - self.heard_at, now
        kept = IN_FLIGHT_MS / (IN_FLIGHT_MS + waited)
        self.received, self.elapsed = self.received * kept + size, self.elapsed * kept + waited


class BlockDownload:
    """The replica component that schedules block requests while catching up.

    ``height`` is the last finalized height that was given to ``plan``.
    """

    def __init__(self, replica: ReplicaState) -> None:
        self._r = replica
        self.height = 0
        self._size = 0  # the log's size at that height
        self._tips: dict[str, int] = {}  # by author: the last planned block's number
        self._waiting: dict[str, list[_Range]] = {}  # by author, in order: never requested, one for each height
        self._open: list[_Range] = []  # requested, and incomplete
        self._sources: dict[str, _Source] = {}
        self._failed_at: dict[str, int] = {}
        self._leaf_bytes = INITIAL_LEAF_BYTES
        self._leaves_seen = 0
        self._run_bytes = 0  # of the last requested run, which shares the link with the blocks

    @property
    def is_active(self) -> bool:
        """Whether some planned height is not yet executed."""
        return self.height > self._r.branches.last_final.height

    @property
    def ranges(self) -> int:
        """The number of ranges that have not been requested yet."""
        return sum(map(len, self._waiting.values()))

    def plan(self, proposals: Iterable[Proposal]) -> None:
        """Add the blocks of consecutive finalized heights. Those that do not extend the plan are skipped."""
        branches = self._r.branches
        if not self.is_active:
            self.height, self._size = branches.last_final.height, branches.state.size
            self._tips, self._waiting, self._open, self._sources = {}, {}, [], {}
        for proposal in proposals:
            if proposal.height != self.height + 1:
                continue
            firsts = [(self._tips.get(ref.author) or branches.tip(ref.author).seq) + 1 for ref in proposal.advance]
            blocks = sum(ref.seq - first + 1 for ref, first in zip(proposal.advance, firsts, strict=True))
            block_leaves = (proposal.size - self._size - 1) / max(blocks, 1)
            for ref, first in zip(proposal.advance, firsts, strict=True):
                self._tips[ref.author] = ref.seq
                range_ = _Range(first, ref, proposal.height, self._size, (ref.seq - first + 1) * block_leaves)
                self._waiting.setdefault(ref.author, []).append(range_)
            self.height, self._size = proposal.height, proposal.size

    # --- responses --------------------------------------------------------------------------------

    def expects(self, peer: str, ref: Ref) -> bool:
        """Return whether a block was requested from this peer and is still needed. Late responses count too."""
        return self._find(peer, ref) is not None

    def _find(self, peer: str, ref: Ref) -> _Range | None:
        for range_ in self._open:
            if range_.first_seq <= ref.seq <= range_.last.seq and range_.last.author == ref.author:
                is_needed = range_.owed.get(peer) and ref.seq > self._r.branches.tip(ref.author).seq
                return range_ if is_needed else None
        return None

    def received(self, peer: str, block: Block) -> None:
        """Record a verified block that was just stored, if it answers a request."""
        range_ = self._find(peer, block.ref)
        if range_ is None:
            return
        range_.owed[peer] -= 1
        self._source(peer).measure(block.body_bytes, self._r.now.mono)
        leaves = block.header.count + 1
        self._leaves_seen = min(self._leaves_seen, _LEAVES_AVERAGED) + leaves
        self._leaf_bytes += (block.body_bytes - leaves * self._leaf_bytes) / self._leaves_seen
        if self._missing(range_) is None:
            self._failed_at.pop(peer, None)
            self._open = [other for other in self._open if other is not range_]

    def _missing(self, range_: _Range) -> BlockRequest | None:
        """Return the request for a range's blocks that are not stored, or None if it is complete."""
        r = self._r
        first = max(range_.first_seq, r.branches.tip(range_.last.author).seq + 1)
        try:
            return r.block_pool.missing_from(first, range_.last)
        except AdmissionError:
            return None  # a quorum finalized a broken chain: executing it halts the replica

    # --- peers ------------------------------------------------------------------------------------

    def _source(self, peer: str) -> _Source:
        return self._sources.setdefault(peer, _Source(heard_at=self._r.now.mono))

    def fail(self, peer: str) -> None:
        """Give a late, lying or disconnected peer's ranges to others, and restart its rate from a low value."""
        now = self._failed_at[peer] = self._r.now.mono
        rate = min(self._source(peer).rate, INITIAL_RATE) / 2
        self._sources[peer] = _Source(rate * _RATE_WEIGHT_MS, heard_at=now)
        for range_ in self._open:
            if range_.peer == peer:
                range_.peer = None

    def has_failed(self, peer: str) -> bool:
        """Return whether a peer failed recently, and has completed no range since."""
        return peer in self._failed_at and self._r.now.mono < self._failed_at[peer] + FORGIVEN_MS

    def usable(self, peers: list[str]) -> list[str]:
        """Return the peers that have not failed recently or, if all have, the one that failed first."""
        sound = [peer for peer in peers if not self.has_failed(peer)]
        return sound or sorted(peers, key=self._failed_at.__getitem__)[:1]

    def expect_run(self, peer: str, size: int) -> int:
        """Record a run request, and return the time, in ms, that the peer gets: the run waits behind its blocks."""
        self._run_bytes = size
        queued = sum(range_.leaves for range_ in self._open if range_.peer == peer) * self._leaf_bytes
        rate = self._sources[peer].rate if peer in self._sources else INITIAL_RATE
        return self._duration(queued / rate + size / max(rate, INITIAL_RATE / 8))

    def _duration(self, expected_ms: float) -> int:
        return self._r.config.timing.fetch_retry + int(min(SLACK * expected_ms, PATIENCE_MS_MAX))

    def _deadline(self, range_: _Range, best_rate: float) -> int:
        """Return when a request is late. A falling rate extends this only if the other peers are as slow."""
        size = range_.leaves_ahead * max(range_.asked_leaf_bytes, self._leaf_bytes) + self._run_bytes
        rate = range_.asked_rate
        if range_.peer is not None and len(self._sources) > 1:
            rate = min(rate, self._sources[range_.peer].rate)
        return range_.asked_at + self._duration(size / max(rate, best_rate / 2))

    # --- requests ---------------------------------------------------------------------------------

    def send_due(self) -> None:
        """Replace the peers that are late, and fill every peer's window with the oldest missing ranges."""
        r = self._r
        self._open = [range_ for range_ in self._open if self._missing(range_) is not None]
        best_rate = max((source.rate for source in self._sources.values()), default=INITIAL_RATE)
        for range_ in self._open:
            if range_.peer is not None and r.now.mono >= self._deadline(range_, best_rate):
                self.fail(range_.peer)
        while (oldest := self._next_range()) is not None and (peer := self._free_peer(oldest.height)) is not None:
            self._request(oldest, peer)
        for range_ in self._open:
            if range_.peer is not None:
                r.wake_at(max(self._deadline(range_, best_rate), r.now.mono + 1))

    def _next_range(self) -> _Range | None:
        """Return the oldest range to request, unless it is too far ahead of the executed heights."""
        for author, waiting in list(self._waiting.items()):
            del waiting[: len(list(takewhile(lambda range_: self._missing(range_) is None, waiting)))]
            if not waiting:
                del self._waiting[author]
        due = [range_ for range_ in self._open if range_.peer is None] or [
            waiting[0] for waiting in self._waiting.values()
        ]
        oldest = min(due, key=lambda range_: range_.start, default=None)
        if oldest is None or oldest.owed:
            return oldest
        return oldest if (oldest.start - self._r.branches.state.size) * self._leaf_bytes < AHEAD_BYTES_MAX else None

    def _free_peer(self, height: int) -> str | None:
        """Return the peer that would answer first, among those that may have this height and room in their window."""
        r = self._r
        ahead = sorted(peer for peer, status in r.peers.statuses.items() if status.height >= height)
        if all(self.has_failed(peer) for peer in ahead):  # statuses are only hints, and up to 2 s old
            ahead += [member.name for member in r.membership.validators if member.name in r.connected - {*ahead}]
        in_flight: dict[str, list[float]] = {}
        for range_ in self._open:
            if range_.peer is not None:
                in_flight.setdefault(range_.peer, []).append(range_.leaves * self._leaf_bytes)
        waits: list[tuple[float, bool, str]] = []
        for peer in self.usable(ahead):
            sizes = in_flight.get(peer, [])
            wait = sum(sizes) / self._sources[peer].rate if sizes else 0.0
            if len(sizes) < REQUESTS_MAX and wait < IN_FLIGHT_MS and (sizes or len(in_flight) < PEERS_MAX):
                waits.append((wait, r.membership.index_of(peer) is None, peer))
        return min(waits)[2] if waits else None

    def _request(self, range_: _Range, peer: str) -> None:
        r, source = self._r, self._source(peer)
        ahead = [other.leaves for other in self._open if other.peer == peer]
        if not ahead:
            source.heard_at = r.now.mono  # idle time is not part of its rate
        if not range_.owed:
            range_ = self._merge(self._waiting[range_.last.author], peer)
            self._open.append(range_)
        request = self._missing(range_)
        if request is None:
            self._open = [other for other in self._open if other is not range_]
            return
        range_.peer, range_.asked_at, range_.leaves_ahead = peer, r.now.mono, sum(ahead) + range_.leaves
        range_.asked_rate, range_.asked_leaf_bytes = source.rate, self._leaf_bytes if self._leaves_seen else 0.0
        range_.owed[peer] = request.last_seq - request.first_seq + 1
        r.send(peer, request)

    def _merge(self, waiting: list[_Range], peer: str) -> _Range:
        """Remove an author's next heights from ``waiting``, as one range that fills a part of the peer's window."""
        size = min(max(self._sources[peer].rate * IN_FLIGHT_MS / 4, RANGE_BYTES_MIN), RANGE_BYTES_MAX)
        status = self._r.peers.statuses.get(peer)
        first, leaves, count = waiting[0], waiting[0].leaves, 1
        for following in waiting[1:REQUEST_BLOCKS_MAX]:
            is_known = status is None or not first.height <= status.height < following.height
            fits = following.last.seq - first.first_seq < REQUEST_BLOCKS_MAX
            if not (is_known and fits) or (leaves + following.leaves) * self._leaf_bytes > size:
                break
            leaves, count = leaves + following.leaves, count + 1
        merged = replace(waiting[count - 1], first_seq=first.first_seq, start=first.start, leaves=leaves)
        del waiting[:count]
        return merged
