"""Resolve text direction, so that right-to-left names keep their order inside English sentences (UAX 9)."""

from __future__ import annotations

import re
import unicodedata
from collections import Counter
from collections.abc import Iterator
from itertools import groupby

from fpdf.bidi import BidiParagraph
from fpdf.enums import TextDirection

ISOLATES = _ISOLATE, _END = "\u2068", "\u2069"
_APART = re.compile(f"{_ISOLATE}([^{_END}]*){_END}")
_STRONG = {"L": 0, "R": 1, "AL": 1}
_DIRECTED = {*_STRONG, "EN", "AN"}
_ROW_MAX = 200


def set_apart(text: str) -> str:
    """Wrap text in Unicode directional isolates if it contains right-to-left letters."""
    return f"{_ISOLATE}{text}{_END}" if any(_STRONG.get(unicodedata.bidirectional(c)) for c in text) else text


def find_direction(text: str) -> int:
    """Return 1 if most of a paragraph's letters are right-to-left, counting isolated text only if there is no other.

    The usual rule, by the first letter, would reverse an English sentence that begins with a right-to-left name.
    """
    for candidate in (_APART.sub("", text), text):
        letters = Counter(_STRONG.get(unicodedata.bidirectional(character)) for character in candidate)
        if letters[0] or letters[1]:
            return int(letters[1] > letters[0])
    return 0


def find_levels(text: str) -> tuple[str, list[int]]:
    """Return a paragraph without its isolates, and each character's embedding level (odd: right-to-left)."""
    base = TextDirection.RTL if find_direction(text) else TextDirection.LTR
    read = [letter for part in _split(text) for letter in BidiParagraph(part, base, preserve_bn_chars=True)
            .get_characters_with_embedding_level() if letter.character not in ISOLATES]  # fmt: skip
    return "".join(letter.character for letter in read), [letter.embedding_level for letter in read]


def _split(text: str) -> Iterator[str]:
    """Split a paragraph inside long runs of neutral characters, which would overflow fpdf2's recursion."""
    start = row = 0
    for at, character in enumerate(text):
        row = 0 if unicodedata.bidirectional(character) in _DIRECTED else row + 1
        if row > _ROW_MAX:
            yield text[start:at]
            start, row = at, 0
    yield text[start:]


def order_runs(levels: list[int]) -> list[int]:
    """Return the left-to-right order of a line's runs, given their embedding levels (UAX 9, rule L2)."""
    order = list(range(len(levels)))
    for level in range(max(levels, default=0), 0, -1):
        turned = list[int]()
        for high, group in groupby(order, lambda place: levels[place] >= level):  # noqa: B023 - used at once
            places = list(group)
            turned += reversed(places) if high else places
        order = turned
    return order
