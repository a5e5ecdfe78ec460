"""Grade a test outcome as *evidence*, a *lead* or *nothing*, and recheck the grade of a logged finding (Z5).

A finding's grade is self-reported by the examiner. Any reader can check that its numbers support that grade.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Literal

from glasslog.detection.log_order import doubt_order
from glasslog.detection.p_value_bound import log10_p_bound
from glasslog.ledger.independence import EpochLabels
from glasslog.predicates.examiner_results import (
    FINGERPRINT_TEST,
    KEYLESS_TEST,
    WATERMARK_TEST,
    WEIGHT_WATERMARK_TEST,
    GradedFinding,
    Share,
    TestedRule,
    Tries,
    WeightWatermarkFinding,
)
from glasslog.text.sentences import say

type Grade = Literal["evidence", "lead", "nothing"]
EVIDENCE_BOUND = -6.0  # log10 of the p-value bound
LEAD_BOUND = -3.0
BEST_GRADES: Mapping[str, Grade] = {
    WATERMARK_TEST: "evidence",
    WEIGHT_WATERMARK_TEST: "evidence",
    "overlap": "evidence",
    FINGERPRINT_TEST: "lead",
    KEYLESS_TEST: "lead",
}
"""The highest grade that each test can reach (Z2).

Fingerprints have no proven error rate, and keyless tests rely on the owner's self-reported data.
"""
_RULES: Mapping[str, frozenset[str]] = {
    WATERMARK_TEST: frozenset(f"COINS-0{number}" for number in range(1, 9)),
    WEIGHT_WATERMARK_TEST: frozenset(f"COINS-{number:02}" for number in (1, 2, 3, 4, 5, 7, 8, 32, 33)),
    "overlap": frozenset(("H6", "H7", "H8", "H10", "H11")),
}
"""The validity rules of each detection test. A rule that a finding omits counts as unchecked."""
_KEYED_TESTS = (WATERMARK_TEST, WEIGHT_WATERMARK_TEST)  # their bound follows from z and N
_RANKS: Mapping[Grade, int] = {"nothing": 0, "lead": 1, "evidence": 2}
_UNNAMED = TestedRule(rule="none", state="unknown")
_MOST = 1_000_000_000  # cap on displayed odds: beyond it, some other error is more likely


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


@dataclass(frozen=True, slots=True)
class SupportedGrade:
    """The grade that a finding's numbers support, capped at the stated grade, and log10 of their p-value bound.

    ``faults`` has a sentence for each overstated claim. ``is_order_doubted`` makes the bound conditional (Z11).
    """

    grade: Grade
    log10_bound: float | None
    faults: tuple[str, ...] = ()
    is_order_doubted: bool = False


def grade_logged(finding: GradedFinding, labels: EpochLabels, index: int) -> SupportedGrade:
    """Return the grade that readers show for the finding at a log index: by its numbers, and by the log (Z11)."""
    supported = recompute_grade(finding)
    doubt = doubt_order(finding, labels, index) if supported.grade == "evidence" else None
    if doubt is None:
        return supported
    return SupportedGrade("lead", supported.log10_bound, (doubt, *supported.faults), is_order_doubted=True)


def recompute_grade(finding: GradedFinding) -> SupportedGrade:
    """Recompute a finding's grade and p-value bound from its own numbers."""
    faults: list[str] = []
    log10_bound = None if finding.log10_bound is None else float(finding.log10_bound)
    if finding.test in _KEYED_TESTS and log10_bound is not None:
        least = log10_p_bound(_upper_limit(finding.statistic or "0"), count_tries(finding.tries))
        if log10_bound + _rounding_error(finding.log10_bound or "0") < least:
            faults.append(say("finding.fault.bound", stated=format_odds(log10_bound), odds=format_odds(least)))
            log10_bound = least
    fits = finding.share is None or _supports_interval(finding.share)
    if not fits:
        faults.append(say("finding.fault.share"))
    supported = _grade_by_numbers(finding, log10_bound, fits=fits)
    if _RANKS[supported] >= _RANKS[finding.grade]:
        return SupportedGrade(finding.grade, log10_bound, tuple(faults))
    stated = say(f"finding.grade.{finding.grade}")
    faults.insert(0, say("finding.fault.grade", stated=stated, borne=say(f"finding.grade.{supported}")))
    return SupportedGrade(supported, log10_bound, tuple(faults))


