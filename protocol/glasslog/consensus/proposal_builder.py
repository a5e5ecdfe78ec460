"""Choose the parent and the blocks of a leader's proposal (specs/protocol/consensus.md, A9, A12, A26)."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from glasslog.consensus.block_budget import find_payable_time, list_payable
from glasslog.consensus.block_pool import BlockPool
from glasslog.consensus.durable_state import LastFinalized
from glasslog.consensus.messages import VoteKind
from glasslog.consensus.vote_tally import Round
from glasslog.ledger.block import Ref
from glasslog.ledger.ledger import BlockSummary, LedgerState
from glasslog.ledger.membership import Membership
from glasslog.limits import HEIGHT_BYTES_MAX, HEIGHT_ENTRIES_MAX


def parent_of(view: int, rounds: Mapping[int, Round], last_final: LastFinalized) -> tuple[int, bytes] | None:
    """Return the view and digest of the parent to build on, or None while an earlier view has no certificate.

    Every view between the parent and *view* has a nullify certificate, which voters will require.
    """
    for earlier in range(view - 1, last_final.view, -1):
        found = rounds.get(earlier)
        if found is None:
            return None
        if found.parent_certificate is not None:
            return earlier, found.parent_certificate.digest
        if VoteKind.NULLIFY not in found.certificates:
            return None
    return last_final.view, last_final.digest


def choose_time(parent: LedgerState, clock: int) -> int:
    """Return the time of a height that is proposed on this state, given the common clock."""
    return max(parent.time + 1, clock)


@dataclass(frozen=True, slots=True)
class Selection:
    """The blocks that a leader may propose now, their entry count, and when waiting may allow more (monotonic ms)."""

    advance: tuple[Ref, ...]
    entries: int
    wake: int | None


NOTHING = Selection((), 0, None)


def select(
    block_pool: BlockPool, membership: Membership, state: LedgerState, view: int, now: int, clock: int
) -> Selection:
    """Select the blocks to propose on top of *state*, within each author's quota and budget, and the height's limits.

    ``now`` is the monotonic clock, and ``clock`` the common one.

    The first author rotates with the view, so that full heights starve no author for long. A few small blocks are
    selected before their Haves arrive, which saves one message delay (A9).
    """
    names = [name for name in block_pool.authors() if membership.author_key(name) is not None]
    start = view % len(names) if names else 0
    order = names[start:] + names[:start]
    entries, size = HEIGHT_ENTRIES_MAX, HEIGHT_BYTES_MAX
    exempt_bytes = block_pool.support.exempt_bytes
    time = choose_time(state, clock)
    advance: list[Ref] = []
    wakes: list[int] = []
    for name in order:
        tip = state.tip(name, membership.genesis_hash)
        blocks, wake = block_pool.proposable(name, tip, now)
        chain = block_pool.forward(name, tip)
        stored = list_payable(membership, state, chain, time)
        if chain and not stored:
            payable_at = find_payable_time(membership, state, name, chain[0].body_bytes)
            if payable_at is not None:
                wakes.append(now + payable_at - clock)
            continue
        early_bytes = sum(len(block.leaf) + block.body_bytes for block in stored[len(blocks) :])
        if early_bytes <= exempt_bytes and not block_pool.is_penalised(name, now):
            blocks = stored
            exempt_bytes -= early_bytes
        elif wake is not None:
            wakes.append(wake)
        blocks = blocks[: len(stored)]
        member = membership.author(name)
        taken = _fitting(blocks, tip.next_entry, min(entries, member.quota_entries), min(size, member.quota_bytes))
        if taken:
            entries -= sum(block.count for block in taken)
            size -= sum(block.body_bytes for block in taken)
            advance.append(taken[-1].ref)
    named = tuple(sorted(advance, key=lambda ref: ref.author))
    return Selection(named, HEIGHT_ENTRIES_MAX - entries, min(wakes, default=None))


def _fitting(blocks: list[BlockSummary], next_entry: int, entries: int, size: int) -> list[BlockSummary]:
    """Return the longest prefix of *blocks* that continues the author's entry numbers and fits the limits."""
    taken: list[BlockSummary] = []
    for block in blocks:
        entries -= block.count
        size -= block.body_bytes
        if block.first != next_entry or entries < 0 or size < 0:
            break
        taken.append(block)
        next_entry = block.next_entry
    return taken
