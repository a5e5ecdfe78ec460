"""Derive a leaf's search keys from its digests, names, author and type (specs/search.md, J2 to J4).

The derivation ignores predicate types and must never change. Characters are given by code point, so that no Unicode
version changes an index.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from enum import IntEnum
from functools import lru_cache
from hashlib import sha256

from glasslog import codec
from glasslog.codec import Map, Value
from glasslog.entry import ENDING_START, HEADER_START, SEALED_START, STATEMENT_START
from glasslog.errors import DecodeError
from glasslog.limits import LEAF_BYTES_MAX
from glasslog.searching.words import list_words

KEY_BYTES = 6
TYPE_BYTES = 4
MARK_BYTES = KEY_BYTES + 1 + TYPE_BYTES

_NO_TYPE = bytes(TYPE_BYTES)
_HEX = re.compile(r"(?:[0-9A-Fa-f]{2})+")
_REMEMBERED_CHARACTERS_MAX = 256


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
_ROLES = tuple(bytes((role,)) for role in Role)


def make_key(role: Role, value: bytes) -> bytes:
    """Return the first bytes of a value's key, which are all that the index stores."""
    return sha256(_KINDS[role] + value).digest()[:KEY_BYTES]


def _term_prefix(role: Role, value: bytes) -> bytes:
    return make_key(role, value) + _ROLES[role]


_CLOSING = {
    HEADER_START: _term_prefix(Role.CLOSING, b"header") + _NO_TYPE,
    ENDING_START: _term_prefix(Role.CLOSING, b"ending") + _NO_TYPE,
}


def list_marks(leaf: bytes) -> set[bytes]:
    """Return a leaf's index terms: each is a truncated key, its role, and the truncated key of the leaf's type."""
    if leaf[:2] in _CLOSING:
        return {_CLOSING[leaf[:2]]}
    match read_entry(leaf):
        case (author, bytes() as commitment, _) if leaf.startswith(SEALED_START):
            return {_term_prefix(Role.SEALER, author.encode()) + _NO_TYPE, _term_prefix(Role.ID, commitment) + _NO_TYPE}
        case (author, dict() as statement, at) if leaf.startswith(STATEMENT_START):
            if not isinstance(kind := statement.get("predicateType"), str):
                return set()
            (of_type,) = _text_terms(Role.TYPE, kind)
            prefixes = [of_type, *_text_terms(Role.AUTHOR, author), _term_prefix(Role.ID, sha256(leaf[at:]).digest())]
            prefixes += _content_terms(statement)
            tag = of_type[:TYPE_BYTES]
            return {prefix + tag for prefix in prefixes}
        case _:
            return set()


def read_entry(leaf: bytes) -> tuple[str, Value, int] | None:
    """Return an entry's author, its statement or commitment, and where that begins; None for any other bytes."""
    if not leaf.startswith((STATEMENT_START, SEALED_START)):
        return None
    try:
        items = codec.decode(leaf, size_max=LEAF_BYTES_MAX, text_keys_only=True)
    except DecodeError:
        return None
    match items:
        case [_, str() as author, number, content] if type(number) is int and number >= 0:
            _, length, at = codec.read_head(leaf, 2)
            return author, content, codec.read_head(leaf, at + length)[2]
        case _:
            return None


def _content_terms(statement: Map) -> Iterator[bytes]:
    for role, value in list_searchable(statement):
        if isinstance(value, str):
            yield from _text_terms(role, value)
        else:
            yield _term_prefix(role, value)


def list_searchable(statement: Map) -> Iterator[tuple[Role, bytes | str]]:
    """Yield a statement's digests as bytes and its names as text, each with its role."""
    subjects, predicate = statement.get("subject"), statement.get("predicate")
    for subject in subjects if isinstance(subjects, list) else ():
        if isinstance(subject, dict):
            if isinstance(name := subject.get("name"), str):
                yield Role.WORD, name
            yield from _list_digests(Role.SUBJECT, subject.get("digest"))
    if isinstance(predicate, dict):
        if isinstance(name := predicate.get("name"), str):
            yield Role.WORD, name
        inner: list[Value] = [predicate]
        for value in inner:  # grows during the loop
            if isinstance(value, dict):
                inner += value.values()
                if "digest" in value:
                    yield from _list_digests(Role.MENTION, value["digest"])
            elif isinstance(value, list):
                inner += value


def _list_digests(role: Role, digests: Value) -> Iterator[tuple[Role, bytes]]:
    for digest in digests.values() if isinstance(digests, dict) else ():
        if isinstance(digest, bytes) and digest:
            yield role, digest
        elif isinstance(digest, str) and digest:
            yield role, bytes.fromhex(digest) if _HEX.fullmatch(digest) else digest.encode()


def _text_terms(role: Role, text: str) -> tuple[bytes, ...]:
    return (_cached_terms if len(text) <= _REMEMBERED_CHARACTERS_MAX else _compute_terms)(role, text)


def _compute_terms(role: Role, text: str) -> tuple[bytes, ...]:
    return tuple(_term_prefix(role, word.encode()) for word in (list_words(text) if role is Role.WORD else (text,)))


_cached_terms = lru_cache(4096)(_compute_terms)  # most entries repeat an author, a type and a name
