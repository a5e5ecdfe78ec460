"""A pytest plugin that puts each test into one of four groups by its markers (specs/project/testing.md).

pytest's ``-m`` would also match the markers that a test inherits. Here the closest marker decides, so that a file of
journeys can have an ``extended`` test, and the reverse.
"""

from __future__ import annotations

import os
import re
from collections.abc import Generator
from functools import cache
from pathlib import Path

import pytest

GROUPS = ["main", "unit", "journey", "extended"]  # each is also a marker
LANDING = ["main", "unit", "journey"]
OPTIONS = {
    "--units": (["unit"], "run the unit tests"),
    "--journeys": (["journey"], "run the journeys"),
    "--landing": (LANDING, "run the main tests, the unit tests and the journeys; by default, only the main tests run"),
    "--extended": (["extended"], "run the extended tier"),
    "--all": (GROUPS, "run both tiers; this is the default if paths are given"),
}
FRAMEWORK_TESTS = "tests/frameworks/"
SLOW_FOLDERS = ("tests/explorer/", FRAMEWORK_TESTS, "tests/system/", "tests/trials/")
OTHER_TESTS = """
These are the tests of the main promises. To run the others (specs/project/contributing.md):
  deploy/run test PATH        a file or folder; --all -k NAME finds a test in any file
  deploy/run test --landing   the whole landing tier, without the tests that need PyTorch
  .ci/run                     all that must pass before a change lands; --full adds the extended tier
"""

SELECTED = pytest.StashKey[set[str]]()
GROUP = pytest.StashKey[str]()


def is_slow_file(config: pytest.Config, path: Path) -> bool:
    """Return whether a file's tests are in the extended tier unless a marker says otherwise."""
    file = path.relative_to(config.rootpath).as_posix()
    return file.startswith(SLOW_FOLDERS) or file.endswith("_processes.py")


def needs_frameworks(config: pytest.Config, path: Path) -> bool:
    return path.is_relative_to(config.rootpath / FRAMEWORK_TESTS) or "frameworks" in read_marker_names(path)


@cache
def read_marker_names(path: Path) -> set[str]:
    """Return the markers that a file names, without importing it."""
    return set(re.findall(r"\bpytest\.mark\.(\w+)", path.read_text(encoding="utf-8")))


def find_group(item: pytest.Item) -> str:
    """Return the group that the closest marker names: that of the case, the function, the class or the file."""
    case = getattr(item, "callspec", None)  # only a test with parameters has one
    markers = [marker for marker in item.iter_markers() if "cases" not in marker.kwargs]
    if case is not None:
        naming = [marker for marker in item.iter_markers() if case.id in marker.kwargs.get("cases", ())]
        markers = [*case.marks, *naming, *markers]
    for marker in markers:
        if marker.name in GROUPS:
            return marker.name
    if is_slow_file(item.config, item.path) or item.get_closest_marker("processes"):
        return "extended"
    return "unit"


def is_framework_run() -> bool:
    """Return whether ``deploy/run frameworks`` started this run."""
    return bool(os.environ.get("GLASSLOG_FRAMEWORKS"))


def has_paths(config: pytest.Config) -> bool:
    return config.args_source is pytest.Config.ArgsSource.ARGS


def pytest_addoption(parser: pytest.Parser) -> None:
    for option, (groups, text) in OPTIONS.items():
        parser.addoption(option, action="append_const", dest="test_groups", const=groups, help=text)


def pytest_configure(config: pytest.Config) -> None:
    if config.option.test_groups:
        selected = set().union(*config.option.test_groups)
    elif has_paths(config):
        selected = set(GROUPS)
    elif is_framework_run():  # these are too few to divide
        selected = set(LANDING)
    else:
        selected = {"main"}
    config.stash[SELECTED] = selected


def may_have_selected_tests(config: pytest.Config, path: Path) -> bool:
    if is_framework_run() and not has_paths(config) and not needs_frameworks(config, path):
        return False
    possible = {"extended", *read_marker_names(path)}
    if not is_slow_file(config, path):
        possible.add("unit")
    return bool(possible & config.stash[SELECTED])


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not import a file, or a folder's conftest.py, that has no test to run.

    Importing all of them takes half a minute, and needs packages that the main tests lack, such as a browser's driver.
    """
    if collection_path.is_dir():
        files = collection_path.rglob("test_*.py")
    elif collection_path.match("test_*.py"):
        files = [collection_path]
    else:
        return None
    if any(may_have_selected_tests(config, file) for file in files):
        return None  # False would override pytest's own reasons to ignore it
    return True


@pytest.hookimpl(tryfirst=True)  # before -k and -m deselect tests
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if not has_paths(config):  # otherwise, only a part of a file may be collected
        check_named_cases(items)
        check_soak_cases(items)
    selected = []
    deselected = []
    for item in items:
        item.stash[GROUP] = find_group(item)
        if item.stash[GROUP] in config.stash[SELECTED]:
            selected.append(item)
        else:
            deselected.append(item)
    config.hook.pytest_deselected(items=deselected)
    # A worker takes the next file when it is free. With the quick files last, all end at about the same time.
    items[:] = sorted(selected, key=lambda item: not is_slow_file(config, item.path))


def name_function(item: pytest.Item) -> str:
    return item.nodeid.partition("[")[0]


def check_named_cases(items: list[pytest.Item]) -> None:
    """Refuse a marker that names a case that does not exist: a renamed case would silently change its group."""
    named = set()
    for item in items:
        for marker in item.iter_markers():
            named.update(f"{name_function(item)}[{case}]" for case in marker.kwargs.get("cases", ()))
    if missing := sorted(named - {item.nodeid for item in items}):
        raise pytest.UsageError(f"a marker names {missing[0]}, but there is no such case: correct its `cases`")


def check_soak_cases(items: list[pytest.Item]) -> None:
    """Refuse a test whose cases are all marked ``soak``: neither tier would ever run it."""
    soaked = {name_function(item) for item in items if item.get_closest_marker("soak")}
    tiered = {name_function(item) for item in items if not item.get_closest_marker("soak")}
    if in_no_tier := sorted(soaked - tiered):
        raise pytest.UsageError(f"{in_no_tier[0]} is in no tier: give it a small case that is not marked `soak`")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if item.stash[GROUP] in {"main", "journey"}:
        forbid_skip(report)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    report = yield
    if not isinstance(collector, pytest.Module):
        return report
    if needs_frameworks(collector.config, collector.path) and not is_framework_run():
        return report  # the main environment has to skip these
    if read_marker_names(collector.path) & {"main", "journey"}:
        forbid_skip(report)
    return report


def forbid_skip(report: pytest.TestReport | pytest.CollectReport) -> None:
    """In CI, fail a skipped main test or journey, because nothing else shows that its promise is kept."""
    if report.skipped and os.environ.get("CI"):
        report.outcome = "failed"
        report.longrepr = f"CI must not skip a main test or a journey: {report.longrepr}"


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if config.stash[SELECTED] == {"main"}:
        terminalreporter.line(OTHER_TESTS)
