"""Split text into words and hash 8-word n-grams (specs/protocol/overlap.md, H1 to H3).

``glasslog_artifacts.datasets.ngrams.ngram_hashing`` applies these definitions to the many texts of a dataset.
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

WORDS = 8  # per n-gram
ONE_IN = 1_000  # by default, an index keeps one n-gram in this many
ENOUGH = 1_000  # n-grams in an index; fewer give too coarse an estimate
NUMBERS = 1 << 64
FACTOR = 0x9E3779B97F4A7C15
# SplitMix64's finalizer, as pairs of a right shift and a multiplier.
MIXING = ((30, 0xBF58476D1CE4E5B9), (27, 0x94D049BB133111EB), (31, 1))

# Scripts written without spaces. _CHARACTERS has the number of characters that count as one word.
_EAST = "\u3005-\u3007\u3040-\u30ff\u31f0-\u31ff\u3400-\u4dbf\u4e00-\u9fff\uf900-\ufaff\U00020000-\U0003ffff"
_SOUTH = "\u0e00-\u0eff\u1000-\u109f\u1780-\u17ff\ua9e0-\ua9ff\uaa60-\uaa7f"
_PIECES = f"(?P<east>[{_EAST}]+)|(?P<south>[{_SOUTH}]+)|[^{_EAST}{_SOUTH}]+"
_UNSPACED = f"[{_EAST}{_SOUTH}]"
_compile = cache(re.compile)  # lazily, because these patterns are slow to compile
_CHARACTERS = {"east": 6, "south": 24}

_BYTE_ORDER_MARKS = (  # byte order marks; a longer one precedes its own prefix
    (b"\xef\xbb\xbf", "utf-8"),
    (b"\xff\xfe\0\0", "utf-32-le"),
    (b"\xff\xfe", "utf-16-le"),
    (b"\0\0\xfe\xff", "utf-32-be"),
    (b"\xfe\xff", "utf-16-be"),
)
_BYTES = "$bytes"  # the key of a bytes value in a `typed` record (specs/protocol/datasets.md, D3)
# JSON, JSON Lines, or a line cut from either: only strings and other tokens. Each attempt is linear in the text.
_STRING = r'"(?:[^"\\]++|\\["\\/bfnrt]|\\u[0-9a-fA-F]{4})*+"'
_JSON_TOKENS = rf"(?:[\ufeff \t\r\n{{}}\[\],:0-9+.eE-]++|{_STRING}|true|false|null|NaN|Infinity)*+"
_STRING_OR_KEY = rf"({_STRING})([ \t\r\n]*+:)?"
_ESCAPES = r"(?:\\u[0-9a-fA-F]{4})++"
_NESTING_MAX = 4  # depth of JSON embedded in JSON strings


class _Characters(dict[int, int | str | None]):
    """A lazy ``str.translate`` table that keeps word characters, drops invisible ones and turns others into spaces."""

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


def split_words(text: str) -> list[str]:
    """Split a text into normalized words (H1)."""
    words = list[str]()
    for line in text.split("\n"):  # every step is much faster on ASCII, which most lines of many texts are
        folded = fold(line)
        runs = folded.translate(_characters).split()
        if folded.isascii() or _compile(_UNSPACED).search(folded) is None:
            words += runs
        else:
            words += [word for run in runs for word in _split_unspaced(run)]
    return words


def fold(text: str) -> str:
    """Apply NFKC normalization and case folding."""
    return normalize("NFKC", mask_newer(text)).casefold()


def classify_character(character: str) -> tuple[str, int | None]:
    """Return a folded character's translation and, for scripts without spaces, the word length in characters."""
    found = _compile(_PIECES).match(character)
    return character.translate(_characters), _CHARACTERS.get((found and found.lastgroup) or "")


def _split_unspaced(word: str) -> Iterator[str]:
    """Split a run of characters into words. In a script without spaces, a word starts at every character."""
    for found in _compile(_PIECES).finditer(word):
        piece = found[0]
        length = _CHARACTERS.get(found.lastgroup or "", len(piece))
        for at in range(max(1, len(piece) - length + 1)):
            yield piece[at : at + length]


