"""Convert between the z-score of a keyed test and its p-value bound. Any reader can recompute a finding with this."""

from __future__ import annotations

import math


def log10_p_bound(z: float, tries: int) -> float:
    """Return log10 of the p-value bound ``tries * exp(-z^2 / 2)``, capped at 0 (a probability of 1).

    ``tries`` is the multiple-testing factor. The bound holds for any measurement that is independent of the key.
    """
    if z <= 0:
        return 0.0
    return min(0.0, math.log10(tries) - z * z / 2 * math.log10(math.e))


def required_z_score(log10_bound: float, tries: int) -> float:
    """Return the z-score needed for a given log10 p-value bound, which must be negative."""
    return math.sqrt(2 * (math.log(tries) - log10_bound * math.log(10)))


def format_required_z_score(log10_bound: float, tries: int) -> str:
    """Format the required z-score, rounded up to one decimal so that reaching it is enough."""
    return f"{math.ceil(required_z_score(log10_bound, tries) * 10) / 10:.1f}"
