"""Both of our verifiers pass the conformance suite (VF1, VF2, VF3, VF4, VF5).

The runner starts a process for each case, which takes minutes. So the landing check gives all cases to one process.
"""

import json
import subprocess
import sys
from importlib.util import module_from_spec, spec_from_file_location

import pytest

from conformance_tools.running import ALL_FEATURES, PUBLISHED, SUITE, TOOLS, run_suite
from explorer.javascript import HERE, ask, prepare_node
from support.waiting import PATIENCE

pytestmark = pytest.mark.fork_server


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


def ask_command_line(cases):
    command = [sys.executable, TOOLS / "python_batch.py"]
    given = json.dumps(cases)
    done = subprocess.run(command, input=given, capture_output=True, text=True, timeout=10 * PATIENCE, check=False)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def ask_explorer(cases):
    return ask("conformance-batch", cases, timeout=10 * PATIENCE)


@pytest.mark.journey
@pytest.mark.parametrize(
    ("ask_verifier", "options"),
    [
        pytest.param(ask_command_line, [], id="command line"),
        pytest.param(ask_explorer, ["--expected-failures", str(TOOLS / "explorer_failures.txt")], id="explorer"),
    ],
)
def test_one_process_passes_every_case(ask_verifier, options, tmp_path, monkeypatch):
    specification = spec_from_file_location("conformance_runner", SUITE / "run.py")
    runner = module_from_spec(specification)
    specification.loader.exec_module(runner)
    names = [case["name"] for case in PUBLISHED]
    arguments = [runner.write_case(case, tmp_path / str(number)) for number, case in enumerate(PUBLISHED)]
    outputs = dict(zip(names, ask_verifier(arguments), strict=True))

    def look_up_answer(command, case):
        answer, _, details = outputs[case["name"]].partition("\n")
        return answer, details

    # The runner still judges the answers.
    monkeypatch.setattr(runner, "ask", look_up_answer)
    monkeypatch.setattr(sys, "argv", ["run.py", *ALL_FEATURES, *options, "--", "unused"])
    assert runner.main() == 0
