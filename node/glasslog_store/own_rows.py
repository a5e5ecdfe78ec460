"""Keep a second copy and a checksum of the rows on which a node's signatures rest (storage.md, S21).

The Merkle tree covers the log, and peers have that too. Nothing covers a node's votes, its last cosignature or the
state of its queue, and nobody else has them. So every such row is written twice, and each table has a checksum that
says which of the two is right. The checksum is the XOR of the rows' hashes, so a commit updates it row by row.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Mapping
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import Any, TypeAlias

import lmdb

from glasslog_store import schema
from glasslog_store.damage import OwnRowsDamageError
from glasslog_store.lmdb_environment import Database, Databases, Environment, ReadTxn, WriteTxn

Rows: TypeAlias = dict[bytes, bytes]

# A table's place in this tuple is stored: it is the first byte of its rows' keys in the table `copies`.
OWN_TABLES = ("meta", "tips", "votes", "proposals", "pending", "sealed", "eras", "epochs", "evidence", "notes")
CHECKSUMS_COPY = b"\xff"  # the key of the checksums in `copies`

_TAGS = {name: bytes([place]) for place, name in enumerate(OWN_TABLES)}
_CHECKSUMS = struct.Struct(">Q" + "32s" * len(OWN_TABLES))
_CRC = struct.Struct(">I")


@dataclass(frozen=True, slots=True)
class Checksums:
    """The checksum of each own table, as of the LMDB transaction ``commit``.

    A release that keeps no checksums still advances that number. So its writes are never mistaken for damage.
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


def select_checksums(commit: int, *stored: bytes | memoryview | None) -> Checksums | None:
    """Return whichever of these stored values is intact and was written by this transaction."""
    for value in stored:
        checksums = Checksums.decode(value)
        if checksums is not None and checksums.commit == commit:
            return checksums
    return None


def read_checksums(txn: ReadTxn, db: Databases) -> Checksums | None:
    """Return a snapshot's checksums; None if a release without them wrote it."""
    if db.copies is None:
        return None
    in_meta = txn.get(schema.META_CHECKSUMS, db=db.meta)
    return select_checksums(txn.id(), in_meta, txn.get(CHECKSUMS_COPY, db=db.copies))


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
    if value != (None if copy is None else bytes(copy)) and read_checksums(txn, db) is not None:
        raise _differs(environment.path, name)
    return value


def read_table(txn: ReadTxn, environment: Environment, name: str) -> Rows:
    """Return all rows of an own table, after comparing them with their checksum. Raises as ``read_row``."""
    rows = _list_rows(txn, environment.db, name)
    checksums = read_checksums(txn, environment.db)
    if checksums is not None and _sum_rows(name, rows) != checksums.by_table[name]:
        raise _differs(environment.path, name)
    return rows


def list_copied_prefixes(txn: ReadTxn, db: Databases, name: str, length: int) -> Rows | None:
    """Return the first bytes of the copy of each row of an own table; None if the copies are not current."""
    if read_checksums(txn, db) is None:
        return None
    tag, rows = _TAGS[name], Rows()
    with txn.cursor(db.copies) as cursor:
        more = cursor.set_range(tag)
        while more and bytes(cursor.key()).startswith(tag):
            rows[bytes(cursor.key())[1:]] = bytes(cursor.value()[:length])
            more = cursor.next()
    return rows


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
        elif key != CHECKSUMS_COPY:
            damaged.append("copies")

    stored_checksums = (tables["meta"].get(schema.META_CHECKSUMS), copies.get(CHECKSUMS_COPY))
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


def compare_stored(txn: ReadTxn, db: Databases) -> Comparison | None:
    """Compare a snapshot's own rows with their checksums; None if it has no checksums."""
    checksums = read_checksums(txn, db)
    return None if checksums is None else _compare_with(txn, db, checksums)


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
    comparison = compare_stored(txn, environment.db)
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


def _put_checksums(txn: WriteTxn, db: Databases, sums: Mapping[str, int]) -> None:
    value = Checksums(txn.id(), sums).encode()
    txn.put(schema.META_CHECKSUMS, value, db=db.meta)
    txn.put(CHECKSUMS_COPY, value, db=db.copies)


# --- writing --------------------------------------------------------------------------------------


def delete_current(txn: WriteTxn, cursor: lmdb.Cursor[bytes], table: Database) -> None:
    """Delete the row of an own table at a cursor, through the transaction, which must see every change to it."""
    if not txn.delete(cursor.key(), db=table):
        raise lmdb.CorruptedError("a row cannot be found by its own key")


class CheckedWrite:
    """A write transaction that keeps the own rows' copies and checksums, and compares each one that it reads.

    It has the methods of LMDB's transaction that the store uses. Its cursors must not change an own table.
    """

    def __init__(self, txn: WriteTxn, environment: Environment) -> None:
        self._txn = txn
        self._path = environment.path
        self._db = db = environment.db
        self._names = {id(getattr(db, name)): name for name in OWN_TABLES}
        in_meta, copy = txn.get(schema.META_CHECKSUMS, db=db.meta), txn.get(CHECKSUMS_COPY, db=db.copies)
        checksums = select_checksums(txn.id() - 1, in_meta, copy)
        if checksums is None:
            raise OwnRowsDamageError(self._path, "it does not have the checksums of the last commit")
        self._sums = dict(checksums.by_table)

    def get(self, key: bytes, default: bytes | None = None, *, db: Database) -> bytes | None:
        """Return a row's value."""
        value = self._txn.get(key, db=db)
        name = self._names.get(id(db))
        if name is not None and value != self._txn.get(_TAGS[name] + key, db=self._db.copies):
            raise _differs(self._path, name)
        return default if value is None else value

    def put(self, key: bytes, value: bytes, *, db: Database, overwrite: bool = True, append: bool = False) -> bool:
        """Write a row, and return whether it was written."""
        name = self._names.get(id(db))
        old = None if name is None else self.get(key, db=db)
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

    def cursor(self, db: Database) -> lmdb.Cursor[Any]:
        """Return a cursor over a table."""
        return self._txn.cursor(db)

    def finish(self) -> None:
        """Store the checksums. Nothing may be written afterwards."""
        _put_checksums(self._txn, self._db, self._sums)

    def _forget(self, name: str, key: bytes, old: bytes | None) -> None:
        if old is not None:
            self._sums[name] ^= _hash_row(_TAGS[name], key, old)
