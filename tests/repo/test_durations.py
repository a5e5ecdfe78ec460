"""The recorded times of the tests order them, divide the extended tier, and keep the landing check short."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest
from durations import (
    DURATIONS,
    LANDING_STAGES,
    WORKERS,
    estimate_minutes,
    list_landing_files,
    main,
    name_file,
    read_durations,
)

from support.extended_parts import PARTS, divide_extended_tier, sum_files
from support.paths import ROOT, TESTS
from support.tiers import TABLE, Tiers, is_named

LANDING_MINUTES_MAX = 35
PART_MINUTES_MAX = 60


def check_landing_files_are_recorded(root):
    tiers = Tiers.read(root)
    files = sorted(path.relative_to(root).as_posix() for path in (root / "tests").rglob("test_*.py"))
    recorded = list_landing_files(read_durations(root))
    missing = [file for file in files if tiers.may_have_tests(file, "landing") and file not in recorded]
    assert not missing, f"{DURATIONS} lacks some files. Next: python3 deploy/tools/durations.py {' '.join(missing)}"


def is_stale(root, tiers, test):
    """Return whether a recorded file or long test was deleted, or the table has moved it to the extended tier."""
    file = name_file(test)
    if not (root / file).exists() or not tiers.may_have_tests(file, "landing"):
        return True
    if test == file or is_named(test, [*tiers.list_main(), *tiers.landing]) or tiers.is_listed_as_journey(test):
        return False
    return tiers.is_slow_file(file) or is_named(test, tiers.only_extended)


def check_landing_budget(root):
    tiers = Tiers.read(root)
    durations = read_durations(root)
    seconds_by_file = Counter()
    for stage in LANDING_STAGES:
        for test, seconds in durations.get(stage, {}).items():
            if not is_stale(root, tiers, test):
                seconds_by_file[name_file(test)] += seconds
    minutes = estimate_minutes(seconds_by_file.total())
    longest = ", ".join(f"{file} ({seconds} s)" for file, seconds in seconds_by_file.most_common(5))
    assert minutes <= LANDING_MINUTES_MAX, (
        f"By {DURATIONS}, the landing check takes {minutes:.1f} minutes, and its budget is {LANDING_MINUTES_MAX}. "
        f"The longest files are {longest}. Next: make tests quicker, or move repeated seeds and cases to the extended "
        f"tier ({TABLE}). Then record the changed files: python3 deploy/tools/durations.py TEST_FILE..."
    )


def test_every_landing_file_has_a_recorded_time():
    check_landing_files_are_recorded(ROOT)


def test_landing_check_is_within_its_budget():
    check_landing_budget(ROOT)


def test_each_part_of_the_extended_tier_fits_in_an_hour():
    longest_part = max(part.seconds for part in divide_extended_tier(ROOT))
    assert estimate_minutes(longest_part) <= PART_MINUTES_MAX, "add a part in tests/support/extended_parts.py"
    # A file runs on one worker, even if the others have nothing left to do.
    ((file, seconds),) = sum_files(ROOT, "test--extended").most_common(1)
    assert estimate_minutes(WORKERS * seconds) <= PART_MINUTES_MAX, f"divide {file}"


def test_every_file_is_in_one_part():
    files = [path.relative_to(ROOT).as_posix() for path in TESTS.rglob("test_*.py")]
    assert sorted(file for part in divide_extended_tier(ROOT) for file in part.files) == sorted(files)


# The remaining tests use a small project.

EXAMPLE_TABLE = """
frameworks = ["tests/frameworks"]
extended = ["tests/slow"]
landing = ["tests/slow/test_named.py::test_case[1]"]
only_extended = ["tests/test_b.py::test_moved"]
main.promise = ["tests/test_a.py::test_main"]
journeys = {}
"""
PYTEST = [sys.executable, "-m", "pytest", "-p", "support.tiers", "-p", "support.extended_parts"]
# A stand-in for deploy/run, without its set-up.
RUN = f"""#!/bin/sh
[ "$1" = test ] || export GLASSLOG_FRAMEWORKS=here
shift
exec {" ".join(PYTEST)} -p xdist "$@"
"""
PASSING = "def test_it(): pass"
REPORT = """<testsuites><testsuite>
<testcase file="tests/test_a.py" time="1.4"/>
<testcase file="hypothesis/stateful.py" time="1.4">
    <properties><property name="id" value="tests/test_a.py::TestMachine::runTest"/></properties>
