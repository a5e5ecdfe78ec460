"""Check each queued item, and keep a second copy of each submission's row (storage.md, S22).

No peer has a queued item. So each has a CRC, which depends on its position, and a damaged one is taken from the spool's
journal or rejected. The rows are in the table ``checks``.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import count

from glasslog.crypto.tiles import split_entries
from glasslog.errors import DecodeError
from glasslog_store import schema
from glasslog_store.lmdb_environment import Database, Databases, ReadTxn, WriteTxn, is_current_version

_ITEMS = b"i"  # with the position of a spool row: the lengths of its items, and then their CRCs
_SUBMISSION = b"s"  # with an idempotency key: a CRC, and the value of its row
_ITEM_CHECK_BYTES = 6
_CRC = struct.Struct(">I")
_COUNT_BYTES = 4  # before the items of a spool row
_LENGTH_BYTES = 2  # before each item


def _compute_crcs(first: int, items: Sequence[bytes]) -> list[int]:
    """Return the CRCs of items at consecutive positions. Each begins with its position, of which zlib takes 32 bits."""
    return list(map(zlib.crc32, items, count(first)))


def _make_layout(items: int) -> str:
    return f">{items}H{items}I"


# --- items ----------------------------------------------------------------------------------------


def put_item_checks(txn: WriteTxn, db: Databases, first: int, items: Sequence[bytes | None]) -> None:
    """Store the checks of the spool row at a position. None stands for an item that is known to be damaged."""
    stored = [item or b"" for item in items]
    crcs = _compute_crcs(first, stored)
    if None in items:
        crcs = [crc ^ 1 if item is None else crc for crc, item in zip(crcs, items, strict=True)]
    checks = struct.pack(_make_layout(len(items)), *map(len, stored), *crcs)
    txn.put(_ITEMS + schema.u64(first), checks, db=db.checks)


def delete_item_checks(txn: WriteTxn, db: Databases, key: bytes) -> None:
    """Delete the checks of the spool row with this key."""
    txn.delete(_ITEMS + key, db=db.checks)


def count_item_checks(txn: ReadTxn | WriteTxn, db: Databases, key: bytes) -> int:
    """Return how many items of the spool row with this key have a check."""
    if db.checks is None:
        return 0
    return len(txn.get(_ITEMS + key, b"", db=db.checks)) // _ITEM_CHECK_BYTES


def list_checked_keys(txn: ReadTxn | WriteTxn, db: Databases) -> list[bytes]:
    """Return the keys of the spool rows that have checks."""
    keys: list[bytes] = []
    with txn.cursor(db.checks) as cursor:
        more = cursor.set_range(_ITEMS)
        while more and bytes(cursor.key()).startswith(_ITEMS):
            keys.append(bytes(cursor.key())[len(_ITEMS) :])
            more = cursor.next()
    return keys


def read_items(txn: ReadTxn | WriteTxn, db: Databases, key: bytes, value: bytes) -> list[bytes | None]:
    """Return the items of a spool row that has checks, with None in place of each damaged one.

    Both the row and its checks give each item's length. So a damaged length costs no item, not even its own.
    """
    if len(key) != len(schema.u64(0)):
        return []
    stored = bytes(txn.get(_ITEMS + key, b"", db=db.checks))
    item_count, rest = divmod(len(stored), _ITEM_CHECK_BYTES)
    if rest:
        return []
    first = schema.read_u64(key)
    checks = struct.unpack(_make_layout(item_count), stored)
    lengths = checks[:item_count]
    crcs = list(checks[item_count:])
    with suppress(DecodeError):
        whole = split_entries(value[_COUNT_BYTES:])
        if _compute_crcs(first, whole) == crcs:
            return [*whole]

    items: list[bytes | None] = []
    offset = _COUNT_BYTES
    for position, length, crc in zip(count(first), lengths, crcs, strict=False):
        start = offset + _LENGTH_BYTES
        item = value[start : start + length]
        if zlib.crc32(item, position) != crc:
            item = value[start : start + int.from_bytes(value[offset:start])]
            if zlib.crc32(item, position) != crc:
                items.append(None)
                offset = start + length
                continue
        items.append(item)
        offset = start + len(item)
    return items


# --- submissions ----------------------------------------------------------------------------------


def put_submission(txn: WriteTxn, db: Databases, key: bytes, value: bytes) -> None:
    """Store a submission's row, and its copy."""
    txn.put(key, value, db=db.submissions)
    put_submission_copy(txn, db, key, value)


def put_submission_copy(txn: WriteTxn, db: Databases, key: bytes, value: bytes) -> None:
    """Store the copy of a submission's row."""
    txn.put(_SUBMISSION + key, _CRC.pack(zlib.crc32(key + value)) + value, db=db.checks)


def has_submission_copy(txn: ReadTxn | WriteTxn, db: Databases, key: bytes) -> bool:
    """Return whether a submission has a copy, intact or not."""
    return txn.get(_SUBMISSION + key, db=db.checks) is not None


def read_submission_row(txn: ReadTxn | WriteTxn, db: Databases, key: bytes) -> bytes | None:
    """Return a submission's row: its copy if that is intact, and otherwise the row itself."""
    copy = None if db.checks is None else txn.get(_SUBMISSION + key, db=db.checks)
    value = None if copy is None else _open_copy(key, bytes(copy))
    if value is not None:
        return value
    stored = txn.get(key, db=db.submissions)
    return None if stored is None else bytes(stored)


def _open_copy(key: bytes, copy: bytes) -> bytes | None:
    crc = copy[: _CRC.size]
    value = copy[_CRC.size :]
    return value if crc == _CRC.pack(zlib.crc32(key + value)) else None


def list_submission_keys(txn: ReadTxn, db: Databases, after: bytes, most: int) -> list[bytes]:
    """Return the next idempotency keys that have a row or a copy, in order."""
    keys = set[bytes]()
    for table, prefix in ((db.submissions, b""), (db.checks, _SUBMISSION)):
        keys.update(_list_keys(txn, table, prefix, after, most))
    return sorted(keys)[:most]


def _list_keys(txn: ReadTxn, table: Database | None, prefix: bytes, after: bytes, most: int) -> Iterator[bytes]:
    if table is None:
        return
    with txn.cursor(table) as cursor:
        more = cursor.set_range(prefix + after + b"\0")
        for _ in range(most):
            if not more or not bytes(cursor.key()).startswith(prefix):
                return
            yield bytes(cursor.key())[len(prefix) :]
            more = cursor.next()


def is_submission_damaged(txn: ReadTxn | WriteTxn, db: Databases, key: bytes) -> bool:
    """Return whether a submission's row or its copy is wrong or missing. Before the migration, a copy is optional."""
    copy = None if db.checks is None else txn.get(_SUBMISSION + key, db=db.checks)
    stored = txn.get(key, db=db.submissions)
    if copy is None:
        return stored is not None and is_current_version(txn, db)
    value = _open_copy(key, bytes(copy))
    return value is None or stored is None or value != bytes(stored)


def repair_submission(txn: WriteTxn, db: Databases, key: bytes) -> None:
    """Make a submission's row and its copy equal again."""
    value = read_submission_row(txn, db, key)
    if value is None:  # the copy's key is damaged, so the row is under another one
        txn.delete(_SUBMISSION + key, db=db.checks)
    else:
        put_submission(txn, db, key, value)
