"""The software digest, which guards saved work and cluster workers, covers every module (D25, D26)."""

from __future__ import annotations

import sys
from pathlib import Path
from types import ModuleType

import pytest

from glasslog_artifacts.datasets import software_versions


@pytest.mark.parametrize("name", ["top.py", "readers/jsonl.py", "readers/deeper/still.py"])
def test_changed_module_at_any_depth_changes_the_digest(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    package = ModuleType("digested")
    package.__path__ = [str(tmp_path)]
    monkeypatch.setitem(sys.modules, "digested", package)
    (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
    digests = set[str]()
    for text in ("A = 1\n", "A = 2\n"):
        (tmp_path / name).write_text(text)
        digests.add(software_versions._digest_files.__wrapped__("digested"))
    assert len(digests) == 2
