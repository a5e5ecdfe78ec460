"""The acknowledged items that a reconfiguration or damage has barred from the log (storage.md, S12, S22).

A rejected item keeps its position in the spool, and blocks skip that position. If its sender submits it again, it gets
a second position, to which the rejection points. The rows are in ``meta``, so a store without any keeps its format.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from dataclasses import astuple, dataclass, replace
from enum import IntEnum

from glasslog_store import schema
from glasslog_store.lmdb_environment import Databases, ReadTxn, WriteTxn

_ROW = struct.Struct(">BQQ")
_TOTAL = struct.Struct(">QQ")


class Reason(IntEnum):
    """Why an item cannot be logged. The numbers are stored."""

    NOT_AN_AUTHOR = 1
    OVER_QUOTA = 2
    AFTER_REJECTED = 3  # readers would not credit a publisher's envelope without an earlier, rejected entry
    DAMAGED = 4  # the disk changed it (S22)
    AFTER_DAMAGED = 5  # a publisher's envelope, which readers might not credit without an earlier, damaged entry


@dataclass(frozen=True, slots=True)
class Rejection:
    """Why and in which epoch the item at ``position`` was rejected. ``requeued_at`` is its next position, or 0."""

    position: int
    reason: Reason
    epoch: int
    requeued_at: int = 0


@dataclass(frozen=True, slots=True)
class RejectedTotal:
    """The number of rejected items that were not queued again, and the Unix time of the latest rejection."""

    count: int = 0
    latest_ms: int = 0


def _key(position: int) -> bytes:
    return schema.META_REJECTED_ITEM + schema.u64(position)


def _decode(position: int, value: bytes | memoryview) -> Rejection:
    reason, epoch, requeued_at = _ROW.unpack_from(value)
    return Rejection(position, Reason(reason), epoch, requeued_at)


def find(txn: ReadTxn | WriteTxn, db: Databases, position: int) -> Rejection | None:
    """Return the rejection of a position, if there is one."""
    value = txn.get(_key(position), db=db.meta)
    return None if value is None else _decode(position, value)


def between(txn: ReadTxn | WriteTxn, db: Databases, start: int, end: int) -> Iterator[Rejection]:
    """Yield the rejections of the positions ``start..end-1``, in order."""
    with txn.cursor(db.meta) as cursor:
        more = cursor.set_range(_key(start))
        while more and (key := bytes(cursor.key())) < _key(end):
            yield _decode(schema.read_u64(key[-8:]), cursor.value())
            more = cursor.next()


def skip(txn: WriteTxn, db: Databases, position: int) -> int:
    """Return the first position from this one on that is not rejected."""
    while find(txn, db, position) is not None:
        position += 1
    return position


def trace(txn: ReadTxn | WriteTxn, db: Databases, first: int, count: int) -> tuple[list[range], dict[int, Rejection]]:
    """Return where a submission's items are now: ranges of positions, and the rejections by the items' places in it."""
    ranges, rejected = list[range](), dict[int, Rejection]()

    def extend(start: int, stop: int) -> None:
        if ranges and ranges[-1].stop == start:
            start = ranges.pop().start
        if start < stop:
            ranges.append(range(start, stop))

    reached = first
    for original in between(txn, db, first, first + count):
        extend(reached, original.position)
        reached, latest = original.position + 1, original
        while latest.requeued_at and (again := find(txn, db, latest.requeued_at)) is not None:
            latest = again
        if latest.requeued_at:
            extend(latest.requeued_at, latest.requeued_at + 1)
        else:
            rejected[original.position - first] = latest
    extend(reached, first + count)
    return ranges, rejected


def keep(txn: WriteTxn, db: Databases, rejection: Rejection, item: bytes, now_ms: int) -> None:
    """Record a rejection together with its item."""
    txn.put(_key(rejection.position), _ROW.pack(rejection.reason, rejection.epoch, 0) + item, db=db.meta)
    _put_total(txn, db, RejectedTotal(read_total(txn, db).count + 1, now_ms))


def take_back(txn: WriteTxn, db: Databases, rejection: Rejection, position: int) -> bytes:
    """Return a rejected item, which the caller queues at ``position`` in the same transaction."""
    key, total = _key(rejection.position), read_total(txn, db)
    item = txn.get(key, b"", db=db.meta)[_ROW.size :]
    txn.put(key, _ROW.pack(rejection.reason, rejection.epoch, position), db=db.meta)
    _put_total(txn, db, replace(total, count=total.count - 1))
    return item


def read_total(txn: ReadTxn | WriteTxn, db: Databases) -> RejectedTotal:
    """Return how many items are rejected now, without reading them."""
    value = txn.get(schema.META_REJECTED, db=db.meta)
    return RejectedTotal() if value is None else RejectedTotal(*_TOTAL.unpack(value))


def _put_total(txn: WriteTxn, db: Databases, total: RejectedTotal) -> None:
    txn.put(schema.META_REJECTED, _TOTAL.pack(*astuple(total)), db=db.meta)
