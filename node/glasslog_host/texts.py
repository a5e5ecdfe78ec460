"""Small texts as people save and hand them on: facts, configurations, policies, tokens."""

from __future__ import annotations

import codecs
import json
import re
from contextlib import suppress
from typing import Any, cast

# What editors and shells on Windows put in front of a text, by encoding; the longer mark before its own beginning.
MARKS = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)

_LINE = re.compile(r"line (\d+)")
_CURLY = re.compile(
    r"[=:\[,({]\s*[\u201c\u201d\u201e\u2018\u2019\u201a\u00ab\u00bb]|[\u201c\u201d\u2019\u00bb]\s*(?:#.*)?$"
)
_UNSEEN = re.compile("[\u00a0\u2007\u202f\u3000\u200b\ufeff]")
_YAML = re.compile(r"\s*(?:- )?[\w-]+:(?:\s|$)|---")
_CORRECT = "correct it"
# What moves a terminal's cursor, ends a line, or turns the direction of what follows.
_UNRULY = re.compile("[\0-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")


def on_one_line(text: str) -> str:
    """Return text on one line, as a terminal may have it: what would do something there is escaped."""
    return _UNRULY.sub(lambda one: ascii(one[0])[1:-1], text)


def quote(name: object) -> str:
    """Return a stranger's name as a short printable text."""
    text = repr(name) if isinstance(name, str) else ascii(name)
    return text if len(text) <= 100 else text[:97] + "..."


class TextError(ValueError):
    """Why a text cannot be read, with the line, and what to do."""

    def __init__(self, fact: str, next_step: str) -> None:
        super().__init__(fact)
        self.fact = fact
        self.next_step = next_step


def decode_text(data: bytes) -> str:
    """Return a text, its lines ended by U+000A, whatever an editor put in front of it, or ended them with.

    Raises:
        TextError: it is not UTF-8, and has no mark of another encoding.
    """
    mark, encoding = next(((mark, encoding) for mark, encoding in MARKS if data.startswith(mark)), (b"", "utf-8"))
    try:
        text = data[len(mark) :].decode(encoding)
    except UnicodeDecodeError as error:
        line = 1 + error.object[: error.start].count(b"\n")
        raise TextError(f"is not {encoding.upper()} in line {line}", "save it as UTF-8") from error
    return text.replace("\r\n", "\n").replace("\r", "\n")


def in_utf8(data: bytes) -> bytes:
    """Return a text in UTF-8 without the mark that a shell or editor of Windows put in front; all else as it is."""
    for mark, encoding in MARKS:
        if data.startswith(mark):
            with suppress(UnicodeDecodeError):
                return data[len(mark) :].decode(encoding).encode()
    return data


def plain_lines(data: bytes, size_max: int) -> bytes:
    """Return a text in UTF-8 as it was before an editor put a mark in front, or ended its lines in CRLF.

    What is longer than ``size_max`` stays as it is: it is a part of a file, and refused for its length. So does what
    is no text: whoever parses it says so.
    """
    if len(data) > size_max:
        return data
    try:
        return decode_text(data).encode()
    except ValueError:
        return data


def parse_table(data: bytes, *, is_json: bool = False) -> dict[str, Any]:
    """Return what a TOML file says, or a JSON object; no TOML begins as one does.

    Raises:
        TextError: it is neither, with the line and what is probably the matter.
    """
    import tomllib  # not above: every command imports this module, and few read a table

    text = decode_text(data)
    is_json = is_json or text.lstrip()[:1] == "{"
    kind = "JSON" if is_json else "TOML"
    try:
        value: object = json.loads(text) if is_json else tomllib.loads(text)
    except RecursionError:
        raise TextError(f"is not {kind}: it is nested too deep", _CORRECT) from None
    except ValueError as error:
        cause, step = _find_cause(text, str(error), is_json=is_json)
        raise TextError(f"is not {kind}: {cause}", step) from error
    if not isinstance(value, dict):
        raise TextError("holds no object", _CORRECT)
    return cast("dict[str, Any]", value)


def _find_cause(text: str, fault: str, *, is_json: bool) -> tuple[str, str]:
    """Return what an editor or a habit did to the line that a parser stumbles over, and what to do."""
    lines, found = text.split("\n"), _LINE.search(fault)
    number = int(found[1]) if found else len(lines)
    line = lines[number - 1]
    if _CURLY.search(line):
        return f"line {number} has typographic quotation marks, as word processors set", 'write " in their place'
    if _UNSEEN.search(line):
        return f"line {number} has a no-break or invisible space, as text from a web page", "write a plain space"
    if line.startswith("```"):
        return f"line {number} is a code fence that was copied with the text", "take it out"
    if not is_json and _YAML.match(line):
        return f"line {number} looks like YAML", 'write it as TOML: name = "value"'
    return fault[:200], _CORRECT
