"""Derive the terms and name words of the explorer's search index, and sort them (specs/protocol/search.md)."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from glasslog_kernel.boundary import Bytes, call, unpack_numbers


class Alphabet(NamedTuple):
    """The tables that split a name into words. Each is a text of pairs of characters.

    A pair is the first and last character of a range. In ``narrowed`` and ``folded`` it is a character and its
    replacement.
    """

    dropped: str
    separators: str
    unspaced: str
    narrowed: str
    folded: str


def index_bundle(bundle: Bytes, alphabet: Alphabet) -> tuple[bytes, bytes] | None:
    """Return an entry bundle's counted terms and its name words; None if Python must read the bundle."""
    parts = call("index_bundle", bundle, *(table.encode() for table in alphabet))
    return (parts[0], parts[1]) if parts else None


def post_terms(counted: Bytes, place: int, shards: int) -> Iterator[tuple[int, bytes]]:
    """Yield each shard's number and postings, for the terms of the bundle at this place in its range."""
    return _split_pieces(*call("post_terms", counted, place, shards))


def make_rows(postings: bytes) -> bytes:
    """Return a shard's rows, from all its postings joined in any order."""
    return call("make_rows", postings)[0]


def post_names(words: Bytes, place: int, lists: int) -> Iterator[tuple[int, bytes]]:
    """Yield each name list's number and postings, for the words of the bundle at this place in its range."""
    return _split_pieces(*call("post_names", words, place, lists))


def make_name_list(postings: bytes) -> bytes:
    """Return a name list, from all its postings joined in any order."""
    return call("make_name_list", postings)[0]


def _split_pieces(joined: bytes, sizes: bytes) -> Iterator[tuple[int, bytes]]:
    start = 0
    for number, size in enumerate(unpack_numbers(sizes)):
        if size:
            yield number, joined[start : start + size]
            start += size
