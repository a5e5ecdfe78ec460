"""The notice by which a member withholds an entry, confirms another member's stub, or ends an order."""

from __future__ import annotations

from typing import Literal

from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import Commitment, Count, Name, Uri
from glasslog.predicates.schema import member, record


@record
class Withholding(Predicate):
    """Announce that a node withholds an entry, or confirm the stub that replaces it (specs/protocol/withholding.md).

    `glasslog node withhold` logs a notice. A validator that has the entry confirms it by itself.
    """

    NAME = "withholding"
    SUBJECTS = "The entry, by its leaf hash as sha256."
    SHOWS = "The author's claim that this stub describes the entry. Readers rely on it once f + 1 validators agree."
    DOES_NOT_SHOW = "That an order exists or is lawful, or that any copy of the entry was deleted."

    action: Literal["withhold", "confirm", "lift"] = member(
        "Whether the author's node withholds the entry, only confirms the stub, or serves the entry again."
    )
    reference: Name | None = member("The order's reference, such as a case number.", default=None)
    index: Count = member("The entry's log index.")
    stub: Commitment = member("sha256 of the stub.")
    statement_: Commitment = member("The entry's attestation ID.")
    length: Count = member("The entry's length in bytes.")
    type: Uri | None = member("The entry's predicate type, unless it is a third party's.", default=None)
    digests: tuple[Commitment, ...] = member("The first 16 digests of the entry's subjects.", default=())
    publisher: Commitment | None = member("For an envelope: the publisher's ID.", default=None)
    inner_type: Uri | None = member("For an envelope: the type of the attestation in it.", default=None)
