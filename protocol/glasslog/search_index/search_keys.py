"""Derive a leaf's search keys from its digests, names, author and type (specs/protocol/search.md, J2, J3, J4).

The derivation ignores predicate types and must never change. Characters are given by code point, so that no Unicode
version changes an index.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from enum import IntEnum
from hashlib import sha256

from glasslog.encoding.codec import Map, Value

# The folded forms of U+00C0 to U+017F.
_LATIN = (
    "aaaaaaæceeeeiiiiðnooooo ouuuuyþßaaaaaaæceeeeiiiiðnooooo ouuuuyþyaaaaaaccccccccddddeeeeeeeeeegggg"
    "gggghhhhiiiiiiiiiiĳĳjjkkĸllllllllllnnnnnnŉŋŋooooooœœrrrrrrssssssssttttttuuuuuuuuuuuuwwyyyzzzzzzs"
)
_SHIFTED = ((0x41, 0x5A, 0x20), (0x391, 0x3A9, 0x20), (0x400, 0x40F, 0x50), (0x410, 0x42F, 0x20))
_PLAIN = {
    0x3B1: (0x386, 0x3AC),
    0x3B5: (0x388, 0x3AD),
    0x3B7: (0x389, 0x3AE),
    0x3B9: (0x38A, 0x3AF),
    0x3BF: (0x38C, 0x3CC),
    0x3C5: (0x38E, 0x3CD),
    0x3C9: (0x38F, 0x3CE),
    0x3C3: (0x3C2,),
    0x435: (0x401, 0x451),
    0x438: (0x419, 0x439),
}
FOLDED = {
    **dict(enumerate(map(ord, _LATIN), 0xC0)),
    **{code: code + shift for first, last, shift in _SHIFTED for code in range(first, last + 1)},
    **{code: plain for plain, codes in _PLAIN.items() for code in codes},
}
NARROWED = {code: code - 0xFEE0 for code in range(0xFF01, 0xFF5F)}

DROPPED = re.compile(
    r"[\u00ad\u0300-\u036f\u061c\u0640\u064b-\u0652\u200c-\u200f\u202a-\u202e\u2060-\u2069\ufe00-\ufe0f\ufeff]"
)
SEPARATORS = (
    r"\u0000-\u002f\u003a-\u0040\u005b-\u0060\u007b-\u00bf\u060c\u061b\u061f\u06d4\u0964\u0965\u2000-\u2bff"
    r"\u3000-\u3004\u3008-\u303f\u30fb\uff5f-\uff65\U0001f000-\U0001faff"
)
UNSPACED = (
    r"\u0e00-\u0eff\u1000-\u109f\u1780-\u17ff\u3005-\u3007\u3040-\u30fa\u30fc-\u30ff\u3400-\u9fff\uac00-\ud7af"
    r"\uf900-\ufaff\uff66-\uff9f\U00020000-\U0003ffff"
)
_RUN = re.compile(f"([{UNSPACED}]+)|[0-9]+|[^0-9{SEPARATORS}{UNSPACED}]+")
_ASCII_RUN = re.compile("[0-9]+|[a-z]+")
_HUMP = re.compile(r"(?<=[a-z])(?=[A-Z])")
KEY_BYTES = 6
TYPE_BYTES = 4
TERM_BYTES = KEY_BYTES + 1 + TYPE_BYTES

_UNLIMITED = 1 << 63
_HEX = re.compile(r"(?:[0-9A-Fa-f]{2})+")


def list_words(name: str) -> set[str]:
    """Split a name into its normalised search words (J4)."""
    if name.isascii():  # the same result, without the Unicode tables
        return set(_ASCII_RUN.findall(f"{name} {_HUMP.sub(' ', name)}".lower()))
    plain = DROPPED.sub("", name).translate(NARROWED)
    words: set[str] = set()
    for run in _RUN.finditer(f"{plain} {_HUMP.sub(' ', plain)}".translate(FOLDED)):
        if unspaced := run[1]:
            words.update(unspaced, (unspaced[at : at + 2] for at in range(len(unspaced) - 1)))
        else:
            words.add(run[0])
    return words


def list_query_words(text: str) -> list[str]:
    """Return the words that a name must contain to match this text (J4)."""
    words: list[str] = []
    for run in _RUN.finditer(DROPPED.sub("", text).translate(NARROWED).translate(FOLDED)):
        words += [run[0][at : at + 2] for at in range(len(run[0]) - 1)] if run[1] and len(run[0]) > 1 else [run[0]]
    return [*dict.fromkeys(words)]


class Role(IntEnum):
    """The role in which a search key occurs in a leaf."""

    SUBJECT = 0
    MENTION = 1
    ID = 2
    WORD = 3
    AUTHOR = 4
    SEALER = 5
    TYPE = 6
    CLOSING = 7


_KINDS = (b"digest\0", b"digest\0", b"digest\0", b"word\0", b"author\0", b"author\0", b"type\0", b"leaf\0")
_HASHERS = tuple(sha256(kind) for kind in _KINDS)  # a copy costs less than a new hasher


def make_key(role: Role, value: bytes) -> bytes:
    """Return a value's search key, truncated to the bytes that the index stores."""
    state = _HASHERS[role].copy()
    state.update(value)
    return state.digest()[:KEY_BYTES]


