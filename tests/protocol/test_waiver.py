"""Memberships that waive the consortium's rules, their reconfiguration and their labels (L17)."""

from dataclasses import replace

import pytest

from glasslog.encoding import codec
from glasslog.errors import AdmissionError, DecodeError
from glasslog.ledger.clock_rule import ClockRuleTracker
from glasslog.ledger.entry import Genesis, MembershipLeaf, decode_leaf, encode_leaf, member_value
from glasslog.ledger.membership import Membership, read_genesis
from glasslog.ledger.timestamps import ClockDeclaration, Voting
from glasslog.reconfiguration.messages import Change
from glasslog.reconfiguration.validation import check_change, decide_members
from support.reconfigurations import candidate_of, make_governed, make_governed_member


def make_waived(*jurisdictions, epoch=1):
    members = [make_governed_member(f"v{number}", place) for number, place in enumerate(jurisdictions)]
    waived = tuple(replace(member, waives=True) for member in members)
    return Membership(epoch, make_governed(4).genesis_hash, waived, version=min(epoch, 2))


def list_newcomers(present, jurisdictions, *, waives):
    return [
        candidate_of(f"v{number}", present, jurisdiction=place, waives=waives)
        for number, place in enumerate(jurisdictions, 1)
    ]


@pytest.mark.parametrize(
    ("jurisdictions", "kind", "caution"),
    [
        (["DE"], "single-operator", "One operator, v0, vouches for the order and dates of this log."),
        (["DE"] * 4, "concentrated", "All 4 validators are in DE, which could halt or fork the log."),
        (
            ["DE", "FR", "FR", "JP"],
            "concentrated",
            "2 of the 4 validators are in FR, which could halt or fork the log.",
        ),
        (["DE", "FR", "BR", "JP"], "consortium", None),
    ],
)
def test_the_label_follows_from_the_validators(jurisdictions, kind, caution):
    label = make_waived(*jurisdictions).independence.to_value()
    assert (label["kind"], label["caution"]) == (kind, caution)


@pytest.mark.parametrize("count", [2, 3])
def test_two_or_three_validators_stay_refused(count):
    with pytest.raises(AdmissionError, match=f"MEMBER-03 {count} validators, not 1 or 4 to 64"):
        make_waived(*["DE"] * count)


def test_one_validator_needs_the_waiver():
    with pytest.raises(AdmissionError, match="MEMBER-03"):
        make_governed(1)


def test_every_member_has_the_waiver_or_none_has():
    first, *others = make_governed(4).members
    with pytest.raises(AdmissionError, match=r"MEMBER-11 v0 waives .* but v1 does not"):
        Membership(1, b"", (replace(first, waives=True), *others))


def test_a_member_has_one_encoding():
    (member,) = make_waived("DE").members
    assert decode_leaf(encode_leaf(MembershipLeaf(1, member))) == MembershipLeaf(1, member)
    with pytest.raises(DecodeError, match="WIRE-01"):
        decode_leaf(codec.encode([5, 1, [*member_value(member)[:-1], False]]))


@pytest.mark.parametrize("members", [make_waived("DE"), make_governed(4)], ids=["waived", "consortium"])
def test_the_genesis_version_matches_the_waiver(members):
    genesis = Genesis("net", "origin.example/1", 5, members.membership_hash, members.is_waived)
    assert read_genesis([encode_leaf(genesis), *members.leaves()])[0] == genesis
    assert encode_leaf(genesis)[2] == (2 if members.is_waived else 1)
    with pytest.raises(AdmissionError, match="GENESIS-03"):
        read_genesis([encode_leaf(replace(genesis, is_waived=not members.is_waived)), *members.leaves()])


def test_validators_that_join_without_the_waiver_end_it_for_the_founder():
    present = make_waived("DE")
    following = decide_members(present, list_newcomers(present, ["FR", "JP", "BR"], waives=False), ())
    assert following.independence.is_consortium
    assert not any(member.waives for member in following.members)


def test_growth_within_one_country_needs_every_newcomers_waiver():
    present = make_waived("DE")
    assert decide_members(present, list_newcomers(present, ["DE"] * 3, waives=True), ()).is_waived
    with pytest.raises(AdmissionError, match="MEMBER-05"):
        decide_members(present, list_newcomers(present, ["DE"] * 3, waives=False), ())


@pytest.mark.parametrize(
    ("present", "following"),
    [
        (make_governed(4), make_waived("DE", "FR", "JP", "BR", epoch=2)),
        (make_governed(4), make_waived("DE", epoch=2)),
        (make_waived(*["DE"] * 4), make_waived("DE", epoch=2)),
    ],
    ids=["waiver added", "consortium shrinks", "waived network shrinks"],
)
def test_a_reconfiguration_cannot_lose_independence(present, following):
    hashes = present.membership_hash, following.membership_hash
    with pytest.raises(AdmissionError, match="CHANGE-16"):
        check_change(Change(present.genesis_hash, 1, *hashes, 2, bytes(32)), present, following)


def test_a_consortium_refuses_a_candidate_with_the_waiver():
    present = make_governed(4)
    with pytest.raises(AdmissionError, match="CHANGE-16"):
        decide_members(present, [candidate_of("v9", present, waives=True)], ())


def test_a_single_operators_dates_keep_their_label_after_growth():
    tracker = ClockRuleTracker(["v0"], 1)
    tracker.add(3, ClockDeclaration("v0", b"0", follows=True))
    tracker.add(20, Voting(("v0", "v1", "v2", "v3"), 3))
    tracker.add(24, ClockDeclaration("v1", b"1", follows=True))
    tracker.add(26, ClockDeclaration("v2", b"2", follows=True))
    bases = [tracker.date(first, 0).basis for first in (10, 20, 21, 30)]
    assert bases == ["by the operator's clock", "by the operator's clock", "claimed by the leader", "within 30 s"]
