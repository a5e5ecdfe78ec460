"""Grade a test outcome as *evidence*, a *lead* or *nothing*, by fixed rules that the examiner cannot influence."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Literal, TypeAlias

from glasslog.predicates.examination import TestedRule

Grade: TypeAlias = Literal["evidence", "lead", "nothing"]
EVIDENCE_BOUND = -6.0  # log10 of the p-value bound
LEAD_BOUND = -3.0


def grade(
    outcome: str, log10_bound: float | None, rules: Iterable[TestedRule], *, at_best: Grade = "evidence"
) -> Grade:
    """Grade a test outcome. ``log10_bound`` is None for a test without a p-value bound.

    Evidence requires that all rules passed and that p is at most 10^-6. A failed or unchecked rule gives a lead at
    most: a reason to investigate further.
    """
    if outcome != "linked" or (log10_bound is not None and log10_bound > LEAD_BOUND):
        return "nothing"
    kept = all(rule.state == "held" for rule in rules)
    strong = log10_bound is None or log10_bound <= EVIDENCE_BOUND
    return at_best if kept and strong else "lead"
