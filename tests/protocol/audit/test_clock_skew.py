"""What an audit says of clocks: dates and what they rest on, and findings that break nothing (O4 to O6)."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from glasslog.audit import RangeResult, Report, Verdict, audit
from glasslog.audit.parallel_ranges import decode_range, encode_range
from glasslog.claims import Claims, ClaimsVerdict, Outcome, check_claims
from glasslog.claims.index.claim_store import MemoryClaimStore
from glasslog.consensus.messages import Cosignature
from glasslog.cosigners import Cosigners
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.ledger.block_body import Block, build_block
from glasslog.ledger.entry import HeightEnd, decode_leaf, number_entry
from support.audit_ledger import LAB, OTHER_LAB, START, MemorySource, World, make_dated_world, make_keys, make_statement
from support.audit_workers import Scouts, verify_once
from support.example_counts import few
from system.tamperings.clocks import gone_back, honest

HOUR = 3_600_000


@pytest.fixture(autouse=True, scope="module")
def quick() -> Iterator[None]:
    """Verify equal signatures once."""
    with verify_once():
        yield


@cache
def dated() -> World:
    return make_dated_world()


def codes(report: Report) -> list[str]:
    return [note.code for note in report.clocks]


def dated_block(world: World, author: str, time: int) -> Block:
    """Return an author's next block, which states this time."""
    tip = world.state.tip(author, world.membership.genesis_hash)
    entry = number_entry(author, tip.next_entry, make_statement(tip.next_entry))
    return build_block(
        [entry],
        genesis_hash=world.membership.genesis_hash,
        author=author,
        seq=tip.seq + 1,
        prev=tip.hash,
        first=tip.next_entry,
        time=time,
        sign=make_keys(author).author.sign,
    )


def seals(world: World) -> list[tuple[int, int]]:
    """Return leaf and time of each seal."""
    found = [(index, decode_leaf(leaf)) for index, leaf in enumerate(world.leaves) if leaf[:2] == b"\x87\x02"]
    return [(index, ending.time) for index, ending in found if isinstance(ending, HeightEnd)]


def test_dates_have_a_lower_bound_after_the_height_in_which_a_quorum_has_said_so() -> None:
    report = audit(dated().source(), dated().policy)
    second = seals(dated())[1][0]
    for index, time in seals(dated()):
        for leaf in (index - 3, index):
            date = report.date(leaf, time)
            assert (date.time, date.is_bounded) == (time, index > second)
    assert report.verdict is Verdict.INTACT
    assert codes(report) == ["CLOCK-04"]
    assert report.clocks[0].leaf == second + 1
    assert report.clocks[0].fact == f"within 30 s from leaf {second + 1} on; others are claimed by the leaders"


def test_a_report_has_the_date_of_the_newest_height() -> None:
    value = audit(dated().source(), dated().policy).to_value()
    assert (value["height"], value["date"], value["date_basis"]) == (5, "2027-01-15T08:00:00Z", "within 30 s")
    nothing = World()
    assert audit(nothing.source()).to_value()["date"] is None


def test_nobody_bounds_a_date_whom_no_policy_knows() -> None:
    """Anybody can found a log whose validators all say so."""
    report = audit(dated().source())
    assert str(report.newest) == "2027-01-15T08:00:00Z, claimed by the leader"
    assert "no trust policy confirms these validators" in report.clocks[-1].fact


def test_no_later_than_is_what_holds_even_if_a_leader_dated_back() -> None:
    report = audit(dated().source(), dated().policy)
    (early, early_time), *_, (late, late_time) = seals(dated())
    assert report.cosigned == START // 1_000 + 2  # the second earliest of four, one of which may lie
    assert report.no_later_than(early, report.date(early, early_time)) == 1_000 * report.cosigned
    assert report.no_later_than(late, report.date(late, late_time - 60_000)) == late_time - 30_000
    assert report.no_later_than(10**6, report.date(10**6, 0)) is None


