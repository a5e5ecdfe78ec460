"""Keep a second copy and a checksum of the rows on which a node's signatures rest (storage.md, S21).

The Merkle tree covers the log, and peers have that too. Nothing covers a node's votes, its last cosignature or the
state of its queue, and nobody else has them. So every such row is written twice, and each table has a checksum that
says which of the two is right. The checksum is the XOR of the rows' hashes, so a commit updates it row by row.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Any, Self, cast

import lmdb

from glasslog_store import schema
from glasslog_store.damage import OwnRowsDamageError
from glasslog_store.lmdb_environment import Database, Databases, Environment, ReadTxn, WriteTxn, is_current_version

Rows = dict[bytes, bytes]
type _Lookup = Callable[[bytes], bytes | memoryview | None]

# A table's place in this tuple is stored: it is the first byte of its rows' keys in the table `copies`.
OWN_TABLES = ("meta", "tips", "votes", "proposals", "pending", "sealed", "eras", "epochs", "evidence", "notes")
_TAGS = {name: bytes([place]) for place, name in enumerate(OWN_TABLES)}
_GENERATION_COPY = _TAGS["meta"] + schema.META_GENERATION
_CHECKSUMS = struct.Struct(">Q" + "32s" * len(OWN_TABLES))
_CRC = struct.Struct(">I")


@dataclass(frozen=True, slots=True)
class Checksums:
    """The checksum of each own table, as of the LMDB transaction ``commit``.

    That number shows when checksums are stale: after damage, or in a store that is not migrated yet (S28).
    """

    commit: int
    by_table: Mapping[str, int]

    def encode(self) -> bytes:
        """Return the stored value, which has a CRC of its own."""
        value = _CHECKSUMS.pack(self.commit, *(self.by_table[name].to_bytes(32) for name in OWN_TABLES))
        return value + _CRC.pack(zlib.crc32(value))

    @classmethod
    def decode(cls, stored: bytes | memoryview | None) -> Checksums | None:
        """Return the checksums in a stored value; None if it is missing or damaged."""
        if stored is None or len(stored) != _CHECKSUMS.size + _CRC.size:
            return None
        value = bytes(stored[: _CHECKSUMS.size])
        if _CRC.pack(zlib.crc32(value)) != stored[_CHECKSUMS.size :]:
            return None
        commit, *sums = _CHECKSUMS.unpack(value)
        return cls(commit, {name: int.from_bytes(each) for name, each in zip(OWN_TABLES, sums, strict=True)})


def select_checksums(commit: int, meta: _Lookup, copies: _Lookup) -> Checksums | None:
    """Return the checksums that this transaction wrote, from whichever of the two tables has them intact."""
    stored = meta(schema.META_CHECKSUMS), copies(schema.CHECKSUMS_COPY)
    if stored[0] == stored[1] and _was_continued_without_checksums(meta, copies):
        return None
    for value in stored:
        checksums = Checksums.decode(value)
        if checksums is not None and checksums.commit == commit:
            return checksums
    return None


def _was_continued_without_checksums(meta: _Lookup, copies: _Lookup) -> bool:
    """Return whether a store before version 8 has commits that did not update the copies.

    The checksums' transaction number does not always show this, because a backup numbers its transactions from 1.
    """
    generation = meta(schema.META_GENERATION)
    copied = copies(_GENERATION_COPY)
    if generation is None or copied is None or bytes(generation) <= bytes(copied):
        return False
    return meta(schema.META_SCHEMA) != schema.u64(schema.SCHEMA_VERSION)


def read_checksums(txn: ReadTxn, environment: Environment) -> Checksums | None:
    """Return a snapshot's checksums; None if it is not migrated yet, and has none or stale ones.

    Raises:
        OwnRowsDamageError: it has none, although it is migrated.
    """
    db = environment.db
    if db.copies is None:
        return None
    checksums = select_checksums(txn.id(), partial(txn.get, db=db.meta), partial(txn.get, db=db.copies))
    if checksums is None and (environment.is_checked or is_current_version(txn, db)):
        raise _lacks_checksums(environment.path)
    return checksums


def _lacks_checksums(path: Path) -> OwnRowsDamageError:
    return OwnRowsDamageError(path, "it does not have the checksums of the last commit")


def _hash_row(tag: bytes, key: bytes, value: bytes) -> int:
    state = sha256(tag + len(key).to_bytes(2) + key)
    state.update(value)
    return int.from_bytes(state.digest())


def _sum_rows(name: str, rows: Rows) -> int:
    total = 0
    for key, value in rows.items():
        total ^= _hash_row(_TAGS[name], key, value)
    return total


# --- reading --------------------------------------------------------------------------------------


def read_row(txn: ReadTxn, environment: Environment, name: str, key: bytes) -> bytes | None:
    """Return one own row, after comparing it with its copy.

    Raises:
        OwnRowsDamageError: the two differ.
    """
    db = environment.db
    table = getattr(db, name)
    stored = None if table is None else txn.get(key, db=table)
    value = None if stored is None else bytes(stored)
    if db.copies is None:
        return value
    copy = txn.get(_TAGS[name] + key, db=db.copies)
    is_same = value == (None if copy is None else bytes(copy))
    # If the page that lists the tables is stale, both rows are old, and so are the checksums.
    is_current = txn.get(schema.META_CHECKSUMS, b"", db=db.meta)[:8] == schema.u64(txn.id())
    if is_same and is_current:
        return value
    if read_checksums(txn, environment) is not None and not is_same:
        raise _differs(environment.path, name)
    return value


def read_copy(txn: ReadTxn, db: Databases, name: str, key: bytes) -> bytes | None:
    """Return the second copy of an own row, without checking it."""
    copy = txn.get(_TAGS[name] + key, db=db.copies)
    return None if copy is None else bytes(copy)


def read_table(txn: ReadTxn, environment: Environment, name: str) -> Rows:
    """Return all rows of an own table, after comparing them with their checksum. Raises as ``read_row``."""
    rows = _list_rows(txn, environment.db, name)
    checksums = read_checksums(txn, environment)
    if checksums is not None and _sum_rows(name, rows) != checksums.by_table[name]:
        raise _differs(environment.path, name)
    return rows


def read_prefixes(txn: ReadTxn, environment: Environment, name: str, length: int) -> Rows:
    """Return the first bytes of each row of an own table, without reading the rest. Raises as ``read_row``."""
    table = getattr(environment.db, name)
    if table is None:
        return {}
    rows = _list_prefixes(txn, table, b"", length)
    has_copies = read_checksums(txn, environment) is not None
    if has_copies and rows != _list_prefixes(txn, environment.db.copies, _TAGS[name], length):
        raise _differs(environment.path, name)
    return rows


def _list_prefixes(txn: ReadTxn, table: Database | None, tag: bytes, length: int) -> Rows:
    rows = Rows()
    with txn.cursor(table) as cursor:
        more = cursor.set_range(tag)
        while more and (key := bytes(cursor.key())).startswith(tag):
            rows[key.removeprefix(tag)] = bytes(cursor.value()[:length])
            more = cursor.next()
    return rows


def check_reads(txn: ReadTxn, environment: Environment) -> ReadTxn:
    """Return a view of a transaction in which every read of an own row raises as ``read_row``."""
    if read_checksums(txn, environment) is None:
        return txn
    return cast("ReadTxn", _CheckedRead(txn, environment))


class _CheckedRead:
    """The reading methods of LMDB's transaction that the store uses. They compare each own row with its copy."""

    def __init__(self, txn: lmdb.Transaction[Any], environment: Environment) -> None:
        self._txn = txn
        self._path = environment.path
        self._db = db = environment.db
        self._names = {id(getattr(db, name)): name for name in OWN_TABLES}

    def get(self, key: bytes, default: bytes | None = None, *, db: Database) -> bytes | None:
        """Return a row's value."""
        value: bytes | None = self._txn.get(key, db=db)
        name = self._names.get(id(db))
        if name is not None and value != self._txn.get(_TAGS[name] + key, db=self._db.copies):
            raise _differs(self._path, name)
        return default if value is None else value

    def cursor(self, db: Database) -> lmdb.Cursor[Any] | _CheckedCursor:
        """Return a cursor over a table. That of an own table cannot change it."""
        name = self._names.get(id(db))
        if name is None:
            return self._txn.cursor(db)
        return _CheckedCursor(self._txn.cursor(db), self._txn.cursor(self._db.copies), self._path, name)


