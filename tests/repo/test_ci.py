"""``.ci/run`` runs its stages in order, ends at a failed check, and reports where the time went."""

from __future__ import annotations

import re
import shutil
import subprocess

import pytest

from support.paths import ROOT

PARTS = 3
# A stand-in for deploy/run, whose stages take minutes. It fails if the file `failing` names the stage.
STAGE = """#!/bin/sh
for report in "$@"; do :; done
case $report in --junitxml=*) cp report.xml "${report#*=}" ;; esac
words="$*"
[ "${words% --junitxml=*}" != "$(cat failing)" ]
"""
PACKAGES = "install_python() { :; }\ninstall_test_programs() { echo nginx >$1; }\ninstall_extended_programs() { :; }\n"
CASES = "".join(f'<testcase file="tests/test_{number}.py" time="{number}"/>' for number in range(1, 26))
SKIPPED = '<testcase file="tests/test_0.py" time="0"><skipped/></testcase>'
LANDING = ["test", "check", "docs", "system packages", "test --units --journeys", "frameworks"]
EXTENDED = ["system packages --extended", "test --extended", "frameworks --extended"]


def write_project(folder, failing=""):
    (folder / ".ci").mkdir()
    (folder / "deploy/tools").mkdir(parents=True)
    for name in (".ci/run", "deploy/tools/ci_summary.py"):
        shutil.copy(ROOT / name, folder / name)
    (folder / ".ci/system-packages").write_text(PACKAGES)
    (folder / "deploy/run").write_text(STAGE)
    (folder / "deploy/run").chmod(0o755)
    (folder / "failing").write_text(failing)
    (folder / "report.xml").write_text(f"<testsuites><testsuite>{CASES}{SKIPPED}</testsuite></testsuites>")


def run_ci(folder, *options, failing=""):
    write_project(folder, failing)
    return run_script(folder, *options)


def run_script(folder, *options):
    done = subprocess.run([folder / ".ci/run", *options], capture_output=True, text=True, check=False)
    stages = dict(re.findall(r"^ *\d+:\d\d  (.+): (passed|FAILED)$", done.stdout, re.MULTILINE))
    return done, stages


@pytest.mark.parametrize(("options", "expected"), [((), LANDING), (("--full",), [*LANDING, *EXTENDED])])
def test_stages_are_run_and_timed(tmp_path, options, expected):
    done, stages = run_ci(tmp_path, *options)
    assert done.returncode == 0
    assert list(stages.items()) == [(name, "passed") for name in expected]


def test_parts_together_run_the_stages_of_the_extended_tier_once(tmp_path):
    write_project(tmp_path)
    test_stages = []
    for part in range(1, PARTS + 1):
        done, stages = run_script(tmp_path, "--full", str(part))
        assert done.returncode == 0
        assert list(stages)[:2] == ["system packages", "system packages --extended"]
        test_stages += list(stages)[2:]
    parts = [f"test --extended --splits 2 --group {part} --splitting-algorithm least_duration" for part in (1, 2)]
    assert test_stages == [*parts, "frameworks --extended"]


def test_failed_part_fails_the_run(tmp_path):
    done, _ = run_ci(
        tmp_path, "--full", "1", failing="test --extended --splits 2 --group 1 --splitting-algorithm least_duration"
    )
    assert done.returncode == 1


def test_failed_early_set_up_of_the_frameworks_leaves_the_result_to_their_stage(tmp_path):
    done, stages = run_ci(tmp_path, failing="frameworks --version")
    assert (done.returncode, stages) == (0, dict.fromkeys(LANDING, "passed"))


def test_twenty_slowest_files_are_summed_over_the_stages(tmp_path):
    done, _ = run_ci(tmp_path)
    listed = re.findall(r"^ *(\d:\d\d)  tests/test_(\d+)\.py \(3\)$", done.stdout, re.MULTILINE)
    assert listed == [(f"{3 * number // 60}:{3 * number % 60:02}", str(number)) for number in range(25, 5, -1)]


def test_summary_names_what_did_not_run(tmp_path):
    done, _ = run_ci(tmp_path)
    assert "Skipped tests or files: 1; the reasons are in build/ci/test.xml" in done.stdout
    assert "NOT INSTALLED, so their tests did not run: nginx" in done.stdout


def test_failed_check_ends_the_run(tmp_path):
    done, stages = run_ci(tmp_path, failing="check")
    assert (done.returncode, stages) == (1, {"test": "passed", "check": "FAILED"})


@pytest.mark.parametrize("failing", ["docs", "test", "test --units --journeys", "frameworks"])
def test_any_other_failure_fails_the_run_at_its_end(tmp_path, failing):
    done, stages = run_ci(tmp_path, failing=failing)
    assert done.returncode == 1
    assert stages == dict.fromkeys(LANDING, "passed") | {failing: "FAILED"}


def test_unknown_option_runs_nothing(tmp_path):
    done, stages = run_ci(tmp_path, "--ful")
    assert (done.returncode, stages) == (2, {})
    for part in (0, PARTS + 1):
        done, stages = run_script(tmp_path, "--full", str(part))
        assert (done.returncode, stages) == (2, {})


COMMIT = "git add --all && git -c user.name=Test -c user.email=test@example.org commit -qm files"


@pytest.mark.parametrize(
    ("before", "after", "is_repeated"),
    [
        pytest.param("true", "true", False, id="the same files"),
        pytest.param("true", "touch new", True, id="an untracked file"),
        pytest.param("true", f"touch new && {COMMIT}", True, id="a new commit"),
        pytest.param("touch new", "rm new", True, id="it passed with an uncommitted file"),
        pytest.param("echo docs >failing", ": >failing", True, id="it failed"),
        pytest.param("touch unavailable", "rm unavailable", True, id="it lacked a program"),
    ],
)
def test_full_run_skips_only_a_landing_check_that_the_same_files_passed(tmp_path, before, after, is_repeated):
    write_project(tmp_path)
    (tmp_path / ".ci/system-packages").write_text(PACKAGES.replace("echo", "[ ! -e unavailable ] || echo"))
    (tmp_path / ".gitignore").write_text("build/\nfailing\nunavailable\n")
    subprocess.run(f"git init -q && {COMMIT} && {before}", shell=True, cwd=tmp_path, check=True)
    run_script(tmp_path)
    subprocess.run(after, shell=True, cwd=tmp_path, check=True)
    done, stages = run_script(tmp_path, "--full")
    assert done.returncode == 0
    assert list(stages) == ([*LANDING, *EXTENDED] if is_repeated else EXTENDED)
    assert list(run_script(tmp_path)[1]) == LANDING, "without --full, the landing check always runs"
