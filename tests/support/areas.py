"""Choose the tests for a list of changed files, as ``tests/areas.toml`` says."""

from __future__ import annotations

import re
import tomllib
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath

from parts import CORE, find_part

from support.tiers import Tiers, is_named

TABLE = "tests/areas.toml"
ALL_TESTS = "tests"
SOURCE_FOLDERS = ("protocol", "node")
NATIVE_EXTENSION = "protocol/kernel"
PAGE_TEST = "tests/system/test_manual_processes.py::test_page_works_as_typed"
FRAMEWORK_PAGE_TEST = "tests/frameworks/test_tutorials.py::test_page_works_as_typed"


@dataclass(frozen=True)
class Area:
    """An optional part, or a group of paths, with the tests and journeys that cover it."""

    tests: list[str]
    journeys: list[str] = field(default_factory=list)
    paths: list[str] = field(default_factory=list)


@dataclass(frozen=True)
class Areas:
    """The contents of the table."""

    every_source_file: list[str]
    every_test_file: list[str]
    areas: dict[str, Area]

    @classmethod
    def read(cls, root: Path) -> Areas:
        table = tomllib.loads((root / TABLE).read_text())
        areas = {name: Area(**area) for name, area in table["areas"].items()}
        return cls(table["every_source_file"], table["every_test_file"], areas)

    def find_area(self, file: str) -> str | None:
        """Return the name of a file's part, or else of the area with the longest path that contains the file."""
        if is_named(file, SOURCE_FOLDERS) and (part := find_part(name_module(file))) != CORE:
            return part
        matches = {path: name for name, area in self.areas.items() for path in area.paths if is_named(file, [path])}
        return matches[max(matches, key=len)] if matches else None

    def list_tests(self, name: str, tiers: Tiers) -> list[str]:
        area = self.areas[name]
        return [*area.tests, *(test for capability in area.journeys for test in tiers.journeys[capability])]


@dataclass
class Selection:
    """Folders, files and test ids, in the form that ``tests/tiers.toml`` uses."""

    tests: list[str] = field(default_factory=list)
    own_tests: list[str] = field(default_factory=list)
    """Those of ``tests`` that were changed themselves, or whose page was. By default they run in either tier."""
    reasons: dict[str, list[str]] = field(default_factory=dict)
    """For each thing that was selected, the changed files that selected it."""

    def add(self, label: str, file: str, tests: list[str]) -> None:
        self.reasons.setdefault(label, []).append(file)
        self.tests = sorted({*self.tests, *tests})


def name_module(file: str) -> str:
    """Return the name under which ``deploy/tools/parts.toml`` lists a source file, whatever its language."""
    if is_named(file, [NATIVE_EXTENSION]):
        return "glasslog_kernel"
    return ".".join(PurePosixPath(file).with_suffix("").parts[1:])


def is_test_file(file: str) -> bool:
    return is_named(file, [ALL_TESTS]) and PurePosixPath(file).match("test_*.py")


def list_importers(root: Path, test_file: str) -> list[str]:
    """Return the Python files of the tests that import helpers from a test file."""
    *packages, name = PurePosixPath(test_file).with_suffix("").parts[1:]
    package, module = ".".join(packages), ".".join([*packages, name])
    spellings = re.compile(rf"(from|import) {re.escape(module)}\b|from {re.escape(package)} import .*\b{name}\b")
    paths = sorted((root / ALL_TESTS).rglob("*.py"))
    return [path.relative_to(root).as_posix() for path in paths if spellings.search(path.read_text(encoding="utf-8"))]


def find_page_tests(page_path: Path) -> list[str]:
    """Return the tests that run a page of the manual. Most pages have no commands, and so no such test."""
    try:
        from support.manual import list_pages

        pages = [page for page in list_pages() if page.path == page_path.resolve()]
    except Exception:  # noqa: BLE001 - this file's collection then fails in the same way, and pytest reports it well
        return [PAGE_TEST.partition("::")[0]]
    for page in pages:
        if tested_by := page.markers.get("tested by"):
            return [tested_by if is_test_file(tested_by) else str(PurePosixPath(tested_by).parent)]
        if page.is_runnable:
            others = sorted({block.markers["run by"] for block in page.blocks if "run by" in block.markers})
            return [f"{FRAMEWORK_PAGE_TEST if 'frameworks' in page.needs else PAGE_TEST}[{page.name}]", *others]
    return []


def select_tests(root: Path, files: list[str]) -> Selection:
    """Return the tests for these changed files, which may have been deleted."""
    areas, tiers, selection = Areas.read(root), Tiers.read(root), Selection()
    for file in files:
        if is_test_file(file):
            own = [file] if (root / file).exists() else []
            importers = [each if is_test_file(each) else ALL_TESTS for each in list_importers(root, file)]
            selection.add("the changed test files and their users", file, [*own, *importers, *areas.every_test_file])
            selection.own_tests += own
        elif (name := areas.find_area(file)) in areas.areas:
            checks = areas.every_source_file if is_named(file, SOURCE_FOLDERS) else []
            selection.add(f"the area '{name}'", file, [*areas.list_tests(name, tiers), *checks])
        else:
            selection.add("the whole tier, for files outside every area", file, [ALL_TESTS])
        if file.endswith(".md") and (page_tests := find_page_tests(root / file)):
            selection.add("the journeys of the changed pages", file, page_tests)
            selection.own_tests += page_tests
    return selection
