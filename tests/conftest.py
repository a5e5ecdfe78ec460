"""Settings of the whole suite: Hypothesis profiles, and which tests keep to one worker."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from hypothesis import settings
from hypothesis.internal.conjecture import providers

# A deadline would test the machine's load. In CI the examples are the same every time; elsewhere they differ.
settings.register_profile("default", deadline=None)
settings.register_profile("ci", deadline=None, derandomize=True, print_blob=True)
settings.register_profile("quick", deadline=None, derandomize=True, max_examples=10)
settings.register_profile("soak", deadline=None, max_examples=5_000)
settings.load_profile(os.environ.get("HYPOTHESIS_PROFILE") or ("ci" if os.environ.get("CI") else "default"))
if settings().derandomize:
    # Hypothesis also draws the constants of whichever of our modules a worker has imported by then. That differs from
    # run to run, and so would the examples. It has no setting for this; the assertion fails if the name goes.
    assert callable(providers._get_local_constants)
    providers._get_local_constants = lambda: providers._local_constants

CHAOS = Path(__file__).parent / "chaos"


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Tests that start processes run one after another: on two cores they would starve one another."""
    for item in items:
        if item.get_closest_marker("processes") or CHAOS in item.path.parents or item.path.stem.endswith("_processes"):
            item.add_marker(pytest.mark.xdist_group("processes"))
