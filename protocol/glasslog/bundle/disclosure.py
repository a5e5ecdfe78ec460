"""Selective disclosure: reveal a sealed entry to one reader, with its bundle (X6, X8 and X9)."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from hashlib import sha256

from glasslog.bundle.encoding import BUNDLE_BYTES_MAX, PUBLISHER_HEAD, entry_bundle, with_opening
from glasslog.bundle.verifier import Verified, verify_bundle
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader
from glasslog.encoding.statement import Statement, decode_statement
from glasslog.errors import DecodeError, ProofError, ProtocolError
from glasslog.ledger.block import decode_header_leaf
from glasslog.ledger.entry import SealedEntry, StatementEntry, decode_leaf
from glasslog.predicates import network_members as predicate
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import Commitment
from glasslog.publishers.statements import VerifiedEnvelope, verify_publisher_entry
from glasslog.sealing.commitments import Opening, compute_commitment
from glasslog.sealing.disclosure_encryption import ENVELOPE_BYTES_MAX, Envelope
from glasslog.sealing.openings import (
    OPENINGS_BYTES_MAX,
    RevealedContent,
    decode_openings,
    encode_openings,
    open_member,
    read_openings,
)
from glasslog.sealing.publisher_commitments import check_commitment
from glasslog.trust.policy import Policy

DISCLOSURE_DOMAIN = "glasslog/disclosed/v1"
QUEUED_DISCLOSURE_DOMAIN = "glasslog/disclosed/v2"
DISCLOSURE_PURPOSE = "disclosure"


def check_openings(bundle: bytes, openings: Sequence[Opening]) -> RevealedContent:
    """Check openings against the commitment of a bundle's sealed entry, without verifying the bundle.

    Raises:
        ProtocolError: BUNDLE-nn for a malformed bundle; BUNDLE-08 if the entry is not sealed or differs; SEAL-05.
    """
    decoded = entry_bundle(bundle)
    try:
        entry, header = decode_leaf(decoded.entry), decode_header_leaf(decoded.header)[0]
    except DecodeError as error:
        raise DecodeError("BUNDLE-01", f"not a bundle: {error.fact}") from error
    if isinstance(entry, StatementEntry) and bundle.startswith(PUBLISHER_HEAD):
        envelope = verify_publisher_entry(decode_statement(entry.statement), header.genesis_hash)
        if isinstance(envelope, VerifiedEnvelope):
            opened = read_openings(openings)
            check_commitment(
                envelope.statement, header.genesis_hash, envelope.publisher, opened.salt, opened.content_root
            )
            return opened
    if not isinstance(entry, SealedEntry):
        raise ProofError("BUNDLE-08", "an opening was given for an entry that is not sealed")
    opened = read_openings(openings)
    if entry.commitment != compute_commitment(
        header.genesis_hash, entry.author, entry.seq, opened.salt, opened.content_root
    ):
        raise ProofError("BUNDLE-08", "the opening does not match the entry's commitment")
    return opened


def fits(bundle: bytes, opening: Opening) -> bool:
    """Return whether an opening (the revealed content) matches the commitment of a bundle's sealed entry."""
    try:
        check_openings(bundle, [opening])
    except ProtocolError:
        return False
    return True


def open_bundle(bundle: bytes, opening: Opening) -> bytes:
    """Return the bundle with its sealed entry's opening (the revealed content) added.

    Raises:
        ProtocolError: as ``check_openings``.
    """
    check_openings(bundle, [opening])
    return with_opening(bundle, opening)


@dataclass(frozen=True, slots=True)
class Disclosure:
    """The plaintext of a disclosure: the bundle of a sealed entry, and openings of that entry.

    For a queued attestation (X10), the entry is a period's batch. ``openings`` then reveal the attestation's place in
    the batch, and ``member`` reveals the attestation.
    """

    bundle: bytes
    openings: tuple[Opening, ...]
    member: tuple[Opening, ...] = ()

    def encode(self) -> bytes:
        """Return the bytes to encrypt."""
        openings = encode_openings(self.openings)
        if self.member:
            return codec.encode([QUEUED_DISCLOSURE_DOMAIN, self.bundle, openings, encode_openings(self.member)])
        return codec.encode([DISCLOSURE_DOMAIN, self.bundle, openings])

    @classmethod
    def decode(cls, data: bytes) -> Disclosure:
        """Decode a decrypted disclosure.

        Raises:
            DecodeError: SEAL-09 if it is malformed; SEAL-04 if its openings are invalid.
        """
        is_queued = data[1:].startswith(codec.encode(QUEUED_DISCLOSURE_DOMAIN))  # after the array's head
        domain = QUEUED_DISCLOSURE_DOMAIN if is_queued else DISCLOSURE_DOMAIN
        try:
            reader = ArrayReader.parse(data, "disclosure", size_max=ENVELOPE_BYTES_MAX, domain=domain)
            bundle = reader.bytes("bundle", most=BUNDLE_BYTES_MAX)
            openings = reader.bytes("openings", most=OPENINGS_BYTES_MAX)
            member = reader.bytes("member", most=OPENINGS_BYTES_MAX) if is_queued else None
            reader.end()
        except DecodeError as error:
            raise DecodeError("SEAL-09", f"not a disclosure: {error.fact}") from error
        return cls(bundle, decode_openings(openings), () if member is None else decode_openings(member))

    def reveal(self) -> RevealedContent:
        """Check every opening against the bundle's entry, and return the content, without verifying the bundle.

        Raises:
            ProtocolError: as ``check_openings`` and ``open_member``.
        """
        opened = check_openings(with_opening(self.bundle, None), self.openings)
        return open_member(opened, self.member) if self.member else opened

    def verify(self, policy: Policy) -> tuple[Verified, RevealedContent]:
        """Verify the bundle against the policy, and every opening against the entry it proves.

        Raises:
            ProtocolError: as ``verify_bundle`` and ``reveal``.
        """
        return verify_bundle(with_opening(self.bundle, None), policy), self.reveal()


def disclosure_statement(
    file: bytes, *, author: str, number: int, entry: bytes, opened: Sequence[str], at: str
) -> Statement:
    """Return the attestation, meant to be sealed, that records to whom an entry was disclosed and when.

    ``entry`` is the disclosed leaf, ``opened`` the revealed fields (empty for all), and ``at`` an RFC 3339 time.

    Raises:
        DecodeError: SEAL-06 if ``file`` is not an envelope; PRED-nn or STMT-nn.
    """
    envelope = Envelope.decode(file)
    disclosure = predicate.Disclosure(
        to=predicate.DisclosedTo(name=envelope.name, digest={"sha256": envelope.fingerprint}),
        at=at,
        fields=tuple(opened),
        file=Commitment(digest={"sha256": sha256(file).digest()}),
    )
    return disclosure.statement(Subject(f"{author}/{number}", {"sha256": sha256(entry).digest()}))
