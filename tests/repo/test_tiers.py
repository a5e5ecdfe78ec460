"""Every test is in exactly one tier, and the landing tier has a journey for each capability in the README."""

from __future__ import annotations

import os
import re
import subprocess
import sys

import pytest

from support.paths import ROOT, TESTS
from support.tiers import TABLE, Tiers, list_files

EXAMPLE_TABLE = """
frameworks = []
extended = ["tests/slow"]
landing = ["tests/slow/test_named.py::test_case[1]"]
only_extended = ["tests/promised/test_kept.py::test_still_more_seeds", "tests/slower/test_beside.py::test_moved"]

[main]
"A main promise" = ["tests/test_unit.py::test_main", "tests/slow/test_listed.py"]

[journeys]
"A capability" = ["tests/test_a_processes.py::test_journey"]
"A promise" = ["tests/promised"]
"""
EXAMPLE_FILES = {
    "test_unit.py": "def test_main(): pass\ndef test_quick(): pass\n@pytest.mark.extended\ndef test_marked(): pass",
    "test_a_processes.py": "def test_journey(): pass\ndef test_journey_again(): pass",
    "slow/test_named.py": "@pytest.mark.parametrize('n', [1, 10])\ndef test_case(n): pass",
    "slow/test_listed.py": "def test_listed_and_slow(): pass",
    "slow/test_other.py": "def test_other(): pass",
    "promised/test_kept.py": (
        "def test_few_seeds(): pass\n"
        "@pytest.mark.extended\ndef test_many_seeds(): pass\n"
        "@pytest.mark.extended\ndef test_still_more_seeds(): pass"
    ),
    "slower/test_beside.py": "def test_beside(): pass\ndef test_moved(): pass",
}
MAIN = {"test_main", "test_listed_and_slow"}
JOURNEYS = {"test_journey", "test_many_seeds"}
LANDING = {"test_quick", "test_case[1]", "test_beside", "test_few_seeds", *MAIN, *JOURNEYS}
EXTENDED = {"test_marked", "test_journey_again", "test_case[10]", "test_other", "test_still_more_seeds", "test_moved"}


def run_example(folder, options, changed=None, ci=""):
    """Run pytest with the plugin on a small project, in which the ``changed`` files replace the examples."""
    for name, source in (EXAMPLE_FILES | (changed or {})).items():
        path = folder / "tests" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"import pytest\n{source}\n")
    (folder / TABLE).write_text(EXAMPLE_TABLE)
    (folder / "pytest.ini").write_text("[pytest]\ntestpaths = tests\n")
    environment = os.environ | {"PYTHONPATH": str(TESTS), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "CI": ci}
    command = [sys.executable, "-m", "pytest", "-p", "support.tiers", "-rp", *options.split()]
    return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("", MAIN),
        ("--journeys", JOURNEYS),
        ("--landing --ignore tests/slower", LANDING - {"test_beside"}),
        ("--extended", EXTENDED),
        ("--all", LANDING | EXTENDED),
        ("tests/test_unit.py", {"test_main", "test_quick", "test_marked"}),
        ("--landing tests/test_unit.py", {"test_main", "test_quick"}),
        ("--units", LANDING - MAIN - JOURNEYS),
    ],
)
def test_each_test_runs_in_one_tier(tmp_path, options, expected):
    done = run_example(tmp_path, options)
    assert set(re.findall(r"^PASSED .*::(\S+)", done.stdout, re.MULTILINE)) == expected


@pytest.mark.parametrize(
    ("changed", "complaint"),
    [
        ({"test_a_processes.py": "def test_renamed(): pass"}, "test_journey, but there is no such test"),
        ({"test_soak.py": "@pytest.mark.soak\ndef test_long(): pass"}, "test_long is in no tier"),
        ({"test_unit.py": "def test_renamed(): pass"}, "test_main, but there is no such test"),
        ({"promised/test_kept.py": "def test_renamed(): pass"}, "test_still_more_seeds, but there is no such test"),
    ],
)
def test_a_test_cannot_leave_its_tier_unnoticed(tmp_path, changed, complaint):
    done = run_example(tmp_path, "--landing", changed)
    assert done.returncode == pytest.ExitCode.USAGE_ERROR
    assert complaint in done.stderr


@pytest.mark.parametrize("source", ["def test_journey(): pytest.skip('no browser')", "pytest.importorskip('absent')"])
def test_a_skipped_journey_fails_only_in_ci(tmp_path, source):
    skipped = {"test_a_processes.py": source}
    assert run_example(tmp_path, "--landing", skipped).returncode == pytest.ExitCode.OK
    in_ci = run_example(tmp_path, "--journeys", skipped, ci="true")
    assert in_ci.returncode != pytest.ExitCode.OK
    assert "CI must not skip it" in in_ci.stdout


def test_main_tests_import_no_others_and_say_how_to_run_them(tmp_path):
    done = run_example(tmp_path, "", {"slower/conftest.py": "import absent", "test_new.py": "import absent"})
    assert done.returncode == pytest.ExitCode.OK, done.stdout
    assert "deploy/run test --landing" in done.stdout


def test_table_names_only_paths_that_exist():
    tiers = Tiers.read(ROOT)
    paths = list_files([*tiers.frameworks, *tiers.extended, *tiers.forked, *tiers.only_extended, *tiers.list_landing()])
    assert [path for path in paths if not (ROOT / path).exists()] == []


def test_every_capability_in_the_readme_has_a_journey():
    section = (ROOT / "README.md").read_text().partition("## What else it can do")[2].partition("\n## ")[0]
    capabilities = re.findall(r"^- \[(.+?)\]", section, re.MULTILINE)
    journeys = Tiers.read(ROOT).journeys
    assert len(capabilities) > 1
    assert [capability for capability in capabilities if not journeys.get(capability)] == []
