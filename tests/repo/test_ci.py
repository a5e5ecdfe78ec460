"""``.ci/run`` runs its stages in order, ends at a failed check, and reports where the time went."""

from __future__ import annotations

import re
import shutil
import subprocess

import pytest

from support.paths import ROOT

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
LANDING = ["check", "docs", "system packages", "test", "test --journeys", "frameworks"]
EXTENDED = ["system packages --extended", "test --extended", "frameworks --extended"]


def run_ci(folder, *options, failing=""):
    (folder / ".ci").mkdir()
    (folder / "deploy").mkdir()
    for name in (".ci/run", "deploy/ci_summary.py"):
        shutil.copy(ROOT / name, folder / name)
    (folder / ".ci/system-packages").write_text(PACKAGES)
    (folder / "deploy/run").write_text(STAGE)
    (folder / "deploy/run").chmod(0o755)
    (folder / "failing").write_text(failing)
    (folder / "report.xml").write_text(f"<testsuites><testsuite>{CASES}{SKIPPED}</testsuite></testsuites>")
    done = subprocess.run([folder / ".ci/run", *options], capture_output=True, text=True, check=False)
    stages = dict(re.findall(r"^ *\d+:\d\d  (.+): (passed|FAILED)$", done.stdout, re.MULTILINE))
    return done, stages


@pytest.mark.parametrize(("options", "expected"), [((), LANDING), (("--full",), [*LANDING, *EXTENDED])])
def test_stages_are_run_and_timed(tmp_path, options, expected):
    done, stages = run_ci(tmp_path, *options)
    assert done.returncode == 0
    assert list(stages.items()) == [(name, "passed") for name in expected]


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
    assert (done.returncode, stages) == (1, {"check": "FAILED"})


@pytest.mark.parametrize("failing", ["docs", "test", "test --journeys", "frameworks"])
def test_any_other_failure_fails_the_run_at_its_end(tmp_path, failing):
    done, stages = run_ci(tmp_path, failing=failing)
    assert done.returncode == 1
    assert stages == dict.fromkeys(LANDING, "passed") | {failing: "FAILED"}


def test_unknown_option_runs_nothing(tmp_path):
    done, stages = run_ci(tmp_path, "--ful")
    assert (done.returncode, stages) == (2, {})
