"""When a disk is full, if the log goes on growing as in the last day. The log itself remembers how it grew."""

from __future__ import annotations

from glasslog_store.ledger import Ledger

DAY_MS = 86_400_000


def measure_growth(ledger: Ledger, store_bytes: int | None, now_ms: int) -> int | None:
    """Return by how many bytes the log grew a store in the last 24 hours; None if the log is younger, or unreadable.

    Each leaf counts as much as the average of all, with the entries that were moved to an archive.
    """
    height, day_ago = ledger.height, now_ms - DAY_MS
    first = ledger.finalized_height(1)
    if store_bytes is None or first is None or first.proposal.time > day_ago:
        return None
    before, after = 1, height + 1  # the last height of a day ago is at or above `before`, and below `after`
    while after - before > 1:
        middle = (before + after) // 2
        found = ledger.finalized_height(middle)
        if found is not None and found.proposal.time <= day_ago:
            before = middle
        else:
            after = middle
    then = ledger.finalized_height(before)
    whole = store_bytes + (0 if ledger.archived is None else ledger.archived.moved_bytes)
    return None if then is None else whole * (ledger.size - then.proposal.size) // ledger.size


def forecast_full(free_bytes: int | None, growth: int | None, now_ms: int) -> int | None:
    """Return when nothing is free any more, in ms since 1970; None if that is unknown, or does not come."""
    return None if free_bytes is None or not growth else now_ms + free_bytes * DAY_MS // growth
