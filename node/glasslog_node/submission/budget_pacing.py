"""Tell an author how long its next blocks must wait for its byte budget (specs/protocol/storage.md, S11).

Nothing can pass a closed block, so the author closes only what the log would accept now. Everything here follows from
the finalized log and the author's pending blocks, so it needs no state on disk.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

from glasslog.ledger import budget

RESERVE_MS = 4 * budget.PERIOD_MS  # only for items that protect readers; enough for one block under any usable quota
_UNPACED_MS = 8 * budget.PERIOD_MS  # small blocks may use this much of the budget at full speed


class BudgetReading(NamedTuple):
    """An author's budget after its finalized block ``final_seq``, and the time that a new height would have, in ms."""

    paid_until: int
    final_seq: int
    time: int


class BudgetPacer:
    """An author's budget, less the cost of its pending blocks. Waits are in seconds."""

    def __init__(self, quota_bytes: int, read: Callable[[], BudgetReading]) -> None:
        self._quota_bytes = quota_bytes
        self._read = read
        self._pending: dict[int, int] = {}  # block number -> cost

    def set_pending(self, sizes: Mapping[int, int]) -> None:
        """Replace the pending blocks by these, which are given as sizes by block number."""
        self._pending = {seq: self._compute_cost(size) for seq, size in sizes.items()}

    def add_pending(self, seq: int, size: int) -> None:
        """Count a block that was just closed."""
        self._pending[seq] = self._compute_cost(size)

    def measure_wait(self, block_bytes: int, *, blocks: int = 1, may_use_reserve: bool = False) -> float:
        """Return how long it takes until so many further blocks of this size can be paid for."""
        return self._measure_wait(blocks * self._compute_cost(block_bytes), 0 if may_use_reserve else RESERVE_MS)

    def measure_pause(self, block_bytes: int, seconds_since_last: float) -> float:
        """Return how long a block should wait for more entries, because it would be charged for more than it has.

        Such blocks then use at most half of what the author earns, so a light load lets the budget recover.
        """
        if block_bytes >= budget.BLOCK_BYTES_MIN:
            return 0.0
        cost = self._compute_cost(block_bytes)
        pause = max(0.0, 2 * cost / 1000 - seconds_since_last)
        return min(pause, self._measure_wait(cost, budget.BURST_MS - _UNPACED_MS))

    def _measure_wait(self, cost: int, kept: int) -> float:
        """Return how long it takes until ``cost`` can be paid with ``kept`` left over."""
        reading = self._read()
        self._pending = {seq: each for seq, each in self._pending.items() if seq > reading.final_seq}
        paid_until = budget.charge(reading.paid_until, reading.time, sum(self._pending.values()) + cost)
        earliest = budget.find_earliest_time(paid_until, kept)
        assert earliest is not None, "no more than a burst is kept"
        return max(0, earliest - reading.time) / 1000

    def _compute_cost(self, block_bytes: int) -> int:
        return budget.compute_cost(self._quota_bytes, (block_bytes,))
