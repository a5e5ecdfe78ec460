"""Divide the seeds of a parametrized test between the two tiers."""

import pytest


def divide_seeds(seeds, *, at_landing):
    """Return the seeds as parameters. All but those of ``at_landing`` are marked for the extended tier."""
    assert set(at_landing) <= set(seeds)
    return [seed if seed in at_landing else pytest.param(seed, marks=pytest.mark.extended) for seed in seeds]
