"""Undo what mail programs, chats, web pages and CI variables do to text that people pass to each other.

Only text that a user hands over is read this way. Whatever a node or a mirror serves is parsed exactly.
"""

from __future__ import annotations

import re
from textwrap import dedent

# No-break spaces become spaces. Soft hyphens, zero-width characters, direction marks and byte order marks disappear.
INVISIBLE = dict.fromkeys(map(ord, "\u00a0\u2007\u202f"), " ") | dict.fromkeys(
    map(ord, "\u00ad\u200b\u200e\u200f\u2060\ufeff")
)
_QUOTATION_MARKS = ("``", '""', "''", "\u201c\u201d", "\u2018\u2019", "\u201e\u201c", "\u00ab\u00bb")
_WRAPPERS = (*_QUOTATION_MARKS, "<>")
_DIGEST = re.compile(r"(?:[a-z0-9-]+:)?[0-9a-f]{64}", re.IGNORECASE)
_FENCE = re.compile(r"```\w*")
_LAYERS_MAX = 8  # of quotation in a mail thread


def clean_value(text: str) -> str:
    """Return a name, address or digest without the spaces, quotation marks or backticks around it.

    A digest may also be in upper case, broken across lines, or followed by a sentence's punctuation.
    """
    text = text.translate(INVISIBLE).strip()
    for _ in range(_LAYERS_MAX):
        bare = text.rstrip(".,;")
        if len(bare) < 2 or bare[0] + bare[-1] not in _WRAPPERS:
            break
        text = bare[1:-1].strip()
    digest = "".join(text.split()).rstrip(".,;")
    return digest.lower() if _DIGEST.fullmatch(digest) else text


def clean_name(text: str) -> str:
    """Return an author's name or another identifier as ``clean_value`` does, and without a sentence's punctuation."""
    return clean_value(text).rstrip(".,;")


def clean_lines(text: str) -> str:
    """Return a text file as it was before it was quoted in a mail, indented, fenced, or trimmed in a variable."""
    lines = [line.rstrip(" \t\r") for line in text.translate(INVISIBLE).split("\n")]
    for _ in range(_LAYERS_MAX):
        lines = dedent("\n".join(lines)).strip("\n").split("\n")
        if len(lines) > 1 and _FENCE.fullmatch(lines[0]) and lines[-1] == "```":
            lines = lines[1:-1]
        elif len(whole := "\n".join(lines)) > 1 and whole[0] + whole[-1] in _QUOTATION_MARKS:
            lines = whole[1:-1].split("\n")
        elif lines[0].endswith(":") and any(lines[1:]) and all(line.startswith(">") for line in lines[1:] if line):
            lines = lines[1:]  # "On Monday, somebody wrote:"
        elif any(lines) and all(line.startswith(">") for line in lines if line):
            lines = [line.removeprefix(">") for line in lines]
        else:
            break
    cleaned = "\n".join(lines)
    return cleaned and f"{cleaned}\n"
