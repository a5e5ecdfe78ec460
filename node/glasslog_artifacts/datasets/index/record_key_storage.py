"""Store record keys in dataset order and in sorted order, so that proofs need no second pass over the data (D12).

A key section is: magic; the keys in dataset order, 32 bytes each; the sorted entries, 40 bytes each; the RFC 9162 hash
of every 4,096 ordered keys; for each of 2^bits key prefixes, the end of its entries (8 bytes) and its subtree hash (32
bytes, zeros if empty); a CBOR array of counts; and that array's length in 4 bytes.

One section alone is an index of version 1. Sections are read in bounded pieces, whatever sizes they declare.


"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from hashlib import sha256
from itertools import chain, groupby, islice
from pathlib import Path
from struct import iter_unpack, pack
from typing import BinaryIO, NamedTuple, overload

from glasslog.crypto import merkle
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader
from glasslog.errors import DecodeError, ProtocolError
from glasslog.records import (
    BUCKETS,
    Blinding,
    Branch,
    Exclusion,
    Inclusion,
    Placement,
    RecordProof,
    Subtree,
    fold,
    hash_entry,
    order_root,
    records_root,
    verify_proof,
    walk,
)
from glasslog.records.proof import KEY_BITS, KEY_BYTES
from glasslog.text.plurals import count_of
from glasslog_artifacts.datasets.index import sorting
from glasslog_artifacts.datasets.index.sorting import ENTRY_BYTES, Runs, cut, merge_entries, sort_keys
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.native_extension import has_native_extension
from glasslog_host.task_executors import Executor, InlineExecutor, Task, in_order

TILE = 4_096  # keys in dataset order under each stored hash of the order tree
SUBTREE = ">32sQ32s"  # any key below the subtree, its number of entries, and its hash

_ENTRY_BITS = 8 * ENTRY_BYTES
# Hash states by node height: the number of an entry's bits from the node's depth on.
_NODES = {_ENTRY_BITS - depth: sha256(bytes((1, depth))).copy for depth in range(KEY_BITS)}
MAGIC = b"glasslog-records-index/v1\n"
_DOMAIN = "glasslog/records-index/v1"
_KEY = 32
_TOP = ">Q32s"
_TOP_BYTES = 40
_FOOTER_BYTES_MAX = 512
_BITS_MAX = 16
_ENTRIES_PER_TOP = 128
_READ_ENTRIES = 4_096


def hash_tiles(keys: bytes) -> bytes:
    """Return the RFC 9162 root of each tile (fixed-size group) of record keys; the last may be short (D7)."""
    if has_native_extension():
        from glasslog_kernel import key_sorting_and_merkle

        return key_sorting_and_merkle.hash_tiles(keys, TILE)
    size = TILE * KEY_BYTES
    tiles = (cut(keys[at : at + size], KEY_BYTES) for at in range(0, len(keys), size))
    return b"".join([merkle.root(merkle.hash_leaves(tile)) for tile in tiles])


def hash_bucket_keys(blinding: Blinding | None) -> bytes | None:
    """Return the Merkle root over the per-bucket blinding keys derived from a secret (D4); None without one."""
    if blinding is not None and has_native_extension():
        from glasslog_kernel import key_sorting_and_merkle

        return key_sorting_and_merkle.hash_tiles(key_sorting_and_merkle.list_bucket_keys(blinding.secret), BUCKETS)
    return None if blinding is None else blinding.keys_root()


def fold_entries(entries: bytes, bits: int) -> bytes:
    """Hash sorted, distinct entries into one Merkle subtree per ``bits``-bit key prefix, packed as ``SUBTREE`` (D5)."""
    if has_native_extension():
        from glasslog_kernel import key_sorting_and_merkle

        return key_sorting_and_merkle.fold_entries(entries, bits)
    listed = cut(entries, ENTRY_BYTES)
    numbers = [*map(int.from_bytes, listed)]
    between = chain(map(int.bit_length, map(int.__xor__, numbers, islice(numbers, 1, None))), [_ENTRY_BITS + 1])
    highest, found, first = _ENTRY_BITS - bits, list[bytes](), 0
    lefts, heights, lowest = list[bytes](), list[int](), _ENTRY_BITS + 1  # of nodes that wait for their right child
    for end, (leaf, height) in enumerate(zip(cut(merkle.hash_leaves(listed), 32), between, strict=False), 1):
        node = leaf
        while lowest < height:
            state = _NODES[lowest]()
            state.update(lefts.pop() + node)
            node, lowest = state.digest(), heights.pop()
        if height > highest:
            found.append(listed[first][:KEY_BYTES] + (end - first).to_bytes(8, "big") + node)
            first = end
        else:
            lefts.append(node)
            heights.append(lowest)
            lowest = height
    return b"".join(found)


class IndexSection(NamedTuple):
    """A section of an index file: magic, content, a CBOR footer, and the footer's length in 4 bytes."""

    path: Path
    file: BinaryIO
    start: int
    size: int

    def read(self, offset: int, size: int) -> bytes:
        """Read ``size`` bytes; raises OperatingError DATA-26 if the file is too short."""
        self.file.seek(self.start + offset)
        data = self.file.read(size)
        if len(data) < size:
            refuse("DATA-26", f"{self.path} is cut short")
        return data

    def read_footer(self, magic: bytes, domain: str) -> tuple[ArrayReader, int]:
        """Return the section's footer and its offset.

        Raises:
            DecodeError: the footer is not a CBOR array of this domain.
            OperatingError: DATA-26 the magic or the footer's length is wrong.
        """
        length = int.from_bytes(self.read(max(0, self.size - 4), 4), "big")
        if length > min(_FOOTER_BYTES_MAX, self.size - 4) or self.read(0, len(magic)) != magic:
            refuse("DATA-26", f"{self.path} is not an index of records")
        end = self.size - 4 - length
        r = ArrayReader.parse(self.read(end, length), "index", size_max=_FOOTER_BYTES_MAX)
        if r.text("domain", most=64) != domain:
            raise DecodeError("WIRE-01", "another version")
        return r, end


