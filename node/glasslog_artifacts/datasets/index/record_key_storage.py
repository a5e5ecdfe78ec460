"""Store record keys in dataset order and in sorted order, so that proofs need no second pass over the data (D12).

A key section is: magic; the keys in dataset order, 32 bytes each; the sorted entries, 40 bytes each; the RFC 9162 hash
of every 4,096 ordered keys; for each of 2^bits key prefixes, the end of its entries (8 bytes) and its subtree hash (32
bytes, zeros if empty); a CBOR array of counts; and that array's length in 4 bytes.

One section alone is an index of version 1. Sections are read in bounded pieces, whatever sizes they declare.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from struct import iter_unpack
from typing import BinaryIO, NamedTuple

from glasslog.crypto import merkle
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader
from glasslog.errors import DecodeError
from glasslog.records import Branch
from glasslog_artifacts.datasets.index import sorting
from glasslog_artifacts.datasets.index.key_proofs import KeyProver, RecordRoots
from glasslog_artifacts.datasets.index.sorting import ENTRY_BYTES, Runs, merge_entries, sort_keys
from glasslog_artifacts.datasets.index.tree_hashing import SUBTREE, TILE, fold_entries, hash_tiles
from glasslog_artifacts.datasets.index.tree_paths import ROW_BYTES, TABLE_BITS_MAX, PrefixTable, build_table, find_entry
from glasslog_host.errors import refuse
from glasslog_host.task_executors import Executor, InlineExecutor, Task, in_order

MAGIC = b"glasslog-records-index/v1\n"
_DOMAIN = "glasslog/records-index/v1"
_KEY = 32
_FOOTER_BYTES_MAX = 512
_ENTRIES_PER_TOP = 128


class IndexSection(NamedTuple):
    """A section of an index file: magic, content, a CBOR footer, and the footer's length in 4 bytes."""

    path: object  # as messages name it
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
        bits = min(TABLE_BITS_MAX, (total // _ENTRIES_PER_TOP).bit_length())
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
            table, tree, distinct = build_table(self._write_entries(file, runs, bits, total), bits)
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


class KeysReader(KeyProver):
    """The record keys in a section of an index file."""

    def __init__(self, part: IndexSection) -> None:
        """Open a key section.

        Raises:
            OSError: it cannot be read.
            DecodeError: its counts are invalid.
            OperatingError: DATA-26 it is not a key section, or its size is wrong.
        """
        footer, end = part.read_footer(MAGIC, _DOMAIN)
        super().__init__(part.path, RecordRoots.read(footer))
        footer.end()
        self._at = part.read
        ordered = self.roots.total if self.roots.order_tree is not None else 0
        self._entries_at = len(MAGIC) + ordered * _KEY
        self._tiles_at = self._entries_at + self.roots.distinct * ENTRY_BYTES
        self._table_at = self._tiles_at + -(-ordered // TILE) * 32
        if self._table_at + (ROW_BYTES << self.roots.bits) != end:
            refuse("DATA-26", f"{self._path} is damaged: its size does not match its counts")

    def _find(self, key: bytes) -> tuple[bytes, list[Branch]]:
        row = self._table.find(key)
        entry, below = find_entry(self._read_entries, row.entries, key)
        return entry, [*row.branches, *below]

    @cached_property
    def _table(self) -> PrefixTable:
        return PrefixTable(self._at(self._table_at, ROW_BYTES << self.roots.bits), self.roots.distinct)

    def _read_entries(self, start: int, stop: int) -> bytes:
        return self._at(self._entries_at + start * ENTRY_BYTES, (stop - start) * ENTRY_BYTES)

    def _read_keys(self, start: int, stop: int) -> bytes:
        return self._at(len(MAGIC) + start * _KEY, (stop - start) * _KEY)

    def _hash_tiles(self, start: int, stop: int) -> bytes:
        return merkle.root(self._at(self._tiles_at + start * 32, (stop - start) * 32))
