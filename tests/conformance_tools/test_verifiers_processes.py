"""Both of our verifiers pass the conformance suite (VF1, VF2, VF3, VF4, VF5)."""

import sys

import pytest

from conformance_tools.running import ALL_FEATURES, PUBLISHED, TOOLS, run_suite
from explorer.javascript import HERE, prepare_node


@pytest.mark.parametrize("group", sorted({case["name"].partition("/")[0] for case in PUBLISHED}))
def test_command_line_passes_every_case(group):
    done = run_suite(*ALL_FEATURES, "--only", f"{group}/*", "--", sys.executable, TOOLS / "python_adapter.py")
    assert done.returncode == 0, done.stdout + done.stderr
    assert done.stdout.endswith("passed, 0 outside the level, 0 expected failures, 0 failed\n")


def test_explorer_passes_every_case_that_it_implements(monkeypatch, tmp_path):
    monkeypatch.setenv("NODE_COMPILE_CACHE", str(tmp_path))
    verifier = prepare_node(), HERE / "drivers/conformance.ts"
    done = run_suite(*ALL_FEATURES, "--expected-failures", TOOLS / "explorer_failures.txt", "--", *verifier)
    assert done.returncode == 0, done.stdout + done.stderr
