"""An author's byte budget, which bounds how fast it can grow the log (specs/protocol/log.md, L18).

The budget is kept as a time, ``paid_until``, as in the generic cell rate algorithm. Blocks move that time forward, and
it may be at most one burst ahead of the height's time. All times are in milliseconds, and all values are integers.
"""

from __future__ import annotations

from collections.abc import Iterable

PERIOD_MS = 30_000  # an author earns its ``quota_bytes`` in this time
BURST_MS = 32 * PERIOD_MS
BLOCK_BYTES_MIN = 4_096  # a smaller block is charged this much, because every block costs signatures and rows


def compute_cost(quota_bytes: int, block_sizes: Iterable[int]) -> int:
    """Return how long an author needs to earn these blocks, rounded up. With a quota of 0 that exceeds any burst."""
    if quota_bytes == 0:
        return BURST_MS + 1
    charged_bytes = sum(max(size, BLOCK_BYTES_MIN) for size in block_sizes)
    return -(-charged_bytes * PERIOD_MS // quota_bytes)


def charge(paid_until: int, time: int, cost: int) -> int:
    """Return an author's ``paid_until`` after a height of this time has its blocks of this cost."""
    return max(paid_until, time) + cost


def is_within_budget(paid_until: int, time: int) -> bool:
    """Return whether a height of this time may leave an author with this ``paid_until``."""
    return paid_until <= time + BURST_MS


def find_earliest_time(paid_until: int, cost: int) -> int | None:
    """Return the first height time at which an author can pay a cost, which may be past; None if it never can."""
    if cost > BURST_MS:
        return None
    return paid_until + cost - BURST_MS
