"""Turn audited entries into the rows of a claim store, and credit envelopes to their publishers (Q4, PB11).

A reader needs no earlier entry, so parallel workers run it and verify the signatures. ``credit_relayed`` then applies
the acceptance rule in log order.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from hashlib import sha256

from glasslog.audit.listeners import AuditedBlock, ClosedHeight, Listener
from glasslog.claims.index.claim_store import (
    RETRACTED_KEY,
    Batch,
    Digest,
    Height,
    Relayed,
    SealedCommitment,
    StoredClaim,
)
from glasslog.claims.index.typed_attestation import (
    STAND_IN_START,
    Attribution,
    digest_of,
    key_title,
    list_mentions,
    read_entry,
)
from glasslog.claims.index.weights_identity import WEIGHTS_KEY, Weights
from glasslog.encoding.statement import Statement
from glasslog.errors import AdmissionError, ProtocolError
from glasslog.ledger.entry import SEALED_START, STATEMENT_START, Genesis, LeafKind, entry_prefix
from glasslog.ledger.membership import Membership
from glasslog.predicates.base import TYPE_PREFIX, Predicate, Subject, read_subjects, statement_id
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import ORDER, SEALED, TENSORS
from glasslog.predicates.files_digest import find_files_digest
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.publishers import Sealed
from glasslog.predicates.registry import BY_TYPE
from glasslog.predicates.release import Release
from glasslog.predicates.schema import load_record
from glasslog.predicates.usage_terms_and_reports import Rights
from glasslog.predicates.withdrawal import UnreadableWithdrawal, Withdrawal, list_targets, read_unreadable
from glasslog.publishers.registry import Credit, Registry
from glasslog.publishers.statements import (
    OUTER_TYPES,
    RESTATED_FORMAT,
    ParsedAdmission,
    VerifiedEnvelope,
    sponsor_of,
    unwrap,
    verify_publisher_entry,
)
lazy from glasslog.ledger.stub import read_stub

UNREADABLE_KEY = "unreadable"
"""The kind of key under which a claim store finds unreadable withdrawals by the digests that they name."""
ORDER_KEY = "order"
"""The kind of key under which it finds datasets by the root of their records' order."""
RESERVED_KEY = "reserved"
"""The kind of key under which it finds prohibitions of mining, by the URI of their target."""

_OURS = TYPE_PREFIX.encode()  # only entries that contain this prefix are decoded
_COMMITMENT_BYTES = 32


