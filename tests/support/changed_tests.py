"""A pytest plugin with the option ``--changed``, which runs only the tests for the files that have changed."""

from __future__ import annotations

import os
from collections import Counter
from dataclasses import asdict, replace
from pathlib import Path

import pytest
from durations import read_durations

from support.areas import ALL_TESTS, TABLE, Selection, select_tests
from support.changed_files import UnknownChangesError, find_changes
from support.tiers import TIERS, is_framework_run, is_named, name_stages

NAMES_SHOWN = 3


def pytest_addoption(parser: pytest.Parser) -> None:
    text = f"run only the tests for the files that differ from the main branch ({TABLE})"
    parser.addoption("--changed", action="store_true", help=text)


@pytest.hookimpl(tryfirst=True)  # before support.tiers sets the default tier
def pytest_configure(config: pytest.Config) -> None:
    if not config.option.changed:
        return
    if hasattr(config, "workerinput"):
        # All workers must collect the same tests, even if a file is saved while they start.
        selection, comparison = Selection(**config.workerinput["selection"]), ""
    else:
        selection, comparison = select_for_changes(config.rootpath)
        if config.option.tier is not None:
            selection.own_tests.clear()
    config.option.tier = config.option.tier or "landing"  # also with paths, which only narrow the selection
    config.pluginmanager.register(ChangedTests(config, selection, comparison))


def select_for_changes(root: Path) -> tuple[Selection, str]:
    """Return the selection, and a sentence that says what was compared."""
    try:
        changes = find_changes(root)
    except UnknownChangesError as error:
        return Selection([ALL_TESTS]), f"Selected the whole tier, because the changes are unknown: {error}."
    base = f"{changes.commit[:8]}, the last commit shared with {changes.branch}"
    return select_tests(root, changes.files), f"Files changed since {base}: {len(changes.files) or 'none'}."


def abbreviate(names: list[str]) -> str:
    rest = f" and {len(names) - NAMES_SHOWN} more" if len(names) > NAMES_SHOWN else ""
    return ", ".join(names[:NAMES_SHOWN]) + rest


class ChangedTests:
    """The hooks that apply a selection. They are registered only if the option is given."""

    def __init__(self, config: pytest.Config, selection: Selection, comparison: str) -> None:
        self.config, self.selection, self.comparison = config, selection, comparison
        self.files: list[str] = []

    def name_path(self, argument: str | Path) -> str:
        """Return the path of a command-line argument or collected file, relative to the repository."""
        path = self.config.invocation_params.dir / str(argument).partition("::")[0]
        return Path(os.path.relpath(path, self.config.rootpath)).as_posix()

    def has_selected_files(self, path: str) -> bool:
        return any(path == "." or is_named(file, [path]) for file in self.files)

    def list_files(self) -> list[str]:
        """Return the selected test files that are inside the given paths and may have tests in the tier."""
        config, tiers = self.config, self.config.stash[TIERS]
        selected = [test.partition("::")[0] for test in self.selection.tests]
        given = [ALL_TESTS if path == "." else path for path in map(self.name_path, config.args)]
        files = sorted(map(self.name_path, (config.rootpath / ALL_TESTS).rglob("test_*.py")))
        return [
            file
            for file in files
            if is_named(file, selected) and is_named(file, given) and tiers.may_have_tests(file, config.option.tier)
        ]

    def estimate_seconds(self) -> float | None:
        """Return how long the selected tests took when they were recorded, or None if none of them was."""
        recorded, seconds_by_file = read_durations(self.config.rootpath), Counter[str]()
        for stage in name_stages("all"):
            is_in_tier = stage in name_stages(self.config.option.tier)
            wanted = self.selection.tests if is_in_tier else self.selection.own_tests
            for test, seconds in recorded.get(stage, {}).items():
                file = test.partition("::")[0]
                if file in self.files and is_named(test, wanted):
                    seconds_by_file[file] += seconds
        if not seconds_by_file:
            return None
        workers = self.config.getoption("numprocesses", None) or 1
        return max(seconds_by_file.total() / workers, *seconds_by_file.values())  # a file runs on one worker

    def describe(self) -> list[str]:
        lines = [self.comparison]
        lines += [f"  Selected {label}: {abbreviate(files)}" for label, files in self.selection.reasons.items()]
        seconds = self.estimate_seconds()
        if seconds is None:
            return [*lines, f"Test files: {len(self.files) or 'none'}."]
        expected = "about a minute or less" if seconds < 90 else f"about {round(seconds / 60)} minutes"
        expected += ", without -k" if self.config.option.keyword else ""
        return [*lines, f"Test files: {len(self.files)}. Expected time: {expected}."]

    @pytest.hookimpl(tryfirst=True)  # before xdist starts its workers
    def pytest_sessionstart(self) -> None:
        config, tiers = self.config, self.config.stash[TIERS]
        config.stash[TIERS] = replace(tiers, landing=[*tiers.landing, *self.selection.own_tests])
        self.files = self.list_files()
        # pytest imports every file that is given as an argument. A path that does not exist stays, so that it fails.
        config.args = [
            argument
            for argument, path in zip(config.args, map(self.name_path, config.args), strict=True)
            if self.has_selected_files(path) or not (config.rootpath / path).exists()
        ]
        if not hasattr(config, "workerinput"):
            for line in self.describe():
                config.get_terminal_writer().line(line)

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        """Succeed if there was nothing to test. A -k that matches none of the selected tests still fails."""
        if not self.files and session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
            session.exitstatus = pytest.ExitCode.OK

    @pytest.hookimpl(optionalhook=True)  # a hook of xdist
    def pytest_configure_node(self, node) -> None:
        node.workerinput["selection"] = asdict(self.selection)

    def pytest_ignore_collect(self, collection_path: Path) -> bool | None:
        return None if self.has_selected_files(self.name_path(collection_path)) else True

    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        """Deselect the other tests of a file from which only a journey was selected."""
        selected, deselected = [], []
        for item in items:
            (selected if is_named(item.nodeid, self.selection.tests) else deselected).append(item)
        self.config.hook.pytest_deselected(items=deselected)
        items[:] = selected

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        files = [file for file in self.files if is_named(file, self.config.stash[TIERS].frameworks)]
        if files and not is_framework_run():
            tier = "" if self.config.option.tier == "landing" else f" --{self.config.option.tier}"
            terminalreporter.line(f"Selected tests that need PyTorch did not run: {abbreviate(files)}", yellow=True)
            terminalreporter.line(f"Next: deploy/run frameworks --changed{tier}", yellow=True)
