"""`record` works from its own environment, and shows the training no other package of it (custody.md, C13)."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

import glasslog_lab
from glasslog_lab.recorder.launch import SEARCH, launch_environment
from support.lab_environment import create_environment
from support.waiting import PATIENCE

DESCRIBE = """
import json, pkgutil, sys
from importlib import metadata, util
print(json.dumps({
    "path": [entry for entry in sys.path if not entry.endswith("/injected")],
    "distributions": sorted(found.name for found in metadata.distributions()),
    "modules": sorted({found.name for found in pkgutil.iter_modules()} - {"sitecustomize"}),
    "optional": [name for name in ("cbor2", "huggingface_hub", "numpy", "rich", "yaml") if util.find_spec(name)],
}))
"""
RECORD = """
import array, sys
from glasslog_lab.recorder import Memory, Recorder
weights = array.array("d", [0, 0])
tensors = [Memory("line", "F64", (2,), weights)]
with Recorder("records").begin(tensors) as recorder:
    weights[0] += 1
    recorder.step(tensors)
print(recorder.steps, sys.modules["glasslog_lab"].__file__)
"""


@pytest.fixture
def python(tmp_path):
    """The Python of a training environment without any package."""
    return create_environment(tmp_path / "training")


@pytest.fixture
def plain():
    return {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}


@pytest.fixture
def recording(plain, tmp_path):
    return launch_environment(plain, {"folder": str(tmp_path / "records")})


def find_site(python):
    (site,) = python.parents[1].glob("lib/python*/site-packages")
    return site


def run(python, variables, code):
    """Run code that must succeed, and return its standard output and error."""
    done = subprocess.run(
        [python, "-c", code],
        cwd=python.parents[2],
        env=variables,
        capture_output=True,
        text=True,
        timeout=PATIENCE,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout, done.stderr


def test_the_training_finds_the_same_packages_as_without_record(python, plain, recording):
    found, errors = run(python, recording, DESCRIBE)
    assert json.loads(found) == json.loads(run(python, plain, DESCRIBE)[0])
    assert (json.loads(found)["optional"], errors) == ([], "")


def test_the_recorder_needs_no_package_of_the_training(python, recording):
    printed, errors = run(python, recording, RECORD)
    assert printed.split()[0] == "1"
    assert errors == ""


def test_another_glasslog_in_the_trainings_environment_does_not_replace_the_recorder(python, recording):
    for name in ("glasslog", "glasslog_lab"):
        (find_site(python) / f"{name}.py").write_text("raise ImportError('another release')")
    printed, errors = run(python, recording, RECORD)
    assert Path(printed.split()[1]) == Path(glasslog_lab.__file__).resolve()
    assert errors == ""


def hide_compiled_blake3(variables, folder):
    """Return the variables of a `record` whose blake3 was built for another version of Python."""
    (folder / "blake3").mkdir(parents=True)
    (folder / "blake3/__init__.py").write_text("from .blake3 import *")
    (folder / "blake3/blake3.cpython-310-x86_64-linux-gnu.so").touch()
    return variables | {SEARCH: f"{folder}{os.pathsep}{variables[SEARCH]}"}


def test_another_version_of_python_records_with_its_own_blake3(recording, tmp_path):
    python = create_environment(tmp_path / "training", ["blake3"])
    printed, errors = run(python, hide_compiled_blake3(recording, tmp_path / "other"), RECORD)
    assert (printed.split()[0], errors) == ("1", "")


@pytest.mark.parametrize("cause", ["blake3", "too old"])
def test_a_python_that_cannot_record_says_why_before_the_script_starts_and_at_the_end(python, plain, tmp_path, cause):
    command = [python, "-c", "import sys; print('trained', file=sys.stderr)"]
    if cause == "blake3":
        search = hide_compiled_blake3(launch_environment(plain, {}), tmp_path / "other")[SEARCH]
        command = ["env", f"{SEARCH}={search}", *command]
        expected = f"Next: {python} -m pip install blake3"
    else:
        (find_site(python) / "old.pth").write_text("import sys; sys.version_info = (3, 14, 4)")
        expected = "is Python 3.14, and the recorder needs 3.15 or later"
    record = [sys.executable, "-m", "glasslog_cli", "record", "--", *command]
    done = subprocess.run(
        record, cwd=tmp_path, env=plain, capture_output=True, text=True, timeout=PATIENCE, check=False
    )
    assert done.returncode == 3
    before, _, after = done.stderr.partition("trained\n")
    assert before.startswith("RECORD-05 not recording: ")
    assert expected in before
    assert "RECORD-13" in after
    assert f"the recorder failed ({python}" in after
