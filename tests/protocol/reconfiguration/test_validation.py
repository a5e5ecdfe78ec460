"""What a change may be, who may be in it, and what it appends: Y2, Y7 and Y8."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given

from glasslog.consensus.durable_state import LastFinalized, finalized_at_genesis
from glasslog.consensus.epoch_transition import build_transition_height
from glasslog.crypto.merkle import hash_leaves, root
from glasslog.errors import AdmissionError, ProtocolError
from glasslog.ledger.entry import ChangeLeaf, HeightEnd, Role, decode_leaf
from glasslog.ledger.ledger import genesis_state
from glasslog.ledger.membership import Membership
from glasslog.reconfiguration.approvals import Approval, Stopped, approval_bytes, check_approvals
from glasslog.reconfiguration.messages import NO_NETWORK, Change
from glasslog.reconfiguration.validation import check_candidate, decide_members
from support.reconfigurations import candidate_of, key_of, make_governed, propose
from support.wire_values import changes

PRESENT = make_governed(4)


@given(changes)
def test_change_is_read_back(change: Change) -> None:
    assert Change.decode(change.encode()) == change


def test_newcomer_replacement_and_departure() -> None:
    """One joins, one gets a new vote key, one leaves: each by its own words."""
    first, second, third = (member.name for member in PRESENT.members[:3])
    rotated = candidate_of(second, PRESENT, renewed=("vote",))
    following = decide_members(PRESENT, [rotated, candidate_of("v9", PRESENT, jurisdiction="ZA")], [first])
    assert [member.name for member in following.members] == [second, third, PRESENT.members[3].name, "v9"]
    assert following.member(second) == rotated.member
    assert following.member(third) == PRESENT.member(third)
    assert len(rotated.proofs) == 1  # the other keys are known already


def test_member_may_change_without_new_keys() -> None:
    member = replace(PRESENT.members[0], quota_entries=7)
    unsigned = replace(candidate_of(member.name, PRESENT), member=member, proofs=())
    assert decide_members(PRESENT, [unsigned], []).member(member.name) == member


def test_key_has_to_sign_for_this_network_epoch_and_member() -> None:
    good = candidate_of("v9", PRESENT)
    check_candidate(good, None, PRESENT.genesis_hash, PRESENT.epoch)
    altered = replace(good, member=replace(good.member, jurisdiction="US"))
    short = replace(good, proofs=good.proofs[:-1])
    for bad, network, ends in (
        (good, bytes(32), 1),
        (good, NO_NETWORK, 0),
        (good, PRESENT.genesis_hash, 2),
        (altered, PRESENT.genesis_hash, 1),
        (short, PRESENT.genesis_hash, 1),
    ):
        with pytest.raises(AdmissionError, match="CHANGE-02"):
            check_candidate(bad, None, network, ends)


@pytest.mark.parametrize(
    ("names", "drop", "code"),
    [
        (["v9", "v8"], [], "CHANGE-01"),
        ([], ["v9"], "CHANGE-03"),
        (["v0"], ["v0"], "CHANGE-03"),
        ([], ["v0"], "MEMBER-03"),
        ([], ["v0", "v0"], "CHANGE-01"),
    ],
)
def test_lists_that_contradict_are_refused(names: list[str], drop: list[str], code: str) -> None:
    candidates = [candidate_of(name, PRESENT) for name in names]
    with pytest.raises(ProtocolError, match=code):
        decide_members(PRESENT, candidates, drop)


def test_a_network_keeps_a_quorum_that_can_change_it() -> None:
    """Q' governance keys, no fewer: four validators need three."""
    names = [member.name for member in PRESENT.validators]
    without = [candidate_of(name, PRESENT, governed=False) for name in names[:2]]
    assert decide_members(PRESENT, without[:1], []).quorum == 3
    with pytest.raises(AdmissionError, match=r"CHANGE-04 2 of 4 validators"):
        decide_members(PRESENT, without, [])


def approve(change: Change, names: Sequence[str], stopped: Stopped = Stopped.CLOSED) -> list[Approval]:
    return [Approval(name, stopped, key_of(name, "governance").sign(approval_bytes(change, stopped))) for name in names]


def test_quorum_of_governance_keys_approves() -> None:
    change, _ = propose(PRESENT, bytes(32))
    names = [member.name for member in PRESENT.validators]
    check_approvals(change, approve(change, names[:3]), PRESENT)
    other = replace(change, by_copies=True)
    cases: list[tuple[list[Approval], str]] = [
        (approve(change, names[:2]), "CHANGE-06 only 2 of 4 validators approve, and 3 must"),
        (approve(other, names[:3]), "CHANGE-06 the approval by v0 is not for this reconfiguration"),
        ([*approve(change, names[:3]), *approve(other, names[3:])], "CHANGE-06 the approval by v3"),
        (approve(change, [names[0], *names[:2]]), "CHANGE-01"),
        ([replace(one, stopped=Stopped.SWITCHED_OFF) for one in approve(change, names[:3])], "CHANGE-06"),
        (approve(change, [*names[:3], "v9"]), "CHANGE-06 v9 approves, but was not a validator"),
    ]
    for approvals, refusal in cases:
        with pytest.raises(ProtocolError, match=refusal):
            check_approvals(change, approvals, PRESENT)


def test_every_node_appends_the_same_height() -> None:
    """Y8: the change, the members by name, a seal with the next members' hash, and nothing of who approved."""
    genesis = (b"genesis", *PRESENT.leaves())
    state, _ = genesis_state(genesis, 5)
    tip = finalized_at_genesis(PRESENT, 5)
    change, following = propose(PRESENT, tip.digest, [candidate_of("v9", PRESENT, jurisdiction="ZA")])
    crossing = build_transition_height(tip, state, change, PRESENT, following)
    ending = decode_leaf(crossing.leaves[-1])
    assert ending == HeightEnd(1, 1, 1, 6, following.membership_hash, 0)
    assert decode_leaf(crossing.leaves[0]) == ChangeLeaf(change.encode())
    assert crossing.leaves[1:-1] == following.leaves()
    assert crossing.state.root == root(hash_leaves([*genesis, *crossing.leaves]))
    assert crossing.last_final == LastFinalized(2, 0, 1, crossing.proposal.digest, 6)


@pytest.mark.parametrize(
    "alter",
    [
        lambda change: replace(change, genesis_hash=bytes(32)),
        lambda change: replace(change, ends=2),
        lambda change: replace(change, members_before=bytes(32)),
        lambda change: replace(change, members_after=bytes(32)),
        lambda change: replace(change, tip=bytes(32)),
    ],
)
def test_change_of_something_else_appends_nothing(alter: Callable[[Any], Any]) -> None:
    state, _ = genesis_state((b"genesis", *PRESENT.leaves()), 5)
    tip = finalized_at_genesis(PRESENT, 5)
    change, following = propose(PRESENT, tip.digest)
    with pytest.raises(AdmissionError, match="CHANGE-05"):
        build_transition_height(tip, state, alter(change), PRESENT, following)


def test_members_of_a_changed_network_are_a_membership_like_any() -> None:
    _, following = propose(PRESENT, bytes(32))
    assert isinstance(following, Membership)
    assert [member.role for member in following.members] == [Role.VALIDATOR] * 4
