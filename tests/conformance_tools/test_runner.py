"""The runner works from a copy of its folder, and no verifier passes it without verifying."""

import shutil

import pytest

from conformance_tools.running import ALL_FEATURES, PUBLISHED, SUITE, run_suite


def always(answer, status=0):
    return "--", "sh", "-c", f"echo {answer}; exit {status}"


@pytest.fixture
def copy(tmp_path):
    return shutil.copytree(SUITE, tmp_path / "a copy")


@pytest.mark.extended(cases=["refused", "undetermined"])
@pytest.mark.parametrize("answer", ["verified", "refused", "undetermined"])
def test_verifier_with_one_answer_is_rejected(copy, answer):
    done = run_suite(*ALL_FEATURES, *always(answer), suite=copy)
    assert done.returncode == 1
    assert done.stdout.endswith(f" {sum(case['outcome'] != answer for case in PUBLISHED)} failed\n")


@pytest.mark.parametrize("status", [0, 1])
def test_crash_is_not_a_refusal(status):
    assert run_suite("--only", "bundle/truncated", *always("refused", status)).returncode == status


@pytest.mark.parametrize(
    ("name", "allowed"),
    [
        ("mirror/no-height", ["undetermined"]),
        ("checkpoint/witnessed", ["undetermined"]),
        ("mirror/other-root", ["refused", "undetermined"]),
    ],
)
@pytest.mark.parametrize("is_listed", [False, True])
def test_nothing_is_accepted_outside_the_level_or_as_an_expected_failure(tmp_path, name, allowed, is_listed):
    (tmp_path / "list").write_text(f"{name}  # not implemented\n")
    scope = [*ALL_FEATURES, "--expected-failures", tmp_path / "list"] if is_listed else ["--level", "proof"]
    answers = "verified", "refused", "undetermined"
    assert [each for each in answers if run_suite(*scope, "--only", name, *always(each)).returncode == 0] == allowed


def test_outdated_expected_failure_is_reported(tmp_path):
    (tmp_path / "list").write_text("*\nbundle/newer-version\n")
    done = run_suite("--expected-failures", tmp_path / "list", *always("undetermined"))
    assert done.returncode == 1
    assert done.stdout.startswith("FAILED: bundle/newer-version matches no expected failure")


@pytest.mark.parametrize("arguments", [[], ["--", "./absent"], ["--only", "nothing", *always("verified")]])
def test_run_that_checks_nothing_is_an_error(arguments):
    done = run_suite(*arguments)
    assert (done.returncode, done.stderr[:7]) == (2, "error: ")


@pytest.mark.parametrize("kept", [0, 10, 50])
def test_damaged_suite_is_not_blamed_on_the_verifier(copy, kept):
    case = PUBLISHED[0]
    path = copy / "files" / f"{case['files']['policy']}.gz"
    path.write_bytes(path.read_bytes()[:kept] + b"\xff" * kept)
    done = run_suite("--only", case["name"], *always(case["outcome"]), suite=copy)
    assert (done.returncode, path.name in done.stderr) == (2, True)


def test_output_of_a_crash_is_shown():
    assert "    no such key\n" in run_suite("--only", "bundle/honest", *always("no such key", 1)).stdout
