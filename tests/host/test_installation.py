"""Install advice works in glasslog's environment, and never asks a package index for glasslog.

`deploy/run installs all` runs the advice with pip, uv and pipx.
"""

from __future__ import annotations

import shlex
import sys
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from glasslog_host.install_hints import advise_extra, advise_import, advise_packages
from support.paths import ROOT

EXTRAS = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]
PIP = [sys.executable, "-m", "pip", "install"]
UV = ["uv", "pip", "install", "--python", sys.executable]


def read_packages(advice: str) -> set[Requirement]:
    words = shlex.split(advice)
    return set(map(Requirement, words[len(UV if words[0] == "uv" else PIP) :]))


@pytest.mark.parametrize("extra", EXTRAS)
def test_advice_names_the_packages_of_the_extra(extra: str) -> None:
    included = EXTRAS.keys() - {"all"} if extra == "all" else {extra}
    assert read_packages(advise_extra(extra)) == {Requirement(line) for name in included for line in EXTRAS[name]}


def test_environment_that_uv_made_gets_its_command(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    installed = tmp_path / "glasslog-0.9.0.dist-info"
    installed.mkdir()
    (installed / "METADATA").write_text("Metadata-Version: 2.4\nName: glasslog\nVersion: 0.9.0\n")
    monkeypatch.setattr(sys, "path", [str(tmp_path)])
    for installer, command in (("pip\n", PIP), ("uv", UV)):
        (installed / "INSTALLER").write_text(installer)
        assert shlex.split(advise_packages("torch")) == [*command, "torch"]


def test_source_tree_that_is_not_installed_names_the_extra(monkeypatch: pytest.MonkeyPatch) -> None:
    advise_extra("lab")  # which imports what it needs
    monkeypatch.setattr(sys, "path", [])
    assert advise_extra("lab") == "install glasslog with the extra lab"


def test_image_supplies_its_own_advice(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("GLASSLOG_INSTALL_HINT", "rebuild PACKAGES={}")
    assert shlex.split(advise_packages("numpy>=2", "s3fs")) == ["rebuild", "PACKAGES=numpy>=2 s3fs"]


@pytest.mark.parametrize(
    ("module", "package"), [("yaml", "pyyaml"), ("gguf", "gguf"), ("trio", "trio"), ("torch.optim", "torch")]
)
def test_failed_import_gets_the_package_that_provides_it(module: str, package: str) -> None:
    advice = advise_import(ModuleNotFoundError(name=module))
    assert package in {each.name for each in read_packages(advice)}


def test_no_source_file_spells_an_install_of_glasslog() -> None:
    root = ROOT
    sources = [*root.glob("node/glasslog_*/**/*.py"), root / "protocol/glasslog/codes/codes.toml"]
    assert [str(path.relative_to(root)) for path in sources if "install 'glasslog" in path.read_text()] == []
