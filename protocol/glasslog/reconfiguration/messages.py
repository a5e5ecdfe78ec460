"""The signed messages of a reconfiguration: candidacies, the reconfiguration itself and approvals (Y2, Y6, Y7).

All are deterministic CBOR (specs/protocol/wire.cddl). ``validation`` verifies them.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import IntEnum
from functools import cached_property
from hashlib import sha256
from itertools import pairwise

from glasslog import codec
from glasslog.codec import ArrayReader
from glasslog.entry import ChangeLeaf, Member, encode_leaf, member_value, read_member
from glasslog.errors import DecodeError
from glasslog.identity import MLDSA44_SIGNATURE_BYTES
from glasslog.limits import LEAF_BYTES_MAX, MESSAGE_BYTES_MAX, VALIDATORS_MAX

CHANGE_DOMAIN = "glasslog/change/v1"
APPROVAL_DOMAIN = "glasslog/approval/v1"
CANDIDATE_DOMAIN = "glasslog/candidate/v1"
NO_NETWORK = b""  # the genesis hash in a candidacy for a network that does not exist yet
RULES_MIN = 2  # the first version of the rules that supports reconfiguration


class Stopped(IntEnum):
    """The reason why an approver's validator no longer takes part in the ending epoch (Y7)."""

    CLOSED = 1
    SWITCHED_OFF = 2  # no machine runs with its keys until it has applied the reconfiguration


@dataclass(frozen=True, slots=True)
class Candidate:
    """A member's proposed record for the next epoch, with a proof of possession for each new key, in key order."""

    member: Member
    proofs: tuple[bytes, ...]

    def to_value(self) -> codec.Value:
        """Return the candidate as a CBOR array."""
        return [member_value(self.member), list(self.proofs)]


def candidate_bytes(genesis_hash: bytes, ends: int, member: Member) -> bytes:
    """Return the message that each new key of *member* signs, bound to this network and the ending epoch."""
    return codec.encode([CANDIDATE_DOMAIN, genesis_hash, ends, member_value(member)])


def read_candidate(r: ArrayReader) -> Candidate:
    """Read a candidate, without verifying its signatures."""
    member, proofs = read_member(r.array("member")), r.array("proofs", most=7)
    found = tuple([proofs.bytes("proof", most=MLDSA44_SIGNATURE_BYTES) for _ in range(proofs.left)])
    r.end()
    return Candidate(member, found)


@dataclass(frozen=True)
class Change:
    """A reconfiguration: the last height of epoch ``ends``, and the members after it (Y6, Y7).

    ``tip`` is the digest of the last height. ``by_copies`` is True if too few validators kept their state; the tip is
    then the highest complete height in any copy of the log. ``tokens`` are the hashes of the secrets that validators
    stored when they stopped voting in the epoch (Y10).
    """

    genesis_hash: bytes
    ends: int
    members_before: bytes
    members_after: bytes
    version: int
    tip: bytes
    by_copies: bool = False
    tokens: tuple[tuple[str, bytes], ...] = ()

    def encode(self) -> bytes:
        """Return the canonical bytes, which are logged and which every approval covers."""
        tokens: list[codec.Value] = [[name, token] for name, token in self.tokens]
        return codec.encode(
            [
                CHANGE_DOMAIN, self.genesis_hash, self.ends, self.members_before, self.members_after, self.version,
                self.tip, self.by_copies, tokens,
            ]
        )  # fmt: skip

    @cached_property
    def digest(self) -> bytes:
        """The SHA-256 of the encoding, which operators compare before they approve."""
        return sha256(self.encode()).digest()

    @property
    def leaf(self) -> bytes:
        """The leaf that begins the reconfiguration's height."""
        return encode_leaf(ChangeLeaf(self.encode()))

    @classmethod
    def decode(cls, data: bytes) -> Change:
        """Decode a reconfiguration.

        Raises:
            DecodeError: CBOR-nn or WIRE-01; CHANGE-01 for an unsupported version or unsorted tokens.
        """
        r = ArrayReader.parse(data, "change", size_max=LEAF_BYTES_MAX, domain=CHANGE_DOMAIN)
        genesis_hash, ends = r.bytes("genesis-hash", exactly=32), r.uint("epoch")
        before, after = r.bytes("members before", exactly=32), r.bytes("members after", exactly=32)
        version, tip, by_copies = r.uint("version"), r.bytes("tip", exactly=32), r.flag("by-copies")
        listed = r.array("tokens", most=VALIDATORS_MAX)
        tokens = tuple([_read_token(listed.array("token")) for _ in range(listed.left)])
        r.end()
        if version < RULES_MIN:
            raise DecodeError("CHANGE-01", f"version {version} of the rules does not support reconfiguration")
        check_order([name for name, _ in tokens], "tokens")
        return cls(genesis_hash, ends, before, after, version, tip, by_copies, tokens)


def _read_token(r: ArrayReader) -> tuple[str, bytes]:
    name, token = r.name("name"), r.bytes("hash", exactly=32)
    r.end()
    return name, token


def check_order(names: Sequence[str], what: str) -> None:
    """Check that names are unique and ascending; raise ``DecodeError`` CHANGE-01 otherwise."""
    if any(a >= b for a, b in pairwise(names)):
        raise DecodeError("CHANGE-01", f"the {what} are not sorted by name, or a name appears twice")


@dataclass(frozen=True, slots=True)
class Approval:
    """A validator's approval of a reconfiguration, signed with its governance key, at most once per epoch (Y7)."""

    name: str
    stopped: Stopped
    signature: bytes

    def to_value(self) -> codec.Value:
        """Return the approval as a CBOR array."""
        return [self.name, int(self.stopped), self.signature]


def approval_bytes(change: Change, stopped: Stopped) -> bytes:
    """Return the message that a governance key signs to approve a reconfiguration."""
    return codec.encode([APPROVAL_DOMAIN, change.digest, int(stopped)])


def read_approval(r: ArrayReader) -> Approval:
    """Read an approval, without verifying its signature."""
    name, stopped, signature = r.name("name"), r.uint("stopped"), r.bytes("signature", exactly=64)
    r.end()
    if stopped not in tuple(Stopped):
        raise DecodeError("CHANGE-01", f"the approval by {name} has the unknown stop reason {stopped}")
    return Approval(name, Stopped(stopped), signature)


@dataclass(frozen=True, slots=True)
class Decision:
    """A reconfiguration with a quorum's approvals. Like a certificate, it finalizes the epoch's last height (Y6)."""

    change: Change
    approvals: tuple[Approval, ...]

    def to_value(self) -> codec.Value:
        """Return the reconfiguration and its approvals as a CBOR array."""
        return [self.change.encode(), [approval.to_value() for approval in self.approvals]]

    def encode(self) -> bytes:
        """Return the canonical bytes, as kept in stores and files."""
        return codec.encode(self.to_value())


def read_decision(r: ArrayReader) -> Decision:
    """Read a reconfiguration with its approvals, without verifying them."""
    change, approvals = Change.decode(r.bytes("change", most=LEAF_BYTES_MAX)), r.array("approvals", most=VALIDATORS_MAX)
    found = tuple([read_approval(approvals.array("approval")) for _ in range(approvals.left)])
    r.end()
    return Decision(change, found)


def decode_decision(data: bytes) -> Decision:
    """Decode a stored reconfiguration with its approvals."""
    return read_decision(ArrayReader.parse(data, "approved reconfiguration", size_max=MESSAGE_BYTES_MAX))
