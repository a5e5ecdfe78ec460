"""Parse the search index's lists and shards, and find the ranges that validators attested (J15)."""

from __future__ import annotations

from array import array
from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from struct import Struct
from typing import NamedTuple

from glasslog.crypto import merkle
from glasslog.encoding import codec
from glasslog.errors import DecodeError
from glasslog.search_index.attested_index_lists import RangeSummary, encode_list
from glasslog.search_index.search_keys import KEY_BYTES, TYPE_BYTES
from glasslog.search_index.shards import Range, cut_ranges

LIST_BYTES_MAX = 1 << 18
SHARD_BYTES_MAX = 16 << 20
INDEX_LEAVES_MAX = 1 << 28

_ROW = Struct(f">{KEY_BYTES - 1}sB{TYPE_BYTES}sHB")


class Row(NamedTuple):
    """A search index row: the entry bundles in which a search key occurs, for one role and attestation type."""

    role: int
    type_tag: bytes
    bundles: frozenset[int]


class Shard:
    """A verified shard. It stays in memory as bytes, because its rows would take forty times as much as objects."""

    __slots__ = ("_data", "_first_bundle", "_starts")

    def __init__(self, data: bytes, first_bundle: int) -> None:
        """Raise DecodeError WIRE-01 if the data is not a sequence of rows."""
        self._data, self._first_bundle, self._starts = data, first_bundle, array("I")
        at = 0
        while at + _ROW.size < len(data):
            self._starts.append(at)
            at += _ROW.size + data[at + _ROW.size - 1] + 1
        if at != len(data):
            raise DecodeError("WIRE-01", "it ends inside a row")

    def find(self, key: bytes) -> Iterator[Row]:
        """Yield the rows of a search key."""
        data, at = self._data, -1
        while (at := data.find(key[1:], at + 1)) >= 0:  # a row omits the key's first byte
            if self._starts[bisect_right(self._starts, at) - 1] == at:
                _, role, type_tag, _, further = _ROW.unpack_from(data, at)
                places = data[at + _ROW.size : at + _ROW.size + further + 1]
                yield Row(role, type_tag, frozenset(self._first_bundle + place for place in places))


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
    at = (span.shards.bit_length() - 1) * merkle.HASH_BYTES
    if not at <= len(data) <= SHARD_BYTES_MAX:
        raise DecodeError("WIRE-01", f"the shard has fewer than {at} or more than {SHARD_BYTES_MAX} bytes")
    merkle.verify_inclusion(number, span.shards, merkle.hash_leaf(data[at:]), merkle.split_path(data[:at]), root)
    return Shard(data[at:], span.bundles.start)
