"""Install advice fits the installer and the source, and never asks a package index for glasslog.

The files are as pip 23, uv 0.13 and pipx write them. `deploy/run installs all` runs the advice with the real tools.
"""

from __future__ import annotations

import json
import shlex
import sys
from pathlib import Path
from typing import Any

import pytest

from glasslog_host.install_command_hints import advise_extra, advise_import, advise_packages
from support.paths import ROOT

COMMIT = "ab" * 20
GIT = {"url": "https://git.example/glasslog", "vcs_info": {"vcs": "git", "commit_id": COMMIT}}
FROM_GIT = f"git+https://git.example/glasslog@{COMMIT}"
PIP = [sys.executable, "-m", "pip", "install"]
UV = ["uv", "pip", "install", "--python", sys.executable]
METADATA = """Metadata-Version: 2.4
Name: glasslog
Version: 0.3.0
Requires-Dist: cbor2>=6.3
Requires-Dist: numpy>=2; extra == 'detect'
Requires-Dist: s3fs>=2026.9; extra == 's3'
"""


@pytest.fixture
def prefix(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    folder = tmp_path / "glasslog"
    (folder / "glasslog-0.3.0.dist-info").mkdir(parents=True)
    (folder / "glasslog-0.3.0.dist-info/METADATA").write_text(METADATA)
    monkeypatch.syspath_prepend(folder)
    monkeypatch.setattr(sys, "prefix", str(folder))
    return folder


def install(prefix: Path, installer: str, source: dict[str, Any] | None) -> None:
    (prefix / "glasslog-0.3.0.dist-info/INSTALLER").write_text(installer + "\n")
    if source is not None:
        (prefix / "glasslog-0.3.0.dist-info/direct_url.json").write_text(json.dumps(source))


@pytest.mark.parametrize(("installer", "command"), [("pip", PIP), ("uv", UV)])
def test_git_install_is_extended_at_its_commit(prefix: Path, installer: str, command: list[str]) -> None:
    install(prefix, installer, GIT)
    assert shlex.split(advise_extra("s3")) == [*command, f"glasslog[s3] @ {FROM_GIT}"]
    assert shlex.split(advise_packages("torch")) == [*command, "torch"]


def test_image_supplies_its_own_advice(prefix: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    install(prefix, "pip", None)
    monkeypatch.setenv("GLASSLOG_INSTALL_HINT", "rebuild PACKAGES={}")
    assert shlex.split(advise_extra("detect", "s3")) == ["rebuild", "PACKAGES=numpy>=2 s3fs>=2026.9"]


def test_local_git_url_gets_the_host_that_older_pip_requires(prefix: Path) -> None:
    install(prefix, "pip", GIT | {"url": prefix.as_uri()})
    assert shlex.split(advise_extra("s3")) == [*PIP, f"glasslog[s3] @ git+file://localhost{prefix}@{COMMIT}"]


def test_wheel_is_named_while_it_exists_and_then_the_requirements_are(prefix: Path) -> None:
    wheel = prefix / "a folder" / "glasslog-0.3.0-py3-none-any.whl"
    wheel.parent.mkdir()
    wheel.touch()
    install(prefix, "pip", {"url": wheel.as_uri(), "archive_info": {}})
    assert shlex.split(advise_extra("detect")) == [*PIP, f"glasslog[detect] @ {wheel.as_uri()}"]
    wheel.unlink()
    assert shlex.split(advise_extra("detect")) == [*PIP, "numpy>=2"]


def test_install_without_a_recorded_source_names_the_requirements(prefix: Path) -> None:
    install(prefix, "uv", None)
    assert shlex.split(advise_extra("detect", "s3")) == [*UV, "numpy>=2", "s3fs>=2026.9"]


def test_editable_install_stays_editable(prefix: Path) -> None:
    install(prefix, "pip", {"url": prefix.as_uri(), "dir_info": {"editable": True}})
    assert shlex.split(advise_extra("lab")) == [*PIP, "--editable", f"{prefix}[lab]"]


def test_uv_tool_keeps_its_extras_and_packages(prefix: Path) -> None:
    install(prefix, "uv", GIT)
    receipt = '[tool]\nrequirements = [{ name = "glasslog", extras = ["lab"] }, { name = "gcsfs", specifier = ">=1" }]'
    (prefix / "uv-receipt.toml").write_text(receipt)
    tool, kept = ["uv", "tool", "install"], ["--with", "gcsfs>=1"]
    assert shlex.split(advise_extra("s3")) == [*tool, f"glasslog[lab,s3] @ {FROM_GIT}", *kept]
    assert shlex.split(advise_packages("torch")) == [*tool, f"glasslog[lab] @ {FROM_GIT}", *kept, "--with", "torch"]


def test_pipx_keeps_its_extras(prefix: Path) -> None:
    install(prefix, "pip", GIT)
    recorded = {"main_package": {"package_or_url": "glasslog[lab] @ git+https://git.example/glasslog", "suffix": ""}}
    (prefix / "pipx_metadata.json").write_text(json.dumps(recorded))
    assert shlex.split(advise_extra("s3")) == ["pipx", "install", "--force", f"glasslog[lab,s3] @ {FROM_GIT}"]
    assert advise_packages("torch") == "pipx inject glasslog torch"


@pytest.mark.parametrize(
    ("importer", "module", "wanted"),
    [
        ("glasslog_cli.demo.command", "numpy", f"glasslog[all] @ {FROM_GIT}"),
        ("glasslog_lab.client", "httpx", f"glasslog[lab] @ {FROM_GIT}"),
        ("glasslog_cli.node.status", "httpx", f"glasslog[all] @ {FROM_GIT}"),
        ("glasslog_lab.recorder.torch", "torch.optim", "torch"),
    ],
)
def test_failed_import_gets_the_extra_of_its_command(prefix: Path, importer: str, module: str, wanted: str) -> None:
    install(prefix, "pip", GIT)
    with pytest.raises(ModuleNotFoundError) as failed:
        exec("raise ModuleNotFoundError(name=module)", {"__name__": importer, "module": module})
    assert shlex.split(advise_import(failed.value)) == [*PIP, wanted]


def test_no_source_file_spells_an_install_of_glasslog() -> None:
    root = ROOT
    sources = [*root.glob("node/glasslog_*/**/*.py"), root / "protocol/glasslog/codes/codes.toml"]
    assert [str(path.relative_to(root)) for path in sources if "install 'glasslog" in path.read_text()] == []
