"""Encode and decode every kind of log leaf (specs/protocol/log.md, L2).

A leaf is a deterministic-CBOR array whose first element is its kind. The exception is a third party's signed statement
(tag 18), which is stored byte for byte. ``decode_leaf`` is strict, and ``encode_leaf`` is its inverse.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from enum import IntEnum
from functools import lru_cache
from typing import assert_never

import cbor2

from glasslog.crypto import cose
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader, Value
from glasslog.encoding.statement import Statement, read_statement
from glasslog.errors import DecodeError
from glasslog.limits import HEADER_LEAF_BYTES_MAX, LEAF_BYTES_MAX
from glasslog.rule_versions import FIRST, NEWEST, Rules

GENESIS_VERSION = 1
WAIVED_GENESIS_VERSION = 2  # of a log whose members waive the consortium's rules (L17)
ED25519_BYTES = 32
MLDSA44_BYTES = 1312
QUOTA_MAX = (1 << 32) - 1
_SIGNED_ITEMS_MAX = 64  # a valid signed statement has five outside its protected header

_JURISDICTION = re.compile(r"[A-Z]{2,8}")
_ORIGIN = re.compile(r"[!-*,-~]{1,255}")  # a C2SP key name, kept to printable ASCII: no space, no "+"

# The first bytes of each kind of leaf, so that bulk readers can filter leaves without decoding them.
STATEMENT_START, SEALED_START = b"\x84\x00", b"\x84\x01"
ENDING_START, HEADER_START = b"\x87\x02", b"\x82\x03"
FOUNDING_STARTS = GENESIS_START, MEMBERSHIP_START = b"\x86\x04", b"\x83\x05"
CHANGE_START = b"\x82\x06"
SIGNED_START = cose.SIGNED_START


class LeafKind(IntEnum):
    """The kind of a leaf: its first array element, or the tag of a signed statement."""

    STATEMENT = 0
    SEALED = 1
    ENDING = 2
    HEADER = 3
    GENESIS = 4
    MEMBERSHIP = 5
    CHANGE = 6
    SIGNED = 18


class Role(IntEnum):
    """A member's role in the network."""

    VALIDATOR = 0
    AUTHOR = 1
    OBSERVER = 2


@dataclass(frozen=True, slots=True)
class StatementEntry:
    """An attestation entry, ``[0, author, seq, statement]``; ``statement`` is in canonical CBOR."""

    author: str
    seq: int
    statement: bytes


@dataclass(frozen=True, slots=True)
class SealedEntry:
    """A sealed entry, ``[1, author, seq, commitment]``: a 32-byte commitment to content kept outside the log."""

    author: str
    seq: int
    commitment: bytes


@dataclass(frozen=True, slots=True)
class HeightEnd:
    """The last leaf of a height, ``[2, height, view, epoch, time, membership-hash, block-count]``; time in ms."""

    height: int
    view: int
    epoch: int
    time: int
    membership_hash: bytes
    block_count: int


@dataclass(frozen=True, slots=True)
class HeaderLeaf:
    """The leaf that follows a block's entries, ``[3, bstr]``: the block header's COSE_Sign1."""

    sign1: bytes


@dataclass(frozen=True, slots=True)
class Genesis:
    """The log's first leaf, ``[4, version, network, origin, time, membership-hash]``; ``time`` is in milliseconds.

    The version is 2 if the founding members waive the consortium's rules (L17), and otherwise 1.
    """

    network: str
    origin: str
    time: int
    membership_hash: bytes
    is_waived: bool = False


@dataclass(frozen=True, slots=True)
class Member:
    """A network member: its raw public keys, and its quotas of entries and bytes per height.

    ``waives`` declares that its epoch need not follow the consortium's rules on validators and jurisdictions (L17).
    """

    name: str
    role: Role
    jurisdiction: str
    network_key: bytes | None
    vote_key: bytes | None
    log_key: bytes | None
    cosign_ed25519: bytes | None
    cosign_mldsa44: bytes | None
    author_key: bytes | None
    governance_key: bytes | None
    quota_entries: int
    quota_bytes: int
    waives: bool = False

    @property
    def key_fields(self) -> tuple[bytes | None, ...]:
        """The member's public keys in encoding order, with None for each key that it lacks."""
        return (
            self.network_key,
            self.vote_key,
            self.log_key,
            self.cosign_ed25519,
            self.cosign_mldsa44,
            self.author_key,
            self.governance_key,
        )