class _CheckedCursor:
    """A cursor that moves through an own table and its copy in step, so that it cannot miss a row."""

    def __init__(self, rows: lmdb.Cursor[Any], copies: lmdb.Cursor[Any], path: Path, name: str) -> None:
        self._rows = rows
        self._copies = copies
        self._path = path
        self._name = name
        self._tag = _TAGS[name]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._rows.close()
        self._copies.close()

    def __iter__(self) -> Iterator[tuple[bytes, bytes]]:
        more = self.first()
        while more:
            yield self.key(), self.value()
            more = self.next()

    def first(self) -> bool:
        return self._compare(self._rows.first(), self._copies.set_range(self._tag))

    def last(self) -> bool:
        has_later_table = self._copies.set_range(bytes([self._tag[0] + 1]))
        return self._compare(self._rows.last(), self._copies.prev() if has_later_table else self._copies.last())

    def set_range(self, key: bytes) -> bool:
        return self._compare(self._rows.set_range(key), self._copies.set_range(self._tag + key))

    def next(self) -> bool:
        return self._compare(self._rows.next(), self._copies.next())

    def prev(self) -> bool:
        return self._compare(self._rows.prev(), self._copies.prev())

    def key(self) -> bytes:
        return bytes(self._rows.key())

    def value(self) -> bytes:
        value = bytes(self._rows.value())
        if value != bytes(self._copies.value()):
            raise _differs(self._path, self._name)
        return value

    def _compare(self, has_row: bool, has_copy: bool) -> bool:
        copied_key = bytes(self._copies.key()) if has_copy else b""
        is_in_step = copied_key == self._tag + self.key() if has_row else not copied_key.startswith(self._tag)
        if not is_in_step:
            raise _differs(self._path, self._name)
        return has_row


