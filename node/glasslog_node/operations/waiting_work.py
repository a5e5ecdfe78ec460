"""Report the work that a node cannot finish although consensus runs: reconfigurations and submissions.

None of it makes the node unready, because its log is current and it can still take other submissions.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from glasslog.codes import find_next_step
from glasslog.consensus.change_pool import ChangePool
from glasslog.ledger.timestamps import format_timestamp
from glasslog_node.operations.status import Cause, WaitingChange
from glasslog_store.spool_rejections import RejectedTotal

OVERDUE_SECONDS = 600.0
REJECTED_SHOWN_MS = 86_400_000


def list_changes(pool: ChangePool) -> tuple[WaitingChange, ...]:
    """Return the approved reconfigurations that have neither taken effect nor expired."""
    return tuple(
        WaitingChange(
            pending.approved.terms.digest.hex(),
            format_timestamp(pending.approved.terms.expires),
            tuple(pool.list_unready(pending)),
        )
        for pending in pool.list_unexpired()
    )


def explain_changes(changes: Sequence[WaitingChange]) -> Iterator[Cause]:
    """Yield a problem for each waiting reconfiguration."""
    for change in changes:
        awaited = f"{', '.join(change.not_ready)} to be ready" if change.not_ready else "consensus"
        fact = f"the approved reconfiguration {change.fingerprint[:16]} waits for {awaited}"
        fact += f"; it expires at {change.expires}"
        yield Cause("QUORUM-06", fact, find_next_step("QUORUM-06") if change.not_ready else "wait", blocks=False)


def explain_queue(oldest_seconds: float, rejected: RejectedTotal, now_ms: int) -> Iterator[Cause]:
    """Yield a problem for an overdue submission, and for a day after entries were rejected."""
    if oldest_seconds > OVERDUE_SECONDS:
        fact = f"the oldest acknowledged submission has waited for {oldest_seconds / 60:.0f} min"
        yield Cause("SUBMIT-14", fact, find_next_step("SUBMIT-14"), blocks=False)
    if rejected.count and now_ms - rejected.latest_ms < REJECTED_SHOWN_MS:
        fact = f"{rejected.count:,} of this node's acknowledged entries were rejected, and are not in the log"
        step = (
            "tell this node's clients to check their submissions: GET /v1/submissions/KEY lists the rejected entries, "
            "and says whether to send them again"
        )
        yield Cause("SUBMIT-12", fact, step, blocks=False)


def explain_loss(lost_ms: int | None, now_ms: int) -> Iterator[Cause]:
    """Yield a problem for a day after the node may have lost submissions (storage.md, S30)."""
    if lost_ms is not None and now_ms - lost_ms < REJECTED_SHOWN_MS:
        yield Cause("SUBMIT-15", describe_loss(lost_ms), find_next_step("SUBMIT-15"), blocks=False)


def describe_loss(lost_ms: int) -> str:
    """Say which submissions the node may have lost."""
    return f"this node may have lost submissions from before {format_timestamp(lost_ms)}, and their keys"