class ClaimsReader(Listener):
    """An audit listener that collects the attestations below log index ``up_to`` into a ``batch``.

    Without ``genesis_hash``, it verifies no admission, key set or envelope, and counts them as third-party types.
    """

    def __init__(self, up_to: int | None = None, genesis_hash: bytes | None = None) -> None:
        self.batch = Batch()
        self.genesis_hash = genesis_hash
        self._up_to = up_to

    def founded(self, genesis: Genesis, membership: Membership) -> None:
        """Record the network for which publishers must have signed."""
        del genesis
        self.genesis_hash = membership.genesis_hash

    def take_block(self, block: AuditedBlock) -> None:
        """Collect the attestations of the next block."""
        if self._up_to is not None and block.first_index >= self._up_to:
            return
        author, number = block.header.author, block.header.first
        for place, leaf in enumerate(block.entries):
            index = block.first_index + place
            if self._up_to is not None and index >= self._up_to:
                return
            if leaf[:2] == STATEMENT_START and _OURS in leaf:
                kept = block.statements[place] if place < len(block.statements) else None
                self._take(index, author, number + place, leaf, kept or read_entry(leaf)[2])
            elif leaf[:2] == SEALED_START:
                self.batch.sealed.append(SealedCommitment(index, author, leaf[-_COMMITMENT_BYTES:]))
            elif (stub := read_stub(leaf)) is not None and stub.envelope is not None:
                self.batch.relayed.append(Relayed(index, author, stub.id, stub.envelope))
            else:
                self.batch.others += 1

    def close_height(self, closed: ClosedHeight) -> None:
        """Record a height's log size, time and root."""
        if closed.ending is not None and (self._up_to is None or closed.size <= self._up_to):
            self.batch.heights.append(Height(closed.size, closed.ending.time, closed.root))

    def part(self) -> ClaimsReader:
        """Return a reader for another range of the same log."""
        return type(self)(self._up_to, self.genesis_hash)

    def batches(self) -> Iterator[Batch]:
        """Yield the collected batches in log order."""
        yield self.batch

    def take_entry(
        self,
        index: int,
        leaf: bytes,
        credit: Credit | None = None,
        disowned_at: int | None = None,
        ids: Sequence[bytes] = (),
        record: Predicate | None = None,
    ) -> None:
        """Collect one proved entry, in log order. An envelope that the caller has verified comes with its credit.

        ``ids`` are those of its attestation and of the envelope, and ``record`` is its predicate, if the caller has
        computed them already. The stand-in for a restated entry needs its ``ids``.
        """
        if leaf[:2] not in (STATEMENT_START, STAND_IN_START):
            return
        author, number, statement = read_entry(leaf)
        if credit is None and leaf[:2] == STAND_IN_START:
            _read_rows(self.batch, index, author, leaf, statement, ids[0], record)
            return
        if credit is None:
            self._take(index, author, number, leaf, statement, record)
            return
        inner = unwrap(statement)
        inner_id, envelope_id = ids or (statement_id(inner), statement_id(statement))
        by = Attribution(credit.author, credit, envelope_id, inner_id, disowned_at)
        _add_credited(self.batch, _read_rows(Batch(), index, credit.name, leaf, inner, by.id or b"", record), by)

    def _take(
        self, index: int, author: str, number: int, leaf: bytes, statement: Statement, record: Predicate | None = None
    ) -> None:
        identifier = sha256(leaf[len(entry_prefix(LeafKind.STATEMENT, author, number)) :]).digest()
        if statement["predicateType"] not in OUTER_TYPES:
            _read_rows(self.batch, index, author, leaf, statement, identifier, record)
            return
        if self.genesis_hash is None:
            self.batch.others += 1
            return
        try:
            entry, rows = verify_publisher_entry(statement, self.genesis_hash), None
        except ProtocolError as error:
            self.batch.relayed.append(Relayed(index, author, identifier, str(error)))
            return
        assert entry is not None, "the statement has one of the outer types"
        if isinstance(entry, VerifiedEnvelope):
            rows = _read_rows(Batch(), index, entry.name, leaf, entry.statement, entry.id)
            entry = replace(entry, statement={})  # the leaf has it too, and workers pickle their batches
        elif isinstance(entry, ParsedAdmission):  # a verdict reads a name's history, not only its present state
            rows = _read_rows(Batch(), index, author, leaf, statement, identifier)
        self.batch.relayed.append(Relayed(index, author, identifier, entry, rows))


def _read_rows(
    batch: Batch,
    index: int,
    author: str,
    leaf: bytes,
    statement: Statement,
    identifier: bytes,
    record: Predicate | None = None,
) -> Batch:
    """Add the rows of one attestation to a batch, and return the batch. ``record`` is its predicate, if known."""
    name = str(statement["predicateType"])
    by = None if sponsor_of(author) is None else Attribution(author)
    if (withdrawal := read_unreadable(statement)) is not None:  # it is also counted below, like others of its kind
        keys = list_store_keys(withdrawal, ())
        batch.statements.append(StoredClaim(index, leaf, withdrawal.type_uri(), identifier, *keys, by))
    predicate = BY_TYPE.get(name)
    if predicate is None:  # a foreign type
        batch.others += 1
        return batch
    try:
        record = record or load_record(predicate, statement.get("predicate", {}), "predicate")
    except ProtocolError as error:
        batch.unreadable.append((index, str(error)))
        return batch
    if isinstance(record, Model) and record.format == RESTATED_FORMAT:  # written only for earlier readers (PB10)
        batch.foreign.append(identifier)
        return batch
    for evidence in record.evidence:
        commitment = digest_of(evidence, SEALED)
        if commitment is not None:
            batch.opened.append(SealedCommitment(index, author, commitment))
    subjects, mentions = list_store_keys(record, read_subjects(statement))
    if by is not None and predicate is Sealed:
        batch.sealed += [SealedCommitment(index, author, value) for name, value in subjects if name == SEALED]
    batch.statements.append(StoredClaim(index, leaf, name, identifier, subjects, mentions, by))
    return batch