@dataclass(frozen=True, slots=True)
class MembershipLeaf:
    """The leaf that admits a member for one epoch, ``[5, epoch, member]``."""

    epoch: int
    member: Member


@dataclass(frozen=True, slots=True)
class ChangeLeaf:
    """The reconfiguration that ends an epoch, ``[6, bstr]``. The next epoch's membership leaves follow it."""

    change: bytes


@dataclass(frozen=True, slots=True)
class SignedStatementLeaf:
    """A third party's tagged COSE_Sign1, byte for byte (RFC 9943)."""

    sign1: bytes


type Leaf = (
    StatementEntry | SealedEntry | HeightEnd | HeaderLeaf | Genesis | MembershipLeaf | ChangeLeaf | SignedStatementLeaf
)

# --- entries, the hot kinds -----------------------------------------------------------------------


def entry_prefix(kind: LeafKind, author: str, seq: int) -> bytes:
    """Return the prefix of entry ``seq`` of ``author``: everything before the statement or the commitment.

    Raises:
        ValueError: ``author`` is not a name, or ``seq`` is outside 64 bits.
    """
    return _entry_head(kind, author) + codec.encode_head(0, seq)


@lru_cache(256)  # a network has few authors
def _entry_head(kind: LeafKind, author: str) -> bytes:
    if not codec.is_name(author):
        raise ValueError(f"{author!r} is not a name")
    return bytes((0x84, kind)) + codec.encode(author)


def number_entry(author: str, seq: int, statement_cbor: bytes) -> bytes:
    """Return the entry for an already validated statement, by prefixing its author and sequence number."""
    return entry_prefix(LeafKind.STATEMENT, author, seq) + statement_cbor


type CheckedEntry = tuple[Statement | None, int]
"""The statement of a valid attestation entry, or None for other entries, and the number of items that were decoded."""


def check_entry(data: bytes, author: str, seq: int, rules: Rules = FIRST) -> CheckedEntry:
    """Fully validate one entry of a block under its epoch's rules.

    Raises:
        DecodeError: ENTRY-01 to ENTRY-03, CBOR-nn, STMT-nn or COSE-nn.
    """
    if data.startswith(STATEMENT_START):
        return read_statement(_remove_prefix(data, LeafKind.STATEMENT, author, seq), rules)
    kind = leaf_kind(data)
    if kind is LeafKind.SIGNED:
        from glasslog.encoding.lenient_cbor import count_items  # lazy: a model's proof has no signed statement

        signed = cose.parse_signed_statement(data, items_max=_SIGNED_ITEMS_MAX)
        return None, count_items(signed.headers)
    if kind not in (LeafKind.STATEMENT, LeafKind.SEALED):
        raise DecodeError("ENTRY-02", f"a leaf of kind {kind.value} is not an author's entry")
    commitment = _remove_prefix(data, kind, author, seq)  # fails for an attestation in an array of another length
    if len(commitment) != 34 or not commitment.startswith(b"\x58\x20"):
        raise DecodeError("ENTRY-01", "the commitment of a sealed entry is not 32 bytes")
    return None, 0


def _remove_prefix(data: bytes, kind: LeafKind, author: str, seq: int) -> bytes:
    prefix = entry_prefix(kind, author, seq)
    if not data.startswith(prefix):
        raise DecodeError("ENTRY-03", f"the entry does not have the expected author {author} and number {seq}")
    return data[len(prefix) :]


# --- any leaf -------------------------------------------------------------------------------------


def leaf_kind(data: bytes) -> LeafKind:
    """Return the kind of a leaf by its first bytes, without looking at the rest.

    Raises:
        DecodeError: ENTRY-01, not a leaf of any kind.
    """
    if data.startswith(SIGNED_START):
        return LeafKind.SIGNED
    if len(data) >= 2 and data[0] >> 5 == 4 and data[1] <= LeafKind.CHANGE:
        return LeafKind(data[1])
    raise DecodeError("ENTRY-01", "the bytes are not a leaf of any kind")


