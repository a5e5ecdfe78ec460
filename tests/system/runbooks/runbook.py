"""A runbook of ``specs/guides/runbooks/`` as a shell takes it: every ``sh`` block, in order.

Where several act, a block's first line is a comment that says who runs it. The page's first block is then what each
types first on a node's machine.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path
from textwrap import dedent

from support.paths import ROOT

DRILLS = ROOT / "specs" / "guides" / "runbooks"
STRICT = "set -eux"  # the shell ends at the first command that fails, and says which it runs
_BLOCK = re.compile(r"^( *)```sh\n(.*?)^\1```$", re.DOTALL | re.MULTILINE)


@dataclass(frozen=True)
class Step:
    """One block. ``who`` is empty where the page is for one machine."""

    who: str
    commands: str


def list_drills() -> list[Path]:
    """Return the runbooks that the campaign runs. The others each have an ordinary test."""
    others = ("adopt-rules.md", "closing.md", "damaged-disk.md", "looping-pipeline.md", "withhold-an-entry.md")
    return sorted(page for page in DRILLS.glob("*.md") if page.name not in others)


def read_script(drill: Path) -> str:
    """All its commands, for one shell."""
    return "\n".join([STRICT, *_read_blocks(drill.read_text())])


def read_beginning(drill: Path) -> str:
    """What is typed first on a node's machine."""
    return _read_blocks(drill.read_text())[0]


def read_steps(drill: Path, heading: str) -> list[Step]:
    """The blocks under one heading."""
    section = drill.read_text().partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    blocks = _read_blocks(section)
    assert blocks, f"{drill.name} has no commands under {heading}"
    return [Step(block[2 : block.index("\n")] if block.startswith("# ") else "", block) for block in blocks]


def _read_blocks(text: str) -> list[str]:
    return [dedent(block) for _, block in _BLOCK.findall(text)]
