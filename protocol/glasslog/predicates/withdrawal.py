"""The withdrawal predicate, and the rules for which attestations it applies to (specs/protocol/claims.md, Q14).

A withdrawn attestation stays in the log, which is append-only (V8).
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Literal, Protocol, TypeAlias

from glasslog.predicates.base import Predicate, Subject, read_subjects, statement_id
from glasslog.predicates.field_types import HEAD, RECORDS, STATEMENT, TENSORS, Date, Resource, Text
from glasslog.predicates.registry import read_statement
from glasslog.predicates.schema import member, record
from glasslog.statement import Statement

Key: TypeAlias = tuple[str, bytes]  # algorithm, digest
_CONTENT = {"model": TENSORS, "release": TENSORS, "dataset": RECORDS, "training-run": HEAD, "training-segment": HEAD}


@record
class Withdrawal(Predicate):
    """Withdraw or replace one of your own attestations, models or datasets."""

    NAME = "withdrawal"
    SUBJECTS = "The withdrawn item: an attestation by id, a model by content root, or a dataset by records root."
    SHOWS = (
        "The end of the author's endorsement of the item, from the given day and at the latest from the log checkpoint."
    )
    DOES_NOT_SHOW = "The deletion of copies, or any knowledge of the withdrawal among the item's users."

    target: Resource = member("The withdrawn item.")
    reason: Literal["error", "superseded", "rights", "consent-revoked", "safety", "order", "contamination", "other"] = (
        member("The reason for the withdrawal.")
    )
    since: Date = member("The day on which the withdrawal takes effect.")
    superseded_by: Resource | None = member("The replacement, by attestation id.", default=None)
    description: Text | None = member("An explanation.", default=None)


class LogEntry(Protocol):
    """An attestation with its author and log index."""

    @property
    def index(self) -> int:
        """The entry's log index."""
        ...

    @property
    def author(self) -> str:
        """The entry's author."""
        ...

    @property
    def statement(self) -> Statement:
        """The entry's in-toto statement."""
        ...


def withdrawal_applies(withdrawal: LogEntry, attestation: LogEntry, envelope: bytes | None = None) -> bool:
    """Return whether the first entry withdraws the second, by id or by content. False if it is no withdrawal.

    A publisher's attestation can also be named by the id of its ``envelope``.

    Raises:
        DecodeError: PRED-nn or STMT-nn, an entry of the same author is not as its type declares.
    """
    if withdrawal.author != attestation.author:
        return False
    predicate, statement = read_statement(withdrawal.statement), attestation.statement
    if not isinstance(predicate, Withdrawal) or not reaches(predicate, withdrawal.index, attestation.index):
        return False
    keys = list_keys(read_statement(statement), statement_id(statement), read_subjects(statement))
    targets = list_targets(predicate, read_subjects(withdrawal.statement))
    return not targets.isdisjoint(keys) or (STATEMENT, envelope) in targets


def reaches(withdrawal: Withdrawal, withdrawn_at: int, attested_at: int) -> bool:
    """Return whether log order lets a withdrawal apply: one with reason *error* affects only earlier attestations."""
    return withdrawal.reason != "error" or attested_at < withdrawn_at


def list_targets(withdrawal: Withdrawal, subjects: Iterable[Subject]) -> set[Key]:
    """Return the attestation ids that a withdrawal names or, if it names none, its content digests."""
    digests = [withdrawal.target.digest or {}, *(subject.digest for subject in subjects)]
    named = {(name, value) for digest in digests for name, value in digest.items() if isinstance(value, bytes)}
    return {key for key in named if key[0] == STATEMENT} or {key for key in named if key[0] in _CONTENT.values()}


def list_keys(predicate: Predicate | None, identifier: bytes, subjects: Iterable[Subject]) -> list[Key]:
    """Return the digests by which a withdrawal can name an attestation: id, content root, records root or head."""
    algorithm = "" if predicate is None else _CONTENT.get(predicate.NAME, "")
    content = [subject.digest.get(algorithm) for subject in subjects]
    return [(STATEMENT, identifier), *((algorithm, digest) for digest in content if isinstance(digest, bytes))]
