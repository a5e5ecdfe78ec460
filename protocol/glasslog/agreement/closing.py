"""The closing statement: a validator's last word in an epoch, and the height at which the epoch ends (epochs.md).

Who closed signs nothing more there (Y5). From these statements everybody finds the same tip (Y6).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from glasslog import codec
from glasslog.agreement.messages import SIGNATURE_BYTES, Certificate, VoteKind
from glasslog.agreement.tally import Tally
from glasslog.agreement.wire import certificate_value, read_certificate
from glasslog.codec import ArrayReader
from glasslog.errors import AdmissionError
from glasslog.identity import Verify
from glasslog.limits import LEAF_BYTES_MAX
from glasslog.membership import Membership

CLOSING_DOMAIN = "glasslog/closing/v1"


@dataclass(frozen=True, slots=True)
class ClosingStatement:
    """What a validator knew when it closed an epoch, under its vote key.

    ``kept`` says that it kept its state, ``certificate`` is the highest N or F certificate that it holds,
    ``published`` the largest published size that it knows, ``token`` the hash of what lets it vote again (Y10).
    """

    name: str
    epoch: int
    kept: bool
    certificate: Certificate | None
    published: int
    token: bytes
    signature: bytes = b""

    def to_value(self) -> codec.Value:
        """Return the seven fields as they are encoded."""
        return [*self._fields(), self.signature]

    def encode(self) -> bytes:
        """Return the canonical bytes (stores and files keep it this way)."""
        return codec.encode(self.to_value())

    def signed_bytes(self, genesis_hash: bytes) -> bytes:
        """Return what the vote key signs: for this network and epoch."""
        return codec.encode([CLOSING_DOMAIN, genesis_hash, *self._fields()])

    def _fields(self) -> list[codec.Value]:
        certificate = None if self.certificate is None else certificate_value(self.certificate)
        return [self.name, self.epoch, self.kept, certificate, self.published, self.token]


def read_closing(r: ArrayReader) -> ClosingStatement:
    """Read a closing statement; ``check_closing`` judges it."""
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
    """Check that a validator of this epoch made the statement, and that its certificate holds.

    Raises:
        AdmissionError: CLOSING-01, or CERT-01: too few signed the certificate.
        SignatureError: VOTE-01 or VOTE-02, a signature in the certificate does not hold.
    """
    index, certificate = present.index_of(statement.name), statement.certificate
    if statement.epoch != present.epoch or index is None:
        raise AdmissionError(
            "CLOSING-01", f"{statement.name} is no validator of epoch {present.epoch}, or closed another"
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
    """Where an epoch ends. ``certificate`` is None where it certified no height: then it ends where it began.

    ``by_copies``: too few validators kept their state, so the tip may miss what was final.
    """

    certificate: Certificate | None
    by_copies: bool


def find_tip(statements: Sequence[ClosingStatement], present: Membership) -> EpochTip:
    """Return the tip that checked closing statements lead to."""
    named = [statement.certificate for statement in statements if statement.certificate is not None]
    kept = {statement.name for statement in statements if statement.kept}
    tip = max(named, key=lambda each: (each.view, each.kind), default=None)
    return EpochTip(tip, len(kept) <= present.faults)


def check_tip(tip: EpochTip, final: Certificate | None) -> None:
    """Check that what is *final* here does not lie above the tip: that shows that a closing statement is missing.

    By copies it shows nothing.

    Raises:
        AdmissionError: CLOSING-02.
    """
    view = 0 if tip.certificate is None else tip.certificate.view
    if final is not None and final.view > view and not tip.by_copies:
        raise AdmissionError("CLOSING-02", f"a height of view {final.view} is final, and the tip is of view {view}")


def list_claims(statements: Iterable[ClosingStatement], size: int) -> tuple[str, ...]:
    """Return who says in its closing statement that more than *size* leaves are published: ask them for the note."""
    return tuple(sorted({statement.name for statement in statements if statement.published > size}))
