"""Approvals of a reconfiguration by governance keys, and the decision that they support (Y7, RC1, RC6)."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import IntEnum
from functools import cached_property
from hashlib import sha256

from glasslog.crypto.identity import Verify, verify_ed25519
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader
from glasslog.errors import AdmissionError, DecodeError
from glasslog.ledger.membership import Membership
from glasslog.limits import LEAF_BYTES_MAX, MESSAGE_BYTES_MAX, VALIDATORS_MAX
from glasslog.reconfiguration.messages import TIME_MAX, Change, check_order

APPROVAL_DOMAIN = "glasslog/approval/v1"
TERMS_DOMAIN = "glasslog/change-terms/v1"


@dataclass(frozen=True)
class ChangeTerms:
    """What institutes approve while the log runs: a reconfiguration with an expiry, in ms, instead of a tip (RC1)."""

    genesis_hash: bytes
    ends: int
    members_before: bytes
    members_after: bytes
    version: int
    expires: int

    @classmethod
    def of(cls, change: Change, expires: int) -> ChangeTerms:
        """Return the terms that allow a reconfiguration until this time."""
        members = change.members_before, change.members_after
        return cls(change.genesis_hash, change.ends, *members, change.version, expires)

    def at(self, tip: bytes) -> Change:
        """Return the reconfiguration that carries out these terms after the height with this digest (RC4)."""
        return Change(self.genesis_hash, self.ends, self.members_before, self.members_after, self.version, tip)

    def encode(self) -> bytes:
        """Return the canonical bytes, which governance keys sign."""
        members = self.members_before, self.members_after
        return codec.encode([TERMS_DOMAIN, self.genesis_hash, self.ends, *members, self.version, self.expires])

    @cached_property
    def digest(self) -> bytes:
        """The fingerprint that institutes compare, and that readiness statements name."""
        return sha256(self.encode()).digest()

    @classmethod
    def decode(cls, data: bytes) -> ChangeTerms:
        """Decode terms, or raise ``DecodeError``."""
        r = ArrayReader.parse(data, "terms", size_max=LEAF_BYTES_MAX, domain=TERMS_DOMAIN)
        genesis_hash, ends = r.bytes("genesis-hash", exactly=32), r.uint("epoch")
        before, after = r.bytes("members before", exactly=32), r.bytes("members after", exactly=32)
        version, expires = r.uint("version"), read_expiry(r)
        r.end()
        return cls(genesis_hash, ends, before, after, version, expires)


def read_expiry(r: ArrayReader) -> int:
    """Read an expiry that can be shown as a date."""
    expires = r.uint("expiry")
    if expires > TIME_MAX:
        raise DecodeError("CHANGE-01", "the reconfiguration expires after the year 9999")
    return expires


class Stopped(IntEnum):
    """The reason why an approver's validator no longer takes part in the ending epoch (Y7)."""

    CLOSED = 1
    SWITCHED_OFF = 2  # no machine runs with its keys until it has applied the reconfiguration


@dataclass(frozen=True, slots=True)
class Approval:
    """A validator's approval of a reconfiguration, signed with its governance key.

    ``stopped`` is None in an approval of terms, which says nothing about the validator (RC1).
    """

    name: str
    stopped: Stopped | None
    signature: bytes

    def to_value(self) -> codec.Value:
        """Return the approval as a CBOR array."""
        return [self.name, None if self.stopped is None else int(self.stopped), self.signature]


def approval_bytes(change: Change, stopped: Stopped) -> bytes:
    """Return the message that a governance key signs to approve the outcome of a closing (Y7)."""
    return codec.encode([APPROVAL_DOMAIN, change.digest, int(stopped)])


