"""Closing statements: the signed final states with which validators leave an epoch (specs/protocol/epochs.md).

A validator that has closed signs nothing more in that epoch (Y5). Every node derives the same tip, the epoch's last
height, from the closing statements (Y6).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from glasslog.consensus.messages import SIGNATURE_BYTES, Certificate, VoteKind
from glasslog.consensus.vote_tally import Tally
from glasslog.consensus.wire import certificate_value, read_certificate
from glasslog.crypto.identity import Verify
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader
from glasslog.errors import AdmissionError
from glasslog.ledger.membership import Membership
from glasslog.limits import LEAF_BYTES_MAX

CLOSING_DOMAIN = "glasslog/closing/v1"


@dataclass(frozen=True, slots=True)
class ClosingStatement:
    """A validator's final state in an epoch, signed with its vote key.

    ``kept`` is True if the validator has not lost its state. ``certificate`` is its highest notarize or finalize
    certificate, and ``published`` the largest published size that it knows. ``token`` is the hash of the secret that
    lets it vote again (Y10).
    """

    name: str
    epoch: int
    kept: bool
    certificate: Certificate | None
    published: int
    token: bytes
    signature: bytes = b""

    def to_value(self) -> codec.Value:
        """Return this closing statement (a validator's final state in an epoch) as a CBOR array."""
        return [*self._fields(), self.signature]

    def encode(self) -> bytes:
        """Return the closing statement's canonical encoding, as used in stores and files."""
        return codec.encode(self.to_value())

    def signed_bytes(self, genesis_hash: bytes) -> bytes:
        """Return the message that the vote key signs, which is bound to this network and epoch."""
        return codec.encode([CLOSING_DOMAIN, genesis_hash, *self._fields()])

    def _fields(self) -> list[codec.Value]:
        certificate = None if self.certificate is None else certificate_value(self.certificate)
        return [self.name, self.epoch, self.kept, certificate, self.published, self.token]


def read_closing(r: ArrayReader) -> ClosingStatement:
    """Read a closing statement, without verifying it."""
    name, epoch, kept = r.name("name"), r.uint("epoch"), r.flag("kept")
    certificate = None if r.skip_null() else read_certificate(r.array("certificate"))
    published, token = r.uint("published"), r.bytes("token", exactly=32)
    signature = r.bytes("signature", exactly=SIGNATURE_BYTES)
    r.end()
    return ClosingStatement(name, epoch, kept, certificate, published, token, signature)


def decode_closing(data: bytes) -> ClosingStatement:
    """Return the closing statement that these canonical bytes encode.

    Raises:
        DecodeError: CBOR-nn, WIRE-nn.
    """
    return read_closing(ArrayReader.parse(data, "closing statement", size_max=LEAF_BYTES_MAX))


def check_closing(statement: ClosingStatement, present: Membership, verify: Verify) -> None:
    """Verify that a validator of this epoch signed the closing statement, and verify its certificate.

    Raises:
        AdmissionError: CLOSING-01; CERT-01 if the certificate has too few signers.
        SignatureError: VOTE-01 or VOTE-02 if a signature in the certificate is invalid.
    """
    index, certificate = present.index_of(statement.name), statement.certificate
    if statement.epoch != present.epoch or index is None:
        raise AdmissionError(
            "CLOSING-01", f"{statement.name} is not a validator of epoch {present.epoch}, or closed another epoch"
        )
    if not verify(present.vote_key(index), statement.signed_bytes(present.genesis_hash), statement.signature):
        raise AdmissionError("CLOSING-01", f"{statement.name} did not sign its closing statement")
    if certificate is None:
        return
    if certificate.epoch != present.epoch or certificate.kind is VoteKind.NULLIFY:
        raise AdmissionError(
            "CLOSING-01", f"{statement.name} names a certificate that certifies no height of the epoch"
        )
    Tally(present, verify, 0).verify_certificate(certificate)


# --- the tip (Y6) ---------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class EpochTip:
    """The last height of an epoch. ``certificate`` is None if the epoch certified no height.

    ``by_copies`` is True if too few validators kept their state, so that the tip may omit finalized heights.
    """

    certificate: Certificate | None
    by_copies: bool


def find_tip(statements: Sequence[ClosingStatement], present: Membership) -> EpochTip:
    """Return the epoch's last height according to the validators' verified closing statements (final states)."""
    named = [statement.certificate for statement in statements if statement.certificate is not None]
    kept = {statement.name for statement in statements if statement.kept}
    tip = max(named, key=lambda certificate: (certificate.view, certificate.kind), default=None)
    return EpochTip(tip, len(kept) <= present.faults)


def check_tip(tip: EpochTip, final: Certificate | None) -> None:
    """Check that no locally finalized height is above the epoch's last height as the validators reported it.

    A higher one would show that a closing statement is missing. The check is skipped if too few validators kept their
    state.

    Raises:
        AdmissionError: CLOSING-02.
    """
    view = 0 if tip.certificate is None else tip.certificate.view
    if final is not None and final.view > view and not tip.by_copies:
        raise AdmissionError(
            "CLOSING-02",
            f"a height of view {final.view} is finalized, but the closing statements end the epoch at view {view}",
        )


def list_claims(statements: Iterable[ClosingStatement], size: int) -> tuple[str, ...]:
    """Return the validators whose closing statements report a published checkpoint larger than *size*."""
    return tuple(sorted({statement.name for statement in statements if statement.published > size}))