def _list_rows(txn: ReadTxn | WriteTxn, db: Databases, name: str) -> Rows:
    table = getattr(db, name)
    if table is None:
        return {}
    with txn.cursor(table) as cursor:
        rows = {bytes(key): bytes(value) for key, value in cursor}
    if name == "meta":
        rows.pop(schema.META_CHECKSUMS, None)
    return rows


def _differs(path: Path, name: str) -> OwnRowsDamageError:
    return OwnRowsDamageError(path, f"its table {name} does not match its checksum or its copy")


# --- checking and restoring -----------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Comparison:
    """The right rows of each own table that has any, and the names of the tables of which something is wrong."""

    right: Mapping[str, Rows]
    damaged: tuple[str, ...]

    @property
    def is_repairable(self) -> bool:
        """Whether one of the two copies of every table is right."""
        return len(self.right) == len(OWN_TABLES)


def compare(checksums: Checksums, tables: Mapping[str, Rows], copies: Rows) -> Comparison:
    """Compare the own tables and the table ``copies`` with their checksums."""
    copied: dict[bytes, Rows] = {tag: {} for tag in _TAGS.values()}
    damaged: list[str] = []
    for key, value in copies.items():
        if key[:1] in copied:
            copied[key[:1]][key[1:]] = value
        else:
            damaged.append("copies")

    copied_checksums = copied[_TAGS["meta"]].pop(schema.META_CHECKSUMS, None)
    stored_checksums = tables["meta"].get(schema.META_CHECKSUMS), copied_checksums
    if any(value != checksums.encode() for value in stored_checksums):
        damaged.append("checksums")

    right: dict[str, Rows] = {}
    for name in OWN_TABLES:
        rows = dict(tables[name])
        if name == "meta":
            rows.pop(schema.META_CHECKSUMS, None)
        copy = copied[_TAGS[name]]
        if _sum_rows(name, rows) == checksums.by_table[name]:
            right[name] = rows
        elif _sum_rows(name, copy) == checksums.by_table[name]:
            right[name] = copy
        if name not in right or rows != copy:
            damaged.append(name)
    return Comparison(right, tuple(dict.fromkeys(damaged)))


def compare_stored(txn: ReadTxn, environment: Environment) -> Comparison | None:
    """Compare a snapshot's own rows with their checksums; None if it has no checksums."""
    checksums = read_checksums(txn, environment)
    return None if checksums is None else _compare_with(txn, environment.db, checksums)


def is_copy_damaged(txn: ReadTxn, db: Databases) -> bool:
    """Return whether LMDB's copy of a store with checksums is damaged. Its transactions have other numbers."""
    checksums = Checksums.decode(txn.get(schema.META_CHECKSUMS, db=db.meta))
    return checksums is None or bool(_compare_with(txn, db, checksums).damaged)


def _compare_with(txn: ReadTxn, db: Databases, checksums: Checksums) -> Comparison:
    tables = {name: _list_rows(txn, db, name) for name in OWN_TABLES}
    stored = txn.get(schema.META_CHECKSUMS, db=db.meta)
    if stored is not None:
        tables["meta"][schema.META_CHECKSUMS] = bytes(stored)
    return compare(checksums, tables, _list_rows(txn, db, "copies"))


