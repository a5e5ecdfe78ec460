"""The core imports the optional parts only at the listed points (specs/concepts/architecture.md)."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from parts import CORE, CORE_MODULES, PARTS, find_part

from support.areas import SOURCE_FOLDERS, name_module
from support.paths import ROOT

EXCEPTIONS = 33  # lower this when you remove one
CONTRACT = next(
    contract
    for contract in tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["importlinter"]["contracts"]
    if contract["type"] == "core_boundary"
)
# An importer, the import that is added to it, and whether the contract must refuse that.
PLANTED = [
    ("glasslog_api.verify.rules.selection", "glasslog_lab.recorder", True),
    ("glasslog_api.pin.history", "glasslog_artifacts.datasets.facts", True),
    ("glasslog_api.parts.runs", "glasslog_artifacts.datasets.options", True),  # an attachment point is no free pass
    ("glasslog.sealing.commitments", "glasslog.sealing.field_commitments", True),  # core, in a part's package
    ("glasslog_artifacts.files.file_listing", "glasslog_kernel", True),
    ("glasslog_api.withdraw.pins", "glasslog.sealing.commitments", False),
    ("glasslog_lab.sealing.vault", "glasslog_lab.formats.dvc", False),
]


def find_source(root, module):
    """Return the file or the folder of a module, which may not exist."""
    if module == "glasslog_kernel":
        return root / "protocol/kernel/glasslog_kernel"
    place = root / ("protocol" if module.partition(".")[0] == "glasslog" else "node") / module.replace(".", "/")
    return place if place.is_dir() else place.with_suffix(".py")


def test_every_name_in_the_table_of_parts_exists():
    """After a rename, a stale name would move its module into the core, or the core's into a part, unnoticed."""
    names = [*CORE_MODULES, *(name for names in PARTS.values() for name in names)]
    assert [name for name in names if not find_source(ROOT, name).exists()] == []


def test_exceptions_can_only_be_removed():
    """The linter refuses an exception that is no longer needed. This refuses a new one, and a pattern."""
    exceptions = CONTRACT["ignore_imports"]
    assert len(exceptions) == EXCEPTIONS, "lower EXCEPTIONS in this file if you removed one, and add none"
    assert [each for each in exceptions if "*" in each] == []
    assert "unmatched_ignore_imports_alerting" not in CONTRACT


def test_core_imports_no_part_by_a_string():
    """The linter sees only import statements."""
    by_string = re.compile(r"""(?:import_module|__import__)\(\s*f?"(glasslog[\w.]*)""")
    paths = [path for folder in SOURCE_FOLDERS for path in (ROOT / folder).rglob("*.py")]
    sources = {name_module(path.relative_to(ROOT).as_posix()): path.read_text(encoding="utf-8") for path in paths}
    imports = [(name, found) for name, text in sources.items() for found in by_string.findall(text)]
    assert imports, "the core imports some of its own modules in this way"
    assert [(name, found) for name, found in imports if find_part(name) == CORE != find_part(found)] == []


def test_longest_name_decides_the_part():
    assert find_part("glasslog.sealing.openings") == "sealing"
    assert find_part("glasslog.sealing.commitments") == CORE
    assert find_part("glasslog_api.attest.dataset") == "datasets"
    assert find_part("glasslog_api.attest.dataset_of_the_core") == CORE


@pytest.fixture(scope="module")
def linter_output(tmp_path_factory):
    """Run the real contract on a copy of the source, with each planted import inside a function."""
    root = tmp_path_factory.mktemp("planted")
    ignored = shutil.ignore_patterns("node_modules", "__pycache__", "target", "*.ts", "*.html")
    for folder in ("protocol", "node", "deploy"):
        shutil.copytree(ROOT / folder, root / folder, ignore=ignored)
    shutil.copy(ROOT / "pyproject.toml", root)
    for importer, imported, _ in PLANTED:
        with find_source(root, importer).open("a") as file:
            file.write(f"def planted():\n    import {imported}\n")
    done = subprocess.run(
        [Path(sys.executable).with_name("lint-imports"), "--no-cache", "--contract", CONTRACT["id"]],
        cwd=root,
        env={"PYTHONPATH": f"{root}/protocol:{root}/node", "COLUMNS": "200"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 1, done.stdout + done.stderr
    return done.stdout


@pytest.mark.parametrize(("importer", "imported", "is_refused"), PLANTED)
def test_planted_import_is_refused_only_if_it_leaves_the_core(linter_output, importer, imported, is_refused):
    assert (f"{importer} -> {imported} (l." in linter_output) is is_refused
