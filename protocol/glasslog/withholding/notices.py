"""Make notices, and decide whether they explain a stub (specs/protocol/withholding.md, WH2 and WH3)."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Literal, NamedTuple

from glasslog.encoding.statement import Statement, decode_statement
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import StatementEntry, decode_leaf
from glasslog.ledger.stub import Stub
from glasslog.predicates.base import Subject, read_subjects
from glasslog.predicates.field_types import PUBLISHER, STATEMENT, Commitment
from glasslog.predicates.withholding import Withholding
from glasslog.reconfiguration.epoch_history import EpochHistory, epoch_at

NOTICE_TYPE = Withholding.type_uri()
NOTICE_MARK = NOTICE_TYPE.encode()  # every notice has these bytes, so other leaves need not be decoded
NOTICES_MAX = 16  # that a reader keeps of one member about one entry

type Action = Literal["withhold", "confirm", "lift"]


class Notice(NamedTuple):
    """A notice that the member ``author`` logged at log index ``at``, about the entry with ``leaf_hash``."""

    at: int
    author: str
    leaf_hash: bytes
    says: Withholding

    def describes(self, index: int, stub: Stub) -> bool:
        """Return whether all that the notice says about its entry is what this stub says."""
        expected = _describe(self.says.action, index, stub, self.says.reference)
        return self.leaf_hash == stub.leaf_hash and self.says == expected


def make_notice(action: Action, index: int, stub: Stub, reference: str | None = None) -> Statement:
    """Return a notice about the entry at a log index.

    Raises:
        DecodeError: PRED-nn, the reference is empty or too long.
    """
    subject = Subject(f"entry {index}", {"sha256": stub.leaf_hash})
    return _describe(action, index, stub, reference).statement(subject)


def _describe(action: Action, index: int, stub: Stub, reference: str | None) -> Withholding:
    envelope = stub.envelope
    return Withholding(
        action=action,
        reference=reference,
        index=index,
        stub=Commitment(digest={"sha256": stub.digest}),
        statement_=Commitment(digest={STATEMENT: stub.id}),
        length=stub.length,
        type=stub.type,
        digests=tuple(Commitment(digest={algorithm: digest}) for algorithm, digest in stub.digests),
        publisher=None if envelope is None else Commitment(digest={PUBLISHER: envelope.publisher}),
        inner_type=None if envelope is None else envelope.type,
    )


def read_notice(index: int, leaf: bytes) -> Notice | None:
    """Return the notice in a leaf; None for any other leaf, and for a malformed notice."""
    if NOTICE_MARK not in leaf:
        return None
    try:
        entry = decode_leaf(leaf)
        if not isinstance(entry, StatementEntry):
            return None
        statement = decode_statement(entry.statement)
        says = Withholding.read(statement)
    except ProtocolError:
        return None
    leaf_hash = read_subjects(statement)[0].digest.get("sha256")
    return Notice(index, entry.author, leaf_hash, says) if isinstance(leaf_hash, bytes) else None


def is_explained(index: int, stub: Stub, notices: Iterable[Notice], epochs: EpochHistory) -> bool:
    """Return whether f + 1 validators vouch for a stub, so that at least one honest one has compared it.

    They must all be validators when the last of them logs its notice. Otherwise the founder of a log that has grown
    could still explain a stub alone, and former validators would add to the f dishonest ones of a later epoch.
    """
    vouching = set[str]()
    for notice in sorted(notices, key=lambda notice: notice.at):
        members = epoch_at(epochs, notice.at).members
        validators = {validator.name for validator in members.validators}
        if notice.author in validators and notice.describes(index, stub):
            vouching.add(notice.author)
            if len(vouching & validators) > len(validators) - members.quorum:
                return True
    return False
