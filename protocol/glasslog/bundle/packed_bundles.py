"""Pack many bundles under one checkpoint, for a proof file of version 2 (specs/protocol/verification.md, VF3).

Bundles are grouped by what they share, and the result is compressed. Unpacking gives the same bundles again, which
are then verified like any others.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import groupby

from glasslog.bundle.encoding import Bundle, DateProof, PlacedLeaf, placed_value, read_placed
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader, Value
from glasslog.errors import DecodeError
from glasslog.limits import HEADER_LEAF_BYTES_MAX, LEAF_BYTES_MAX, MEMBERS_MAX, VALIDATORS_MAX
from glasslog.sealing.commitments import opening_value, read_opening

UNPACKED_BYTES_MAX = 1 << 30
EXPANSION_MAX = 16  # hashes do not compress, so the bundles of a training run expand about five times
_FIXED_ITEMS_MAX, _BYTES_PER_ITEM = 64, 16


@dataclass(frozen=True, slots=True)
class _Group:
    """What the bundles of one author in one epoch share. ``rules`` is None if they have no date."""

    genesis: bytes
    genesis_path: bytes
    members: tuple[bytes, ...]
    author: PlacedLeaf
    rules: tuple[PlacedLeaf, ...] | None


def pack_bundles(bundles: Iterable[Bundle]) -> bytes:
    """Return the packed form of bundles, without their checkpoint."""
    groups = dict[_Group, list[Bundle]]()
    for bundle in bundles:
        author = PlacedLeaf(bundle.member_index, bundle.member, bundle.member_path)
        rules = None if bundle.date is None else bundle.date.rules
        groups.setdefault(_Group(bundle.genesis, bundle.genesis_path, bundle.members, author, rules), []).append(bundle)
    data = codec.encode([_group_value(group, members) for group, members in groups.items()])
    packed = zlib.compress(data)
    if len(data) > EXPANSION_MAX * len(packed):  # Huffman coding alone never expands more than eight times
        compressor = zlib.compressobj(strategy=zlib.Z_HUFFMAN_ONLY)
        return compressor.compress(data) + compressor.flush()
    return packed


def unpack_bundles(packed: bytes, checkpoint: bytes) -> Iterator[Bundle]:
    """Yield packed bundles, each with this checkpoint, without verifying them.

    Raises:
        DecodeError: VERIFY-09, CBOR-nn or WIRE-01 if the data is damaged or expands too much.
    """
    data = _decompress(packed)
    items_max = _FIXED_ITEMS_MAX + len(data) // _BYTES_PER_ITEM
    groups = ArrayReader.parse(data, "packed bundles", size_max=UNPACKED_BYTES_MAX, items_max=items_max)
    for reader in _list_arrays(groups, "group"):
        group = _read_group(reader)
        for block in _list_arrays(reader.array("blocks"), "block"):
            yield from _read_block(block, group, checkpoint)


def _group_value(group: _Group, bundles: Iterable[Bundle]) -> Value:
    rules: Value = None if group.rules is None else [placed_value(rule) for rule in group.rules]
    blocks: list[Value] = [
        [
            [header, path],
            *([] if date is None else [placed_value(date.ending), date.before and placed_value(date.before)]),
            [_entry_value(bundle) for bundle in entries],
        ]
        for (header, path, date), entries in groupby(bundles, lambda one: (one.header, one.header_path, one.date))
    ]
    return [[group.genesis, group.genesis_path], list(group.members), placed_value(group.author), rules, blocks]


def _entry_value(bundle: Bundle) -> Value:
    opening = None if bundle.opening is None else opening_value(bundle.opening)
    return [bundle.index, bundle.position, bundle.entry, bundle.block_path, bundle.entry_path, opening]


def _decompress(packed: bytes) -> bytes:
    limit, decompressor = min(EXPANSION_MAX * len(packed), UNPACKED_BYTES_MAX), zlib.decompressobj()
    try:
        data = decompressor.decompress(packed, limit + 1)
    except zlib.error as error:
        raise DecodeError("VERIFY-09", f"its bundles cannot be decompressed: {error}") from error
    if len(data) > limit:
        raise DecodeError("VERIFY-09", f"its bundles expand from {len(packed):,} to more than {limit:,} bytes")
    if not decompressor.eof:
        raise DecodeError("VERIFY-09", "its compressed bundles are incomplete")
    if decompressor.unused_data:
        raise DecodeError("VERIFY-09", "other data follows its compressed bundles")
    return data


def _list_arrays(reader: ArrayReader, name: str) -> Iterator[ArrayReader]:
    """Yield a reader for each item of an array that is not empty, and check that the caller reads all of it."""
    while True:
        item = reader.array(name)
        yield item
        item.end()
        if not reader.left:
            return


def _read_group(reader: ArrayReader) -> _Group:
    genesis, listed = reader.array("genesis"), reader.array("members", most=MEMBERS_MAX)
    leaf, path = genesis.bytes("leaf", most=LEAF_BYTES_MAX), genesis.path()
    genesis.end()
    members = tuple([listed.bytes("leaf", most=LEAF_BYTES_MAX) for _ in range(listed.left)])
    author = read_placed(reader.array("author"))
    if reader.skip_null():
        if members:
            raise DecodeError("VERIFY-09", "it has bundles with members and no date")
        return _Group(leaf, path, members, author, None)
    rules = reader.array("declarations", most=VALIDATORS_MAX)
    return _Group(leaf, path, members, author, tuple([read_placed(rules.array("rule")) for _ in range(rules.left)]))


def _read_block(reader: ArrayReader, group: _Group, checkpoint: bytes) -> Iterator[Bundle]:
    placed = reader.array("header")
    header, header_path = placed.bytes("leaf", most=HEADER_LEAF_BYTES_MAX), placed.path()
    placed.end()
    date = None
    if group.rules is not None:
        ending = read_placed(reader.array("ending"))
        date = DateProof(ending, None if reader.skip_null() else read_placed(reader.array("before")), group.rules)
    for entry in _list_arrays(reader.array("entries"), "entry"):
        yield Bundle(
            genesis=group.genesis,
            genesis_path=group.genesis_path,
            member_index=group.author.index,
            member=group.author.leaf,
            member_path=group.author.path,
            index=entry.uint("index"),
            position=entry.uint("position"),
            entry=entry.bytes("leaf", most=LEAF_BYTES_MAX),
            block_path=entry.path(),
            entry_path=entry.path(),
            opening=None if entry.skip_null() else read_opening(entry.array("opening")),
            header=header,
            header_path=header_path,
            checkpoint=checkpoint,
            date=date,
            members=group.members,
        )
