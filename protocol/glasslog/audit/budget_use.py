"""Follow the authors' byte budgets through a range of heights whose start is unknown (specs/protocol/log.md, L18).

A worker that audits a range does not know how much of each budget was spent before. It assumes that none was, which
can hide a violation but never invent one. It also records enough to judge the range exactly, once its start is known.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from glasslog.ledger import budget


@dataclass(frozen=True, slots=True)
class BudgetUse:
    """What one author spent in consecutive heights. All values are in milliseconds.

    The defaults suit heights that start at the genesis, before which nothing was spent.

    Attributes:
        paid_until: The author's ``paid_until`` after these heights, if it was 0 before them.
        cost: The sum of its costs in them.
        start_max: The largest earlier ``paid_until`` that causes no violation in them.
    """

    paid_until: int
    cost: int = 0
    start_max: int = 0

    @classmethod
    def of_height(cls, time: int, cost: int) -> BudgetUse:
        """Return the use by one height."""
        return cls(budget.charge(0, time, cost), cost, time + budget.BURST_MS - cost)

    def followed_by(self, later: BudgetUse) -> BudgetUse:
        """Return the use by these heights and the next ones together."""
        # Either the author caught up with its payments in the later heights, or all their costs add to the earlier.
        paid_until = max(later.paid_until, self.paid_until + later.cost)
        return BudgetUse(paid_until, self.cost + later.cost, min(self.start_max, later.start_max - self.cost))


class Budgets:
    """Each author's use of its budget, from where a scan began."""

    def __init__(self) -> None:
        self.uses: dict[str, BudgetUse] = {}

    def add(self, author: str, later: BudgetUse) -> int:
        """Add an author's use by the next heights, and return its ``paid_until`` after them."""
        earlier = self.uses.get(author)
        self.uses[author] = later if earlier is None else earlier.followed_by(later)
        return self.uses[author].paid_until

    def can_pay(self, later: Mapping[str, BudgetUse]) -> bool:
        """Return whether the next heights, which had no violation by themselves, have none after these either."""
        return all(use.paid_until <= later[author].start_max for author, use in self.uses.items() if author in later)
