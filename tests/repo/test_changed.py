"""``--changed`` finds what a developer has changed, and runs the tests for it and no others."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys

import pytest

from support.changed_files import UnknownChangesError, find_changes
from support.paths import ROOT, TESTS

TIERS = """
frameworks = ["tests/frameworks"]
extended = []
landing = []
journeys = { "Train" = ["tests/test_use_processes.py::test_journey"] }
"""
AREAS = """
every_source_file = ["tests/test_style.py"]
every_test_file = []
areas.runs = { tests = ["tests/runs"], journeys = ["Train"] }
areas.store = { tests = ["tests/test_store.py", "tests/frameworks"], paths = ["node/glasslog_store"] }
"""
TEST_FILES = {
    "tests/runs/test_run.py": "def test_run(): pass\n@pytest.mark.extended\ndef test_long_run(): pass",
    "tests/test_use_processes.py": "def test_journey(): pass\ndef test_other_journey(): pass",
    "tests/test_store.py": "def test_store(): pass",
    "tests/test_style.py": "def test_style(): pass",
    "tests/frameworks/test_torch.py": "def test_torch(): pass",
}
RUNS, STORE = "node/glasslog_lab/recorder/steps.py", "node/glasslog_store/store.py"
LANDING = {"test_run", "test_journey", "test_store", "test_style", "test_torch"}


def git(folder, *arguments):
    subprocess.run(["git", *arguments], cwd=folder, check=True, capture_output=True)


def write(folder, name, text="# changed\n"):
    path = folder / name
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("a") as file:
        file.write(text)


def commit(folder, name):
    write(folder, name)
    git(folder, "add", "--all")
    git(folder, "-c", "user.name=Test", "-c", "user.email=test@example.org", "commit", "-m", name)


@pytest.fixture
def project(tmp_path, monkeypatch):
    """A small project with one commit on main. Each test file records in build/imported that it was imported."""
    for name in [name for name in os.environ if name.startswith("GIT_")]:  # git sets them for its hooks
        monkeypatch.delenv(name)
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)
    folder = tmp_path / "project"
    for name, source in TEST_FILES.items():
        write(folder, name, f"import pathlib, pytest\npathlib.Path('build/imported', __name__).touch()\n{source}\n")
    (folder / "build/imported").mkdir(parents=True)
    write(folder, "tests/tiers.toml", TIERS)
    write(folder, "tests/areas.toml", AREAS)
    write(folder, "pytest.ini", "[pytest]\ntestpaths = tests\nmarkers = extended\n")
    write(folder, ".gitignore", "build/\n__pycache__/\n")
    write(folder, RUNS)
    git(folder, "init", "--initial-branch=main")
    commit(folder, STORE)
    return folder


def run_changed(folder, options=""):
    """Run pytest with ``--changed``, and return the process and the names of the tests that passed."""
    path = os.pathsep.join([str(TESTS), str(ROOT / "deploy")])
    environment = os.environ | {"PYTHONPATH": path, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    plugins = ["-p", "support.tiers", "-p", "support.changed_tests"]
    temporary = f"--basetemp={folder.parent / 'temporary'}"  # otherwise it spends minutes deleting earlier runs' files
    command = [sys.executable, "-m", "pytest", *plugins, temporary, "-rp", "--changed", *options.split()]
    done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)
    return done, set(re.findall(r"^PASSED .*::(\S+)", done.stdout, re.MULTILINE))


def test_every_kind_of_change_is_found(project):
    for name in ("deleted", "old name", "edited"):
        commit(project, name)
    git(project, "switch", "--create", "feature")
    commit(project, "committed")
    git(project, "switch", "main")
    commit(project, "only on main")
    git(project, "switch", "feature")
    write(project, "staged")
    git(project, "add", "staged")
    git(project, "mv", "old name", "new name")
    (project / "deleted").unlink()
    for name in ("edited", "new folder/größe 数.py", "build/ignored"):
        write(project, name)
    changes = find_changes(project)
    assert changes.branch == "main"
    assert changes.files == [
        "committed",
        "deleted",
        "edited",
        "new folder/größe 数.py",
        "new name",
        "old name",
        "staged",
    ]


def test_main_is_compared_with_its_upstream_and_everything_else_with_main(project):
    clone = project.parent / "clone"
    git(project, "clone", ".", clone)
    commit(clone, "not pushed")
    changes = find_changes(clone)
    assert (changes.branch, changes.files) == ("origin/main", ["not pushed"])
    git(clone, "switch", "--detach")
    commit(clone, "detached")
    changes = find_changes(clone)
    assert (changes.branch, changes.files) == ("main", ["detached"])
    git(clone, "switch", "--create", "feature")
    git(clone, "push", "--set-upstream", "origin", "feature")
    assert find_changes(clone).files == ["detached"]


def test_shallow_clone_works_unless_it_lacks_the_shared_commit(project):
    git(project, "switch", "--create", "feature")
    commit(project, "committed")
    clone = project.parent / "clone"
    git(project, "clone", "--depth=1", "--no-single-branch", project.as_uri(), clone)
    with pytest.raises(UnknownChangesError, match="--unshallow"):
        find_changes(clone)
    git(clone, "switch", "main")
    write(clone, "untracked")
    assert find_changes(clone).files == ["untracked"]


def test_changes_are_unknown_without_a_base_or_repository_or_git(project, monkeypatch):
    git(project, "branch", "--move", "other")
    with pytest.raises(UnknownChangesError, match="upstream"):
        find_changes(project)
    with pytest.raises(UnknownChangesError, match="another project"):
        find_changes(project / "tests")
    monkeypatch.setenv("PATH", "")
    with pytest.raises(UnknownChangesError, match="cannot be run"):
        find_changes(project)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("file", "options", "expected"),
    [
        (RUNS, "", {"test_run", "test_journey", "test_style"}),
        (RUNS, "-k journey", {"test_journey"}),
        (RUNS, "--all", {"test_run", "test_long_run", "test_journey", "test_style"}),
        (RUNS, "--extended", {"test_long_run"}),
        (RUNS, "tests/runs tests/test_store.py", {"test_run"}),
        (RUNS, "tests/test_store.py", set()),
        ("tests/runs/test_run.py", "", {"test_run", "test_long_run"}),
        ("tests/runs/test_run.py", "--landing", {"test_run"}),
        ("tests/test_use_processes.py", "-p xdist.plugin -n 2", {"test_journey", "test_other_journey"}),
        ("unknown.txt", "", LANDING),
        ("build/ignored.txt", "", set()),
    ],
)
def test_changed_file_runs_its_tests_and_imports_no_others(project, file, options, expected):
    write(project, file)
    done, passed = run_changed(project, options)
    assert (done.returncode, passed) == (pytest.ExitCode.OK, expected), done.stdout + done.stderr
    assert (project / "build/imported/test_store").exists() == ("test_store" in expected)


def test_whole_tier_runs_if_the_changes_are_unknown(project):
    git(project, "branch", "--move", "other")
    assert run_changed(project)[1] == LANDING


def test_mistyped_path_fails_although_nothing_has_changed(project):
    assert run_changed(project, "tests/mistyped")[0].returncode == pytest.ExitCode.USAGE_ERROR


def test_report_names_the_base_the_area_the_time_and_the_framework_tests(project):
    write(project, "tests/durations.json", json.dumps({"test": {"tests/test_store.py": 180, "tests/runs/x.py": 600}}))
    commit(project, STORE)
    write(project, STORE)
    done, _ = run_changed(project, "--collect-only")
    for text in ("with main: 1.", f"'store': {STORE}", "3 minutes", "deploy/run frameworks --changed"):
        assert text in done.stdout
