"""Exact binomial confidence intervals for dataset overlap, in integer arithmetic (specs/protocol/overlap.md, H10).

Proportions are in basis points and rounded outward, so that every machine computes the same interval.
"""

from __future__ import annotations

from typing import NamedTuple

WHOLE = 10_000
COMMON = 50  # a lower bound of at least this means linked; quotations and stock phrases stay below it (H11)
FEW = 100  # an upper bound of at most this means not linked
_RARE = 1_000_000
_MISS = 20  # 95% confidence: 1 in 20 intervals misses the true proportion


class Bounds(NamedTuple):
    """A confidence interval, in basis points."""

    low: int
    high: int


def bound_share(found: int, asked: int, tries: int = 1) -> Bounds:
    """Return the 95% confidence interval of a proportion, corrected for the best of ``tries`` attempts.

    The interval is one-sided if none or all of the samples match.
    """
    if not 0 <= found <= asked or not asked or tries < 1:
        raise ValueError(f"{found} of {asked} in {tries} tries")
    odds = tries * (_MISS if found in (0, asked) else 2 * _MISS)
    return Bounds(
        WHOLE - _highest(asked - found, asked, odds) if found else 0,
        _highest(found, asked, odds) if found < asked else WHOLE,
    )


def is_rare(found: int, asked: int, tries: int = 1) -> bool:
    """Return whether the overlap significantly exceeds ``COMMON``: p <= 10^-6, corrected for ``tries`` attempts."""
    whole: int = WHOLE**asked
    return (whole - _binomial_cdf(found - 1, asked, COMMON)) * tries * _RARE <= whole


def _highest(found: int, asked: int, odds: int) -> int:
    """Return the Clopper-Pearson upper confidence bound for ``found`` matches, at an error rate of 1 / ``odds``."""
    low, high = 0, WHOLE
    while high - low > 1:
        middle = (low + high) // 2
        if _binomial_cdf(found, asked, middle) * odds <= WHOLE**asked:
            high = middle
        else:
            low = middle
    return high


def _binomial_cdf(found: int, asked: int, share: int) -> int:
    """Return the binomial probability of at most ``found`` matches, scaled by ``WHOLE ** asked``."""
    term: int = (WHOLE - share) ** asked
    total = term
    for count in range(found):
        term = term * (asked - count) * share // ((count + 1) * (WHOLE - share))
        total += term
    return total


def format_percent(share: int, *, up: bool) -> str:
    """Format basis points as a percentage, rounded ``up`` or down. Values below 10% keep their decimals."""
    if share >= 1_000:
        return str(-(-share // 100) if up else share // 100)
    return f"{share / 100:.2f}".rstrip("0").rstrip(".")


def write_share(share: int) -> str:
    """Format basis points as the decimal string of an attestation."""
    return f"{share // WHOLE}.{share % WHOLE:04}"