def read_approval(r: ArrayReader) -> Approval:
    """Read an approval, without verifying its signature."""
    name, stopped, signature = (
        r.name("name"),
        None if r.skip_null() else r.uint("stopped"),
        r.bytes("signature", exactly=64),
    )
    r.end()
    if stopped not in (None, *Stopped):
        raise DecodeError("CHANGE-01", f"the approval by {name} has the unknown stop reason {stopped}")
    return Approval(name, None if stopped is None else Stopped(stopped), signature)


def read_approvals(r: ArrayReader) -> tuple[Approval, ...]:
    """Read the next field as a list of approvals."""
    listed = r.array("approvals", most=VALIDATORS_MAX)
    return tuple([read_approval(listed.array("approval")) for _ in range(listed.left)])


@dataclass(frozen=True, slots=True)
class Finality:
    """The proof that consensus decided a reconfiguration: its encoded proposal and finalize certificate (RC6)."""

    expires: int  # of the approved terms
    proposal: bytes
    certificate: bytes


@dataclass(frozen=True, slots=True)
class Decision:
    """A reconfiguration with a quorum's approvals. Like a certificate, it finalizes the epoch's last height (Y6).

    ``finality`` is None after a closing. Otherwise the approvals are of terms, and decide nothing without it.
    """

    change: Change
    approvals: tuple[Approval, ...]
    finality: Finality | None = None

    def to_value(self) -> codec.Value:
        """Return the reconfiguration and its approvals as a CBOR array."""
        value: list[codec.Value] = [self.change.encode(), [approval.to_value() for approval in self.approvals]]
        if self.finality is not None:
            value += [self.finality.expires, self.finality.proposal, self.finality.certificate]
        return value

    def encode(self) -> bytes:
        """Return the canonical bytes, as kept in stores and files."""
        return codec.encode(self.to_value())


def read_decision(r: ArrayReader) -> Decision:
    """Read a reconfiguration with its approvals, without verifying them."""
    change, approvals = Change.decode(r.bytes("change", most=LEAF_BYTES_MAX)), read_approvals(r)
    finality = None
    if r.left:
        expires, proposal = read_expiry(r), r.bytes("proposal", most=LEAF_BYTES_MAX)
        finality = Finality(expires, proposal, r.bytes("certificate", most=LEAF_BYTES_MAX))
    r.end()
    return Decision(change, approvals, finality)


def decode_decision(data: bytes) -> Decision:
    """Decode a stored reconfiguration with its approvals."""
    return read_decision(ArrayReader.parse(data, "approved reconfiguration", size_max=MESSAGE_BYTES_MAX))


def check_approvals(
    change: Change | ChangeTerms, approvals: Sequence[Approval], present: Membership, verify: Verify = verify_ed25519
) -> None:
    """Verify that a quorum of the ending epoch's validators approved a reconfiguration. Every approval must be valid.

    Raises:
        DecodeError: CHANGE-01, the approvals are not sorted by name.
        AdmissionError: CHANGE-06.
    """
    check_order([approval.name for approval in approvals], "approvals")
    for approval in approvals:
        member = present.member(approval.name)
        key = None if member is None or present.index_of(approval.name) is None else member.governance_key
        if key is None:
            fact = f"{approval.name} approves, but was not a validator with a governance key in epoch {present.epoch}"
            raise AdmissionError("CHANGE-06", fact)
        signed = _find_signed_bytes(change, approval)
        if signed is None or not verify(key, signed, approval.signature):
            raise AdmissionError("CHANGE-06", f"the approval by {approval.name} is not for this reconfiguration")
    if len(approvals) < present.quorum:
        fact = f"only {len(approvals)} of {len(present.validators)} validators approve, and {present.quorum} must"
        raise AdmissionError("CHANGE-06", fact)


def _find_signed_bytes(change: Change | ChangeTerms, approval: Approval) -> bytes | None:
    """Return what an approval must have signed, or None if it is the wrong kind of approval."""
    if isinstance(change, ChangeTerms):
        return change.encode() if approval.stopped is None else None
    return None if approval.stopped is None else approval_bytes(change, approval.stopped)
