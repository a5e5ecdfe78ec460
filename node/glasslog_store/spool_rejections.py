"""The acknowledged items that leave the queue out of turn: rejected and promoted ones (storage.md, S12, S22).

Such an item keeps its position in the spool, and blocks skip that position. If the sender of a rejected item submits it
again, it gets a second position, to which the rejection points. A promoted item is in a block that passed earlier
items, and its row has its entry number. The rows are in ``meta``, so a store without any keeps its format.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from dataclasses import astuple, dataclass, replace
from enum import IntEnum

from glasslog_store import schema
from glasslog_store.lmdb_environment import Databases, ReadTxn, WriteTxn

_ROW = struct.Struct(">BQQ")
_PROMOTED = b"\0"  # in place of a reason, before the entry number
_TOTAL = struct.Struct(">QQ")


class Reason(IntEnum):
    """Why an item cannot be logged. The numbers are stored."""

    NOT_AN_AUTHOR = 1
    OVER_QUOTA = 2
    AFTER_REJECTED = 3  # readers would not credit a publisher's envelope without an earlier, rejected entry
    DAMAGED = 4  # the disk changed it (S22)
    AFTER_DAMAGED = 5  # a publisher's envelope, which readers might not credit without an earlier, damaged entry
    NOT_RESTORED = 6  # it was final, but a single validator was restored from a copy of the log without it (S17)


@dataclass(frozen=True, slots=True)
class Rejection:
    """Why and in which epoch the item at ``position`` was rejected. ``requeued_at`` is its next position, or 0."""

    position: int
    reason: Reason
    epoch: int
    requeued_at: int = 0


@dataclass(frozen=True, slots=True)
class Promotion:
    """The entry number of the item at ``position``, which passed earlier items, or was logged already (S30)."""

    position: int
    number: int


@dataclass(frozen=True, slots=True)
class RejectedTotal:
    """The number of rejected items that were not queued again, and the Unix time of the latest rejection."""

    count: int = 0
    latest_ms: int = 0


def _key(position: int) -> bytes:
    return schema.META_REJECTED_ITEM + schema.u64(position)


def _decode(position: int, value: bytes | memoryview) -> Rejection | Promotion:
    if value[:1] == _PROMOTED:
        return Promotion(position, schema.read_u64(bytes(value[1:])))
    reason, epoch, requeued_at = _ROW.unpack_from(value)
    return Rejection(position, Reason(reason), epoch, requeued_at)


def find(txn: ReadTxn | WriteTxn, db: Databases, position: int) -> Rejection | Promotion | None:
    """Return why blocks skip a position, if they do."""
    value = txn.get(_key(position), db=db.meta)
    return None if value is None else _decode(position, value)


def between(txn: ReadTxn | WriteTxn, db: Databases, start: int, end: int) -> Iterator[Rejection | Promotion]:
    """Yield the rejections and promotions of the positions ``start..end-1``, in order."""
    with txn.cursor(db.meta) as cursor:
        more = cursor.set_range(_key(start))
        while more and (key := bytes(cursor.key())) < _key(end):
            yield _decode(schema.read_u64(key[-8:]), cursor.value())
            more = cursor.next()


def skip(txn: WriteTxn, db: Databases, position: int) -> int:
    """Return the first position from this one on that is neither rejected nor promoted."""
    while find(txn, db, position) is not None:
        position += 1
    return position


def trace(
    txn: ReadTxn | WriteTxn, db: Databases, first: int, count: int
) -> tuple[list[range | Promotion], dict[int, Rejection]]:
    """Return where a submission's items are now, in its order, and the rejections by the items' places in it."""
    parts: list[range | Promotion] = []
    rejected: dict[int, Rejection] = {}

    def extend(start: int, stop: int) -> None:
        last = parts[-1] if parts else None
        if isinstance(last, range) and last.stop == start:
            parts[-1] = range(last.start, stop)
        elif start < stop:
            parts.append(range(start, stop))

    reached = first
    for original in between(txn, db, first, first + count):
        extend(reached, original.position)
        reached = original.position + 1
        latest = _follow(txn, db, original)
        if isinstance(latest, Promotion):
            parts.append(latest)
        elif latest.requeued_at:
            extend(latest.requeued_at, latest.requeued_at + 1)
        else:
            rejected[original.position - first] = latest
    extend(reached, first + count)
    return parts, rejected


def _follow(txn: ReadTxn | WriteTxn, db: Databases, row: Rejection | Promotion) -> Rejection | Promotion:
    """Return the latest row of an item, which may have been queued again several times."""
    while isinstance(row, Rejection) and row.requeued_at and (again := find(txn, db, row.requeued_at)) is not None:
        row = again
    return row


def promote(txn: WriteTxn, db: Databases, promotion: Promotion) -> None:
    """Record that an item is in a block."""
    txn.put(_key(promotion.position), _PROMOTED + schema.u64(promotion.number), db=db.meta)


def demote(txn: WriteTxn, db: Databases, position: int) -> None:
    """Let a promoted item wait in its place again, because its block was reopened."""
    txn.delete(_key(position), db=db.meta)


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
