"""The deterministic state machine that consensus replicates: appending a height (specs/protocol/log.md, L7 and L8).

A ``LedgerState`` is immutable: the Merkle tree's right edge and the tip of every author's chain. ``extend`` derives the
next height's state, so each proposal has its own state on top of its parent's, and a speculative branch never touches
the store. When a height is finalized, its ``HeightPlan`` is written.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise

from glasslog.crypto.merkle import hash_leaf
from glasslog.crypto.tiles import Edge, Tile
from glasslog.errors import AdmissionError
from glasslog.ledger import budget
from glasslog.ledger.block import Ref
from glasslog.ledger.block_body import Block
from glasslog.ledger.entry import HeightEnd, Member, encode_leaf
from glasslog.ledger.membership import Membership
from glasslog.limits import HEIGHT_BYTES_MAX, HEIGHT_ENTRIES_MAX


@dataclass(frozen=True, slots=True)
class Tip:
    """The tip of an author's chain: the last block's number and hash, and the next entry number."""

    seq: int
    hash: bytes
    next_entry: int


@dataclass(frozen=True, slots=True)
class BlockSummary:
    """A verified block without its entries, which is all that the ledger needs."""

    ref: Ref
    prev: bytes
    first: int
    count: int
    body_bytes: int
    leaf_hashes: bytes  # (count + 1) * 32: the entries', then the header's
    leaf: bytes  # the header leaf

    @property
    def tip(self) -> Tip:
        """The tip of the author's chain after this block."""
        return Tip(self.ref.seq, self.ref.hash, self.next_entry)

    @property
    def next_entry(self) -> int:
        """Number of the entry that follows this block."""
        return self.first + self.count

    @classmethod
    def of(cls, block: Block) -> BlockSummary:
        """Return *block* without its body."""
        header = block.header
        return cls(block.ref, header.prev, header.first, header.count, block.body_bytes, block.leaf_hashes, block.leaf)


@dataclass(frozen=True, slots=True)
class LedgerState:
    """The ledger's state after a height: the Merkle tree and every author's tip. ``time`` is in milliseconds.

    ``paid_until`` has the budget of each author that has ever been charged (L18). A reconfiguration keeps it.
    """

    height: int
    time: int
    edge: Edge
    frontier: Mapping[str, Tip]
    paid_until: Mapping[str, int] = field(default_factory=dict[str, int])
    root: bytes = field(init=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "root", self.edge.root())

    @property
    def size(self) -> int:
        """Number of leaves in the log."""
        return self.edge.size

    def tip(self, author: str, genesis_hash: bytes) -> Tip:
        """Return the tip of *author*'s chain; before the first block its hash is the genesis hash (L6)."""
        return self.frontier.get(author) or Tip(0, genesis_hash, 0)


@dataclass(frozen=True, slots=True)
class HeightPlan:
    """The result of executing a height: the new state, and everything to write once the height is final."""

    state: LedgerState
    blocks: tuple[BlockSummary, ...]
    ending: bytes
    tiles: tuple[Tile, ...]
    tips: tuple[tuple[str, Tip], ...]

    @property
    def paid_until(self) -> tuple[tuple[str, int], ...]:
        """The budgets that the height changed; none before rules version 4."""
        return tuple(
            (author, self.state.paid_until[author]) for author, _ in self.tips if author in self.state.paid_until
        )


ChainOf = Callable[[Tip, Ref], Sequence[BlockSummary] | None]


@dataclass(frozen=True, slots=True)
class HeightPosition:
    """A height's consensus position and time, as its height-end leaf records them."""

    height: int
    view: int
    epoch: int
    time: int


def genesis_state(leaves: Sequence[bytes], time: int) -> tuple[LedgerState, tuple[Tile, ...]]:
    """Return the state at height 0: the genesis leaf and one membership leaf per member (L1)."""
    edge, tiles = Edge.empty().extend(b"".join(map(hash_leaf, leaves)))
    return LedgerState(0, time, edge, {}), tiles


