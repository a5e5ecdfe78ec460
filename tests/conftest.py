"""Settings of the whole suite: Hypothesis profiles, the garbage collector, and which tests keep to one worker."""

from __future__ import annotations

import gc
import os
from collections.abc import Generator
from pathlib import Path
from tempfile import TemporaryDirectory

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

# Neither a test nor a process that it starts may see the developer's own contexts, node, log or trust policy.
# All tests share this empty folder, so a test that saves contexts has to set a folder of its own.
CONFIGURATION = TemporaryDirectory(prefix="glasslog-tests-", ignore_cleanup_errors=True)
os.environ["XDG_CONFIG_HOME"] = CONFIGURATION.name
for variable in ("CONTEXT", "NODE", "LOG", "POLICY", "TOKEN_FILE", "SPOOL"):
    os.environ.pop(f"GLASSLOG_{variable}", None)

CHAOS = Path(__file__).parent / "system" / "chaos"
YOUNG_OBJECTS = 10_000  # between two runs of the garbage collector; Python's own number is 700


def pytest_unconfigure() -> None:
    CONFIGURATION.cleanup()


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Modules and tests are half a million objects that stay: the garbage collector is not to look through them."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.set_threshold(YOUNG_OBJECTS)
        gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None]:
    """What a test leaves to the garbage collector is collected while that test's filters of warnings hold."""
    try:
        return (yield)
    finally:
        if item.get_closest_marker("filterwarnings"):
            gc.collect()


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Tests that start processes run one after another: on two cores they would starve one another.

    Of the others, those of one file keep to one worker: what they share is made once.
    """
    for item in items:
        if item.get_closest_marker("processes") or CHAOS in item.path.parents or item.path.stem.endswith("_processes"):
            item.add_marker(pytest.mark.xdist_group("processes"))
        elif not item.get_closest_marker("xdist_group"):
            item.add_marker(pytest.mark.xdist_group(item.nodeid.partition("::")[0]))