</testcase>
<testcase file="tests/test_a.py" time="20">
    <properties><property name="id" value="tests/test_a.py::test_long[case]"/></properties>
</testcase>
</testsuite></testsuites>"""
REPORTED = {"tests/test_a.py": 3, "tests/test_a.py::test_long[case]": 20}


def write_durations(root, durations):
    (root / "tests").mkdir(exist_ok=True)
    (root / DURATIONS).write_text(json.dumps(durations))


def write_tests(root, sources):
    for name, source in sources.items():
        path = root / "tests" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"import pytest\n{source}\n")


@pytest.fixture
def project(tmp_path, monkeypatch):
    write_tests(
        tmp_path, {"test_a.py": "def test_main(): pass\ndef test_unit(): pass", "test_b.py": "def test_moved(): pass"}
    )
    (tmp_path / TABLE).write_text(EXAMPLE_TABLE)
    (tmp_path / "pytest.ini").write_text("[pytest]\ntestpaths = tests\njunit_family = xunit1\nmarkers = extended\n")
    (tmp_path / "deploy").mkdir()
    (tmp_path / "deploy/run").write_text(RUN)
    (tmp_path / "deploy/run").chmod(0o755)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join([str(TESTS), str(ROOT / "deploy")]))
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    return tmp_path


def test_report_replaces_the_times_of_its_own_stage(project):
    before = {"tests/test_deleted.py": 5, "tests/test_a.py::test_renamed": 30}
    write_durations(project, {"test": before, "frameworks": {"tests/test_b.py": 7}})
    with pytest.raises(SystemExit, match="no JUnit reports"):
        main(project, ["."])
    Path("test.xml").write_text(REPORT)
    main(project, ["."])
    assert read_durations(project) == {"test": REPORTED, "frameworks": {"tests/test_b.py": 7}}


def test_report_of_a_part_replaces_only_the_times_of_its_files(project):
    write_durations(project, {"test--extended": {"tests/test_a.py::test_renamed": 30, "tests/test_b.py": 7}})
    Path("test--extended--part2.xml").write_text(REPORT)
    main(project, ["."])
    assert read_durations(project) == {"test--extended": REPORTED | {"tests/test_b.py": 7}}


def test_file_without_landing_tests_stays_on_record(project):
    write_durations(project, {"test--units": {"tests/test_b.py": 7}})
    Path("test--units.xml").write_text(REPORT)
    main(project, ["."])
    assert read_durations(project) == {"test--units": REPORTED | {"tests/test_b.py": 0}}


def test_unrecorded_files_fail_with_the_command_that_records_only_them(project):
    new_files = {
        "test_new.py": "import time\ndef test_it(): time.sleep(0.4)",
        "test_marked.py": "@pytest.mark.extended\ndef test_it(): assert False",
        "frameworks/test_torch.py": PASSING,
        "slow/test_unnamed.py": PASSING,
    }
    write_tests(project, new_files)
    write_durations(project, {"test--units": {"tests/test_b.py": 7}, "test--extended": {"tests/test_new.py": 9}})
    with pytest.raises(AssertionError) as failure:
        check_landing_files_are_recorded(project)
    main(project, re.search(r"Next: python3 deploy/tools/durations.py (.*)", str(failure.value))[1].split())

    check_landing_files_are_recorded(project)
    durations = read_durations(project)
    assert {stage: sorted(times) for stage, times in durations.items() if times} == {
        "test": ["tests/test_a.py"],
        "test--units": ["tests/test_a.py", "tests/test_b.py", "tests/test_marked.py", "tests/test_new.py"],
        "test--extended": ["tests/test_new.py"],
        "frameworks": ["tests/frameworks/test_torch.py"],
    }
    assert durations["test--units"]["tests/test_b.py"] == 7
    assert durations["test--units"]["tests/test_new.py"] >= 1


def test_failed_tests_are_not_recorded(project):
    write_tests(project, {"test_b.py": "def test_it(): assert False"})
    with pytest.raises(SystemExit, match="no time was recorded"):
        main(project, ["tests/test_b.py"])
    assert read_durations(project) == {}


@pytest.mark.parametrize(
    ("stage", "test", "counts"),
    [
        ("test", "tests/test_b.py", True),
        ("frameworks", "tests/test_b.py::test_it", True),
        ("test--journeys", "tests/slow/test_named.py::test_case[1]", True),
        ("test--journeys", "tests/slow/test_named.py::test_case[2]", False),
        ("test--journeys", "tests/slow/test_unnamed.py", False),
        ("test", "tests/test_b.py::test_moved", False),
        ("test", "tests/test_deleted.py", False),
        ("test--extended", "tests/test_b.py", False),
    ],
)
def test_one_second_over_the_budget_fails_unless_its_entry_is_stale(project, stage, test, counts):
    write_tests(project, {"slow/test_named.py": PASSING, "slow/test_unnamed.py": PASSING})
    write_durations(project, {"test--units": {"tests/test_a.py": 4_860}, stage: {test: 1}})
    if counts:
        with pytest.raises(AssertionError, match=r"its budget is 35\. The longest files are tests/test_a\.py"):
            check_landing_budget(project)
    else:
        check_landing_budget(project)


def collect(*options):
    done = subprocess.run([*PYTEST, "--collect-only", "-q", *options], capture_output=True, text=True, check=True)
    return re.findall(r"^tests/\S*test_(\w)\.py::", done.stdout, re.MULTILINE)


def test_parts_run_every_extended_test_once_and_take_about_as_long(project):
    seconds = {"c": 90, "d": 60, "e": 30, "f": 20}  # g is not recorded
    write_tests(project, {f"slow/test_{name}.py": PASSING for name in "cdefg"})
    recorded = {f"tests/slow/test_{name}.py": time for name, time in seconds.items()}
    write_durations(project, {"test--extended": recorded, "frameworks--extended": {"tests/frameworks/test_h.py": 70}})
    parts = [collect("--part", str(number)) for number in range(1, PARTS + 1)]
    assert sorted(name for part in parts for name in part) == list("bcdefg")
    assert [sum(seconds.get(name, 0) for name in part) for part in parts] == [90, 90, 20]


def test_longest_files_and_groups_start_first(tmp_path):
    seconds = {"a.py": 1, "b.py": 2, "b.py::test_long": 90, "c.py": 40, "d.py": 40, "e.py": 60}
    write_durations(tmp_path, {"test": {f"tests/test_{name}": time for name, time in seconds.items()}})
    for name in "abcdef":
        group = "pytestmark = pytest.mark.xdist_group('shared')" if name in "cd" else ""
        (tmp_path / f"tests/test_{name}.py").write_text(f"import pytest\n{group}\ndef test_it(): pass\n")
    (tmp_path / "tests/tiers.toml").write_text(
        "frameworks = []\nextended = []\nlanding = []\njourneys = {}\nmain.all = ['tests']\n"
    )
    (tmp_path / "pytest.ini").write_text("[pytest]\nmarkers = xdist_group\n")
    path = os.pathsep.join([str(TESTS), str(ROOT / "deploy")])
    environment = os.environ | {"PYTHONPATH": path, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [
        sys.executable,
        "-m",
        "pytest",
        "-p",
        "support.tiers",
        "-p",
        "support.scheduling",
        "--collect-only",
        "-q",
    ]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=True)
    assert re.findall(r"^tests/test_(\w)\.py", done.stdout, re.MULTILINE) == list("bcdefa")
