"""Plan the download of the blocks of missed, finalized heights (specs/protocol/consensus.md, A22).

Finalized proposals name each author's last block in each height. The download cuts the authors' chains into ranges at
those blocks, and declares the oldest ranges to the request scheduler, as many as its peers have room for. Blocks wait
on disk for their height.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from itertools import takewhile

from glasslog.consensus.messages import BlockRequest, Proposal
from glasslog.consensus.replica_state import ReplicaState
from glasslog.ledger.block import Ref
from glasslog.ledger.block_body import Block
from glasslog.limits import BLOCK_BYTES_MAX, REQUEST_BLOCKS_MAX

BLOCKS = "blocks"  # the kind of request
AHEAD_BYTES_MAX = 64 << 20  # requested or stored, but not yet executed
RANGE_BYTES_MIN, RANGE_BYTES_MAX = 32 << 10, 1 << 20
RANGES_PER_WINDOW = 4
INITIAL_LEAF_BYTES = 1_000.0
_LEAVES_AVERAGED = 1_000


@dataclass(frozen=True, slots=True)
class _Range:
    """Consecutive blocks of one author, up to a block that a finalized proposal names."""

    first_seq: int
    last: Ref
    height: int  # of the last block
    start: int  # the log's size before the first block's height
    leaves: float  # estimated, because a proposal gives only the total of its authors


class BlockDownload:
    """The replica component that finds the missing blocks of finalized heights.

    ``height`` is the last finalized height that was given to ``plan``.
    """

    def __init__(self, replica: ReplicaState) -> None:
        self._r = replica
        self._validators = frozenset(validator.name for validator in replica.membership.validators)
        self.height = 0
        self._size = 0  # the log's size at that height
        self._tips: dict[str, int] = {}  # by author: the last planned block's number
        self._waiting: dict[str, list[_Range]] = {}  # by author, in order: never requested, one for each height
        self._open: list[_Range] = []  # requested, and incomplete
        self._leaf_bytes = INITIAL_LEAF_BYTES
        self._leaves_seen = 0

    @property
    def backlog(self) -> int:
        """The number of missed heights that are verified as final, but not yet executed."""
        return max(self.height - self._r.branches.last_final.height, 0)

    @property
    def ranges(self) -> int:
        """The number of ranges that have not been requested yet."""
        return sum(map(len, self._waiting.values()))

    def plan(self, proposals: Iterable[Proposal]) -> None:
        """Add the blocks of consecutive finalized heights. Those that do not extend the plan are skipped."""
        branches = self._r.branches
        if not self.backlog:
            self.height, self._size = branches.last_final.height, branches.state.size
            self._tips, self._waiting, self._open = {}, {}, []
        for proposal in proposals:
            if proposal.height != self.height + 1:
                continue
            firsts = [(self._tips.get(ref.author) or branches.tip(ref.author).seq) + 1 for ref in proposal.advance]
            blocks = sum(ref.seq - first + 1 for ref, first in zip(proposal.advance, firsts, strict=True))
            block_leaves = (proposal.size - self._size - 1) / max(blocks, 1)
            for ref, first in zip(proposal.advance, firsts, strict=True):
                self._tips[ref.author] = ref.seq
                range_ = _Range(first, ref, proposal.height, self._size, (ref.seq - first + 1) * block_leaves)
                if ref.author not in self._waiting and self._r.requests.is_in_flight((BLOCKS, ref)):
                    self._open.append(range_)  # it was requested while its view was current
                else:
                    self._waiting.setdefault(ref.author, []).append(range_)
            self.height, self._size = proposal.height, proposal.size

    def covers(self, ref: Ref) -> bool:
        """Return whether a planned height has a block with this block's author and number."""
        return ref.seq <= self._tips.get(ref.author, 0)

    def list_targets(self, ref: Ref) -> list[Ref]:
        """Return the last blocks of the requested ranges that include this block's author and number."""
        covering = [range_.last for range_ in self._open if range_.first_seq <= ref.seq <= range_.last.seq]
        return [last for last in covering if last.author == ref.author]

    def measure(self, block: Block) -> None:
        """Update the average size of a leaf, from which the sizes of ranges are estimated."""
        leaves = block.header.count + 1
        self._leaves_seen = min(self._leaves_seen, _LEAVES_AVERAGED) + leaves
        self._leaf_bytes += (block.body_bytes - leaves * self._leaf_bytes) / self._leaves_seen

    def want_open(self) -> None:
        """Declare the requested ranges that are still incomplete."""
        self._open = [range_ for range_ in self._open if self._want(range_) or self._unstored(range_) is not None]

    def want_next(self) -> bool:
        """Declare the oldest range that is not yet requested, if a peer has room. Return whether there was one."""
        r = self._r
        for author, waiting in list(self._waiting.items()):
            del waiting[: len(list(takewhile(lambda range_: self._unstored(range_) is None, waiting)))]
            if not waiting:
                del self._waiting[author]
        oldest = min((waiting[0] for waiting in self._waiting.values()), key=lambda range_: range_.start, default=None)
        request = None if oldest is None else self._unstored(oldest)
        if oldest is None or request is None or not r.validation.has_room(request.author, request.first_seq):
            return False
        if (oldest.start - r.branches.state.size) * self._leaf_bytes >= AHEAD_BYTES_MAX:
            return False
        room = r.requests.find_room(BLOCKS, request, self._list_sources(oldest))
        if room is None:
            return False
        merged = self._merge(self._waiting[oldest.last.author], *room)
        self._open.append(merged)
        self._want(merged)
        return True

    def _unstored(self, range_: _Range) -> BlockRequest | None:
        return self._r.find_unstored_blocks(range_.first_seq, range_.last)

    def _list_sources(self, range_: _Range) -> list[str]:
        """Return the peers that report this height. Statuses are up to 2 s old, so validators may have a recent one."""
        r = self._r
        ahead = sorted([peer for peer, status in r.peers.statuses.items() if status.height >= range_.height])
        if len(self._validators.intersection(ahead)) > r.membership.faults:
            return ahead
        recent = range_.height - r.config.timing.far_behind
        near = [peer for peer, status in r.peers.statuses.items() if recent <= status.height < range_.height]
        return ahead + sorted(self._validators.intersection(near))

    def _want(self, range_: _Range) -> bool:
        """Declare a range's blocks that have not arrived, and return whether there are any."""
        request = self._r.find_missing_blocks(range_.first_seq, range_.last)
        if request is None:
            return False
        size = min(range_.leaves * self._leaf_bytes, (range_.last.seq - range_.first_seq + 1) * BLOCK_BYTES_MAX)
        sources, piece = self._list_sources(range_), self._r.block_bytes_max(request.author)
        self._r.requests.want(
            (BLOCKS, range_.last), request, sources, size=size, piece=piece, is_proven=True, is_bulk=True
        )
        return True

    def _merge(self, waiting: list[_Range], peer: str, window: float) -> _Range:
        """Remove an author's next heights from ``waiting``, as one range that fills a part of the peer's window."""
        size = min(max(window / RANGES_PER_WINDOW, RANGE_BYTES_MIN), RANGE_BYTES_MAX)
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
