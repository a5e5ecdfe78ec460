"""Suggest the known name that a misspelt name was probably meant to be."""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import lru_cache

_SEPARATORS = re.compile(r"[\s_.:/-]+")
_DIGITS = re.compile(r"\d")
_SHORT = 5  # shorter names often differ by one letter, so only a difference in the last letter counts as a typo
_NAME_CHARACTERS_MAX = 200


def find_near(name: str, known: Iterable[str]) -> str | None:
    """Return the known name that ``name`` is a typo of; None if it is itself known or is not close to any.

    Case and separators are ignored. One edit is allowed, or two for names of ten letters or more. Names with different
    digits never match.
    """
    names = tuple(known)
    if name in names or len(name) > _NAME_CHARACTERS_MAX:
        return None
    return _find_nearest(name, names)


@lru_cache(1024)  # the attestations of a batch repeat their undeclared names
def _find_nearest(name: str, names: tuple[str, ...]) -> str | None:
    plain = _plain(name)
    candidates = _group_by_digits(names).get(_list_digits(plain), ())
    found = [(edits, known) for known, other in candidates if (edits := _count_typos(plain, other)) is not None]
    return min(found)[1] if found else None


@lru_cache(256)
def _group_by_digits(names: tuple[str, ...]) -> dict[str, list[tuple[str, str]]]:
    """Return the names with their plain forms, by their digits."""
    groups: dict[str, list[tuple[str, str]]] = {}
    for name in names:
        plain = _plain(name)
        groups.setdefault(_list_digits(plain), []).append((name, plain))
    return groups


def _list_digits(name: str) -> str:
    return "".join(_DIGITS.findall(name))


def _count_typos(name: str, other: str) -> int | None:
    if name == other:
        return 0
    shorter = min(len(name), len(other))
    if shorter < _SHORT:
        ends_differ = shorter > 2 and len(name) + len(other) <= 2 * shorter + 1
        return 1 if ends_differ and name[: shorter - 1] == other[: shorter - 1] else None
    most = 2 if len(other) >= 2 * _SHORT else 1
    edits = edit_distance(name, other, most)
    return edits if edits <= most else None


def edit_distance(text: str, other: str, most: int) -> int:
    """Return the edit distance, counting an adjacent swap as one edit; any number above ``most`` if it exceeds that."""
    if abs(len(text) - len(other)) > most:
        return most + 1
    before, row = list[int](), list(range(len(other) + 1))
    for i, letter in enumerate(text, 1):
        before, above, row = row, before, [i]
        for j, expected in enumerate(other, 1):
            edits = min(before[j] + 1, row[j - 1] + 1, before[j - 1] + (letter != expected))
            if i > 1 and j > 1 and letter == other[j - 2] and text[i - 2] == expected:
                edits = min(edits, above[j - 2] + 1)
            row.append(edits)
        if min(row) > most:
            return most + 1
    return row[-1]


def _plain(name: str) -> str:
    return _SEPARATORS.sub("", name).lower()
