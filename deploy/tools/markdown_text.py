"""Write Markdown for the generated pages."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence


def escape(text: str) -> str:
    """Return plain text as Markdown. Text in backticks stays code, and options become code."""
    parts = re.split(r"(`[^`]*`)", text.replace("``", "`"))
    for index in range(0, len(parts), 2):
        plain = parts[index].replace("<", "&lt;").replace("*", "\\*").replace("](", "]\\(")
        parts[index] = re.sub(r"(?<![\w-])--[a-z][a-z0-9-]*", r"`\g<0>`", plain)
    return "".join(parts)


def write_table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a table whose cells are Markdown."""
    cells = [[cell.replace("|", "\\|") for cell in row] for row in (head, *rows)]
    lines = [f"| {' | '.join(row)} |" for row in cells]
    return "\n".join([lines[0], f"|{'---|' * len(head)}", *lines[1:]]) + "\n"
