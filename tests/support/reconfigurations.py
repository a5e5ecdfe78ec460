"""Members with real keys under governance, candidates, and changes, for tests of how a network changes."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import cache
from hashlib import sha256

from glasslog.crypto.identity import Ed25519Key, MlDsa44Key
from glasslog.ledger.entry import Genesis, Member, Role, encode_leaf
from glasslog.ledger.membership import Membership
from glasslog.reconfiguration.messages import Candidate, Change, candidate_bytes
from glasslog.reconfiguration.validation import decide_members, list_new_keys

USES = ("network", "vote", "log", "cosign", "pq", "author", "governance")  # in the order of a member's leaf
JURISDICTIONS = ("DE", "FR", "JP", "BR", "IN", "KE", "CA")


def seed_of(name: str, use: str, generation: int = 0) -> bytes:
    """Return the secret of a member's key."""
    return sha256(f"{name} {use} {generation}".encode()).digest()


@cache
def key_of(name: str, use: str, generation: int = 0) -> Ed25519Key | MlDsa44Key:
    """Return a member's key for a use; a later generation is a renewed one."""
    kind = MlDsa44Key if use == "pq" else Ed25519Key
    return kind(seed_of(name, use, generation))


def make_governed_member(name: str, jurisdiction: str, *, renewed: Sequence[str] = (), governed: bool = True) -> Member:
    """Return a validator that also authors, with a governance key unless ``governed`` is False."""
    network, vote, log, cosign, pq, author, governance = [key_of(name, use, int(use in renewed)).public for use in USES]
    own = network, vote, log, cosign, pq, author
    return Member(name, Role.VALIDATOR, jurisdiction, *own, governance if governed else None, 100, 1 << 20)


def make_governed(validators: int, genesis_hash: bytes | None = None) -> Membership:
    """Return the first epoch's members: v0, v1 and so on."""
    members = tuple([make_governed_member(f"v{at}", JURISDICTIONS[at % 7]) for at in range(validators)])
    network = genesis_hash or sha256(encode_leaf(Genesis("net", "origin.example/1", 5, bytes(32)))).digest()
    return Membership(1, network, members)


def candidate_of(
    name: str,
    present: Membership,
    *,
    jurisdiction: str | None = None,
    renewed: Sequence[str] = (),
    governed: bool = True,
    waives: bool = False,
) -> Candidate:
    """Return a validator's candidate for what follows ``present``, signed by each of its new keys."""
    before = present.member(name)
    place = jurisdiction or (before.jurisdiction if before else "ZA")
    member = replace(make_governed_member(name, place, renewed=renewed, governed=governed), waives=waives)
    message = candidate_bytes(present.genesis_hash, present.epoch, member)
    keys = [key_of(name, USES[at], int(USES[at] in renewed)) for at in list_new_keys(member, before)]
    return Candidate(member, tuple([key.sign(message) for key in keys]))


def propose(
    present: Membership, tip: bytes, candidates: Sequence[Candidate] = (), drop: Sequence[str] = ()
) -> tuple[Change, Membership]:
    """Return a planned change on this tip, and the members it leads to."""
    following = decide_members(present, candidates, drop)
    hashes = present.membership_hash, following.membership_hash
    return Change(present.genesis_hash, present.epoch, *hashes, 2, tip), following