def hash_word(word: str, epoch: bytes) -> int:
    """Return the 64-bit hash of a word, keyed with ``epoch``, the 32-byte hash key that both datasets use."""
    return int.from_bytes(hash_words([word], epoch), "big")


def hash_words(words: Iterable[str], epoch: bytes) -> bytes:
    """Return the concatenated ``hash_word`` of each word, as 8 big-endian bytes."""
    return b"".join([blake2b(word.encode(), digest_size=8, key=epoch).digest() for word in words])


def hash_sequence(words: Sequence[str], epoch: bytes) -> int:
    """Hash an n-gram of ``WORDS`` words (H2)."""
    return combine_hashes([hash_word(word, epoch) for word in words])


def combine_hashes(numbers: Sequence[int]) -> int:
    """Combine the hashes of an n-gram's words pairwise, in three rounds (H2)."""
    while len(numbers) > 1:
        numbers = [mix(FACTOR * left + right) for left, right in zip(numbers[::2], numbers[1::2], strict=True)]
    return numbers[0]


def mix(number: int) -> int:
    """Apply a bijective 64-bit mixing function."""
    number %= NUMBERS
    for shift, factor in MIXING:
        number = (number ^ number >> shift) * factor % NUMBERS
    return number


def largest_kept(one_in: int) -> int:
    """Return the largest n-gram hash that an index with sampling rate 1 in ``one_in`` keeps."""
    return (NUMBERS - 1) // one_in


# --- the texts of a record ------------------------------------------------------------------------


def read_text(content: bytes) -> str | None:
    """Decode bytes as UTF-8 or by their byte order mark. Return None if they are not text (H3)."""
    mark, encoding = next(
        ((mark, encoding) for mark, encoding in _BYTE_ORDER_MARKS if content.startswith(mark)), (b"", "utf-8")
    )
    try:
        text = content[len(mark) :].decode(encoding)
    except UnicodeDecodeError:
        return None
    return None if "\0" in text else text


def list_texts(kind: str, content: bytes) -> list[str]:
    """Return the texts in a record of this kind (D2), or none if its content is malformed."""
    if kind == "bytes":
        return [text for text in [read_text(content)] if text is not None]
    try:
        return list(find_texts(json.loads(content), typed=kind == "typed"))
    except ValueError, RecursionError:
        return []


def decode_texts(texts: Iterable[str], reading: int = PINNED_READING) -> list[str]:
    """Decode escape sequences, and replace JSON documents with their string values (H3)."""
    return [*texts] if reading < PINNED_READING else [decoded for text in texts for decoded in _decode(text, 0)]


def _decode(text: str, depth: int) -> list[str]:
    if '"' in text and depth < _NESTING_MAX and _compile(_JSON_TOKENS).fullmatch(text):
        strings = [string for string, colon in _compile(_STRING_OR_KEY).findall(text) if not colon]
        return [decoded for string in strings for decoded in _decode(json.loads(string, strict=False), depth + 1)]
    return [_compile(_ESCAPES).sub(lambda found: json.loads(f'"{found[0]}"'), text) if "\\" in text else text]


def find_texts(value: Any, *, typed: bool) -> Iterator[str]:  # noqa: ANN401  any JSON
    """Yield the string values of a JSON value in canonical order, without the field names."""
    if isinstance(value, str):
        yield value
    elif isinstance(value, dict):
        fields = cast("dict[str, Any]", value)
        if typed and fields.keys() == {_BYTES}:
            yield from _read_base64(fields[_BYTES])
        else:
            yield from _find_all(fields.values(), typed=typed)
    elif isinstance(value, list):
        yield from _find_all(cast("Iterable[Any]", value), typed=typed)


def _find_all(values: Iterable[Any], *, typed: bool) -> Iterator[str]:
    for value in values:
        yield from find_texts(value, typed=typed)


def _read_base64(written: object) -> Iterator[str]:
    """Yield a base64 bytes value as text, because some programs store all text as bytes."""
    try:
        text = read_text(b64decode(written, validate=True)) if isinstance(written, str) else None
    except ValueError:
        text = None
    if text is not None:
        yield text
