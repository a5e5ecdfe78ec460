"""Names that others give to files: any Unicode can be one, and two systems may spell one name in two ways."""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import cached_property
from pathlib import Path, PurePosixPath
from unicodedata import normalize


def is_name(text: str) -> bool:
    """Whether text can name a file: every text without NUL that has a UTF-8 form."""
    return bool(text) and "\0" not in text and is_utf8(text)


def is_utf8(text: str) -> bool:
    """Whether text has a UTF-8 form: a lone surrogate, which stands for a byte that is not UTF-8, has none."""
    try:
        text.encode()
    except UnicodeEncodeError:
        return False
    return True


def split_suffix(name: str) -> tuple[str, str]:
    """Return the last part of a file's POSIX path, and its suffix in lower case, without the cost of ``pathlib``."""
    last = name.rpartition("/")[2]
    stem, dot, suffix = last.rpartition(".")
    return last, dot + suffix.lower() if stem and suffix else ""


def leads_out(name: str) -> bool:
    """Whether a relative path could mean a file outside its folder, here or on Windows."""
    return name.startswith("/") or ".." in re.split(r"[/\\]", name)


class Spellings:
    """Names that are there, found also under another spelling: macOS writes ``é`` as two characters, others as one."""

    def __init__(self, names: Iterable[str]) -> None:
        self._names = frozenset(names)

    def find(self, name: str) -> str:
        """Return which of the names is meant; the name itself where none is, or more than one."""
        if name in self._names:
            return name
        alike = self._composed.get(normalize("NFC", name), [])
        return alike[0] if len(alike) == 1 else name

    @cached_property
    def _composed(self) -> dict[str, list[str]]:
        found = dict[str, list[str]]()
        for name in self._names:
            found.setdefault(normalize("NFC", name), []).append(name)
        return found


def locate(folder: Path, name: str) -> Path:
    """Return the path of a named file below a folder, in the spelling that it has there."""
    place = folder
    for part in PurePosixPath(name).parts:
        there = place / part
        if not part.isascii() and not there.exists() and place.is_dir():
            there = place / Spellings(one.name for one in place.iterdir()).find(part)
        place = there
    return place
