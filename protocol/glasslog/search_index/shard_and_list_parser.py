"""Parse the search index's lists and shards, and find the ranges that validators attested (J15)."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import cache
from hashlib import sha256
from struct import Struct
from typing import NamedTuple

from glasslog.crypto import merkle
from glasslog.encoding import codec
from glasslog.errors import DecodeError
from glasslog.search_index.attested_index_lists import RangeSummary, encode_list
from glasslog.search_index.search_keys import KEY_BYTES, TYPE_BYTES
from glasslog.search_index.shards import Range, cut_ranges

LIST_BYTES_MAX = 1 << 18
SHARD_BYTES_MAX = 4 << 20  # a larger shard is streamed
INDEX_LEAVES_MAX = 1 << 28

_ROW = Struct(f">{KEY_BYTES - 1}sB{TYPE_BYTES}sHB")
_SCAN_BYTES = 1 << 14  # bounds the memory of one match of a regular expression
_BYTES_PER_LEAF_MAX = 2 << 20  # more than the rows of all keys that one leaf can have
_KEY_BYTES_PER_LEAF_MAX = 64  # more than one key's rows in every role


class Row(NamedTuple):
    """A search index row: the entry bundles in which a search key occurs, for one role and attestation type."""

    role: int
    type_tag: bytes
    bundles: frozenset[int]


@cache
def _compile_rows() -> re.Pattern[bytes]:
    """Return the pattern of any number of rows. A member can cause millions, for which a loop would be too slow."""
    places = b"|".join(rb"\x%02x.{%d}" % (further, further + 1) for further in range(256))
    return re.compile(rb"(?:.{%d}(?:%s))*" % (_ROW.size - 1, places), re.DOTALL)


def _skip_rows(data: bytes, start: int, end: int) -> int:
    """Return the last row boundary up to ``end``. ``start`` must be a boundary."""
    while (rows := _compile_rows().match(data, start, min(end, start + _SCAN_BYTES))) and rows.end() > start:
        start = rows.end()
    return start


def _find_rows(data: bytes, prefix: bytes) -> Iterator[bytes]:
    """Yield the rows that begin with a prefix, from data that consists of complete rows."""
    end = 0
    while (at := data.find(prefix, end)) >= 0:
        start = _skip_rows(data, end, at)
        end = start + _ROW.size + data[start + _ROW.size - 1] + 1
        if start == at:
            yield data[start:end]


class Shard:
    """Verified rows. They stay in memory as bytes, because they would take forty times as much as objects."""

    __slots__ = ("_data", "_first_bundle", "_found")

    def __init__(self, data: bytes, first_bundle: int) -> None:
        """Raise DecodeError WIRE-01 if the data is not a sequence of rows."""
        if _skip_rows(data, 0, len(data)) != len(data):
            raise DecodeError("WIRE-01", "it ends inside a row")
        self._data, self._first_bundle, self._found = data, first_bundle, dict[bytes, list[bytes]]()

    def find(self, key: bytes) -> Iterator[Row]:
        """Yield the rows of a search key."""
        if key not in self._found:
            self._found[key] = list(_find_rows(self._data, key[1:]))  # a row omits the key's first byte
        for row in self._found[key]:
            _, role, type_tag, _, _ = _ROW.unpack_from(row)
            yield Row(role, type_tag, frozenset(self._first_bundle + place for place in row[_ROW.size :]))


def parse_list(data: bytes, size: int) -> dict[Range, RangeSummary]:
    """Parse the search index's list of log ranges (J7).

    Raises:
        DecodeError: CBOR-nn or WIRE-01, it is not the range list for this log size.
    """
    spans = cut_ranges(size) if size <= INDEX_LEAVES_MAX else []
    match codec.decode(data, size_max=LIST_BYTES_MAX):
        case [_, _, list() as items]:
            listed = [found for item in items if (found := _read_listed(item)) is not None]
        case _:
            listed = []
    if len(listed) != len(spans) or encode_list(size, listed) != data:
        raise DecodeError("WIRE-01", f"the file is not the range list of a search index of {size} entries")
    return dict(zip(spans, listed, strict=True))


def _read_listed(item: codec.Value) -> RangeSummary | None:
    match item:
        case [bytes() as root, int() as sealed, int() as signed] if len(root) == merkle.HASH_BYTES:
            return RangeSummary(root, sealed, signed)
        case _:
            return None


def agree_on_ranges(lists: Iterable[Mapping[Range, RangeSummary]], least: int) -> dict[Range, RangeSummary]:
    """Return the log ranges on which at least ``least`` validators' range lists agree."""
    votes = Counter(item for ranges in lists for item in ranges.items())
    return {span: listed for (span, listed), count in votes.items() if count >= least}


def shard_number(span: Range, key: bytes) -> int:
    """Return the number of the shard that holds a key (J5)."""
    return int.from_bytes(key[:2], "big") * span.shards >> 16


def verify_shard(data: bytes, span: Range, number: int, root: bytes) -> Shard:
    """Verify a shard file against its range's Merkle root, and return its rows (J6).

    Raises:
        ProtocolError: the shard does not match the root, or its rows are malformed.
    """
    at = _count_path_bytes(span)
    return verify_condensed(data[:at] + merkle.hash_leaf(data[at:]) + data[at:], span, number, root)


def condense_shard(span: Range, keys: Collection[bytes], parts: Iterable[bytes]) -> bytes:
    """Read a shard file in parts, and return its inclusion path, the hash of all its rows, and these keys' rows.

    The result is empty if no range of this size can have such a shard.
    """
    path, rest, kept, size = b"", b"", bytearray(), 0
    hasher, prefixes = sha256(b"\x00"), {key[1:] for key in keys}  # the leaf hash of RFC 9162
    for part in parts:
        missing = _count_path_bytes(span) - len(path)
        path, data, size = path + part[:missing], rest + part[missing:], size + len(part)
        hasher.update(part[missing:])
        end = _skip_rows(data, 0, len(data))
        rows, rest = data[:end], data[end:]
        kept += b"".join(row for prefix in prefixes for row in _find_rows(rows, prefix))
        if size > span.leaves * _BYTES_PER_LEAF_MAX or len(kept) > span.leaves * _KEY_BYTES_PER_LEAF_MAX * len(keys):
            return b""
    return b"" if rest else path + hasher.digest() + kept


def verify_condensed(data: bytes, span: Range, number: int, root: bytes) -> Shard:
    """Verify the result of the reader's own ``condense_shard``, and return its rows. Raises as ``verify_shard``."""
    at = _count_path_bytes(span)
    rows_at = at + merkle.HASH_BYTES
    if len(data) < rows_at:
        raise DecodeError("WIRE-01", "the shard is truncated, malformed or too long")
    merkle.verify_inclusion(number, span.shards, data[at:rows_at], merkle.split_path(data[:at]), root)
    return Shard(data[rows_at:], span.bundles.start)


def _count_path_bytes(span: Range) -> int:
    return (span.shards.bit_length() - 1) * merkle.HASH_BYTES
