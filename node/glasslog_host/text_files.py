"""Decode and parse small hand-edited text files, and escape untrusted text for the terminal."""

from __future__ import annotations

import json
import os
import re
from typing import Any, cast

lazy import webencodings  # type: ignore[import-untyped]  # publishes no types

_LINE = re.compile(r"line (\d+)")
_CURLY = re.compile(
    r"[=:\[,({]\s*[\u201c\u201d\u201e\u2018\u2019\u201a\u00ab\u00bb]|[\u201c\u201d\u2019\u00bb]\s*(?:#.*)?$"
)
_UNSEEN = re.compile("[\u00a0\u2007\u202f\u3000\u200b\ufeff]")
_YAML = re.compile(r"\s*(?:- )?[\w-]+:(?:\s|$)|---")
_CORRECT = "correct it"
# Characters that move the cursor, end a line or change the text direction.
_UNSAFE_CHARACTERS = re.compile("[\0-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")


def on_one_line(text: str) -> str:
    """Escape control characters, so that text prints safely on one terminal line."""
    return _UNSAFE_CHARACTERS.sub(lambda match: ascii(match[0])[1:-1], text)


def quote(name: object) -> str:
    """Quote an untrusted name, truncated to 100 printable characters."""
    text = repr(name) if isinstance(name, str) else ascii(name)
    if os.name == "nt":  # a path should be shown as the user types it
        text = text.replace("\\\\", "\\")
    return text if len(text) <= 100 else text[:97] + "..."


def trim_variable(value: str) -> str:
    """Trim an environment variable. Docker's ``--env-file`` and Windows' ``set`` keep quotation marks in the value."""
    return value.strip().strip("\"'")


class TextError(ValueError):
    """A text file that cannot be parsed, with the cause and a next step."""

    def __init__(self, fact: str, next_step: str) -> None:
        super().__init__(fact)
        self.fact = fact
        self.next_step = next_step


def _decode(data: bytes) -> str:
    """Decode UTF-8, or UTF-16 with a byte order mark, and drop the mark. Other bytes raise ``UnicodeDecodeError``."""
    text: str
    text, _encoding = webencodings.decode(data, webencodings.UTF8, errors="strict")
    return text


def decode_text(data: bytes) -> str:
    """Decode text by its byte order mark, or as UTF-8, and normalise line endings to U+000A.

    Raises:
        TextError: the bytes are invalid in that encoding, or include NUL.
    """
    try:
        text = _decode(data)
    except UnicodeDecodeError as error:
        line = 1 + error.object[: error.start].count(b"\n")
        raise TextError(f"is not {error.encoding.upper()} in line {line}", "save it as UTF-8") from error
    if "\0" in text:
        fact = "has NUL characters: it is binary, UTF-32, or UTF-16 without a byte order mark"
        raise TextError(fact, "save it as UTF-8")
    return _unify_line_endings(text)


def _unify_line_endings(text: str) -> str:
    return text.replace("\r\n", "\n").replace("\r", "\n")


def in_utf8(data: bytes) -> bytes:
    """Convert text with a byte order mark to UTF-8 without one; return other data unchanged."""
    try:
        return _decode(data).encode()
    except UnicodeDecodeError:
        return data


def plain_lines(data: bytes, size_max: int) -> bytes:
    """Normalise text to UTF-8 with LF line endings and no byte order mark.

    Data that exceeds ``size_max`` or is not text is returned unchanged, for the caller to reject.
    """
    if len(data) > size_max:
        return data
    try:
        text = _decode(data)  # NUL is kept: a passphrase may be any bytes
    except UnicodeDecodeError:
        return data
    return _unify_line_endings(text).encode()


def trimmed_lines(data: bytes, size_max: int) -> bytes:
    """Return ``plain_lines`` without white space around the text or at line ends, and with one final line ending."""
    if len(data) > size_max:
        return data
    lines = plain_lines(data, size_max).strip().splitlines()
    return b"".join(line.rstrip() + b"\n" for line in lines)


def parse_table(data: bytes, *, is_json: bool = False) -> dict[str, Any]:
    """Parse a TOML document, or a JSON object, which no TOML document can be mistaken for.

    Raises:
        TextError: parsing failed; it names the line and the likely cause.
    """
    import tomllib  # imported lazily: every command loads this module, but few parse TOML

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
        raise TextError("does not contain an object", _CORRECT)
    return cast("dict[str, Any]", value)


def _find_cause(text: str, fault: str, *, is_json: bool) -> tuple[str, str]:
    """Return the likely cause of a parse error, such as curly quotes or YAML syntax, and its fix."""
    lines, found = text.split("\n"), _LINE.search(fault)
    number = int(found[1]) if found else len(lines)
    line = lines[number - 1]
    if _CURLY.search(line):
        return f"line {number} has typographic quotation marks, as word processors insert", "'replace them with \"'"
    if _UNSEEN.search(line):
        return (
            f"line {number} has a no-break or invisible space, probably copied from a web page",
            "write a plain space",
        )
    if line.startswith("```"):
        return f"line {number} is a code fence that was copied with the text", "remove that line"
    if not is_json and _YAML.match(line):
        return f"line {number} looks like YAML", 'write it as TOML: name = "value"'
    return fault[:200], _CORRECT