def read_prefix(data: bytes) -> tuple[LeafKind, str, int]:
    """Return the kind, author and sequence number from the prefix of an attestation entry or sealed entry.

    Raises:
        DecodeError: ENTRY-01 if the data has no such prefix.
    """
    kind = leaf_kind(data)
    if not data.startswith((STATEMENT_START, SEALED_START)):
        raise DecodeError("ENTRY-01", "the leaf is neither an attestation entry nor a sealed entry")
    author, at = codec.read_item(data, 2)
    seq, _ = codec.read_item(data, at)
    if not isinstance(author, str) or not codec.is_name(author) or type(seq) is not int or seq < 0:
        raise DecodeError("ENTRY-01", "the leaf does not begin with an author and a number")
    return kind, author, seq


def encode_leaf(leaf: Leaf) -> bytes:
    """Return the leaf's bytes."""
    match leaf:
        case StatementEntry():
            return number_entry(leaf.author, leaf.seq, leaf.statement)
        case SealedEntry():
            return entry_prefix(LeafKind.SEALED, leaf.author, leaf.seq) + codec.encode(leaf.commitment)
        case HeightEnd():
            return codec.encode(
                [2, leaf.height, leaf.view, leaf.epoch, leaf.time, leaf.membership_hash, leaf.block_count]
            )
        case HeaderLeaf():
            return codec.encode([3, leaf.sign1])
        case Genesis():
            version = WAIVED_GENESIS_VERSION if leaf.is_waived else GENESIS_VERSION
            return codec.encode([4, version, leaf.network, leaf.origin, leaf.time, leaf.membership_hash])
        case MembershipLeaf():
            return codec.encode([5, leaf.epoch, member_value(leaf.member)])
        case ChangeLeaf():
            return codec.encode([6, leaf.change])
        case SignedStatementLeaf():
            return leaf.sign1
        case _:
            assert_never(leaf)


def decode_leaf(data: bytes) -> Leaf:
    """Decode a leaf, checking everything except signatures and rules that depend on other leaves.

    Leaves of every version of the rules are accepted, because only other leaves tell which version applies.

    Raises:
        DecodeError: ENTRY-nn, CBOR-nn, WIRE-01, STMT-nn, COSE-nn, MEMBER-nn.
    """
    kind = leaf_kind(data)
    if len(data) > LEAF_BYTES_MAX:
        raise DecodeError("CBOR-01", f"a leaf of {len(data)} bytes, at most {LEAF_BYTES_MAX} allowed")
    if kind is LeafKind.SIGNED:
        cose.parse_signed_statement(data)
        return SignedStatementLeaf(data)
    if kind in (LeafKind.STATEMENT, LeafKind.SEALED):
        kind, author, seq = read_prefix(data)
        check_entry(data, author, seq, NEWEST)
        rest = data[len(entry_prefix(kind, author, seq)) :]
        return StatementEntry(author, seq, rest) if kind is LeafKind.STATEMENT else SealedEntry(author, seq, rest[2:])
    reader = ArrayReader.parse(data, f"{kind.name.lower()} leaf", size_max=LEAF_BYTES_MAX)
    reader.uint("kind")
    leaf = _read_leaf(kind, reader)
    reader.end()
    return leaf


def _read_leaf(kind: LeafKind, r: ArrayReader) -> Leaf:
    if kind is LeafKind.ENDING:
        return HeightEnd(
            r.uint("height"),
            r.uint("view"),
            r.uint("epoch"),
            r.uint("time"),
            r.bytes("membership-hash", exactly=32),
            r.uint("block-count"),
        )
    if kind is LeafKind.HEADER:
        return HeaderLeaf(r.bytes("COSE_Sign1", most=HEADER_LEAF_BYTES_MAX))
    if kind is LeafKind.MEMBERSHIP:
        return MembershipLeaf(r.uint("epoch"), read_member(r.array("member")))
    if kind is LeafKind.CHANGE:
        return ChangeLeaf(r.bytes("change", most=LEAF_BYTES_MAX))
    if (version := r.uint("version")) not in (GENESIS_VERSION, WAIVED_GENESIS_VERSION):
        raise DecodeError("ENTRY-04", "the genesis leaf is of a version this software does not know")
    network, origin = r.name("network name"), r.text("origin", most=255)
    if not _ORIGIN.fullmatch(origin):
        raise DecodeError("ENTRY-04", "the origin is not 1 to 255 printable ASCII characters without space and '+'")
    time, membership_hash = r.uint("time"), r.bytes("membership-hash", exactly=32)
    return Genesis(network, origin, time, membership_hash, is_waived=version == WAIVED_GENESIS_VERSION)


# --- members --------------------------------------------------------------------------------------


