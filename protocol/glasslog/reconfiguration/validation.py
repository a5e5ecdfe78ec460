"""Validate a reconfiguration: its candidates and next membership (specs/protocol/epochs.md, Y2)."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from glasslog.crypto.identity import Verify, verify_ed25519, verify_mldsa44
from glasslog.errors import AdmissionError
from glasslog.ledger.entry import Member, Role
from glasslog.ledger.independence import UNDECLARED
from glasslog.ledger.membership import Membership
from glasslog.reconfiguration.messages import RULES_MIN, Candidate, Change, candidate_bytes, check_order

_MLDSA44_PLACE = 4  # the position of a member's only non-Ed25519 key


def list_new_keys(member: Member, before: Member | None) -> tuple[int, ...]:
    """Return the positions in ``key_fields`` of the keys that differ from the member's previous ones."""
    known = (None,) * len(member.key_fields) if before is None else before.key_fields
    pairs = zip(member.key_fields, known, strict=True)
    return tuple([place for place, (key, old) in enumerate(pairs) if key is not None and key != old])


def check_candidate(candidate: Candidate, before: Member | None, genesis_hash: bytes, ends: int) -> None:
    """Verify the candidate's proof of possession for each of its new keys.

    Raises:
        AdmissionError: CHANGE-02.
    """
    member, places = candidate.member, list_new_keys(candidate.member, before)
    if len(candidate.proofs) != len(places):
        fact = f"{member.name} has {len(places)} new keys, but {len(candidate.proofs)} proofs of possession"
        raise AdmissionError("CHANGE-02", fact)
    message = candidate_bytes(genesis_hash, ends, member)
    for place, proof in zip(places, candidate.proofs, strict=True):
        verify: Verify = verify_mldsa44 if place == _MLDSA44_PLACE else verify_ed25519
        key = member.key_fields[place]
        if key is None or not verify(key, message, proof):
            raise AdmissionError("CHANGE-02", f"a new key of {member.name} has not signed this candidacy")


def list_next_members(present: Membership, candidates: Sequence[Candidate], drop: Sequence[str]) -> tuple[Member, ...]:
    """Return the current members with the candidates added and ``drop`` removed, without validating the result.

    The waiver continues only if every validator still declares it, and all other members follow the validators.

    Raises:
        DecodeError: CHANGE-01 if a list is not sorted by name.
        AdmissionError: CHANGE-02 if a key did not sign; CHANGE-03 if a dropped name is unknown or also a candidate;
            CHANGE-16 if a candidate would add the waiver.
    """
    check_order([candidate.member.name for candidate in candidates], "candidates")
    check_order(list(drop), "dropped members")
    after = {member.name: member for member in present.members}
    for name in drop:
        if after.pop(name, None) is None:
            raise AdmissionError("CHANGE-03", f"{name} is to be removed but is not a member")
    for candidate in candidates:
        name = candidate.member.name
        if name in drop:
            raise AdmissionError("CHANGE-03", f"{name} is to be removed but is also a candidate")
        if candidate.member.waives and not present.is_waived:
            raise AdmissionError("CHANGE-16", f"{name} waives the consortium's rules, which this network follows")
        check_candidate(candidate, present.member(name), present.genesis_hash, present.epoch)
        after[name] = candidate.member
    is_waived = all(member.waives for member in after.values() if member.role is Role.VALIDATOR)
    return tuple([replace(after[name], waives=is_waived) for name in sorted(after)])


def decide_members(
    present: Membership, candidates: Sequence[Candidate], drop: Sequence[str], version: int = RULES_MIN
) -> Membership:
    """Return the next epoch's validated membership. The version of the rules never decreases.

    Raises:
        ProtocolError: As ``list_next_members``; CHANGE-04 for too few governance keys; MEMBER-nn for an invalid
            membership.
    """
    members = list_next_members(present, candidates, drop)
    following = Membership(present.epoch + 1, present.genesis_hash, members, max(present.version, version))
    check_governed(following)
    check_independence_kept(present, following)
    return following


def check_independence_kept(present: Membership, following: Membership) -> None:
    """Check that a reconfiguration neither adds the waiver nor makes the validators less independent (L17).

    Raises:
        AdmissionError: CHANGE-16; CHANGE-12 if a single operator gains validators without declaring its jurisdiction.
    """
    if following.is_waived and not present.is_waived:
        raise AdmissionError("CHANGE-16", "the reconfiguration would waive the consortium's rules")
    if (loss := present.independence.describe_loss(following.independence)) is not None:
        raise AdmissionError("CHANGE-16", f"the reconfiguration {loss}")
    for member in following.validators if present.is_waived and len(following.validators) > 1 else ():
        if member.jurisdiction == UNDECLARED:  # it would count as a country of its own
            raise AdmissionError("CHANGE-12", f"{member.name} has not declared its jurisdiction")


def check_governed(members: Membership) -> None:
    """Check that a quorum of validators has governance keys: otherwise the network could never be reconfigured.

    Raises:
        AdmissionError: CHANGE-04.
    """
    keys = sum(member.governance_key is not None for member in members.validators)
    if keys < members.quorum:
        fact = f"{keys} of {len(members.validators)} validators have a governance key, but a reconfiguration needs"
        raise AdmissionError("CHANGE-04", f"{fact} {members.quorum}")


def check_change(change: Change, present: Membership, following: Membership) -> None:
    """Check that a reconfiguration is for this network and epoch, and leads to these members.

    Raises:
        AdmissionError: CHANGE-05; as ``check_independence_kept``.
    """
    facts = (
        (change.genesis_hash == present.genesis_hash, "the reconfiguration is for another network"),
        (change.ends == present.epoch, f"the reconfiguration ends epoch {change.ends}, not {present.epoch}"),
        (change.members_before == present.membership_hash, "the reconfiguration starts from another membership"),
        (following.epoch == present.epoch + 1, f"epoch {following.epoch} does not follow epoch {present.epoch}"),
        (change.members_after == following.membership_hash, "the reconfiguration results in another membership"),
        (change.version >= present.version, f"the reconfiguration downgrades the rules to version {change.version}"),
    )
    for is_met, fact in facts:
        if not is_met:
            raise AdmissionError("CHANGE-05", fact)
    check_independence_kept(present, following)


def check_keys_rotated(present: Membership, following: Membership) -> None:
    """Check that all cosigning keys were rotated, so that after data loss no honest key signs a fork.

    Raises:
        AdmissionError: CHANGE-13.
    """
    used = {key for member in present.validators for key in _cosigning_keys(member)}
    for member in following.validators:
        if used & {*_cosigning_keys(member)}:
            fact = f"too few validators kept their state, and {member.name} has not rotated its cosigning keys"
            raise AdmissionError("CHANGE-13", fact)


def _cosigning_keys(member: Member) -> tuple[bytes | None, ...]:
    return member.log_key, member.cosign_ed25519, member.cosign_mldsa44
