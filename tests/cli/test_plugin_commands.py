"""Another package adds commands by an entry point, and takes none of ours."""

from __future__ import annotations

import sys
from importlib.metadata import EntryPoint
from pathlib import Path

import pytest

from glasslog_cli.__main__ import run
from glasslog_cli.command_table import ENTRY_POINTS

MODULE = '''
def greet(name: str) -> None:
    """Say a name."""
    print(f"hello {name}")

WORDS = {
    "greet": ("Say a name.", "added_words:greet"),
    "verify": ("Another verify.", "added_words:greet"),
    "more": ("A group.", {"greet": ("Say a name.", "added_words:greet")}),
}
'''


def test_words_of_another_package_are_found_and_ours_stay(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "added_words.py").write_text(MODULE)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.delitem(sys.modules, "added_words", raising=False)
    point = EntryPoint("added", "added_words:WORDS", ENTRY_POINTS)
    monkeypatch.setattr("importlib.metadata.entry_points", lambda group: [point] if group == ENTRY_POINTS else [])
    assert run(["greet", "you"]) == 0
    assert run(["more", "greet", "them"]) == 0
    assert capsys.readouterr().out == "hello you\nhello them\n"
    run(["--help"])
    shown = capsys.readouterr().out
    assert "greet" in shown
    assert "Another" not in shown
