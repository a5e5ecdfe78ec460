"""Find how far a submission's items have come, and their entry numbers (specs/protocol/storage.md, S10 to S12)."""

from __future__ import annotations

from dataclasses import replace

from glasslog_store import schema, spool, spool_rejections
from glasslog_store.leaf_reader import seek
from glasslog_store.lmdb_environment import Databases, ReadTxn
from glasslog_store.spool import Stage, Submission
from glasslog_store.spool_rejections import Promotion


def trace(txn: ReadTxn, db: Databases, submission: Submission) -> Submission:
    """Return a stored submission with its progress. The entry numbers are in the order of its items."""
    parts, rejected = spool_rejections.trace(txn, db, submission.position, submission.count)
    if not parts:
        return replace(submission, rejected=rejected)
    counters = spool.read_counters(txn, db)
    ranges = [part for part in parts if isinstance(part, range)]
    promoted = {part.position for part in parts if isinstance(part, Promotion)}
    waiting = tuple(
        range(max(part.start, counters.closed), part.stop) for part in ranges if part.stop > counters.closed
    )

    has_unfinal_promotion = bool(promoted and promoted & spool.list_unfinal_promotions(txn, db))
    stage = Stage.FINAL
    if waiting:
        stage = Stage.SPOOLED
    elif has_unfinal_promotion or any(part.stop > counters.final for part in ranges):
        stage = Stage.SEALED

    entries: list[tuple[int, int]] = []
    for part in parts:
        if isinstance(part, range):
            entries += _list_entry_numbers(txn, db, part.start, min(part.stop, counters.closed))
        elif entries and sum(entries[-1]) == part.number:
            first, count = entries.pop()
            entries.append((first, count + 1))
        else:
            entries.append((part.number, 1))
    return replace(submission, entries=tuple(entries), stage=stage, rejected=rejected, waiting=waiting)


def _list_entry_numbers(txn: ReadTxn, db: Databases, position: int, end: int) -> list[tuple[int, int]]:
    """Map a range of queue positions to ranges of entry numbers: just one, unless their offset changed."""
    ranges: list[tuple[int, int]] = []
    with txn.cursor(db.eras) as cursor:
        more = seek(cursor, schema.u64(end))
        while more and position < end:
            start = schema.read_u64(bytes(cursor.key()))
            number = schema.read_u64(bytes(cursor.value()))
            if start < end:
                first = max(start, position)
                ranges.append((number + first - start, end - first))
                end = first
            more = cursor.prev()
    return ranges[::-1]
