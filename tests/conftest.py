"""Suite-wide settings: Hypothesis profiles, garbage collection, the two tiers, and which worker runs a test."""

from __future__ import annotations

import gc
import os
import sys
from collections.abc import Generator
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from hypothesis import settings
from hypothesis.internal.conjecture import providers

from glasslog_trials import testnet
from support.paths import TESTS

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

# OpenBLAS reads this when NumPy is imported. Its threads spin while they wait for cores that other workers are using.
os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")

pytest_plugins = ["support.shared_network"]

CHAOS = TESTS / "system" / "chaos"
EXTENDED_FOLDERS = {TESTS / "system", TESTS / "explorer", TESTS / "trials"}
PORTS_PER_WORKER = 4_000
YOUNG_OBJECTS = 10_000  # allocations between two garbage collections; Python's default is 700


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--core", action="store_true", help="run only the unit tests and the core real-network tests")
    parser.addoption("--extended", action="store_true", help="run only the tests that --core leaves out")


def pytest_configure() -> None:
    """Give each worker its own ports: a testnet's ports look free until its nodes start, and while they restart."""
    if worker := os.environ.get("PYTEST_XDIST_WORKER"):
        start = int(worker.removeprefix("gw")) * PORTS_PER_WORKER % len(testnet.PORTS)
        testnet.PORTS = testnet.PORTS[start : start + PORTS_PER_WORKER]


def pytest_unconfigure() -> None:
    CONFIGURATION.cleanup()


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Hide the half a million long-lived objects of modules and tests from the garbage collector.

    Also cache the rewritten test modules despite PYTHONDONTWRITEBYTECODE: rewriting is a third of collection.
    """
    gc.disable()
    dont_write_bytecode, sys.dont_write_bytecode = sys.dont_write_bytecode, False
    try:
        return (yield)
    finally:
        sys.dont_write_bytecode = dont_write_bytecode
        gc.collect()
        gc.freeze()
        gc.set_threshold(YOUNG_OBJECTS)
        gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None]:
    """Collect a test's garbage while its warning filters still apply."""
    try:
        return (yield)
    finally:
        if item.get_closest_marker("filterwarnings"):
            gc.collect()


def starts_processes(item: pytest.Item) -> bool:
    return (
        bool(item.get_closest_marker("processes"))
        or CHAOS in item.path.parents
        or item.path.stem.endswith("_processes")
    )


def is_extended(item: pytest.Item) -> bool:
    """Return whether a test is left to the second tier: system, browser and process tests, and those marked as slow."""
    if item.get_closest_marker("core"):
        return False
    in_folder = not EXTENDED_FOLDERS.isdisjoint(item.path.parents)
    return in_folder or starts_processes(item) or bool(item.get_closest_marker("extended"))


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """With ``--core``, do not import the files that hold only extended tests."""
    if not config.getoption("core") or not collection_path.match("test_*.py"):
        return None
    extended = collection_path.stem.endswith("_processes") or not EXTENDED_FOLDERS.isdisjoint(collection_path.parents)
    return True if extended and b"mark.core" not in collection_path.read_bytes() else None


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Select the tier, and assign tests to workers.

    Tests that start processes run one after another, because on two cores they would starve each other.
    The other tests of a file stay on one worker, so that their shared fixtures are built once.
    """
    if (extended := config.getoption("extended")) or config.getoption("core"):
        config.hook.pytest_deselected(items=[item for item in items if is_extended(item) != extended])
        items[:] = [item for item in items if is_extended(item) == extended]
    for item in items:
        if starts_processes(item):
            item.add_marker(pytest.mark.xdist_group("processes"))
        elif not item.get_closest_marker("xdist_group"):
            item.add_marker(pytest.mark.xdist_group(item.nodeid.partition("::")[0]))
