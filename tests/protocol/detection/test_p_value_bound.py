"""How rarely chance leans to coins, counted over all coins there can be (specs/protocol/watermark.md, B1)."""

from __future__ import annotations

import math
from itertools import product

from hypothesis import given, settings
from hypothesis import strategies as st

from glasslog.detection.p_value_bound import log10_p_bound
from support.example_counts import few


@settings(max_examples=few(40), deadline=None)
@given(
    st.lists(st.integers(-1_000, 1_000), min_size=1, max_size=9).filter(any),
    st.floats(0.1, 4),
    st.integers(1, 1_000),
)
def test_no_numbers_lean_more_often_than_the_theorem_says(numbers: list[int], least: float, tries: int) -> None:
    """Whatever was measured, few of the equally likely coins agree with it so well."""
    scale = math.sqrt(sum(number * number for number in numbers))
    thrown = list(product((-1, 1), repeat=len(numbers)))
    leaning = sum(sum(a * c for a, c in zip(numbers, coins, strict=True)) >= least * scale for coins in thrown)
    assert leaning / len(thrown) <= 10 ** log10_p_bound(least, 1) * (1 + 1e-9)
    assert log10_p_bound(least, tries) == min(0.0, log10_p_bound(least, 1) + math.log10(tries)) or math.isclose(
        log10_p_bound(least, tries), min(0.0, log10_p_bound(least, 1) + math.log10(tries)), abs_tol=1e-9
    )