def extend(
    state: LedgerState, membership: Membership, place: HeightPosition, advance: Sequence[Ref], chain_of: ChainOf
) -> HeightPlan | None:
    """Execute the height that advances each author in *advance* to a block; return None while blocks are missing.

    ``chain_of(tip, ref)`` returns the stored blocks after ``tip`` up to ``ref``, oldest first, or None.

    Raises:
        AdmissionError: The height is invalid (L8, L18).
    """
    if any(a.author >= b.author for a, b in pairwise(advance)):
        raise AdmissionError("HEIGHT-01", "authors are not in strictly ascending order")
    blocks: list[BlockSummary] = []
    tips: list[tuple[str, Tip]] = []
    paid_until = dict(state.paid_until)
    for ref in advance:
        chain = _admit(state, membership, ref, chain_of)
        if chain is None:
            return None
        if membership.has_budgets:
            paid_until[ref.author] = _charge(state, membership.author(ref.author), chain, place.time)
        blocks += chain
        tips.append((ref.author, chain[-1].tip))
    if sum(block.count for block in blocks) > HEIGHT_ENTRIES_MAX:
        raise AdmissionError("HEIGHT-02", f"more than {HEIGHT_ENTRIES_MAX} entries in one height")
    if sum(block.body_bytes for block in blocks) > HEIGHT_BYTES_MAX:
        raise AdmissionError("HEIGHT-03", f"more than {HEIGHT_BYTES_MAX} bytes in one height")
    return _append(state, membership, place, blocks, tips, paid_until)


def _admit(state: LedgerState, membership: Membership, ref: Ref, chain_of: ChainOf) -> Sequence[BlockSummary] | None:
    """Return the blocks that advance one author to *ref*, checked against the author's chain and quota."""
    author = membership.author(ref.author)
    tip = state.tip(ref.author, membership.genesis_hash)
    if ref.seq <= tip.seq:
        raise AdmissionError(
            "HEIGHT-04", f"the height does not advance {ref.author}: block {ref.seq} is not after its block {tip.seq}"
        )
    chain = chain_of(tip, ref)
    if chain is None:
        return None
    next_entry = tip.next_entry
    for block in chain:
        if block.first != next_entry:
            raise AdmissionError(
                "HEIGHT-05",
                f"{ref.author} block {block.ref.seq} does not start at the author's next entry number, {next_entry}",
            )
        next_entry = block.next_entry
    if sum(block.count for block in chain) > author.quota_entries:
        raise AdmissionError(
            "HEIGHT-06", f"{ref.author} exceeds its quota of {author.quota_entries} entries per height"
        )
    if sum(block.body_bytes for block in chain) > author.quota_bytes:
        raise AdmissionError("HEIGHT-07", f"{ref.author} exceeds its quota of {author.quota_bytes} bytes per height")
    return chain


def _charge(state: LedgerState, author: Member, chain: Sequence[BlockSummary], time: int) -> int:
    """Return an author's ``paid_until`` after a height with these blocks, checked against its budget."""
    cost = budget.compute_cost(author.quota_bytes, (block.body_bytes for block in chain))
    paid_until = budget.charge(state.paid_until.get(author.name, 0), time, cost)
    if not budget.is_within_budget(paid_until, time):
        raise AdmissionError("HEIGHT-10", f"{author.name} exceeds its byte budget")
    return paid_until


def _append(
    state: LedgerState,
    membership: Membership,
    place: HeightPosition,
    blocks: list[BlockSummary],
    tips: list[tuple[str, Tip]],
    paid_until: Mapping[str, int],
) -> HeightPlan:
    ending = encode_leaf(
        HeightEnd(place.height, place.view, place.epoch, place.time, membership.membership_hash, len(blocks))
    )
    hashes = b"".join([block.leaf_hashes for block in blocks] + [hash_leaf(ending)])
    edge, tiles = state.edge.extend(hashes)
    frontier = {**state.frontier, **dict(tips)} if tips else state.frontier
    after = LedgerState(place.height, place.time, edge, frontier, paid_until)
    return HeightPlan(after, tuple(blocks), ending, tiles, tuple(tips))
