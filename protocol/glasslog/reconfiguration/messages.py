"""The signed messages of a reconfiguration: candidacies and the reconfiguration itself (Y2, Y6).

All are deterministic CBOR (specs/protocol/wire.cddl). ``validation`` verifies them.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from hashlib import sha256
from itertools import pairwise

from glasslog.crypto.identity import MLDSA44_SIGNATURE_BYTES
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader
from glasslog.errors import DecodeError
from glasslog.ledger.entry import ChangeLeaf, Member, encode_leaf, member_value, read_member
from glasslog.limits import LEAF_BYTES_MAX, VALIDATORS_MAX

CHANGE_DOMAIN = "glasslog/change/v1"
CANDIDATE_DOMAIN = "glasslog/candidate/v1"
NO_NETWORK = b""  # the genesis hash in a candidacy for a network that does not exist yet
TIME_MAX = 253_402_300_799_999  # the last millisecond of the year 9999
RULES_MIN = 2  # the first version of the rules that supports reconfiguration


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
                CHANGE_DOMAIN,
                self.genesis_hash,
                self.ends,
                self.members_before,
                self.members_after,
                self.version,
                self.tip,
                self.by_copies,
                tokens,
            ]
        )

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
