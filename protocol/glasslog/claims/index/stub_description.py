"""Describe an entry by a stub, and recognise its restatement (specs/protocol/withholding.md, WH1 and WH6).

Validators confirm a stub by making it again, so this derivation must not change.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from hashlib import sha256

from glasslog.claims.index.attestation_reader import list_store_keys
from glasslog.claims.index.typed_attestation import read_entry
from glasslog.crypto.merkle import hash_leaf
from glasslog.encoding import codec
from glasslog.encoding.codec import Value
from glasslog.encoding.statement import ENVELOPE_TYPE, Statement
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import LeafKind, entry_prefix
from glasslog.ledger.stub import DIGESTS_MAX, TERMS_MAX, Stub
from glasslog.predicates.base import TYPE_PREFIX, Predicate, read_subjects
from glasslog.predicates.field_types import DIGEST_BYTES
from glasslog.predicates.registry import read_statement
from glasslog.predicates.schema import dump_record
from glasslog.predicates.withdrawal import read_unreadable
from glasslog.publishers.statements import OUTER_TYPES, VerifiedEnvelope, unwrap, verify_publisher_entry
from glasslog.publishers.withheld_envelope import WithheldEnvelope
from glasslog.search_index.search_keys import Role, list_searchable, list_words, make_key
from glasslog.withholding.withheld_entry import STORE_KEY_ROLE

FREE_TEXT_FIELDS = frozenset(
    (
        "characteristics",
        "contact",
        "description",
        "generationMethod",
        "illegalContentMeasures",
        "intendedUse",
        "limitations",
        "note",
        "other",
        "question",
        "reservationMeasures",
        "scope",
    )
)
"""The fields of a predicate, at any depth, on whose text no verdict depends."""

_OWN_TYPE = re.compile(re.escape(TYPE_PREFIX) + "[a-z-]{1,32}:v[0-9]{1,4}")


def make_stub(leaf: bytes, genesis_hash: bytes) -> Stub:
    """Return the stub of a valid attestation entry."""
    author, number, statement = read_entry(leaf)
    identifier = sha256(leaf[len(entry_prefix(LeafKind.STATEMENT, author, number)) :]).digest()
    envelope = _describe_envelope(statement, genesis_hash)
    attestation = statement if envelope is None else unwrap(statement)
    terms = sorted({*_list_index_terms(author, identifier, statement), *_list_store_terms(attestation)})
    return Stub(
        leaf_hash=hash_leaf(leaf),
        length=len(leaf),
        id=identifier,
        type=_name_type(statement),
        structure=digest_structure(attestation),
        digests=tuple(_list_digests(statement))[:DIGESTS_MAX],
        terms=b"".join(terms) if len(terms) <= TERMS_MAX else None,
        envelope=envelope,
    )


def _name_type(statement: Statement) -> str | None:
    """Return a statement's type if it is one of glasslog's. Any other type is text that its author chose."""
    type_uri = str(statement["predicateType"])
    if _OWN_TYPE.fullmatch(type_uri):
        return type_uri
    return TYPE_PREFIX if type_uri.startswith(TYPE_PREFIX) else None


def _describe_envelope(statement: Statement, genesis_hash: bytes) -> WithheldEnvelope | None:
    with suppress(ProtocolError):  # readers ignore such an envelope
        envelope = verify_publisher_entry(statement, genesis_hash)
        if isinstance(envelope, VerifiedEnvelope):
            name_hash = sha256(envelope.name.encode()).digest()
            inner_type = _name_type(envelope.statement)
            return WithheldEnvelope(envelope.publisher, envelope.key, envelope.seq, name_hash, envelope.id, inner_type)
    return None


def _list_digests(statement: Statement) -> Iterator[tuple[str, bytes]]:
    """Yield the subjects' digests of known algorithms. The name and the value of any other may be text."""
    for subject in read_subjects(statement):
        for algorithm, digest in subject.digest.items():
            if isinstance(digest, bytes) and len(digest) in DIGEST_BYTES.get(algorithm, ()):
                yield algorithm, digest


def _list_index_terms(author: str, identifier: bytes, statement: Statement) -> Iterator[bytes]:
    """Yield the entry's terms in the search index (J2)."""
    values = [
        (Role.AUTHOR, author.encode()),
        (Role.TYPE, str(statement["predicateType"]).encode()),
        (Role.ID, identifier),
    ]
    for role, value in list_searchable(statement):
        if isinstance(value, str):
            values += [(role, word.encode()) for word in list_words(value)]
        else:
            values.append((role, value))
    for role, value in values:
        yield make_key(role, value) + bytes([role])


def _list_store_terms(attestation: Statement) -> Iterator[bytes]:
    """Yield a term for each key under which the rules find the attestation. They tell a model from its fine-tunes."""
    predicate = read_unreadable(attestation) or _read_predicate(attestation)
    if predicate is not None:
        keys, _ = list_store_keys(predicate, read_subjects(attestation))
        for _, value in keys:
            yield make_key(Role.SUBJECT, value) + bytes([STORE_KEY_ROLE])


def _read_predicate(statement: Statement) -> Predicate | None:
    try:
        return read_statement(statement)
    except ProtocolError:
        return None


def digest_structure(attestation: Statement) -> bytes | None:
    """Return the digest of all that readers interpret in an attestation, apart from its free text.

    It is None if they do not interpret it, and for admissions and key sets, which have no free text.
    """
    predicate = _read_predicate(attestation)
    if predicate is None or predicate.type_uri() in OUTER_TYPES:
        return None
    subjects: list[Value] = [subject.to_value() for subject in read_subjects(attestation)]
    return sha256(codec.encode([predicate.type_uri(), subjects, _drop_free_text(dump_record(predicate))])).digest()


def _drop_free_text(value: Value) -> Value:
    if isinstance(value, list):
        return [_drop_free_text(item) for item in value]
    if not isinstance(value, dict):
        return value
    kept = {name: item for name, item in value.items() if not (name in FREE_TEXT_FIELDS and isinstance(item, str))}
    return {name: _drop_free_text(item) for name, item in kept.items()}


def is_restatement(stub: Stub, statement: Statement, genesis_hash: bytes) -> bool:
    """Return whether a logged statement differs from a withheld one in free text alone."""
    if stub.structure is None or statement["predicateType"] != stub.type:
        return False
    if statement["predicateType"] == ENVELOPE_TYPE:
        # Otherwise any publisher of the same sponsor could put its own words into this one's attestation.
        withheld = stub.envelope
        later = _describe_envelope(statement, genesis_hash)
        if withheld is None or later is None or later.name_hash != withheld.name_hash:
            return False
        if later.publisher != withheld.publisher:
            return False
        statement = unwrap(statement)
    return digest_structure(statement) == stub.structure
