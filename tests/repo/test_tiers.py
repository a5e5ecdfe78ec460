"""Markers put each test into one group, and CI does not skip a main test or a journey."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys

import pytest

from support.paths import ROOT, TESTS

# In these sources, `mark` stands for pytest's. Written out, it would count as a marker of this file.
FILES = {
    "test_quick.py": """
def test_plain(): pass
@mark.main
def test_promise(): pass
@mark.processes
def test_with_a_process(): pass
""",
    "test_node_processes.py": """
pytestmark = mark.journey
def test_of_the_file(): pass
@mark.extended
def test_of_the_function(): pass
@mark.main(cases=["1"])
@mark.parametrize("seed", [1, 2, pytest.param(3, marks=mark.extended)])
def test_seeds(seed): pass
""",
    "system/test_slow.py": """
def test_of_the_folder(): pass
@mark.unit
def test_chosen(): pass
""",
}
MAIN = {"test_promise", "test_seeds[1]"}
UNITS = {"test_plain", "test_chosen"}
JOURNEYS = {"test_of_the_file", "test_seeds[2]"}
EXTENDED = {"test_with_a_process", "test_of_the_function", "test_seeds[3]", "test_of_the_folder"}


def run_pytest(folder, files, *options, **variables):
    shutil.copy(ROOT / "pyproject.toml", folder)
    for name, source in files.items():
        path = folder / "tests" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("import pytest\n" + source.replace("mark.", "pytest.mark."))
    environment = os.environ | {"PYTHONPATH": str(TESTS), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    environment |= {"CI": "", "GLASSLOG_FRAMEWORKS": ""} | variables
    command = [sys.executable, "-m", "pytest", "-p", "support.tiers", "-v", *options]
    return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)


def list_passed(done):
    assert done.returncode == 0, done.stdout + done.stderr
    return set(re.findall(r"::(\S+) PASSED", done.stdout))


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ([], MAIN),
        (["--units", "--journeys"], UNITS | JOURNEYS),
        (["--journeys"], JOURNEYS),
        (["--landing"], MAIN | UNITS | JOURNEYS),
        (["--extended"], EXTENDED),
        (["tests"], MAIN | UNITS | JOURNEYS | EXTENDED),
    ],
)
def test_the_closest_marker_decides_the_group(tmp_path, options, expected):
    assert list_passed(run_pytest(tmp_path, FILES, *options)) == expected


def test_the_main_tests_import_no_other_file(tmp_path):
    others = dict.fromkeys(["test_other.py", "browser/conftest.py", "browser/test_page.py"], "import absent")
    assert list_passed(run_pytest(tmp_path, FILES | others)) == MAIN


def test_a_framework_run_has_its_folder_and_the_marked_files(tmp_path):
    others = {
        "frameworks/test_torch.py": "@mark.journey\ndef test_in_the_folder(): pass",
        "test_reader.py": "pytestmark = mark.frameworks\ndef test_marked(): pass",
    }
    done = run_pytest(tmp_path, FILES | others, GLASSLOG_FRAMEWORKS="here")
    assert list_passed(done) == {"test_in_the_folder", "test_marked"}


@pytest.mark.parametrize(
    ("source", "is_allowed"),
    [
        ("@mark.journey\ndef test_it(): pytest.skip()", False),
        ("@mark.main\ndef test_it(): pytest.skip()", False),
        ("pytest.importorskip('absent')\n@mark.journey\ndef test_it(): pass", False),
        ("def test_it(): pytest.skip()", True),
    ],
)
def test_ci_fails_a_skipped_journey_or_main_test(tmp_path, source, is_allowed):
    files = FILES | {"test_skipped.py": source}
    assert run_pytest(tmp_path, files, "--landing").returncode == 0
    done = run_pytest(tmp_path, files, "--landing", CI="true")
    assert (done.returncode == 0) == is_allowed
    assert ("CI must not skip" in done.stdout) != is_allowed


@pytest.mark.parametrize(
    ("source", "error"),
    [
        ("@mark.main(cases=['2'])\n@mark.parametrize('seed', [1])\ndef test_it(seed): pass", "test_it[2], but"),
        ("@mark.soak\ndef test_it(): pass", "test_it is in no tier"),
    ],
)
def test_a_marker_that_would_lose_a_test_is_refused(tmp_path, source, error):
    done = run_pytest(tmp_path, {"test_wrong.py": source}, "--landing")
    assert done.returncode == pytest.ExitCode.USAGE_ERROR
    assert error in done.stderr