def _grade_by_numbers(finding: GradedFinding, log10_bound: float | None, *, fits: bool) -> Grade:
    """Grade the strength of a finding. If a number that its test needs is missing, that gives no support."""
    if finding.test == "overlap":
        is_supported = fits and finding.share is not None and float(finding.share.low) > 0
    else:
        is_supported = finding.test == FINGERPRINT_TEST or log10_bound is not None
    if finding.statistic is not None and finding.threshold is not None:
        is_supported &= _upper_limit(finding.statistic) >= float(finding.threshold)
    named = {rule.rule for rule in finding.rules}
    is_complete = bool(named) and named >= _RULES.get(finding.test, frozenset())
    is_complete &= finding.test not in _KEYED_TESTS or bool(finding.tries)
    if isinstance(finding, WeightWatermarkFinding):
        is_complete &= finding.copy is not None and finding.source is not None and finding.source.independent
    rules = finding.rules if is_complete else (*finding.rules, _UNNAMED)
    return grade(finding.outcome, log10_bound if is_supported else 0.0, rules, at_best=BEST_GRADES[finding.test])


def _supports_interval(share: Share) -> bool:
    """Check that a confidence interval contains its estimate and is supported by the sample counts.

    Each end of the interval must pass a one-sided score test at the stated confidence.
    """
    low, estimate, high, confidence = map(float, (share.low, share.estimate, share.high, share.confidence))
    if not 0 <= low <= estimate <= high <= 1 or not 0 < confidence < 1:
        return False
    if share.asked is None or share.found is None:
        return True
    if not 0 < share.asked >= share.found:
        return False
    part, limits = share.found / share.asked, (low - _rounding_error(share.low), high + _rounding_error(share.high))
    p_values = [_tail_probability(part, limit, share.asked) for limit in limits if 0 < limit < 1]
    return limits[0] <= part <= limits[1] and all(p_value <= 1 - confidence for p_value in p_values)


def _tail_probability(part: float, share: float, count: int) -> float:
    """Return the approximate one-sided p-value of the sample rate ``part``, given the true rate ``share``."""
    return math.erfc(abs(part - share) / math.sqrt(2 * share * (1 - share) / count)) / 2


def _upper_limit(text: str) -> float:
    """Return the largest number that rounds to this decimal."""
    return float(text) + _rounding_error(text)


def _rounding_error(text: str) -> float:
    """Return the maximum rounding error of a decimal: half a unit in its last place."""
    return 0.5 * 10.0 ** -len(text.partition(".")[2])


# --- number formatting --------------------------------------------------------------------------------


def count_tries(tries: Iterable[Tries]) -> int:
    """Return the multiple-testing factor: the product of all counts, each at least 1."""
    return math.prod(max(1, int(factor.count)) for factor in tries)


def format_odds(log10_bound: float) -> str:
    """Format a p-value bound as the N of "1 in N", truncated to two digits and capped at 10^9."""
    if log10_bound <= -math.log10(_MOST):
        return format_count(_MOST)
    times = int(10**-log10_bound + 1e-9)
    step = 10 ** max(0, len(str(times)) - 2)
    return format_count(times // step * step)


def format_count(number: int) -> str:
    """Format an integer with thousands separators, or in whole millions if it is that large."""
    if number < 1_000_000:
        return f"{number:,}"
    return say("finding.millions", count=f"{number // 1_000_000:,}")
