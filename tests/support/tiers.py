"""A pytest plugin that puts every test into the landing tier or the extended tier, as ``tests/tiers.toml`` says."""

from __future__ import annotations

import os
import tomllib
from collections.abc import Generator, Iterable
from dataclasses import dataclass, field
from pathlib import Path

import pytest

TABLE = "tests/tiers.toml"
PROCESS_FILES = "_processes.py"
FRAMEWORK_TESTS = "tests/frameworks"
EXTENDED_MARKERS = ("extended", "processes")
# Every test is in one of four groups, and a tier is some of them. "main" is the list that the README's command runs.
GROUPS = {
    "main": ["main"],
    "units": ["units"],
    "journeys": ["journeys"],
    "landing": ["main", "units", "journeys"],
    "extended": ["extended"],
    "all": ["main", "units", "journeys", "extended"],
}
OTHER_TESTS = """
These are the tests of the main promises. To run the others (specs/project/contributing.md):
  deploy/run test PATH        a file or folder; --all -k NAME finds a test in any file
  deploy/run test --changed   the tests for the files that you changed
  deploy/run test --landing   the whole landing tier, without the tests that need PyTorch
  .ci/run                     all that must pass before a change lands; --full adds the extended tier
"""


@dataclass(frozen=True)
class Tiers:
    """The contents of the table. Each entry names a folder, a file, a test function or one of its cases."""

    frameworks: list[str]
    extended: list[str]
    landing: list[str]
    journeys: dict[str, list[str]]
    main: dict[str, list[str]] = field(default_factory=dict)
    forked: list[str] = field(default_factory=list)
    only_extended: list[str] = field(default_factory=list)

    @classmethod
    def read(cls, root: Path) -> Tiers:
        return cls(**tomllib.loads((root / TABLE).read_text()))

    def list_main(self) -> list[str]:
        return [entry for entries in self.main.values() for entry in entries]

    def list_journeys(self) -> list[str]:
        return [entry for entries in self.journeys.values() for entry in entries]

    def list_landing(self) -> list[str]:
        return [*self.list_main(), *self.landing, *self.list_journeys()]

    def is_slow_file(self, file: str) -> bool:
        """Return whether a file's tests are in the extended tier unless the table names them."""
        return file.endswith(PROCESS_FILES) or is_named(file, [*self.extended, *self.only_extended])

    def may_have_tests(self, file: str, tier: str) -> bool:
        """Return False if the table alone shows that a file has no test in the tier, which is a key of ``GROUPS``."""
        may_have = {
            "main": is_named(file, list_files(self.list_main())),
            "units": not self.is_slow_file(file) or is_named(file, list_files(self.landing)),
            "journeys": is_named(file, list_files(self.list_journeys())) and not is_named(file, self.only_extended),
            "extended": not is_named(file, self.list_landing()) or is_named(file, list_files(self.only_extended)),
        }
        return any(may_have[group] for group in GROUPS[tier])

    def is_slow(self, item: pytest.Item) -> bool:
        file = item.nodeid.partition("::")[0]
        if self.is_slow_file(file) or is_named(item.nodeid, self.only_extended):
            return True
        return any(map(item.get_closest_marker, EXTENDED_MARKERS))

    def is_listed_as_journey(self, test: str) -> bool:
        return is_named(test, self.list_journeys()) and not is_named(test, [*self.landing, *self.only_extended])

    def is_journey(self, item: pytest.Item) -> bool:
        return self.is_slow(item) and self.is_listed_as_journey(item.nodeid)

    def find_group(self, item: pytest.Item) -> str:
        """Return a test's group. A journey may name a file or folder whose quick tests remain unit tests."""
        if item.get_closest_marker("intermediate_release"):  # see tests/surface/conftest.py
            return "extended"
        if is_named(item.nodeid, self.list_main()):
            return "main"
        if not self.is_slow(item) or is_named(item.nodeid, self.landing):
            return "units"
        return "journeys" if self.is_journey(item) else "extended"


TIERS = pytest.StashKey[Tiers]()
GROUP = pytest.StashKey[str]()
IS_JOURNEY = pytest.StashKey[bool]()  # also true for a journey that runs with the main tests


def is_named(test: str, entries: Iterable[str]) -> bool:
    """Return whether a path or test id is one of the entries, or is inside one."""
    return any(test == entry or test.startswith((f"{entry}/", f"{entry}::", f"{entry}[")) for entry in entries)


def list_files(entries: Iterable[str]) -> list[str]:
    return [entry.partition("::")[0] for entry in entries]


def is_framework_run() -> bool:
    """Return whether ``deploy/run frameworks`` started this run."""
    return bool(os.environ.get("GLASSLOG_FRAMEWORKS"))