@dataclass(frozen=True, slots=True)
class RecordRoots:
    """The roots and counts of a dataset. ``keys_root`` is None without blinding, ``order_tree`` without order."""

    keys_root: bytes | None
    distinct: int
    total: int
    bits: int
    tree: bytes
    order_tree: bytes | None

    @property
    def records(self) -> bytes:
        """The Merkle root that commits to the dataset's records, regardless of their order."""
        return records_root(self.keys_root, self.distinct, self.total, self.tree)

    @property
    def order(self) -> bytes | None:
        """The Merkle root that commits to the order of the dataset's records."""
        return None if self.order_tree is None else order_root(self.keys_root, self.total, self.order_tree)


@dataclass(frozen=True, slots=True, kw_only=True)
class KeysWriter:
    """A writer of an index's record key sections. ``on_sorted`` gets progress counts, which count each key twice."""

    keys_root: bytes | None
    tmp: Path | None = None
    workers: Executor = field(default_factory=InlineExecutor)
    on_sorted: Callable[[int], None] = lambda _count: None

    def write(self, file: BinaryIO, keys: BinaryIO, *, order: bool) -> RecordRoots:
        """Write a section of all ``keys`` and return its roots. The caller handles write errors on ``file``.

        Raises:
            OperatingError: FILE-08 no room for temporary files.
        """
        total, tiles, workers = keys.seek(0, os.SEEK_END) // _KEY, bytearray(), self.workers
        bits = min(_BITS_MAX, (total // _ENTRIES_PER_TOP).bit_length())
        keys.seek(0)
        file.write(MAGIC)

        def start_runs() -> Iterator[Task[tuple[bytes, bytes]]]:
            while run_keys := keys.read(sorting.RUN_KEYS * _KEY):
                yield workers.start(_sort_run, run_keys, order)
                file.write(run_keys if order else b"")
                self.on_sorted(len(run_keys) // _KEY)

        with closing(Runs(self.tmp)) as runs:
            for run, hashes in in_order(start_runs(), lambda: workers.prefetch):
                runs.add(run)
                tiles += hashes
            table, tree, distinct = _fold_tops(self._write_entries(file, runs, bits, total), bits)
        order_tree = merkle.root(bytes(tiles)) if order else None
        footer = codec.encode([_DOMAIN, self.keys_root, distinct, total, bits, tree, order_tree])
        file.writelines((tiles, table, footer, len(footer).to_bytes(4, "big")))
        return RecordRoots(self.keys_root, distinct, total, bits, tree, order_tree)

    def _write_entries(self, file: BinaryIO, runs: Runs, bits: int, left: int) -> Iterator[tuple[bytes, int, bytes]]:
        """Write the entries of all shards and yield their subtrees, each of which is within one key prefix."""
        workers = self.workers
        tasks = (workers.start(_fold_shard, shard.entries, max(bits, shard.bits)) for shard in runs.shards(workers))
        for entries, subtrees in in_order(tasks, lambda: workers.prefetch):
            file.write(entries)
            left -= len(entries) // ENTRY_BYTES
            self.on_sorted(len(entries) // ENTRY_BYTES)
            yield from iter_unpack(SUBTREE, subtrees)
        self.on_sorted(left)  # duplicates


def _sort_run(keys: bytes, order: bool) -> tuple[bytes, bytes]:
    return sort_keys(keys), hash_tiles(keys) if order else b""


def _fold_shard(entries: bytes, bits: int) -> tuple[bytes, bytes]:
    merged = merge_entries(entries)
    return merged, fold_entries(merged, bits)


def _fold_tops(subtrees: Iterable[tuple[bytes, int, bytes]], bits: int) -> tuple[bytearray, bytes, int]:
    """Return the table of subtrees by key prefix, the tree's root hash, and its number of entries."""
    table, tops, end = bytearray(), list[Subtree](), 0
    for place, group in groupby(subtrees, key=lambda subtree: _beginning(subtree[0], bits)):
        below = list(group)
        table += pack(_TOP, end, b"") * (place - len(table) // _TOP_BYTES)
        key, count, top = below[0]
        if len(below) > 1:
            count, top = sum(subtree[1] for subtree in below), fold((subtree[0], subtree[2]) for subtree in below)
        end += count
        table += pack(_TOP, end, top)
        tops.append((key, top))
    table += pack(_TOP, end, b"") * ((1 << bits) - len(table) // _TOP_BYTES)
    return table, fold(tops), end


class KeysReader:
    """A reader that creates proofs from an index's record keys. Every proof is verified before it is returned."""

    def __init__(self, part: IndexSection) -> None:
        """Open a key section.

        Raises:
            OSError: it cannot be read.
            DecodeError: its counts are invalid.
            OperatingError: DATA-26 it is not a key section, or its size is wrong.
        """
        self._path, self._at = part.path, part.read
        footer, end = part.read_footer(MAGIC, _DOMAIN)
        self.roots = _read_roots(footer)
        ordered = self.roots.total if self.roots.order_tree is not None else 0
        self._entries_at = len(MAGIC) + ordered * _KEY
        self._tiles_at = self._entries_at + self.roots.distinct * ENTRY_BYTES
        self._tops_at = self._tiles_at + -(-ordered // TILE) * 32
        if self._tops_at + (_TOP_BYTES << self.roots.bits) != end:
            refuse("DATA-26", f"{self._path} is damaged: its size does not match its counts")

    def prove(self, digest: bytes, blinding: Blinding | None) -> Inclusion | Exclusion:
        """Return a record's inclusion or exclusion proof.

        Raises:
            OperatingError: DATA-26 the index is damaged, DATA-30 the secret is wrong.
        """
        key = self._key_of(digest, blinding)
        opening = None if blinding is None else blinding.open_bucket(digest)
        sizes = self.roots.distinct, self.roots.total
        proof: Inclusion | Exclusion
        if not self.roots.distinct:
            proof = Exclusion(opening, *sizes, None, ())
        else:
            found, count, branches = self._find(key)
            proof = (
                Inclusion(opening, *sizes, count, branches)
                if found == key
                else Exclusion(opening, *sizes, (found, count), branches)
            )
        self._check(proof, digest, self.roots.records)
        return proof

    def prove_place(self, place: int, digest: bytes, blinding: Blinding | None) -> Placement:
        """Return the proof that a record is at position ``place`` (from 0) in dataset order.

        Raises:
            OperatingError: as ``prove``; DATA-26 also if the record is not at that position, or no order was stored.
        """
        if self.roots.order_tree is None or self.roots.order is None:
            fact = f"{self._path} was made without the order of the records"
            raise OperatingError("DATA-26", fact, "measure the dataset again without --no-order")
        if place < 0 or self.keys(place, 1) != [self._key_of(digest, blinding)]:
            records = count_of(self.roots.total, "record")
            fact = f"this record is not at position {place} of {self._path}, which has {records}"
            refuse("DATA-26", fact, "give the record's position, from 0, or leave --place out")
        path = merkle.inclusion_proof(place, self.roots.total, self._subtree)
        opening = None if blinding is None else blinding.open_bucket(digest)
        proof = Placement(opening, self.roots.total, place, self.roots.order_tree, b"".join(path))
        self._check(proof, digest, self.roots.order)
        return proof

    def keys(self, place: int, count: int) -> list[bytes]:
        """Return up to ``count`` keys in dataset order, from position ``place``."""
        count = max(0, min(count, self.roots.total - place)) if self.roots.order_tree is not None else 0
        data = self._at(len(MAGIC) + place * _KEY, count * _KEY)
        return [data[at : at + _KEY] for at in range(0, len(data), _KEY)]

    def _key_of(self, digest: bytes, blinding: Blinding | None) -> bytes:
        if (None if blinding is None else blinding.keys_root()) != self.roots.keys_root:
            if self.roots.keys_root is None:
                refuse("DATA-30", f"{self._path} was measured without a secret", "leave --secret out")
            refuse("DATA-30", f"{self._path} was measured with another secret")
        return digest if blinding is None else blinding.blind(digest)

    def _check(self, proof: RecordProof, digest: bytes, root: bytes) -> None:
        try:
            verify_proof(proof, digest, root)
        except ProtocolError as error:
            raise OperatingError("DATA-26", f"{self._path} is damaged: {error.fact}") from error

    def _find(self, key: bytes) -> tuple[bytes, int, tuple[Branch, ...]]:
        """Walk the Merkle tree along ``key``; return the leaf reached, its count, and the branches on the path."""
        tops, ends = self._read_tops()
        top, above = walk(tops, key)
        start = ends[top - 1] if top else 0
        try:
            place, below = walk(_Entries(self, start, ends[top]), key)
        except ValueError as error:
            raise OperatingError("DATA-26", f"{self._path} is damaged: {error}") from error
        entry = self.entries(start + place, 1)[0]
        return entry[:_KEY], int.from_bytes(entry[_KEY:], "big"), (*above, *below)

    def entries(self, place: int, count: int) -> list[bytes]:
        """Return ``count`` entries in key order, from index ``place``."""
        data = self._at(self._entries_at + place * ENTRY_BYTES, count * ENTRY_BYTES)
        return [entry for (entry,) in iter_unpack("40s", data)]

    def _read_tops(self) -> tuple[list[Subtree], list[int]]:
        """Return the non-empty subtrees by key prefix, and where each subtree's entries end."""
        bits = self.roots.bits
        table = self._at(self._tops_at, _TOP_BYTES << bits)
        tops, ends, last = list[Subtree](), list[int](), 0
        for place, (end, subtree) in enumerate(iter_unpack(_TOP, table)):
            if end > last:
                tops.append((_first_key(place, bits), subtree))
                ends.append(end)
                last = end
        if last != self.roots.distinct:
            refuse("DATA-26", f"{self._path} is damaged: its prefix table does not match its number of entries")
        return tops, ends

    def _subtree(self, low: int, high: int) -> bytes:
        if low % TILE == 0 and (high % TILE == 0 or high == self.roots.total):
            first, last = low // TILE, -(-high // TILE)
            return merkle.root(self._at(self._tiles_at + first * 32, (last - first) * 32))
        return merkle.root(merkle.hash_leaves(self.keys(low, high - low)))


class _Entries(Sequence[Subtree]):
    """A range of entries as tree leaves, read on demand."""

    def __init__(self, index: KeysReader, low: int, high: int) -> None:
        self._index = index
        self._low = low
        self._high = high

    def __len__(self) -> int:
        return self._high - self._low

    @overload
    def __getitem__(self, at: int) -> Subtree: ...
    @overload
    def __getitem__(self, at: slice) -> _Entries: ...
    def __getitem__(self, at: int | slice) -> Subtree | _Entries:
        if isinstance(at, slice):
            low, high, _ = at.indices(len(self))
            return _Entries(self._index, self._low + low, self._low + high)
        if not 0 <= at < len(self):
            raise IndexError(at)
        return _as_leaf(self._index.entries(self._low + at, 1)[0])

    def __iter__(self) -> Iterator[Subtree]:
        for low in range(self._low, self._high, _READ_ENTRIES):
            yield from map(_as_leaf, self._index.entries(low, min(_READ_ENTRIES, self._high - low)))


def _as_leaf(entry: bytes) -> Subtree:
    key = entry[:_KEY]
    return key, hash_entry(key, int.from_bytes(entry[_KEY:], "big"))


def _beginning(key: bytes, bits: int) -> int:
    return int.from_bytes(key[:2], "big") >> (_BITS_MAX - bits)


def _first_key(beginning: int, bits: int) -> bytes:
    return (beginning << (8 * _KEY - bits)).to_bytes(_KEY, "big")


def _read_roots(r: ArrayReader) -> RecordRoots:
    keys_root = None if r.skip_null() else r.bytes("keys root", exactly=32)
    distinct, total, bits = r.uint("distinct"), r.uint("total"), r.uint("bits")
    tree = r.bytes("tree", exactly=32)
    order_tree = None if r.skip_null() else r.bytes("order", exactly=32)
    r.end()
    if not distinct <= total < 1 << 48 or bits > _BITS_MAX:
        raise DecodeError("WIRE-01", "impossible counts")
    return RecordRoots(keys_root, distinct, total, bits, tree, order_tree)
