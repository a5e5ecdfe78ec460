"""If a package is missing, pytest prints the manual's recipe for installing it."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from support.paths import ROOT, SPECS, TESTS
from support.required_packages import RECIPE


def test_the_manual_has_the_printed_recipe():
    assert RECIPE in (SPECS / "project/contributing.md").read_text()


@pytest.mark.parametrize("package", ["hypothesis", "libp2p"])
def test_a_package_that_the_main_tests_need_is_named_before_they_start(tmp_path, package):
    for path in Path(pytest.__file__).parents[1].iterdir():
        if package not in path.name:
            (tmp_path / path.name).symlink_to(path)
    command = [sys.executable, "-S", "-m", "pytest", "--collect-only"]
    environment = os.environ | {"PYTHONPATH": str(tmp_path)}
    done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode != 0
    assert f"lacks: {package}." in done.stderr
    assert RECIPE in done.stderr
    assert "Traceback" not in done.stderr


@pytest.mark.parametrize(("source", "is_printed"), [("import absent", True), ("def test_it(): assert 0", False)])
def test_the_recipe_follows_a_failed_import_and_no_other_failure(tmp_path, source, is_printed):
    (tmp_path / "test_example.py").write_text(source)
    command = [sys.executable, "-m", "pytest", "-p", "support.required_packages"]
    environment = os.environ | {"PYTHONPATH": str(TESTS), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode != 0
    assert (RECIPE in done.stdout) == is_printed