def require_intact(txn: ReadTxn, environment: Environment) -> None:
    """Check all own rows of a snapshot, if it has checksums.

    Raises:
        OwnRowsDamageError: a row or its copy is wrong or missing.
    """
    comparison = compare_stored(txn, environment)
    if comparison is not None and comparison.damaged:
        raise _differs(environment.path, comparison.damaged[0])


def write_tables(txn: WriteTxn, db: Databases, tables: Mapping[str, Rows]) -> None:
    """Replace the own tables by these rows, and protect them."""
    for name, rows in tables.items():
        table = getattr(db, name)
        txn.drop(table, delete=False)
        for key, value in rows.items():
            txn.put(key, value, db=table)
    protect(txn, db)


def protect(txn: WriteTxn, db: Databases) -> None:
    """Write the copies and checksums of the own rows as they are. This must be the transaction's last write to them."""
    assert db.copies is not None, "a writable store has all tables"
    txn.drop(db.copies, delete=False)
    sums: dict[str, int] = {}
    for name in OWN_TABLES:
        rows = _list_rows(txn, db, name)
        sums[name] = _sum_rows(name, rows)
        for key, value in rows.items():
            txn.put(_TAGS[name] + key, value, db=db.copies)
    _put_checksums(txn, db, sums)


def renew_in_copy(txn: WriteTxn, db: Databases, *, is_verified: bool) -> None:
    """Replace the checksums in a new copy of a store, which numbers its transactions from 1.

    Unless the rows were compared with their checksums (``is_verified``), the copy gets none, and its migration verifies
    the rows. Stale checksums must not stay, because the copy could reach their transaction's number.
    """
    assert db.copies is not None, "a writable store has all tables"
    if is_verified:
        protect(txn, db)
    else:
        txn.drop(db.copies, delete=False)
        txn.delete(schema.META_CHECKSUMS, db=db.meta)


def _put_checksums(txn: WriteTxn, db: Databases, sums: Mapping[str, int]) -> None:
    value = Checksums(txn.id(), sums).encode()
    txn.put(schema.META_CHECKSUMS, value, db=db.meta)
    txn.put(schema.CHECKSUMS_COPY, value, db=db.copies)


# --- writing --------------------------------------------------------------------------------------


def delete_current(txn: WriteTxn, cursor: lmdb.Cursor[bytes], table: Database) -> None:
    """Delete the row at a cursor through the transaction, which must see every change to an own table or the spool."""
    if not txn.delete(cursor.key(), db=table):
        raise lmdb.CorruptedError("a row cannot be found by its own key")


class CheckedWrite(_CheckedRead):
    """A write transaction that keeps the own rows' copies and checksums, and compares each one that it reads."""

    def __init__(self, txn: WriteTxn, environment: Environment) -> None:
        super().__init__(txn, environment)
        db = environment.db
        checksums = select_checksums(txn.id() - 1, partial(txn.get, db=db.meta), partial(txn.get, db=db.copies))
        if checksums is None:
            raise _lacks_checksums(self._path)
        self._sums = dict(checksums.by_table)

    def put(self, key: bytes, value: bytes, *, db: Database, overwrite: bool = True, append: bool = False) -> bool:
        """Write a row, and return whether it was written."""
        name = self._names.get(id(db))
        old = None if name is None else self.get(key, db=db)
        if old == value and overwrite and not append:
            return True
        if not self._txn.put(key, value, overwrite=overwrite, append=append, db=db):
            if append:
                raise OwnRowsDamageError(self._path, "a table has a row beyond its end")
            return False
        if name is not None:
            self._forget(name, key, old)
            self._sums[name] ^= _hash_row(_TAGS[name], key, value)
            self._txn.put(_TAGS[name] + key, value, db=self._db.copies)
        return True

    def pop(self, key: bytes, *, db: Database) -> bytes | None:
        """Delete a row, and return its value."""
        old = self.get(key, db=db)
        if old is None:
            return None
        self._txn.delete(key, db=db)
        name = self._names.get(id(db))
        if name is not None:
            self._forget(name, key, old)
            self._txn.delete(_TAGS[name] + key, db=self._db.copies)
        return old

    def delete(self, key: bytes, *, db: Database) -> bool:
        """Delete a row, and return whether there was one."""
        if id(db) in self._names:
            return self.pop(key, db=db) is not None
        return self._txn.delete(key, db=db)

    def finish(self) -> None:
        """Store the checksums. Nothing may be written afterwards."""
        _put_checksums(self._txn, self._db, self._sums)

    def _forget(self, name: str, key: bytes, old: bytes | None) -> None:
        if old is not None:
            self._sums[name] ^= _hash_row(_TAGS[name], key, old)
