from __future__ import annotations

from glasslog_store.ledger import Ledger

DAY_MS = 86_400_000


def measure_growth(ledger: Ledger, store_bytes: int | None, now_ms: int) -> int | None:
    """Estimate the store's growth in bytes over the last 24 hours; None if the log is younger or its size unknown.

    Each new leaf is assumed to have the average size of all leaves, including archived ones.
    """
    height, day_ago = ledger.height, now_ms - DAY_MS
    first = ledger.finalized_height(1)
    if store_bytes is None or first is None or first.proposal.time > day_ago:
        return None
    before, after = 1, height + 1  # the last height older than a day is in [before, after)
    while after - before > 1:
        middle = (before + after) // 2
        found = ledger.finalized_height(middle)
        if found is not None and found.proposal.time <= day_ago:
            before = middle
        else:
            after = middle
    then = ledger.finalized_height(before)
    total_bytes = store_bytes + (0 if ledger.archived is None else ledger.archived.moved_bytes)
    return None if then is None else total_bytes * (ledger.size - then.proposal.size) // ledger.size


def forecast_full(free_bytes: int | None, growth: int | None, now_ms: int) -> int | None:
    """Return the Unix time in ms at which the disk will be full; None if unknown or the log is not growing."""
    return None if free_bytes is None or not growth else now_ms + free_bytes * DAY_MS // growth
