"""Suite-wide settings: Hypothesis profiles, garbage collection, and the workers."""

from __future__ import annotations

import gc
import os
import sys
from collections.abc import Generator
from pathlib import Path
from tempfile import TemporaryDirectory
from uuid import uuid4

import support.required_packages  # noqa: F401  it explains a missing package before the imports below fail

# isort: split
import pytest
from hypothesis import settings
from hypothesis.internal.conjecture import providers

from glasslog.claims.verdict import copy_age
from glasslog.claims.verdict.copy_age import AHEAD_SECONDS_MAX, DEFAULT_MAX_AGE
from glasslog_host import free_ports
from support.paths import WORKER_SITE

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
os.environ["XDG_CONFIG_HOME"] = os.environ["XDG_DATA_HOME"] = os.environ["XDG_STATE_HOME"] = CONFIGURATION.name
for variable in ("CONTEXT", "NODE", "LOG", "POLICY", "TOKEN_FILE", "SPOOL", "ALLOWLIST"):
    os.environ.pop(f"GLASSLOG_{variable}", None)

# Tests also use the Hub's client without glasslog, and it overflows on a timeout of more than 24 days.
if "HF_HUB_ETAG_TIMEOUT" in os.environ:
    os.environ["HF_HUB_ETAG_TIMEOUT"] = str(min(int(os.environ["HF_HUB_ETAG_TIMEOUT"]), 3600))

# OpenBLAS reads this when NumPy is imported. Its threads spin while they wait for cores that other workers are using.
os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")

pytest_plugins = [
    "support.required_packages",
    "support.printed_advice",
    "support.shared_network",
    "support.tiers",
    "support.forked_processes",
]

PORTS_PER_WORKER = 4_000
YOUNG_OBJECTS = 10_000  # allocations between two garbage collections; Python's default is 700


def pytest_xdist_auto_num_workers(config: pytest.Config) -> int:
    """Use one worker more than there are cores, because tests with real nodes spend part of their time waiting."""
    paths = {Path(argument.partition("::")[0]) for argument in config.args}
    if len(paths) == 1 and paths.pop().is_file():
        return 0  # one file would run on one worker anyway, and finishes sooner without any
    return min(len(os.sched_getaffinity(0)) + 1, len(free_ports.PORTS) // PORTS_PER_WORKER)


def pytest_itemcollected(item: pytest.Item) -> None:
    """Keep a file on one worker, so that its fixtures are built once. Files that share a fixture name their group."""
    if not item.get_closest_marker("xdist_group"):
        item.add_marker(pytest.mark.xdist_group(item.nodeid.partition("::")[0]))


def pytest_configure() -> None:
    """Give each worker its own ports: a testnet's ports look free until its nodes start, and while they restart."""
    if worker := os.environ.get("PYTEST_XDIST_WORKER"):
        start = int(worker.removeprefix("gw")) * PORTS_PER_WORKER % len(free_ports.PORTS)
        free_ports.PORTS = free_ports.PORTS[start : start + PORTS_PER_WORKER]
        os.environ["TEST_WORKER_PORTS"] = f"{free_ports.PORTS.start} {free_ports.PORTS.stop}"
    if str(WORKER_SITE) not in os.environ.get("PYTHONPATH", ""):  # a worker inherits it
        os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [str(WORKER_SITE), os.environ.get("PYTHONPATH")]))


@pytest.fixture(scope="session", autouse=True)
def allow_the_fixed_date_of_test_logs() -> Generator[None]:
    """Keep today's date out of the verdicts on logs with a fixed date.

    Logs built in memory are signed in January 2027, and the stored logs of releases when they were recorded. Readers
    would find that they are dated ahead, and later that they are stale. The tests of that rule restore the limits.
    """
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("glasslog.claims.verdict.copy_age.AHEAD_SECONDS_MAX", 10**9)
        patch.setattr("glasslog.claims.verdict.copy_age.DEFAULT_MAX_AGE", 10**9)
        yield


@pytest.fixture
def real_age_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    """Restore the limits on a checkpoint's age, for a test that sets the clock."""
    monkeypatch.setattr(copy_age, "AHEAD_SECONDS_MAX", AHEAD_SECONDS_MAX)
    monkeypatch.setattr(copy_age, "DEFAULT_MAX_AGE", DEFAULT_MAX_AGE)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup() -> None:
    """Let no test see what `verify` remembered in another: many build different logs with one origin and key set."""
    os.environ["XDG_STATE_HOME"] = str(Path(CONFIGURATION.name, f"state-{uuid4().hex}"))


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
