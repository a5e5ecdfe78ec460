"""The kernel is used only where it fits, says whether it is, and changes no byte of an index (D28)."""

from __future__ import annotations

import shlex
import subprocess
import sys
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from types import SimpleNamespace

import pytest
from release import write_kernel

from glasslog.records import Blinding
from glasslog_artifacts.datasets.dataset_digests import measure_dataset
from glasslog_host import native_extension
from support.native_switch import needs_kernel, without_kernel
from support.paths import ROOT


@pytest.fixture
def anew(monkeypatch: pytest.MonkeyPatch) -> Iterator[pytest.MonkeyPatch]:
    """The kernel is looked for as in a new process."""
    with monkeypatch.context() as patch:
        patch.delenv(native_extension.SWITCH, raising=False)
        patch.setattr(native_extension, "_try_loading", cache(native_extension._try_loading.__wrapped__))
        yield patch


@pytest.mark.parametrize(
    ("module", "why"),
    [(None, "it is not installed"), (SimpleNamespace(INTERFACE=0), "it has interface 0, and this glasslog needs")],
)
def test_kernel_that_does_not_fit_is_left_alone(anew: pytest.MonkeyPatch, module: object, why: str) -> None:
    anew.setitem(sys.modules, "glasslog_kernel", module)
    assert not native_extension.has_native_extension()
    assert native_extension.describe_native_extension().startswith(f"not in use: {why}")
    assert shlex.split(native_extension.describe_native_extension().partition("then: ")[2])[-1] == str(
        ROOT / "protocol/kernel"
    )


def test_kernel_that_lost_a_file_is_not_called_absent(anew: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """The advice for an absent one would do nothing, because pip finds it installed."""
    (tmp_path / "glasslog_kernel").mkdir()
    (tmp_path / "glasslog_kernel/__init__.py").write_text("import glasslog_kernel.lost\n")
    anew.syspath_prepend(tmp_path)
    anew.delitem(sys.modules, "glasslog_kernel", raising=False)
    assert native_extension.why_no_native_extension() == "it cannot be loaded: No module named 'glasslog_kernel.lost'"


@needs_kernel
def test_switch_turns_it_off() -> None:
    assert native_extension.describe_native_extension().startswith("in use, with ")
    with without_kernel():
        assert not native_extension.has_native_extension()
        assert native_extension.describe_native_extension() == "not in use: GLASSLOG_KERNEL=off turns it off"


@needs_kernel
def test_index_is_the_same_bytes_without_it(tmp_path: Path) -> None:
    (folder := tmp_path / "set" / "year=2024").mkdir(parents=True)
    lines = (f'{{"text":"e\\u0301  {n % 900}", "n":{10**20 if n % 7 else n / 8}}},\r\n' for n in range(1000))
    (folder / "a.jsonl").write_text("".join(lines))
    (folder / "b.jsonl").write_text('{"text":null}')
    blinding = Blinding(bytes(32))
    native = measure_dataset(folder.parent, tmp_path / "native", blinding=blinding)
    with without_kernel():
        assert measure_dataset(folder.parent, tmp_path / "plain", blinding=blinding) == native
    assert native.records == 1001
    assert any("commas" in note for note in native.notes)
    assert (tmp_path / "native").read_bytes() == (tmp_path / "plain").read_bytes()


@pytest.mark.extended
@pytest.mark.processes
def test_tests_say_why_they_were_skipped() -> None:
    command = [
        sys.executable,
        "-m",
        "pytest",
        "-q",
        "-rs",
        "-p",
        "no:cacheprovider",
        "tests/protocol/kernel/test_hashing.py",
    ]
    with without_kernel():
        said = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout
    assert "needs the kernel: GLASSLOG_KERNEL=off turns it off" in said
    assert " passed" not in said


def test_release_says_that_it_has_no_kernel_without_cargo(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    assert write_kernel(ROOT, tmp_path, 1_800_000_000) is None
    assert "cargo was not found" in capsys.readouterr().err
    assert list(tmp_path.iterdir()) == []
