"""A cheap deterministic signature suite, and the network that every simulation starts from.

A "signature" is a keyed hash under the public key: nobody but this suite makes any, so it stands for Ed25519 at a
hundredth of its cost. Whoever needs a forgery in a test makes one deliberately.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import cache
from hashlib import blake2b, sha256

from glasslog.consensus.messages import Cosignature
from glasslog.encoding import codec
from glasslog.encoding.statement import encode_statement
from glasslog.errors import DecodeError
from glasslog.ledger.block_body import Block, build_block
from glasslog.ledger.entry import (
    Genesis,
    LeafKind,
    Member,
    MembershipLeaf,
    Role,
    encode_leaf,
    entry_prefix,
    number_entry,
)
from glasslog.ledger.membership import Membership, read_genesis
from glasslog.predicates.misbehaviour import evidence_statement
from glasslog.rule_versions import FIRST_TERM, EpochRules

GENESIS_TIME = 1_000
QUOTA_ENTRIES = 64
QUOTA_BYTES = 64 << 10
PQ_BYTES = 2420


@cache
def public_key(name: str, purpose: str) -> bytes:
    return sha256(f"{name} {purpose}".encode()).digest()


def sign(public: bytes, message: bytes) -> bytes:
    return blake2b(message, key=public, digest_size=64).digest()


def verify(public: bytes, message: bytes, signature: bytes) -> bool:
    return sign(public, message) == signature


def signer(name: str, purpose: str) -> Callable[[bytes], bytes]:
    public = public_key(name, purpose)
    return lambda message: sign(public, message)


def make_member(name: str, role: Role, jurisdiction: str, *, author: bool, vote_use: str = "vote") -> Member:
    """A member. ``vote_use`` names its vote key, which it may renew with an epoch."""
    voting = role is Role.VALIDATOR
    vote, log, ed, governance = (
        public_key(name, use) if voting else None for use in (vote_use, "log", "ed", "governance")
    )
    pq = sha256(name.encode()).digest() * 41 if voting else None
    author_key = public_key(name, "author") if author else None
    network = public_key(name, "network")
    return Member(
        name, role, jurisdiction, network, vote, log, ed, pq, author_key, governance, QUOTA_ENTRIES, QUOTA_BYTES
    )


@dataclass(frozen=True)
class Network:
    """The genesis leaves and membership of a network of this many validators."""

    genesis: tuple[bytes, ...]
    membership: Membership
    validators: tuple[str, ...]
    authors: tuple[str, ...]
    observers: tuple[str, ...]
    paid_until: tuple[tuple[str, int], ...] = ()  # the budgets with which the log begins (L18)

    @property
    def names(self) -> tuple[str, ...]:
        return (*self.validators, *self.authors, *self.observers)

    def under_rules(self, version: int) -> Network:
        """Return this network with a first epoch of these rules, which saves a run the founding reconfiguration."""
        return replace(self, membership=replace(self.membership, version=version))


@cache
def make_network(
    validators: int,
    authors: tuple[str, ...] = ("lab",),
    observers: tuple[str, ...] = (),
    quota: tuple[int, int] | None = None,
) -> Network:
    """Return a network. ``quota`` replaces every member's small quota of entries and bytes."""
    width = len(str(validators - 1))  # sorted by name as by number, also beyond ten
    names = tuple(f"v{number:0{width}}" for number in range(validators))
    members = [
        make_member(name, Role.VALIDATOR, chr(65 + number // 26) + chr(65 + number % 26), author=True)
        for number, name in enumerate(names)
    ]
    members += [make_member(name, Role.AUTHOR, "US", author=True) for name in authors]
    members += [make_member(name, Role.OBSERVER, "US", author=False) for name in observers]
    members = [replace(member, waives=validators == 1) for member in members]
    if quota is not None:
        members = [replace(member, quota_entries=quota[0], quota_bytes=quota[1]) for member in members]
    leaves = [encode_leaf(MembershipLeaf(1, member)) for member in sorted(members, key=lambda member: member.name)]
    draft = Membership(1, b"", tuple(sorted(members, key=lambda member: member.name)))
    founded = encode_leaf(Genesis("sim", "log.example/sim", GENESIS_TIME, draft.membership_hash, draft.is_waived))
    genesis = (founded, *leaves)
    return Network(genesis, read_genesis(genesis)[1], names, authors, observers)


class CheapNotes:
    """A note scheme without text: the note is the canonical bytes of its cosignatures.

    They name their makers by place, so a note of a later epoch names the epoch, and another one reads nothing in it.
    """

    def __init__(self, validators: Sequence[str], epoch: int = 1) -> None:
        self._keys = [public_key(name, "log") for name in validators]
        self._epoch = epoch

    def of_epoch(self, members: Membership) -> CheapNotes:
        return CheapNotes([validator.name for validator in members.validators], members.epoch)

    def cosign(self, voter: int, size: int, root: bytes, time: int) -> Cosignature:
        line = sign(self._keys[voter], codec.encode([size, root, time]))
        return Cosignature(size, root, time, line, line, b"\0" * PQ_BYTES, voter, self._epoch)

    def verify(self, cosignature: Cosignature) -> bool:
        message = codec.encode([cosignature.size, cosignature.root, cosignature.time])
        return verify(self._keys[cosignature.voter], message, cosignature.log)

    def make_note(self, size: int, root: bytes, cosignatures: Sequence[Cosignature]) -> bytes:
        lines: list[codec.Value] = [[line.voter, line.time, line.log] for line in cosignatures]
        return codec.encode([size, root, lines, *([self._epoch] if self._epoch > 1 else [])])

    def read_note(self, data: bytes) -> list[Cosignature]:
        match codec.decode(data, size_max=1 << 20):
            case [int(size), bytes(root), list(lines), *epoch]:
                found = list[Cosignature]()
                if epoch != ([self._epoch] if self._epoch > 1 else []):
                    return found
                for line in lines:
                    match line:
                        case [int(voter), int(time), bytes(log)] if voter < len(self._keys):
                            found.append(Cosignature(size, root, time, log, log, b"\0" * PQ_BYTES, voter, self._epoch))
                        case _:
                            raise DecodeError("NOTE-01", "not a line")
                return found
            case _:
                raise DecodeError("NOTE-01", "not a note")


def make_entries(author: str, first: int, count: int, salt: int = 0) -> list[bytes]:
    """Sealed entries: the cheapest that admission takes."""
    return [
        entry_prefix(LeafKind.SEALED, author, number)
        + codec.encode(sha256(f"{author} {number} {salt}".encode()).digest())
        for number in range(first, first + count)
    ]


def make_block(
    genesis_hash: bytes,
    author: str,
    seq: int,
    prev: bytes,
    first: int,
    count: int,
    *,
    time: int = 5,
    salt: int = 0,
    term: EpochRules = FIRST_TERM,
) -> Block:
    entries = make_entries(author, first, count, salt)
    return seal_block(genesis_hash, author, seq, prev, first, entries, time=time, term=term)


def make_statement_entry(author: str, number: int, evidence: bytes, fault: str, accused: str) -> bytes:
    """The entry that enters evidence (A14)."""
    return number_entry(author, number, encode_statement(evidence_statement(evidence, fault=fault, accused=accused)))


def seal_block(
    genesis_hash: bytes,
    author: str,
    seq: int,
    prev: bytes,
    first: int,
    entries: Sequence[bytes],
    *,
    time: int = 5,
    term: EpochRules = FIRST_TERM,
) -> Block:
    return build_block(
        entries,
        genesis_hash=genesis_hash,
        author=author,
        seq=seq,
        prev=prev,
        first=first,
        time=time,
        sign=signer(author, "author"),
        term=term,
    )
