"""A publisher's commitments: ``sealed`` attestations, bound to its ID (specs/protocol/publishers.md, PB9)."""

from __future__ import annotations

from typing import NamedTuple

from glasslog.crypto.merkle import HASH_BYTES
from glasslog.encoding.statement import Statement, decode_statement
from glasslog.errors import ProofError
from glasslog.ledger.entry import SealedEntry, StatementEntry, decode_leaf
from glasslog.predicates.base import read_subjects
from glasslog.predicates.field_types import PUBLISHER, SEALED
from glasslog.predicates.publishers import Envelope, Sealed
from glasslog.publishers.statements import commit_as_publisher, make_sealed, unwrap
from glasslog.sealing.commitments import decode_item

SEALED_TYPE = Sealed.type_uri()


class SealedLeaf(NamedTuple):
    """A logged commitment with its author and entry number; for a publisher's, its name, ``seq`` and ID."""

    commitment: bytes
    author: str
    number: int
    publisher: bytes | None = None


def read_sealed_leaf(leaf: bytes) -> SealedLeaf:
    """Read a member's sealed entry, or the envelope of a publisher's commitment, from a verified bundle.

    Raises:
        ProtocolError: BUNDLE-08 or PRED-nn if the leaf is neither.
    """
    entry = decode_leaf(leaf)
    if isinstance(entry, SealedEntry):
        return SealedLeaf(entry.commitment, entry.author, entry.seq)
    if isinstance(entry, StatementEntry):
        envelope = Envelope.read(statement := decode_statement(entry.statement))
        commitment, publisher = read_commitment(unwrap(statement)), envelope.publisher.digest.get(PUBLISHER)
        if commitment is not None and isinstance(publisher, bytes):
            return SealedLeaf(commitment, envelope.name, envelope.seq, publisher)
    raise ProofError("BUNDLE-08", "the entry is not sealed")


def attest_item(item: bytes, genesis_hash: bytes, publisher: bytes) -> Statement:
    """Return the attestation that a publisher sends in place of a sealed item, whose salt the sponsor must not see.

    Raises:
        DecodeError: SEAL-01 if the item is malformed.
    """
    return make_sealed(commit_as_publisher(genesis_hash, publisher, *decode_item(item)))


def read_commitment(statement: Statement | None) -> bytes | None:
    """Return the commitment in a publisher's ``sealed`` attestation; None for any other statement.

    An attestation with several subjects commits to nothing, because hidden attempts are counted by entry.
    """
    if statement is None or statement["predicateType"] != SEALED_TYPE:
        return None
    subject, *more = read_subjects(statement)
    commitment = subject.digest.get(SEALED)
    return commitment if not more and isinstance(commitment, bytes) and len(commitment) == HASH_BYTES else None


def check_commitment(statement: Statement, genesis_hash: bytes, publisher: bytes, salt: bytes, root: bytes) -> None:
    """Check a revealed salt and content root against the attestation in an envelope that ``publisher`` signed.

    Raises:
        ProofError: BUNDLE-08 if the attestation is not a commitment, or is one to other content or by another ID.
    """
    commitment = read_commitment(statement)
    if commitment is None:
        raise ProofError("BUNDLE-08", "an opening was given for an entry that is not sealed")
    if commitment != commit_as_publisher(genesis_hash, publisher, salt, root):
        raise ProofError("BUNDLE-08", "the opening does not match the entry's commitment")
