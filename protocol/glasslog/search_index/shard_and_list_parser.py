"""Parse the search index's lists and shards, and find the ranges that validators attested (J15)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from struct import Struct
from typing import NamedTuple, TypeAlias

from glasslog import codec, merkle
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


Shard: TypeAlias = Mapping[bytes, list[Row]]
"""The rows of a search index shard, by search key (without the key's first byte)."""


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
    rows: dict[bytes, list[Row]] = {}
    while at + _ROW.size < len(data):
        key, role, type_tag, _, further = _ROW.unpack_from(data, at)
        start, at = at + _ROW.size, at + _ROW.size + further + 1
        bundles = frozenset(span.bundles.start + place for place in data[start:at])
        rows.setdefault(key, []).append(Row(role, type_tag, bundles))
    if at != len(data):
        raise DecodeError("WIRE-01", "it ends inside a row")
    return rows
