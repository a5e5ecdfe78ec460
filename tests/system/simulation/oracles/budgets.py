"""What an author may add to the log in real time (specs/protocol/log.md, L18), without the product's arithmetic.

The oracle does not compute ``paid_until``. It checks the promise that follows from it, for every pair of heights.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass

from system.simulation.oracles.violation import Violation

FIRST_RULES = 4
PERIOD_MS = 30_000
BURST_PERIODS = 32
BLOCK_BYTES_MIN = 4_096
DATING_GAIN_MS = 35_000  # a leader may date one height 25 s back, and another 10 s ahead (O1)


def charge_for(header: bytes, entries: bytes) -> int:
    """Return the bytes that a block counts for."""
    return max(len(entries) + 2 + len(header), BLOCK_BYTES_MIN)


@dataclass(frozen=True)
class _Addition:
    notarized_at: int
    charged_bytes: int
    quota_bytes: int


class Budgets:
    """Sees each finalized height once, in order."""

    def __init__(self) -> None:
        self._additions = defaultdict[str, list[_Addition]](list)

    def total(self, author: str) -> int:
        """Return the bytes that an author has been charged for."""
        return sum(addition.charged_bytes for addition in self._additions[author])

    def add(self, author: str, charged_bytes: int, quota_bytes: int, notarized_at: int) -> None:
        """Count an author's blocks of one height, which a validator with a right clock notarized at this real time."""
        additions = self._additions[author]
        additions.append(_Addition(notarized_at, charged_bytes, quota_bytes))
        added = 0
        largest_quota = 0
        for first in reversed(additions):
            added += first.charged_bytes
            largest_quota = max(largest_quota, first.quota_bytes)
            elapsed = max(notarized_at - first.notarized_at, 0)
            allowed = largest_quota * (BURST_PERIODS * PERIOD_MS + elapsed + DATING_GAIN_MS) // PERIOD_MS
            if added > allowed:
                raise Violation(f"BUDGET {author} adds {added} bytes in {elapsed} ms, and may add {allowed}")
