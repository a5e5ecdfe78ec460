from __future__ import annotations

import codecs
import re
from dataclasses import dataclass
from typing import Literal, TypeAlias

from glasslog.records import record_digest
from glasslog.records.questions import Asked
from glasslog.records.unicode import is_newer
from glasslog_lab.datasets.normal import digest_normal
from glasslog_lab.datasets.record import TEXT_BYTES_MAX

LINES_MAX = 256
_LONG_BYTES = TEXT_BYTES_MAX // 2  # a file of twice this size has no normal form, and another copy may add white space

Doubt: TypeAlias = Literal["number", "newer", "long"]

_NUMBER = re.compile(r"[-+., ]*[0-9][-+., 0-9eE]*")
_ROW = re.compile(r'\{ ?".*\}')


@dataclass(frozen=True, slots=True)
class AskedText:
    """The digests to look up for a text: ``whole`` for all of it, ``lines`` for each distinct line by its number.

    ``is_cut`` marks a text with more lines than are looked up, and ``is_row`` a text that looks like JSON. ``doubt`` is
    the reason why an absent normal form may be inconclusive.
    """

    whole: tuple[Asked, ...]
    lines: dict[int, tuple[Asked, ...]]
    is_text: bool = True
    is_cut: bool = False
    is_row: bool = False
    doubt: Doubt | None = None

    @property
    def digests(self) -> set[Asked]:
        """All digests that a question about the text contains."""
        return {*self.whole, *(digest for line in self.lines.values() for digest in line)}


def digest_text(data: bytes) -> AskedText | None:
    """Return the digests to look up for a text or other file (D19); None if it is blank."""
    if (text := _decode(data)) is None:
        return AskedText((_exact(data),), {}, is_text=False)
    body = text.removeprefix("\ufeff").replace("\r\n", "\n").replace("\r", "\n").rstrip("\n")
    if not (plain := _plain(body)):
        return None
    saved = [(body + last).replace("\n", end).encode() for end in ("\n", "\r\n") for last in ("", "\n")]
    whole = [_exact(variant) for variant in dict.fromkeys([data, *saved])]
    doubt: Doubt | None = "long" if len(body.encode()) > _LONG_BYTES else None
    if _NUMBER.fullmatch(plain):
        doubt = "number"
    else:
        whole.append(("normal", digest_normal(body)))
        doubt = "newer" if any(map(is_newer, map(ord, set(body)))) else doubt
    lines = _list_lines(body)
    asked = {number: _digest_line(line) for line, number in lines[:LINES_MAX]}
    is_cut, is_row = len(lines) > LINES_MAX, bool(_ROW.fullmatch(plain))
    return AskedText(tuple(whole), asked if "\n" in body else {}, is_cut=is_cut, is_row=is_row, doubt=doubt)


def _digest_line(line: str) -> tuple[Asked, ...]:
    return _exact(line.encode()), ("normal", digest_normal(line))


def _exact(data: bytes) -> Asked:
    return "exact", record_digest("bytes", data)


def _plain(text: str) -> str:
    return " ".join(text.replace("\ufeff", "").split())


def _decode(data: bytes) -> str | None:
    encoding = {codecs.BOM_UTF16_LE: "utf-16-le", codecs.BOM_UTF16_BE: "utf-16-be"}.get(data[:2], "utf-8")
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError:
        return None
    return None if "\0" in text else text


def _list_lines(body: str) -> list[tuple[str, int]]:
    """Return the distinct non-blank lines with their first line numbers, at most ``LINES_MAX`` + 1."""
    found = dict[str, int]()
    for number, line in enumerate(body.split("\n"), 1):
        if len(found) > LINES_MAX:
            break
        if line not in found and _plain(line):
            found[line] = number
    return list(found.items())
