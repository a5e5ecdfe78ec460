"""Index log entries by subject digest, predicate type and author (specs/protocol/storage.md, S13).

The index is a separate LMDB environment, off the commit path and derived only from the log: delete it at any time and
``catch_up`` rebuilds it. Rows are inserted in large sorted batches, which is three times faster.

Digests are random, so in one sorted table every new row would rewrite a page of its own. The subjects' rows are
therefore partitioned by log position: new rows go into small partitions, which are merged once into a large one. A
search visits every partition.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterator, Sequence
from hashlib import sha256
from itertools import groupby, islice, repeat
from operator import itemgetter
from pathlib import Path
from shutil import rmtree

import cbor2
import lmdb

from glasslog.crypto.tiles import split_entries
from glasslog.ledger.entry import STATEMENT_START
from glasslog.ledger.lookup_keys import (
    LookupKeys,
    derive_lookup_keys,
    make_predicate_key,
    make_relayed_key,
    make_subject_key,
)
from glasslog_host.files.node_owner import make_folder
from glasslog_store import schema
from glasslog_store.known_lookup_keys import KnownLookupKeys
from glasslog_store.leaf_reader import LeafReader, Span
from glasslog_store.lmdb_environment import DATA_FILE, LOCK_FILE, Database, open_lmdb, store_errors
from glasslog_store.open_files import OpenFiles

INDEX_SUFFIX = ".index"  # appended to the store's path to name the index folder
_ROWS_MAX = 20_000  # sorted together: neighbours share pages
_TRANSACTION_ROWS_MAX = 1_000  # LMDB keeps the pages of its largest transaction in memory, at worst one for a row
_PACE_BYTES = 16 << 10
_SMALL_LEAVES = 1 << 12  # per small partition: about a hundred pages, which a batch rewrites
_LARGE_LEAVES = 1 << 18  # at least, per large partition
_SMALL, _LARGE = b"\x81", b"\x80"  # begin the partitions' keys
_VERSION = b"4"
_NEXT = b"next"
_AIM = b"aim"
_MERGED = b"merged"  # the number of leaves whose subjects are in large partitions
_SUBJECTS, _PREDICATES, _AUTHORS = 0, 1, 2
_NAMES = (b"subjects", b"predicates", b"authors")
_TABLES = len(_NAMES) + 1  # and meta

Row = tuple[int, bytes]


class SearchIndex:
    """A rebuildable search index of a store. One thread at a time may ``catch_up``; any number may search."""

    def __init__(self, path: Path, *, readonly: bool = False) -> None:
        """Open the index; use ``readonly`` to read a running node's index from another process."""
        self.path = path
        self.known_keys = KnownLookupKeys()
        self._opened = OpenFiles(())
        if not readonly:
            self._open()
            if self._has_other_format():  # now, because its searches would miss entries
                self.rebuild()
            return
        with store_errors("opening", path):
            self._env = open_lmdb(path, tables=_TABLES, readonly=True, is_derived=True)
            self._meta = self._env.open_db(b"meta", create=False)
            self._rows = tuple(self._env.open_db(name, create=False) for name in _NAMES)

    def _open(self) -> None:
        with store_errors("opening", self.path):
            make_folder(self.path, 0o700)
            self._env = open_lmdb(self.path, tables=_TABLES, readonly=False, is_derived=True)
            self._meta = self._env.open_db(b"meta")
            self._rows = tuple(self._env.open_db(name) for name in _NAMES)
        self._opened = OpenFiles(self.path / name for name in (DATA_FILE, LOCK_FILE))

    def find_changed_file(self) -> str | None:
        """Return which of a writable index's files was deleted, replaced or made unreadable by somebody else."""
        opened = self._opened
        fact = opened.find_change()
        return fact if opened is self._opened else None

    def close(self) -> None:
        """Close the environment."""
        self._env.close()

    def rebuild(self) -> None:
        """Empty the index, so that ``catch_up`` starts from leaf 0.

        Raises:
            StoreError: the folder cannot be recreated.
        """
        self._opened = OpenFiles(())
        self._env.close()
        with store_errors("removing", self.path):
            rmtree(self.path)
        self._open()

    @property
    def size(self) -> int:
        """Number of leaves indexed."""
        with self._env.begin() as txn:
            return self._read_number(txn, _NEXT)

    def _read_number(self, txn: lmdb.Transaction[bytes], name: bytes) -> int:
        return schema.read_u64(txn.get(name, schema.u64(0), db=self._meta))

    def catch_up(
        self, store: LeafReader, until: int | None = None, pace: Callable[[int], object] = lambda _leaves: None
    ) -> int:
        """Index finalized leaves up to ``until`` (default: all); return the index's size. Resumes after a crash.

        An index of another format, or of a different or longer log, is discarded first. ``pace`` is called after every
        few kilobytes, with their number of leaves, and may sleep or raise.

        Raises:
            StoreError: the store cannot be read, or the index cannot be written.
        """
        until = store.size if until is None else min(until, store.size)
        if not self._belongs_to(store):
            self.rebuild()
        rows: list[Row] = []
        reached = self.size
        for span in store.spans(reached, until):
            known_keys = None if span.ref is None else self.known_keys.take(span.ref)
            rows += _rows_of(span, pace, known_keys)
            reached = span.first_index + span.leaves
            if len(rows) >= _ROWS_MAX:
                self._write(rows, reached, store)
                rows = []
        if rows or reached > self.size:
            self._write(rows, reached, store)
        return reached

    def _belongs_to(self, store: LeafReader) -> bool:
        with self._env.begin() as txn:
            aim = txn.get(_AIM, db=self._meta)
        if aim is None:
            return self.size == 0
        return aim == self._tag(store, schema.read_u64(aim[:8])) and not self._has_other_format()

    def _has_other_format(self) -> bool:
        """Return whether the index has another version, or a subject's row that is in no partition."""
        with store_errors("reading", self.path), self._env.begin() as txn, txn.cursor(self._rows[_SUBJECTS]) as cursor:
            aim = txn.get(_AIM, db=self._meta)
            if aim is not None and aim[8:9] != _VERSION:
                return True
            outermost = [cursor.key() for move in (cursor.first, cursor.last) if move()]
        return any(not key.startswith((_SMALL, _LARGE)) for key in outermost)

    @staticmethod
    def _tag(store: LeafReader, size: int) -> bytes:
        """Return a tag that identifies the log at ``size``, from the hash of its last leaf, which is unique."""
        leaf = store.entry(size - 1)
        return schema.u64(size) + _VERSION + sha256(b"" if leaf is None else leaf).digest()

    def _write(self, rows: list[Row], reached: int, store: LeafReader) -> None:
        """Write a batch in several transactions, of which only the last advances ``size``, so a retry is safe.

        Every transaction stores the batch's tag, so that rows from a different log are always detected.
        """
        tag = self._tag(store, reached)
        rows.sort(key=itemgetter(1))  # which sorts each table's rows, and is several times faster than comparing pairs
        with store_errors("writing", self.path):
            for start in range(0, len(rows), _TRANSACTION_ROWS_MAX):
                self._put(rows[start : start + _TRANSACTION_ROWS_MAX], tag)
            with self._env.begin(write=True) as txn:
                txn.put(_NEXT, schema.u64(reached), db=self._meta)
                txn.put(_AIM, tag, db=self._meta)
                merged = self._read_number(txn, _MERGED)
            if reached - merged >= _LARGE_LEAVES:
                self._merge(merged, reached, tag)

    def _merge(self, merged: int, size: int, tag: bytes) -> None:
        """Move all small partitions into one large one. Searches use it after the last commit, so a retry is safe."""
        large = _name_partition(_LARGE, merged // _LARGE_LEAVES)
        with self._env.begin() as reading:
            keys = heapq.merge(*(self._read_keys(reading, small) for small in _list_small_partitions(merged, size)))
            while rows := [(_SUBJECTS, large + key) for key in islice(keys, _ROWS_MAX)]:
                self._put(rows, tag)  # consecutive rows fill few pages
        with self._env.begin(write=True) as txn, txn.cursor(self._rows[_SUBJECTS]) as cursor:
            cursor.set_range(_SMALL)
            while cursor.key().startswith(_SMALL):
                cursor.delete()
            txn.put(_MERGED, schema.u64(size), db=self._meta)

    def _read_keys(self, txn: lmdb.Transaction[bytes], partition: bytes) -> Iterator[bytes]:
        with txn.cursor(self._rows[_SUBJECTS]) as cursor:
            more = cursor.set_range(partition)
            while more and (key := cursor.key()).startswith(partition):
                yield key[len(partition) :]
                more = cursor.next()

    def _put(self, rows: list[Row], tag: bytes) -> None:
        with self._env.begin(write=True) as txn:
            for kind, of_kind in groupby(rows, itemgetter(0)):
                with txn.cursor(self._rows[kind]) as cursor:
                    cursor.putmulti(zip(map(itemgetter(1), of_kind), repeat(b"")))
            txn.put(_AIM, tag, db=self._meta)

    # --- searching --------------------------------------------------------------------------------

    def by_subject(self, digest: bytes, *, start: int = 0, limit: int = 100) -> list[int]:
        """Return log indices, ascending from ``start``, of attestations about a subject with this digest."""
        return self._search(_SUBJECTS, make_subject_key(digest), start, limit)

    def by_lookup_key(self, key: bytes, *, start: int = 0, limit: int = 100) -> list[int]:
        """As ``by_subject``, for one of the subjects' keys that ``derive_lookup_keys`` returns."""
        return self._search(_SUBJECTS, key, start, limit)

    def by_relayed_id(self, identifier: bytes, *, limit: int = 100) -> list[int]:
        """Return log indices, ascending, of envelopes that claim to carry the attestation with this ID."""
        return self._search(_SUBJECTS, make_relayed_key(identifier), 0, limit)

    def by_predicate(self, predicate_type: str, *, start: int = 0, limit: int = 100) -> list[int]:
        """Return log indices, ascending from ``start``, of attestations of this predicate type."""
        return self._search(_PREDICATES, make_predicate_key(predicate_type), start, limit)

    def newest_by_predicate(self, predicate_type: str, before: int, *, limit: int = 1_000) -> list[int]:
        """Return log indices, descending from below ``before``, of attestations of this predicate type."""
        prefix, found = make_predicate_key(predicate_type), list[int]()
        with (
            store_errors("reading", self.path),
            self._env.begin() as txn,
            txn.cursor(self._rows[_PREDICATES]) as cursor,
        ):
            more = cursor.prev() if cursor.set_range(prefix + schema.u64(before)) else cursor.last()
            while more and len(found) < limit and cursor.key()[:-8] == prefix:
                found.append(schema.read_u64(cursor.key()[-8:]))
                more = cursor.prev()
        return found

    def covered(self, store: LeafReader) -> int:
        """Return the number of this store's leaves that are indexed; 0 if the index belongs to another log."""
        return self.size if self._belongs_to(store) else 0

    def by_author(self, author: str, *, start: int = 0, limit: int = 100) -> list[int]:
        """Return log indices, ascending from ``start``, of the header leaves of an author's blocks."""
        return self._search(_AUTHORS, author.encode() + b"\0", start, limit)

    def _search(self, kind: int, prefix: bytes, start: int, limit: int) -> list[int]:
        found: list[int] = []
        database: Database = self._rows[kind]
        with store_errors("reading", self.path), self._env.begin() as txn, txn.cursor(database) as cursor:
            for partition in self._list_partitions(txn) if kind == _SUBJECTS else (b"",):
                wanted = partition + prefix
                more = cursor.set_range(wanted + schema.u64(start))
                while more and len(found) < limit and cursor.key()[:-8] == wanted:
                    found.append(schema.read_u64(cursor.key()[-8:]))
                    start = found[-1] + 1  # after an interrupted batch, a row can be in two partitions
                    more = cursor.next()
        return found

    def _list_partitions(self, txn: lmdb.Transaction[bytes]) -> Iterator[bytes]:
        """Yield the key prefixes of the subjects' partitions, in log order."""
        merged = self._read_number(txn, _MERGED)
        yield from (_name_partition(_LARGE, number) for number in range(merged // _LARGE_LEAVES))
        yield from _list_small_partitions(merged, self._read_number(txn, _NEXT))


def _name_partition(kind: bytes, number: int) -> bytes:
    return kind + number.to_bytes(5, "big")


def _list_small_partitions(start: int, end: int) -> Iterator[bytes]:
    return (_name_partition(_SMALL, number) for number in range(start // _SMALL_LEAVES, end // _SMALL_LEAVES + 1))


def _paced(leaves: list[bytes], pace: Callable[[int], object]) -> Iterator[bytes]:
    count = size = 0
    for leaf in leaves:
        yield leaf
        count, size = count + 1, size + len(leaf)
        if size >= _PACE_BYTES:
            pace(count)
            count = size = 0
    pace(count)


def _decode_keys(bundle: bytes, pace: Callable[[int], object]) -> Iterator[LookupKeys]:
    for leaf in _paced(split_entries(bundle), pace):
        statement = cbor2.loads(leaf)[3] if leaf.startswith(STATEMENT_START) else None  # [0, author, seq, statement]
        yield derive_lookup_keys(leaf, statement)


def _rows_of(span: Span, pace: Callable[[int], object], known_keys: Sequence[LookupKeys] | None = None) -> list[Row]:
    """Return the rows for a block's leaves, which are decoded unless their keys are known from validation.

    The block's last leaf is its header. Leaves outside any block have no rows.
    """
    if span.ref is None:
        return []
    keys = _decode_keys(span.bundle, pace) if known_keys is None else known_keys
    rows = [(_AUTHORS, span.ref.author.encode() + b"\0" + schema.u64(span.first_index + span.leaves - 1))]
    partition = b""
    for index, (predicate, subjects) in enumerate(keys, span.first_index):
        at = schema.u64(index)
        if predicate is not None:
            rows.append((_PREDICATES, predicate + at))
        if not partition or index % _SMALL_LEAVES == 0:
            partition = _name_partition(_SMALL, index // _SMALL_LEAVES)
        rows += [(_SUBJECTS, partition + subject + at) for subject in subjects]
    if known_keys is not None:
        pace(span.leaves)
    return rows
