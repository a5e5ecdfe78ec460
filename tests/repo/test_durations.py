"""The times of the tests are recorded from JUnit reports, and the longest files start first."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys

import pytest
from durations import DURATIONS, read_durations, record_durations

from support.paths import ROOT, TESTS

REPORT = """<testsuites><testsuite>
<testcase file="tests/test_a.py" name="test_one" time="1.4"/>
<testcase file="tests/test_a.py" name="test_two" time="1.4"/>
<testcase file="tests/test_a.py" name="test_long[case]" time="20"/>
</testsuite></testsuites>"""


def write_durations(root, durations):
    (root / "tests").mkdir()
    (root / DURATIONS).write_text(json.dumps(durations))


def test_report_replaces_the_times_of_its_own_stage(tmp_path):
    write_durations(tmp_path, {"test": {"tests/test_deleted.py": 5}, "frameworks": {"tests/test_b.py": 7}})
    with pytest.raises(SystemExit, match="no JUnit reports"):
        record_durations(tmp_path, tmp_path)
    (tmp_path / "test.xml").write_text(REPORT)
    record_durations(tmp_path, tmp_path)
    assert read_durations(tmp_path) == {
        "test": {"tests/test_a.py": 3, "tests/test_a.py::test_long[case]": 20},
        "frameworks": {"tests/test_b.py": 7},
    }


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