@settings(max_examples=few(15))
@given(cuts=st.lists(st.integers(1, 60), max_size=4))
def test_one_and_many_and_a_resumed_audit_date_alike(cuts: list[int]) -> None:
    source = _long().source()
    alone = audit(source, _long().policy)
    assert codes(alone) == ["CLOCK-02", "CLOCK-02", "CLOCK-04"]
    scouts = Scouts(source, cuts)
    assert _said(audit(source, _long().policy, ahead=scouts)) == _said(alone)
    for kept in scouts.kept:
        assert _said(_resume(source, decode_range(encode_range(kept)))) == _said(alone)


def _resume(source: MemorySource, known: RangeResult) -> Report:
    return audit(source, _long().policy, ahead=Scouts(source, [], known))


def _said(report: Report) -> tuple[object, ...]:
    return report.to_value(), report.followers.bounded, report.followers.declared


@cache
def _long() -> World:
    """Four heights; in each somebody says how it votes, and the labs' clocks are ahead more and more."""
    world = World(speak=True)
    for height in range(4):
        ahead = START + (height + 1) * HOUR
        blocks = [dated_block(world, LAB, ahead), dated_block(world, OTHER_LAB, START + 41_000 * (height == 3))]
        world.add_height([*world.say_rules([height]), *blocks])
    world.publish()
    return world


def test_a_clock_that_is_ahead_for_long_makes_one_note() -> None:
    lab, other = audit(_long().source(), _long().policy).clocks[:2]
    last = seals(_long())[-1][0]
    assert (lab.where, other.where) == (LAB, OTHER_LAB)
    assert lab.fact == (
        f"4 blocks state a time over 40 s after their height's, at most 3 h (leaf {last - 4}): the clock of {LAB} was"
        " ahead"
    )
    assert other.leaf == last - 2


def test_a_leader_may_have_dated_back_where_dates_have_no_lower_bound() -> None:
    world = World()
    world.add_height([dated_block(world, LAB, START + HOUR)])
    world.add_height([dated_block(world, OTHER_LAB, START + 40_200)])  # 40 s: no more
    world.publish()
    report = audit(world.source(), world.policy)
    assert codes(report) == ["CLOCK-02", "CLOCK-04"]
    assert report.clocks[0].fact.endswith(
        f"the clock of {LAB} was ahead, or the leader gave the height too early a time"
    )
    assert (report.verdict, report.status) == (Verdict.INTACT, 0)
    assert report.clocks[1].fact == (
        "claimed by the leaders: 0 validators have declared the clock rule, and 3 are needed"
    )


def test_how_validators_vote_is_no_lab_s_claim() -> None:
    """It is counted as none, no rule is about it, and one that is taken back is no reference that leads nowhere."""
    timed, claims = gone_back(honest()), Claims(MemoryClaimStore())
    judgement = check_claims(claims, audit(timed.source, timed.world.policy, listener=claims))
    assert len(claims) == 2, "the withdrawals"
    doubtful = {one.rule.name for one in judgement.results if one.outcome in (Outcome.FAIL, Outcome.UNABLE)}
    assert doubtful == {"split-view"}, "which takes another copy"
    assert judgement.consistency is ClaimsVerdict.CONSISTENT


def test_cosignatures_of_one_note_that_lie_apart_are_named() -> None:
    world = dated()
    source, members = world.source(), world.membership.validators
    checkpoint, start = Checkpoint(world.founded.origin, world.state.size, world.state.root), START // 1_000 + 1
    lines: list[Cosignature] = []
    for index, time in enumerate((start, start + 20, start + 21, start + 7_300)):
        signed = make_keys(members[index].name).cosign.sign(checkpoint, time)
        lines.append(Cosignature(checkpoint.size, checkpoint.root, time, *signed, index))
    cosigners = Cosigners(checkpoint.origin, world.founded.network, members)
    source.note = cosigners.make_note(checkpoint.size, checkpoint.root, lines)
    report = audit(source, world.policy)
    assert report.verdict is Verdict.INTACT
    assert report.clocks[0].line == (
        "CLOCK-03 checkpoint: dated after institute-0.example, the first: institute-2.example 21 s, "
        "institute-3.example 2 h. They signed later, or a clock is wrong"
    )
