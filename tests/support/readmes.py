"""Extract the commands of a page that a test runs in its own way. Other pages use ``support.manual``."""

from __future__ import annotations

import re
from pathlib import Path


def blocks(readme: Path, language: str) -> list[str]:
    """Return the code blocks of one language in a page."""
    return re.findall(rf"```{language}\n(.*?)```", readme.read_text(), re.DOTALL)


def commands(readme: Path) -> list[str]:
    """Return a page's commands in the order in which a reader meets them."""
    return [line.partition("  #")[0].strip() for block in blocks(readme, "sh") for line in block.splitlines()]
