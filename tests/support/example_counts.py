"""How many examples a test of Hypothesis draws, where the usual hundred are too many or too few."""

from __future__ import annotations

from hypothesis import settings

_USUAL = 100  # of the profiles "default" and "ci" (tests/conftest.py)


def few(count: int) -> int:
    """Return ``count``, fifty times as many in the profile ``soak``, and a tenth in ``quick``."""
    return max(1, count * settings().max_examples // _USUAL)
