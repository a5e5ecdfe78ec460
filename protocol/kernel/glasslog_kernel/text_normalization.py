"""Compute the normal forms of texts (specs/protocol/datasets.md, D15), using this Python's Unicode tables."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from functools import cache
from unicodedata import combining, decomposition, is_normalized, normalize

from glasslog_kernel.boundary import call, pack

_PLANES = 17
_PAGE = 256
_SPACE = re.compile(r"\s")  # the characters at which ``str.split`` splits


def normalise_texts(texts: Iterable[bytes], unassigned: Callable[[int], bool] | None = None) -> list[bytes]:
    """Return each normalised text as canonical JSON; an empty string for a text that needs the Python fallback."""
    return call("normalise_texts", pack(texts), describe_unicode(unassigned))


@cache
def describe_unicode(unassigned: Callable[[int], bool] | None = None) -> bytes:
    """Return the Unicode data that ``src/unicode.rs`` needs, as lines of text.

    The first line is the number of code points covered. Each other line is a letter and numbers: ``s`` white space,
    ``c`` a combining mark and its class, ``d`` a full decomposition, ``p`` a composed pair, ``x`` a character that NFC
    replaces. Describing a plane is slow, so the last planes, which have no decompositions, are left to Python.
    ``unassigned`` code points get no properties.
    """
    planes = [_list_characters(plane) for plane in range(_PLANES)]
    while is_normalized("NFD", planes[-1]):
        planes.pop()
    characters = "".join(planes)
    lines = [str(len(characters)), *(f"s {ord(space)}" for space in _SPACE.findall(characters))]
    lines += (f"c {ord(mark)} {combining(mark)}" for mark in filter(combining, characters))
    for at in range(0, len(characters), _PAGE):
        if not is_normalized("NFD", page := characters[at : at + _PAGE]):
            lines += _describe_parts(page)
    kept = (line for line in lines[1:] if unassigned is None or not unassigned(int(line.split()[1])))
    return "\n".join([lines[0], *kept]).encode()


def _list_characters(plane: int) -> str:
    units = bytearray(4 << 16)
    units[0::4] = bytes(range(256)) * 256
    units[1::4] = b"".join(bytes([high]) * 256 for high in range(256))
    units[2::4] = bytes([plane]) * (1 << 16)
    if plane == 0:
        units[4 * 0xD800 : 4 * 0xE000] = bytes(4 * 0x800)  # surrogates, which are no characters
    return units.decode("utf-32-le")


def _describe_parts(characters: str) -> Iterator[str]:
    for whole in filter(decomposition, characters):
        if (
            parts := normalize("NFD", whole)
        ) == whole or "\uac00" <= whole <= "\ud7a3":  # Hangul is decomposed arithmetically
            continue
        yield f"d {ord(whole)} {' '.join(str(ord(part)) for part in parts)}"
        if normalize("NFC", whole) != whole:
            yield f"x {ord(whole)}"
        else:
            first, second = decomposition(whole).split()
            yield f"p {ord(whole)} {int(first, 16)} {int(second, 16)}"