def member_value(member: Member) -> codec.Value:
    """Return a member as the CBOR array of its twelve fields, followed by ``true`` if it has the waiver."""
    quotas = member.quota_entries, member.quota_bytes
    waiver = [True] if member.waives else []
    return [member.name, int(member.role), member.jurisdiction, *member.key_fields, *quotas, *waiver]


def read_member(r: ArrayReader) -> Member:
    """Read a member and validate it with ``check_member``."""
    name, role, jurisdiction = r.name("name"), r.uint("role"), r.text("jurisdiction", most=8)
    if role > Role.OBSERVER:
        raise DecodeError("MEMBER-07", f"{name} has an unknown role {role}")
    if not _JURISDICTION.fullmatch(jurisdiction):
        raise DecodeError("MEMBER-08", f"the jurisdiction of {name} is not two to eight of A-Z")
    member = Member(
        name,
        Role(role),
        jurisdiction,
        _read_key(r, "network key"),
        _read_key(r, "vote key"),
        _read_key(r, "log key"),
        _read_key(r, "cosignature key"),
        _read_key(r, "ML-DSA-44 key", MLDSA44_BYTES),
        _read_key(r, "author key"),
        _read_key(r, "governance key"),
        r.uint("quota-entries"),
        r.uint("quota-bytes"),
        _read_waiver(r),
    )
    r.end()
    check_member(member)
    return member


def _read_waiver(r: ArrayReader) -> bool:
    """Read a member's optional last field. It cannot be false, because a member has only one encoding."""
    is_present = bool(r.left)
    if is_present and not r.flag("waiver"):
        raise DecodeError("WIRE-01", "a member without the waiver must leave that field out")
    return is_present


def _read_key(r: ArrayReader, name: str, length: int = ED25519_BYTES) -> bytes | None:
    return None if r.skip_null() else r.bytes(name, exactly=length)


def check_member(member: Member) -> None:
    """Check that a member has the keys of its role and none of another's, and quotas in range.

    A validator needs its network, vote, log and both cosignature keys; an author its author key; an observer has
    no author key. All have a network key, and any may have a governance key. Only validators vote or cosign.

    Raises:
        DecodeError: MEMBER-09 or MEMBER-10.
    """
    voting = (member.vote_key, member.log_key, member.cosign_ed25519, member.cosign_mldsa44)
    if member.network_key is None:
        raise DecodeError("MEMBER-09", f"{member.name} has no network key")
    if member.role is Role.VALIDATOR and None in voting:
        raise DecodeError("MEMBER-09", f"the validator {member.name} lacks a vote, log or cosignature key")
    if member.role is not Role.VALIDATOR and voting != (None,) * 4:
        raise DecodeError("MEMBER-09", f"{member.name} is not a validator but has a vote, log or cosignature key")
    if member.role is Role.AUTHOR and member.author_key is None:
        raise DecodeError("MEMBER-09", f"the author {member.name} has no author key")
    if member.role is Role.OBSERVER and member.author_key is not None:
        raise DecodeError("MEMBER-09", f"the observer {member.name} has an author key")
    if member.quota_entries > QUOTA_MAX or member.quota_bytes > QUOTA_MAX:
        raise DecodeError("MEMBER-10", f"a quota of {member.name} is over {QUOTA_MAX}")


type DecodedEntry = tuple[str, Value, int]


def read_entry(leaf: bytes) -> DecodedEntry | None:
    """Return an entry's author, its statement or commitment, and where that begins; None for any other bytes."""
    if not leaf.startswith((STATEMENT_START, SEALED_START)):
        return None
    try:
        return _split_entry(leaf, codec.decode(leaf, size_max=LEAF_BYTES_MAX, text_keys_only=True))
    except DecodeError:
        return None


def read_valid_entry(leaf: bytes) -> DecodedEntry | None:
    """Return the result of ``read_entry`` several times faster, for a leaf that this node has validated and finalized.

    cbor2 also accepts encodings that are not canonical, so it must never get an entry that ``check_entry`` rejects.
    """
    return _split_entry(leaf, cbor2.loads(leaf)) if leaf.startswith((STATEMENT_START, SEALED_START)) else None


def _split_entry(leaf: bytes, items: Value) -> DecodedEntry | None:
    match items:
        case [_, str() as author, number, content] if type(number) is int and number >= 0:
            _, length, at = codec.read_head(leaf, 2)
            return author, content, codec.read_head(leaf, at + length)[2]
        case _:
            return None
