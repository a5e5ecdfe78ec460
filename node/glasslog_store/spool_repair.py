"""Find the damaged items of the queue, and reject them without losing the others (storage.md, S22)."""

from __future__ import annotations

import time
from dataclasses import replace

from glasslog.encoding.statement import ENVELOPE_TYPE
from glasslog_store import schema, spool, spool_checks, spool_rejections
from glasslog_store.lmdb_environment import Databases, ReadTxn, WriteTxn
from glasslog_store.spool_rejections import Reason, Rejection

_ROW_ITEMS = 256  # of a rewritten row


def is_damaged(txn: ReadTxn, db: Databases) -> bool:
    """Return whether a row of the queue is malformed or missing, or an item that waits for a block is damaged."""
    counters = spool.read_counters(txn, db)
    position = counters.final
    keys = list[bytes]()
    with txn.cursor(db.spool) as cursor:
        for stored_key, stored_value in cursor:
            key = bytes(stored_key)
            value = bytes(stored_value)
            items = spool_checks.read_items(txn, db, key, value)
            if not items:
                return True
            first = schema.read_u64(key)
            # Only the first row may begin with items that are final already.
            if first > position or (keys and first < position):
                return True
            if value != spool.batch_value(tuple(item or b"" for item in items)):
                return True
            if any(item is None and _is_waiting(txn, db, counters, at) for at, item in enumerate(items, first)):
                return True
            position = first + len(items)
            keys.append(key)
    return position != counters.next or keys != spool_checks.list_checked_keys(txn, db)


def repair(txn: WriteTxn, db: Databases, epoch: int) -> None:
    """Write the queue again from its intact items, and reject the others that wait.

    A damaged item that is in a block already is not rejected, unless that block is ever reopened.
    """
    counters = spool.read_counters(txn, db)
    intact = _take_intact_items(txn, db)
    held = 0
    for first in range(counters.final, counters.next, _ROW_ITEMS):
        items = [intact.get(position) for position in range(first, min(first + _ROW_ITEMS, counters.next))]
        held += spool.put_row(txn, db, first, items)

    now_ms = time.time_ns() // 1_000_000
    is_after_damage = False
    for position in range(counters.closed, counters.next):
        item = intact.get(position)
        # Nothing says whose the damaged item was, and readers credit an envelope only after its predecessors (PB6).
        may_depend = is_after_damage and item is not None and ENVELOPE_TYPE.encode() in item
        if (item is None or may_depend) and _is_waiting(txn, db, counters, position):
            reason = Reason.AFTER_DAMAGED if may_depend else Reason.DAMAGED
            spool_rejections.keep(txn, db, Rejection(position, reason, epoch), item or b"", now_ms)
            is_after_damage = True
    spool.skip_rejected(txn, db, replace(counters, held=held))


def _take_intact_items(txn: WriteTxn, db: Databases) -> dict[int, bytes]:
    """Empty the queue's tables, and return the items that pass their checks, by position."""
    intact: dict[int, bytes] = {}
    with txn.cursor(db.spool) as cursor:
        while cursor.first():
            key = cursor.key()
            for offset, item in enumerate(spool_checks.read_items(txn, db, key, cursor.value())):
                if item is not None:
                    intact[schema.read_u64(key) + offset] = item
            cursor.delete()
    for key in spool_checks.list_checked_keys(txn, db):
        spool_checks.delete_item_checks(txn, db, key)
    return intact


def _is_waiting(txn: ReadTxn | WriteTxn, db: Databases, counters: spool.Counters, position: int) -> bool:
    return position >= counters.closed and spool_rejections.find(txn, db, position) is None
