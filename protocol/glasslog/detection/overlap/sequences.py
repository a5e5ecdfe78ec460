"""A text's words, and the number that eight of them in a row become (specs/overlap.md, H1 to H3).

This is the definition, one sequence at a time. ``glasslog_lab.overlap.hashing`` does the same for whole data sets.
"""

from __future__ import annotations

import json
import re
from base64 import b64decode
from collections.abc import Iterable, Iterator, Sequence
from functools import cache
from hashlib import blake2b
from typing import Any, cast
from unicodedata import category, name, normalize

from glasslog.records.unicode import PINNED_READING, mask_newer

WORDS = 8  # in a sequence
NUMBERS = 1 << 64
FACTOR = 0x9E3779B97F4A7C15
# What mixes a number: each pair is a shift to the right and the factor after it (SplitMix64's last step).
MIXING = ((30, 0xBF58476D1CE4E5B9), (27, 0x94D049BB133111EB), (31, 1))

# Scripts written without spaces: their characters, and how many of them stand for a word.
_EAST = "\u3005-\u3007\u3040-\u30ff\u31f0-\u31ff\u3400-\u4dbf\u4e00-\u9fff\uf900-\ufaff\U00020000-\U0003ffff"
_SOUTH = "\u0e00-\u0eff\u1000-\u109f\u1780-\u17ff\ua9e0-\ua9ff\uaa60-\uaa7f"
_PIECES = f"(?P<east>[{_EAST}]+)|(?P<south>[{_SOUTH}]+)|[^{_EAST}{_SOUTH}]+"
_BEYOND_ASCII = re.compile("[^\0-\x7f]")
_UNSPACED = f"[{_EAST}{_SOUTH}]"
_compile = cache(re.compile)  # when first needed: these two take longer than many a module
_CHARACTERS = {"east": 6, "south": 24}

_MARKS = (  # the longer mark before its own beginning
    (b"\xef\xbb\xbf", "utf-8"), (b"\xff\xfe\0\0", "utf-32-le"), (b"\xff\xfe", "utf-16-le"),
    (b"\0\0\xfe\xff", "utf-32-be"), (b"\xfe\xff", "utf-16-be"),
)  # fmt: skip
_BYTES = "$bytes"  # what a `typed` record calls a value of bytes (specs/datasets.md, D3)
# JSON, JSON Lines, or a line cut from either: only strings and other tokens. Each attempt is linear in the text.
_STRING = r'"(?:[^"\\]++|\\["\\/bfnrt]|\\u[0-9a-fA-F]{4})*+"'
_JSON_TOKENS = rf"(?:[\ufeff \t\r\n{{}}\[\],:0-9+.eE-]++|{_STRING}|true|false|null|NaN|Infinity)*+"
_STRING_OR_KEY = rf"({_STRING})([ \t\r\n]*+:)?"
_ESCAPES = r"(?:\\u[0-9a-fA-F]{4})++"
_NESTING_MAX = 4  # of JSON in a string of JSON


class _Characters(dict[int, int | str | None]):
    """What each character becomes: itself where it is of a word, nothing, or a space between words."""

    def __missing__(self, code: int) -> int | str | None:
        character = chr(code)
        kind = category(character)
        becomes: int | str | None = " "
        if kind in {"Cf", "Me"} or "VARIATION SELECTOR" in name(character, ""):
            becomes = None
        elif kind[0] in "LN" or kind in {"Mn", "Mc"}:
            becomes = code
        self[code] = becomes
        return becomes


_characters = _Characters()


def cut_words(text: str, reading: int = PINNED_READING) -> list[str]:
    """Return the words of a text, in order (H1)."""
    words, at = list[str](), 0
    while (found := _BEYOND_ASCII.search(text, at)) is not None:  # most lines are plain, and quick to read
        start, end = text.rfind("\n", at, found.start()) + 1 or at, text.find("\n", found.end())
        end = len(text) if end < 0 else end
        words += text[at:start].lower().translate(_characters).split()
        words += _cut_line(text[start:end], reading)
        at = end
    words += text[at:].lower().translate(_characters).split()
    return words


def fold(text: str, reading: int = PINNED_READING) -> str:
    """Return a text in the form in which its words are cut."""
    return normalize("NFKC", mask_newer(text) if reading >= PINNED_READING else text).casefold()


def tell_character(character: str) -> tuple[str, int | None]:
    """Return what a folded character becomes, and the length of a word in its script where that has no spaces."""
    found = _compile(_PIECES).match(character)
    return character.translate(_characters), _CHARACTERS.get((found and found.lastgroup) or "")