def list_store_keys(record: Predicate, named: Sequence[Subject]) -> tuple[tuple[Digest, ...], tuple[Digest, ...]]:
    """Return the keys under which ``ClaimStore.about`` and ``ClaimStore.mentioning`` find an attestation."""
    if isinstance(record, UnreadableWithdrawal):
        return tuple((UNREADABLE_KEY, digest) for digest in sorted(record.named)), ()
    keys = [(name, value) for subject in named for name, value in subject.digest.items() if isinstance(value, bytes)]
    if (files := find_files_digest(record, named)) is not None:
        keys.append((TENSORS, files))  # from here on, such a model is found as if it had a content root (VD1)
    if isinstance(record, Model | Pin):
        keys += ((WEIGHTS_KEY, key) for key in sorted(Weights.of(record, named).keys))
    match record:
        case Model(name=title) | Release(version=title):
            keys.append(key_title(title))
        case Withdrawal(reason="error"):
            keys += ((RETRACTED_KEY, digest) for _, digest in sorted(list_targets(record, named)))
        case Dataset() if (order := digest_of(record.order_root, ORDER)) is not None:
            keys.append((ORDER_KEY, order))
        case Rights():
            keys += ((RESERVED_KEY, uri.encode()) for uri in list_reserved(record))
        case _:
            pass
    mentions = ((mention.algorithm, mention.digest) for mention in list_mentions(record))
    return tuple(dict.fromkeys(keys)), tuple(dict.fromkeys(mentions))


def list_reserved(terms: Rights) -> list[str]:
    """Return the URIs whose mining some terms prohibit."""
    prohibits_mining = any(each.action == "mine" for each in terms.prohibitions)
    return [target.uri for target in terms.target if prohibits_mining and target.uri is not None]


def credit_relayed(batch: Batch, registry: Registry) -> Batch:
    """Apply the acceptance rule (PB6) to the next batch, and return the rows to store."""
    if not batch.relayed:
        return batch
    added = Batch()
    for index, sponsor, identifier, entry, rows in batch.relayed:
        credit, rejection = None, entry if isinstance(entry, str) else None
        try:
            credit = None if isinstance(entry, str) else registry.apply(index, sponsor, entry)
        except AdmissionError as error:
            rejection = str(error)
        if rejection is not None:
            added.rejected.append((index, rejection))
        if credit is not None and rows is not None and isinstance(entry, VerifiedEnvelope):
            _add_credited(added, rows, Attribution(credit.author, credit, identifier, entry.id))
        elif rejection is None and rows is not None:
            added.statements += rows.statements  # an admission, which is its sponsor's attestation
        else:
            added.foreign.append(identifier)
    return replace(
        batch,
        relayed=[],
        statements=sorted(batch.statements + added.statements),
        sealed=sorted(batch.sealed + added.sealed),
        opened=sorted(batch.opened + added.opened),
        rejected=sorted(batch.rejected + added.rejected),
        foreign=batch.foreign + added.foreign,
    )


def _add_credited(batch: Batch, rows: Batch, by: Attribution) -> None:
    """Add a publisher's attestation. It never counts among ``others`` or ``unreadable``, which members' rules read."""
    batch.statements += [stored._replace(attribution=by) for stored in rows.statements]
    batch.sealed += [sealed._replace(author=by.author) for sealed in rows.sealed]
    batch.opened += [opened._replace(author=by.author) for opened in rows.opened]
    batch.rejected += [(index, f"the attestation of {by.author} is malformed: {why}") for index, why in rows.unreadable]
    if not rows.statements and by.envelope is not None and by.id is not None:
        batch.foreign += [by.envelope, qualify_id(by.author, by.id)]


def qualify_id(author: str, identifier: bytes) -> bytes:
    """Return the key of a publisher's attestation of a third-party type: only its author can cite it by that ID."""
    return identifier + author.encode()