def name_stages(tier: str) -> list[str]:
    """Return the names under which ``tests/durations.json`` has the times of a tier in this environment."""
    if is_framework_run():  # one stage runs its whole landing tier
        return sorted({"frameworks--extended" if group == "extended" else "frameworks" for group in GROUPS[tier]})
    return ["test" if group == "main" else f"test--{group}" for group in GROUPS[tier]]


def pytest_addoption(parser: pytest.Parser) -> None:
    for tier, text in {
        "landing": f"run the whole landing tier ({TABLE}); by default, only the main tests run",
        "units": "run the landing tier without the main tests and the journeys",
        "journeys": "run only the journeys of the landing tier",
        "extended": "run only the extended tier",
        "all": "run both tiers; this is the default if paths are given",
    }.items():
        parser.addoption(f"--{tier}", action="store_const", dest="tier", const=tier, help=text)


def pytest_configure(config: pytest.Config) -> None:
    config.stash[TIERS] = Tiers.read(config.rootpath)
    if config.option.tier is None:
        default = "landing" if is_framework_run() else "main"  # the framework tests are too few to divide
        config.option.tier = "all" if config.args_source is pytest.Config.ArgsSource.ARGS else default


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Within the landing tier, do not import the files that have no test to run."""
    if config.option.tier == "main" and collection_path.is_dir():
        # A folder's conftest.py may import a package that the main tests do not need, such as a browser's driver.
        folder = collection_path.relative_to(config.rootpath).as_posix()
        paths = list_files(config.stash[TIERS].list_main())
        has_main_tests = is_named(folder, paths) or any(is_named(path, [folder]) for path in paths)
        return None if has_main_tests else True
    if "extended" in GROUPS[config.option.tier] or not collection_path.match("test_*.py"):
        return None
    file = collection_path.relative_to(config.rootpath).as_posix()
    return None if config.stash[TIERS].may_have_tests(file, config.option.tier) else True


@pytest.hookimpl(tryfirst=True)  # before -k and -m deselect tests, and before xdist changes their ids
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    tiers = config.stash[TIERS]
    for item in items:
        item.stash[GROUP] = tiers.find_group(item)
        item.stash[IS_JOURNEY] = tiers.is_journey(item)
        # deploy/tools/durations.py reads these from the JUnit report.
        (stage,) = name_stages(item.stash[GROUP])
        item.user_properties += [("id", item.nodeid), ("stage", stage)]
    if config.option.tier != "all":
        select_tier(config, items)


def select_tier(config: pytest.Config, items: list[pytest.Item]) -> None:
    tiers, groups = config.stash[TIERS], GROUPS[config.option.tier]
    if config.args_source is not pytest.Config.ArgsSource.ARGS:  # otherwise, only a part of a file may be collected
        check_entries(tiers, items)
        check_soak_cases(items)
    selected, deselected = [], []
    for item in items:
        (selected if item.stash[GROUP] in groups else deselected).append(item)
    config.hook.pytest_deselected(items=deselected)
    items[:] = selected


def check_entries(tiers: Tiers, items: list[pytest.Item]) -> None:
    """Refuse an entry that names no test of its file: a renamed test would silently change its tier."""
    tests_by_file: dict[str, list[str]] = {}
    for item in items:
        tests_by_file.setdefault(item.nodeid.partition("::")[0], []).append(item.nodeid)
    for entry in [*tiers.list_landing(), *tiers.only_extended]:
        tests = tests_by_file.get(entry.partition("::")[0])  # None if the file needs a package that is missing here
        if tests is not None and not any(is_named(test, [entry]) for test in tests):
            raise pytest.UsageError(f"{TABLE} names {entry}, but there is no such test")


def check_soak_cases(items: list[pytest.Item]) -> None:
    """Refuse a test whose cases are all marked ``soak``: neither tier would ever run it."""
    soaked, tiered = set(), set()
    for item in items:
        function = item.nodeid.partition("[")[0]
        (soaked if item.get_closest_marker("soak") else tiered).add(function)
    if in_no_tier := sorted(soaked - tiered):
        raise pytest.UsageError(f"{in_no_tier[0]} is in no tier: give it a small case that is not marked `soak`")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if item.stash[IS_JOURNEY]:
        forbid_skip(report)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    report = yield
    tiers = collector.config.stash[TIERS]
    required_files = list_files([*tiers.list_main(), *tiers.list_journeys()])
    # The main environment has to skip the framework tests. Their conftest.py forbids skips in their own environment.
    if collector.nodeid in required_files and not is_named(collector.nodeid, [FRAMEWORK_TESTS]):
        forbid_skip(report)
    return report


def forbid_skip(report: pytest.TestReport | pytest.CollectReport) -> None:
    """In CI, fail a skipped journey or file of main tests, because nothing else shows that its promise is kept."""
    if report.skipped and os.environ.get("CI"):
        report.outcome = "failed"
        report.longrepr = f"this is a main test or a journey of {TABLE}, so CI must not skip it: {report.longrepr}"


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if config.option.tier == "main":
        terminalreporter.line(OTHER_TESTS)