def list_searchable(statement: Map) -> Iterator[tuple[Role, bytes | str]]:
    """Yield a statement's digests as bytes and its names as text, each with its role."""
    names, subjects, mentions = find_searchable(statement)
    yield from ((Role.WORD, name) for name in names)
    yield from ((Role.SUBJECT, digest) for digest in subjects)
    yield from ((Role.MENTION, digest) for digest in mentions)


def find_searchable(statement: Map, fields_max: int = _UNLIMITED) -> tuple[list[str], list[bytes], list[bytes]]:
    """Return a statement's names, the digests of its subjects, and the digests in its predicate.

    ``fields_max`` is an upper bound on the number of fields named ``digest``. The search ends when it has that many.
    The indexer runs these loops for most values of every leaf, and ``type`` is faster than ``isinstance``.
    """
    names: list[str] = []
    subject_fields: list[Value] = []
    subjects = statement.get("subject")
    for subject in subjects if type(subjects) is list else ():
        if type(subject) is dict:
            name = subject.get("name")
            if type(name) is str:
                names.append(name)
            if "digest" in subject:
                subject_fields.append(subject["digest"])
    predicate = statement.get("predicate")
    if type(predicate) is not dict:
        return names, _list_digests(subject_fields), []
    name = predicate.get("name")
    if type(name) is str:
        names.append(name)
    predicate_fields = _find_digest_fields(predicate, fields_max - len(subject_fields))
    return names, _list_digests(subject_fields), _list_digests(predicate_fields)


def _find_digest_fields(predicate: Map, fields_max: int) -> list[Value]:
    """Return the values of all fields named ``digest``, at any depth.

    The search is breadth-first, so it usually ends before it enters a long list, such as a loss curve.
    """
    fields: list[Value] = []
    containers: list[Map | list[Value]] = [[predicate]]
    for container in containers:  # grows during the loop
        if len(fields) >= fields_max:
            break
        for value in container.values() if type(container) is dict else container:
            if type(value) is dict:
                containers.append(value)
                if "digest" in value:
                    fields.append(value["digest"])
            elif type(value) is list:
                containers.append(value)
    return fields


def _list_digests(fields: list[Value]) -> list[bytes]:
    """Return the digests in ``digest`` fields (J3)."""
    found: list[bytes] = []
    for field in fields:
        if type(field) is dict:
            for algorithm in field:  # faster than ``values`` for so small a map
                digest = field[algorithm]
                if type(digest) is bytes and digest:
                    found.append(digest)
                elif type(digest) is str and digest:
                    found.append(bytes.fromhex(digest) if _HEX.fullmatch(digest) else digest.encode())
    return found
