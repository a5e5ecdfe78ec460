"""Validate untrusted file names, and match them across Unicode normalisation forms."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from functools import cached_property
from pathlib import Path, PurePosixPath
from unicodedata import normalize


def is_name(text: str) -> bool:
    """Return whether text is a possible file name: non-empty, valid UTF-8 and without NUL."""
    return bool(text) and "\0" not in text and is_utf8(text)


def is_utf8(text: str) -> bool:
    """Return whether text encodes to UTF-8; undecodable bytes in file names become surrogates, which do not."""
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


def escapes_folder(name: str) -> bool:
    """Return whether a relative path could escape its folder."""
    parts = re.split(r"[/\\]", name)
    # On Windows, a colon starts a drive or an alternate data stream. Elsewhere both characters are ordinary.
    if os.name == "nt" and (":" in name or name.startswith("\\")):
        return True
    return name.startswith("/") or ".." in parts


class UnicodeNames:
    """A set of file names with lookup across normalisation forms, since macOS decomposes ``é``."""

    def __init__(self, names: Iterable[str]) -> None:
        self._names = frozenset(names)

    def find(self, name: str) -> str:
        """Return the one stored name equivalent to ``name``, or ``name`` itself if there are none or several."""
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
    """Return the path of a file under a folder, in the Unicode normalisation form used on disk."""
    place = folder
    for part in PurePosixPath(name).parts:
        candidate = place / part
        if not part.isascii() and not candidate.exists() and place.is_dir():
            candidate = place / UnicodeNames(child.name for child in place.iterdir()).find(part)
        place = candidate
    return place
