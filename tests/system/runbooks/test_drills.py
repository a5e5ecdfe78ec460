"""Runbooks are whole: a shell reads them, their commands exist, and the manual lists them. ``soak`` runs them."""

from __future__ import annotations

import re
import shlex
import subprocess
from pathlib import Path

import pytest

from surface.test_next_steps import find_fault
from system.runbooks.campaign import SAID
from system.runbooks.runbook import DRILLS, list_drills, read_script

CALL = re.compile(r"(?:^ *|/bin/)glasslog ([a-z][^;|&\n]+)", re.MULTILINE)
INNER = re.compile(r"\$\((?!glasslog)[^)]*\)|\\\n")  # what another program fills in, and breaks of a line


@pytest.mark.parametrize("drill", list_drills(), ids=lambda drill: drill.stem)
def test_commands_of_a_drill_are_whole(drill: Path) -> None:
    script = read_script(drill)
    subprocess.run(["sh", "-n"], input=script.encode(), check=True)
    calls = [shlex.split(call.partition(" 2>")[0]) for call in CALL.findall(INNER.sub("", script))]
    assert len(calls) > 1
    assert [(words, fault) for words in calls if (fault := find_fault(words, whole=True))] == []


def test_manual_lists_every_drill() -> None:
    page = (DRILLS.parent / "operators/monitoring.md").read_text()
    listed = set(re.findall(r"\(\.\./runbooks/([a-z-]+\.md)\)", page))
    assert listed == {runbook.name for runbook in DRILLS.glob("*.md")}


def test_long_run_knows_by_what_each_drill_shows_its_work() -> None:
    assert sorted(SAID) == [drill.stem for drill in list_drills()]