def _cut_line(line: str, reading: int) -> list[str]:
    folded = fold(line, reading)
    words = folded.translate(_characters).split()
    if _compile(_UNSPACED).search(folded) is None:
        return words
    return [piece for word in words for piece in _cut_unspaced(word)]


def _cut_unspaced(word: str) -> Iterator[str]:
    """Yield a word's pieces: where a script has no spaces, one begins at each character."""
    for found in _compile(_PIECES).finditer(word):
        piece = found[0]
        length = _CHARACTERS.get(found.lastgroup or "", len(piece))
        for at in range(max(1, len(piece) - length + 1)):
            yield piece[at : at + length]


def hash_word(word: str, epoch: bytes) -> int:
    """Return a word's number under an epoch of 32 bytes."""
    return int.from_bytes(blake2b(word.encode(), digest_size=8, key=epoch).digest(), "big")


def hash_sequence(words: Sequence[str], epoch: bytes) -> int:
    """Return the number of ``WORDS`` words in a row: two neighbours become one, three times (H2)."""
    numbers = [hash_word(word, epoch) for word in words]
    while len(numbers) > 1:
        numbers = [mix(FACTOR * left + right) for left, right in zip(numbers[::2], numbers[1::2], strict=True)]
    return numbers[0]


def mix(number: int) -> int:
    """Return a number mixed: each of 64 bits from all, and no two numbers the same."""
    number %= NUMBERS
    for shift, factor in MIXING:
        number = (number ^ number >> shift) * factor % NUMBERS
    return number


def largest_kept(one_in: int) -> int:
    """Return the largest number that an index keeps which has one sequence in so many."""
    return (NUMBERS - 1) // one_in


# --- the texts of a record ------------------------------------------------------------------------


def read_text(content: bytes) -> str | None:
    """Return the text that bytes are: UTF-8, or what a mark in front says; None where they are none (H3)."""
    mark, encoding = next(((mark, encoding) for mark, encoding in _MARKS if content.startswith(mark)), (b"", "utf-8"))
    try:
        text = content[len(mark) :].decode(encoding)
    except UnicodeDecodeError:
        return None
    return None if "\0" in text else text


def list_texts(kind: str, content: bytes) -> list[str]:
    """Return the texts in the content of a record of this kind (D2); none where it is not what it should be."""
    if kind == "bytes":
        return [text for text in [read_text(content)] if text is not None]
    try:
        return list(find_texts(json.loads(content), typed=kind == "typed"))
    except (ValueError, RecursionError):
        return []


def decode_texts(texts: Iterable[str], reading: int = PINNED_READING) -> list[str]:
    """Return texts as their reader sees them: of JSON its strings, and no character as an escape sequence (H3)."""
    return [*texts] if reading < PINNED_READING else [decoded for text in texts for decoded in _decode(text, 0)]


def _decode(text: str, depth: int) -> list[str]:
    if '"' in text and depth < _NESTING_MAX and _compile(_JSON_TOKENS).fullmatch(text):
        strings = [string for string, colon in _compile(_STRING_OR_KEY).findall(text) if not colon]
        return [decoded for string in strings for decoded in _decode(json.loads(string, strict=False), depth + 1)]
    return [_compile(_ESCAPES).sub(lambda found: json.loads(f'"{found[0]}"'), text) if "\\" in text else text]


def find_texts(value: Any, *, typed: bool) -> Iterator[str]:  # noqa: ANN401  any JSON
    """Yield the texts in a JSON value, in the order of its canonical form; names of members are none."""
    if isinstance(value, str):
        yield value
    elif isinstance(value, dict):
        members = cast("dict[str, Any]", value)
        if typed and members.keys() == {_BYTES}:
            yield from _read_base64(members[_BYTES])
        else:
            yield from _find_all(members.values(), typed=typed)
    elif isinstance(value, list):
        yield from _find_all(cast("Iterable[Any]", value), typed=typed)


def _find_all(values: Iterable[Any], *, typed: bool) -> Iterator[str]:
    for value in values:
        yield from find_texts(value, typed=typed)


def _read_base64(written: object) -> Iterator[str]:
    """Yield the text that a value of bytes is, as some programs store all their text."""
    try:
        text = read_text(b64decode(written, validate=True)) if isinstance(written, str) else None
    except ValueError:
        text = None
    if text is not None:
        yield text
