"""The table of ``--changed`` covers all source and all landing tests, and selects what the manual says."""

from __future__ import annotations

from pathlib import PurePosixPath

import pytest
from parts import PARTS

from support.areas import ALL_TESTS, FRAMEWORK_PAGE_TEST, PAGE_TEST, SOURCE_FOLDERS, Areas, select_tests
from support.paths import ROOT, TESTS
from support.tiers import Tiers, is_named

AREAS, TIERS = Areas.read(ROOT), Tiers.read(ROOT)


def list_selectable_tests():
    return [*AREAS.every_source_file, *(test for name in AREAS.areas for test in AREAS.list_tests(name, TIERS))]


def test_tables_name_only_paths_that_exist():
    paths = [path for area in AREAS.areas.values() for path in area.paths]
    tests = [*list_selectable_tests(), *TIERS.list_landing(), PAGE_TEST, FRAMEWORK_PAGE_TEST, *AREAS.every_test_file]
    assert [entry for entry in (*paths, *tests) if not (ROOT / entry.partition("::")[0]).exists()] == []


def test_no_path_is_in_two_areas():
    paths = [path for area in AREAS.areas.values() for path in area.paths]
    assert [path for path in paths if paths.count(path) > 1] == []


def test_every_part_has_an_area_with_a_journey():
    assert [part for part in PARTS if part not in AREAS.areas or not AREAS.areas[part].journeys] == []
    assert [name for name, area in AREAS.areas.items() if not area.paths and name not in PARTS] == []


def test_every_source_file_is_in_a_part_or_in_a_listed_folder():
    """A new subpackage must be listed itself, because the area of its package may have none of its tests."""
    listed = {path for area in AREAS.areas.values() for path in area.paths}
    files = [path.relative_to(ROOT).as_posix() for top in SOURCE_FOLDERS for path in (ROOT / top).rglob("*.py")]
    core_files = [PurePosixPath(file) for file in files if AREAS.find_area(file) not in PARTS]
    folders = {"/".join(file.parent.parts[:3]) for file in core_files}
    assert "protocol/glasslog/consensus" in folders
    assert sorted(folders - listed) == [], "add these folders to the paths of an area in tests/areas.toml"


def test_every_landing_test_file_and_journey_is_selected_by_an_area():
    selectable = list_selectable_tests()
    files = [path.relative_to(ROOT).as_posix() for path in TESTS.rglob("test_*.py")]
    wanted = [*(file for file in files if not TIERS.is_slow_file(file)), *TIERS.list_journeys()]
    for entry in (*TIERS.landing, *TIERS.list_main()):
        wanted += [file for file in files if is_named(file, [entry])] or [entry]
    missing = sorted(test for test in wanted if not is_named(test, selectable))
    assert missing == [], "add these to the tests of an area in tests/areas.toml"


@pytest.mark.parametrize(
    ("file", "area"),
    [
        ("node/glasslog_lab/recorder/journal.py", "runs"),
        ("node/glasslog_api/verify/rules/derivations.py", "runs"),
        ("node/glasslog_api/verify/rules/selection.py", "api"),
        ("protocol/glasslog/sealing/__init__.py", "sealing"),
        ("protocol/glasslog/sealing/commitments.py", "attestations"),
        ("protocol/kernel/src/lib.rs", "datasets"),
        ("protocol/kernel/Cargo.toml", "datasets"),
        ("node/glasslog_explorer/claims/declarations.ts", "explorer"),
        ("protocol/glasslog/consensus/replica.py", "consensus"),
        ("protocol/glasslog/consensus_notes.py", "protocol"),
        ("specs/start/install.md", "manual"),
    ],
)
def test_file_belongs_to_its_area(file, area):
    assert AREAS.find_area(file) == area


@pytest.mark.parametrize(
    "file",
    [
        "pyproject.toml",
        "deploy/run",
        "deploy/tools/parts.toml",
        "deploy/locks/runtime.lock",
        "tests/conftest.py",
        "tests/tiers.toml",
        "tests/support/waiting.py",
        "tests/node/store_world.py",
        "node/new_package/module.py",
    ],
)
def test_build_files_helpers_and_unknown_files_select_all_tests(file):
    assert select_tests(ROOT, [file]).tests == [ALL_TESTS]


@pytest.mark.parametrize(
    ("page", "journeys"),
    [
        ("README.md", [f"{FRAMEWORK_PAGE_TEST}[README]"]),
        ("specs/guides/labs/upload-a-release.md", [f"{PAGE_TEST}[guides/labs/upload-a-release]"]),
        ("specs/start/publish-a-fine-tune.md", [f"{FRAMEWORK_PAGE_TEST}[start/publish-a-fine-tune]"]),
        (
            "specs/guides/operators/grow-to-a-consortium.md",
            [
                f"{PAGE_TEST}[guides/operators/grow-to-a-consortium]",
                "tests/node/operations/test_bootstrap_processes.py",
            ],
        ),
        ("specs/guides/runbooks/lost-disk.md", ["tests/system/runbooks"]),
        ("specs/concepts/threat-model.md", []),
        ("specs/guides/deleted.md", []),
    ],
)
def test_page_selects_the_tests_of_the_manual_and_its_own_journey(page, journeys):
    selection = select_tests(ROOT, [page])
    assert selection.own_tests == journeys
    assert set(selection.tests) == {*AREAS.areas["manual"].tests, *journeys}


def test_test_file_selects_the_files_that_import_it_and_the_checks_of_tests():
    selection = select_tests(ROOT, ["tests/node/test_runtime.py"])
    assert selection.own_tests == ["tests/node/test_runtime.py"]
    assert {"tests/node/operations/test_health.py", "tests/repo/test_style.py"} <= set(selection.tests)
