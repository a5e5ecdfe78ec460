"""Apply the authors' byte budgets to unfinalized blocks (specs/protocol/consensus.md, A26).

``ledger.budget`` has the arithmetic, and ``ledger.extend`` decides what is valid. This module predicts that decision,
so that a replica spends no view, and little disk or bandwidth, on blocks that no height can include yet. Before rules
version 4, every block is payable.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence

from glasslog.consensus.replica_state import ReplicaState
from glasslog.ledger import budget
from glasslog.ledger.ledger import BlockSummary, LedgerState
from glasslog.ledger.membership import Membership
from glasslog.limits import CLOCK_SKEW_MS_MAX

CREDIT_MS = budget.PERIOD_MS  # unfinalized blocks may exceed the budget by one quota, which covers any clock skew


def is_payable(
    membership: Membership, state: LedgerState, author: str, sizes: Sequence[int], time: int, credit: int = 0
) -> bool:
    """Return whether an author can pay for blocks of these sizes in a height of this time, given *credit* ms."""
    if not membership.has_budgets:
        return True
    cost = budget.compute_cost(membership.author(author).quota_bytes, sizes)
    paid_until = budget.charge(state.paid_until.get(author, 0), time, cost)
    return budget.is_within_budget(paid_until - credit, time)


def list_payable(
    membership: Membership, state: LedgerState, chain: list[BlockSummary], time: int, credit: int = 0
) -> list[BlockSummary]:
    """Return the longest prefix of one author's chain that ``is_payable``."""
    if not chain or not membership.has_budgets:
        return chain
    author = chain[0].ref.author
    sizes = [block.body_bytes for block in chain]

    def exceeds_budget(last: int) -> bool:
        return not is_payable(membership, state, author, sizes[: last + 1], time, credit)

    return chain[: bisect_left(range(len(chain)), True, key=exceeds_budget)]


def find_payable_time(membership: Membership, state: LedgerState, author: str, size: int) -> int | None:
    """Return the first height time at which an author with a budget can pay for one block; None if it never can."""
    cost = budget.compute_cost(membership.author(author).quota_bytes, (size,))
    return budget.find_earliest_time(state.paid_until.get(author, 0), cost)


class BlockBudget:
    """The replica component that decides which unfinalized blocks are work, and which are kept and offered."""

    def __init__(self, replica: ReplicaState) -> None:
        self._r = replica

    # --- work -------------------------------------------------------------------------------------

    def is_due(self, author: str) -> bool:
        """Return whether every leader with an acceptable clock can propose the author's next block."""
        return self._find_wait(author) == 0

    def next_due(self) -> int | None:
        """Return the monotonic time at which the next waiting block becomes due."""
        r = self._r
        if not r.membership.has_budgets:
            return None
        waits = [self._find_wait(author) for author in r.block_pool.authors()]
        return min((r.now.mono + wait for wait in waits if wait), default=None)

    def _find_wait(self, author: str) -> int | None:
        """Return the ms until an author's next block is due, or None if it never will be."""
        r = self._r
        if not r.membership.has_budgets:
            return 0
        chain = r.block_pool.forward(author, r.branches.tip(author))
        size = chain[0].body_bytes if chain else r.block_bytes_max(author)
        payable_at = find_payable_time(r.membership, r.branches.state, author, size)
        if payable_at is None:
            return None
        if payable_at <= r.branches.last_final.time:
            return 0  # no leader can choose an earlier time
        return max(payable_at + CLOCK_SKEW_MS_MAX - r.clocks.common(r.now), 0)

    # --- storage and relay ------------------------------------------------------------------------

    def has_room(self, author: str, seq: int, size: int) -> bool:
        """Return whether to take a block that no proposal needs. Later blocks cannot crowd out the next one."""
        r = self._r
        if not r.membership.has_budgets:
            return True
        is_next = seq == r.branches.tip(author).seq + 1
        others = [] if is_next else self._list_sizes(author)
        return self._has_credit(author, [*others, size])

    def is_exceeded(self, author: str) -> bool:
        """Return whether an author's stored and queued blocks exceed its budget and its credit."""
        return self._r.membership.has_budgets and not self._has_credit(author, self._list_sizes(author))

    def list_offered(self, author: str) -> list[BlockSummary]:
        """Return the part of an author's stored chain that this replica announces, because peers have room for it."""
        r = self._r
        chain = r.block_pool.forward(author, r.branches.tip(author))
        if not chain or not r.membership.has_budgets:
            return chain
        return list_payable(r.membership, r.branches.state, chain, r.height_time, CREDIT_MS)

    def list_excess(self, author: str) -> list[BlockSummary]:
        """Return an author's stored blocks that are neither offered nor of its next number."""
        r = self._r
        offered = {block.ref for block in self.list_offered(author)}
        next_seq = r.branches.tip(author).seq + 1
        stored = r.block_pool.list_blocks(author)
        return [block for block in stored if block.ref not in offered and block.ref.seq != next_seq]

    def _list_sizes(self, author: str) -> list[int]:
        r = self._r
        return [block.body_bytes for block in r.block_pool.list_blocks(author)] + r.validation.list_sizes(author)

    def _has_credit(self, author: str, sizes: list[int]) -> bool:
        r = self._r
        return is_payable(r.membership, r.branches.state, author, sizes, r.height_time, CREDIT_MS)
