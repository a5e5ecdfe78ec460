"""The keys by which a leaf is found (specs/search.md, J2 and J3). They know no predicate, and may never change."""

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
    """What a key's value is to a leaf."""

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


def _begin_mark(role: Role, value: bytes) -> bytes:
    return make_key(role, value) + _ROLES[role]


_CLOSING = {
    HEADER_START: _begin_mark(Role.CLOSING, b"header") + _NO_TYPE,
    ENDING_START: _begin_mark(Role.CLOSING, b"ending") + _NO_TYPE,
}


def list_marks(leaf: bytes) -> set[bytes]:
    """Return a leaf's marks: each is the first bytes of a key, its role, and the first bytes of the type's key."""
    if leaf[:2] in _CLOSING:
        return {_CLOSING[leaf[:2]]}
    match read_entry(leaf):
        case (author, bytes() as commitment, _) if leaf.startswith(SEALED_START):
            return {_begin_mark(Role.SEALER, author.encode()) + _NO_TYPE, _begin_mark(Role.ID, commitment) + _NO_TYPE}
        case (author, dict() as statement, at) if leaf.startswith(STATEMENT_START):
            if not isinstance(kind := statement.get("predicateType"), str):
                return set()
            (of_type,) = _mark_text(Role.TYPE, kind)
            begun = [of_type, *_mark_text(Role.AUTHOR, author), _begin_mark(Role.ID, sha256(leaf[at:]).digest())]
            begun += _mark_content(statement)
            tag = of_type[:TYPE_BYTES]
            return {one + tag for one in begun}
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


def _mark_content(statement: Map) -> Iterator[bytes]:
    for role, value in list_searchable(statement):
        if isinstance(value, str):
            yield from _mark_text(role, value)
        else:
            yield _begin_mark(role, value)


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
        for value in inner:  # it grows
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


def _mark_text(role: Role, text: str) -> tuple[bytes, ...]:
    return (_mark_known if len(text) <= _REMEMBERED_CHARACTERS_MAX else _mark_anew)(role, text)


def _mark_anew(role: Role, text: str) -> tuple[bytes, ...]:
    return tuple(_begin_mark(role, one.encode()) for one in (list_words(text) if role is Role.WORD else (text,)))


_mark_known = lru_cache(4096)(_mark_anew)  # most entries repeat an author, a type and a name
