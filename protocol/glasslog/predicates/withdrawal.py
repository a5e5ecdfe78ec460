"""The withdrawal predicate, and the rules for which attestations it applies to (specs/claims.md, Q14).

A withdrawn attestation stays in the log, which is append-only (V8).
"""

from __future__ import annotations

from typing import Literal

from glasslog.predicates.base import Predicate
from glasslog.predicates.schema import member, record
from glasslog.predicates.values import Date, Resource, Text


@record
class Withdrawal(Predicate):
    """Withdraw or replace one of your own attestations, models or datasets."""

    NAME = "withdrawal"
    SUBJECTS = "The withdrawn item: an attestation by id, a model by content root, or a dataset by records root."
    SHOWS = "That the author no longer vouches for the item from the given day, and at the latest from the checkpoint."
    DOES_NOT_SHOW = "That copies were deleted, or that the item's users know of the withdrawal."

    target: Resource = member("The withdrawn item.")
    reason: Literal["error", "superseded", "rights", "consent-revoked", "safety", "order", "contamination", "other"] = (
        member("The reason for the withdrawal.")
    )
    since: Date = member("The day on which the withdrawal takes effect.")
    superseded_by: Resource | None = member("The replacement, by attestation id.", default=None)
    description: Text | None = member("An explanation.", default=None)
