"""The withdrawal predicate, and the rules for which attestations it applies to (specs/protocol/claims.md, Q14).

A withdrawn attestation stays in the log, which is append-only (V8).
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Literal

from glasslog.encoding.statement import Statement
from glasslog.errors import ProtocolError
from glasslog.predicates.base import TYPE_PREFIX, Predicate, Subject, read_subjects
from glasslog.predicates.field_types import HEAD, RECORDS, STATEMENT, TENSORS, Date, Resource, Text
from glasslog.predicates.files_digest import find_files_digest
from glasslog.predicates.schema import load_record, member, record

Key = tuple[str, bytes]  # algorithm, digest
WithdrawalReason = Literal[
    "error", "superseded", "rights", "consent-revoked", "safety", "order", "contamination", "other"
]
NOT_FOR_CAUSE = ("error", "superseded")  # these concern one attestation; the others object to the weights or data
WITHDRAWAL_PREFIX = f"{TYPE_PREFIX}withdrawal:"
"""The beginning of the type of every version of the predicate, including future ones."""
_HEXADECIMAL = re.compile("(?:[0-9A-Fa-f]{2})+")
_CONTENT = {
    "model": TENSORS,
    "release": TENSORS,
    "pin": TENSORS,
    "dataset": RECORDS,
    "training-run": HEAD,
    "training-segment": HEAD,
}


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
    reason: WithdrawalReason = member("The reason for the withdrawal.")
    since: Date = member("The day that the author states. The withdrawal takes effect as soon as it is logged.")
    superseded_by: Resource | None = member("The replacement, by attestation id.", default=None)
    description: Text | None = member("An explanation.", default=None)


@record
class UnreadableWithdrawal(Predicate):
    """What a reader keeps of a withdrawal that is malformed, or has an unknown reason or version (verdict.md, VD10).

    It is never logged, and version 0 is no type that anybody can attest.
    """

    NAME = "withdrawal"
    VERSION = 0

    named: frozenset[bytes]


def read_unreadable(statement: Statement) -> UnreadableWithdrawal | None:
    """Return a statement that is meant as a withdrawal and cannot be interpreted; None for any other statement."""
    type_uri, predicate = str(statement["predicateType"]), statement.get("predicate", {})
    if not type_uri.startswith(WITHDRAWAL_PREFIX):
        return None
    digests: list[object] = [digest for subject in read_subjects(statement) for digest in subject.digest.values()]
    # The fields of another version mean nothing to us: one of them may name the replacement.
    if type_uri == Withdrawal.type_uri():
        try:
            load_record(Withdrawal, predicate, "predicate")
        except ProtocolError:
            target = predicate.get("target") if isinstance(predicate, dict) else None
            listed = target.get("digest") if isinstance(target, dict) else None
            digests += listed.values() if isinstance(listed, dict) else ()
        else:
            return None
    named = {bytes.fromhex(each) for each in digests if isinstance(each, str) and _HEXADECIMAL.fullmatch(each)}
    return UnreadableWithdrawal(named=frozenset(named.union(each for each in digests if isinstance(each, bytes))))


def reaches(withdrawal: Withdrawal, withdrawn_at: int, attested_at: int) -> bool:
    """Return whether log order lets a withdrawal apply: one with reason *error* affects only earlier attestations."""
    return withdrawal.reason != "error" or attested_at < withdrawn_at


def list_targets(withdrawal: Withdrawal, subjects: Iterable[Subject]) -> set[Key]:
    """Return the attestation ids that a withdrawal names or, if it names none, its content digests."""
    target = {name: value for name, value in (withdrawal.target.digest or {}).items() if name != "sha256"}
    digests = [target, *(subject.digest for subject in subjects)]  # readers index file digests only in subjects
    named = {(name, value) for digest in digests for name, value in digest.items() if isinstance(value, bytes)}
    by_id = {key for key in named if key[0] == STATEMENT}
    by_content = {key for key in named if key[0] in _CONTENT.values()}
    by_file = {key for key in named if key[0] == "sha256"}
    return by_id or by_content or by_file


def list_keys(predicate: Predicate | None, identifier: bytes, subjects: Sequence[Subject]) -> list[Key]:
    """Return the digests by which a withdrawal can name an attestation: id, content root, records root or head."""
    algorithm = "" if predicate is None else _CONTENT.get(predicate.NAME, "")
    content = [subject.digest.get(algorithm) for subject in subjects]
    keys = [(STATEMENT, identifier), *((algorithm, digest) for digest in content if isinstance(digest, bytes))]
    if (files := find_files_digest(predicate, subjects)) is not None:
        keys += [(TENSORS, files), ("sha256", files)]
    return keys
