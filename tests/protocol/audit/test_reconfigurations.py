"""An audit across changes: whose keys count when, what a change has to be, and what is not known (AUDIT-24, -25)."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import cache

import pytest

from glasslog.audit import FindingKind, Relation, Report, Side, Verdict, audit, audit_against
from glasslog.audit.log_fork_detection import compare
from glasslog.audit.parallel_ranges import decode_range, encode_range
from glasslog.claims import Claims, Outcome, check_claims
from glasslog.claims.index.claim_store import MemoryClaimStore
from glasslog.consensus.equivocation_evidence import Evidence, Fault, of_votes
from glasslog.consensus.messages import Vote, VoteKind, vote_bytes
from glasslog.consensus.wire import decode_proposal
from glasslog.encoding.codec import encode
from glasslog.ledger.entry import CHANGE_START, ChangeLeaf, encode_leaf
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import RECORDS, Resource
from glasslog.predicates.misbehaviour import evidence_statement
from glasslog.predicates.network_members import CompromiseNotice
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.reconfiguration.approvals import Decision, decode_decision
from glasslog.reconfiguration.messages import Change
from support.audit_ledger import LAB, OTHER_LAB, MemorySource, World, make_author, make_validator
from support.audit_workers import Scouts, verify_once
from support.claims_ledger import key_of
from support.log_forging import leaves_of, rebuild_tiles

NEWCOMER = make_validator(4, governs=True)


@pytest.fixture(autouse=True, scope="module")
def quick() -> Iterator[None]:
    """Verify equal signatures once."""
    with verify_once():
        yield


def grow(world: World, *authors: str) -> None:
    world.add_height([block for author in sorted(authors) for block in world.make_blocks(author, (2, 1))])


@cache
def world() -> World:
    """Three epochs: a validator is replaced and keys are renewed, then a lab leaves. Nobody changes it."""
    made = World(governs=True)
    grow(made, LAB, OTHER_LAB)
    grow(made, LAB)
    made.change([NEWCOMER], ["institute-1.example"], ["institute-0.example", LAB])
    grow(made, LAB, OTHER_LAB)
    made.change([make_author("lab-3.example")], [OTHER_LAB])
    grow(made, LAB, "lab-3.example")
    made.publish()
    return made


def at_change() -> int:
    return next(at for at, leaf in enumerate(world().leaves) if leaf.startswith(CHANGE_START))


def rules_of(report: Report) -> set[str]:
    return {finding.rule for finding in report.findings.kept}


@pytest.mark.parametrize("has_archive", [True, False])
def test_log_is_intact_over_every_change(has_archive: bool) -> None:
    source = world().source()
    source.kept = source.kept if has_archive else None
    report = audit(source, world().policy)
    assert (report.verdict, report.findings.kept) == (Verdict.INTACT, [])
    second, third = report.epochs
    assert (second.joined, second.left) == (("institute-4.example",), ("institute-1.example",))
    assert second.renewed == ("institute-0.example", LAB)
    assert (third.joined, third.left, third.renewed) == (("lab-3.example",), (OTHER_LAB,), ())
    assert second.approved_by == ("institute-0.example", "institute-1.example", "institute-2.example")
    assert "joined: institute-4.example; left: institute-1.example" in second.sentence


@pytest.mark.parametrize("has_archive", [True, False])
def test_whoever_walks_ahead_knows_epochs(has_archive: bool) -> None:
    """Stretches before, over and behind changes; and one goes on from each that was kept."""
    source = world().source()
    source.kept = source.kept if has_archive else None
    alone = audit(source, world().policy).to_value()
    for cuts in ([12], [25, 40], list(range(8, source.size, 5))):
        scouts = Scouts(source, cuts)
        assert audit(source, world().policy, ahead=scouts).to_value() == alone
        assert scouts.taken == len(scouts.kept) > 0, "nothing is left to the audit itself"
    for kept in scouts.kept:
        known = decode_range(encode_range(kept))
        assert known.end == kept.end
        assert audit(source, world().policy, ahead=Scouts(source, [], known)).to_value() == alone


def test_what_was_kept_before_the_first_change_is_read_again_for_the_height_it_stands_on() -> None:
    grown = World(governs=True)
    grow(grown, LAB)
    grown.publish()
    before = Scouts(grown.source(), [])
    audit(grown.source(), grown.policy, ahead=before)
    grown.change()
    source = grown.source()
    again = Scouts(source, [], decode_range(encode_range(before.kept[-1])))
    assert audit(source, grown.policy, ahead=again).verdict is Verdict.INTACT


@pytest.mark.parametrize("epoch", [1, 2])
def test_where_an_epoch_ends_either_side_may_have_signed(epoch: int) -> None:
    grown = World(governs=True)
    grow(grown, LAB)
    grown.change([NEWCOMER], ["institute-1.example"])
    source = grown.source()
    source.note = grown.hand_overs[1].closing if epoch == 1 else grown.note
    assert audit(source, grown.policies[epoch]).verdict is Verdict.INTACT


def test_policy_of_an_earlier_epoch_confirms_nothing_and_the_next_step_renews_it() -> None:
    report = audit(world().source(), world().policies[1])
    assert (report.status, report.shows) == (3, FindingKind.UNCONFIRMED)
    assert "validators of epoch 3 signed it, and the policy is that of epoch 1" in report.sentence
    assert "glasslog log policy update" in str(report.next_step)


# --- changes that no honest node appended -----------------------------------------------------------


def alter_change(alter: Callable[[Change], Change]) -> MemorySource:
    """The log with another first change, and tiles to match: whoever forges it needs a quorum, and signs it too."""
    source = world().source()
    approved = decode_decision(world().approved[1])
    source.leaves[at_change()] = alter(approved.change).leaf
    rebuild_tiles(source)
    source.kept = None
    return source


@pytest.mark.parametrize(
    ("alter", "fact"),
    [
        (lambda change: replace(change, tip=bytes(32)), "approved for another height than the one before it"),
        (lambda change: replace(change, members_after=bytes(32)), "results in another membership"),
        (lambda change: replace(change, ends=2), "a leaf among the members is not a membership leaf of epoch 3"),
        (lambda change: replace(change, by_copies=True), "institute-2.example has not rotated its cosigning keys"),
    ],
)
def test_change_of_something_else_is_found(alter: Callable[[Change], Change], fact: str) -> None:
    report = audit(alter_change(alter), world().policy)
    found = [finding for finding in report.findings.kept if finding.rule == "AUDIT-25"]
    assert [(one.leaf, fact in one.fact) for one in found] == [(at_change(), True)]
    assert report.verdict is Verdict.BROKEN


def make_newer_format() -> bytes:
    return encode_leaf(ChangeLeaf(encode(["glasslog/change/v2", "whatever", 7])))


@pytest.mark.parametrize("newer", ["rules", "format"])
def test_what_only_newer_software_reads_is_never_called_broken(newer: str) -> None:
    source = alter_change(lambda change: replace(change, version=9))
    source.kept = world().source().kept  # whose authors are further than can be read here
    if newer == "format":
        source.leaves[at_change() : at_change() + 1] = [make_newer_format(), encode([7, "a kind that is yet to come"])]
        rebuild_tiles(source)
    report = audit(source)
    assert (report.status, rules_of(report)) == (2, {"AUDIT-25"})
    assert "that your glasslog is up to date" in str(report.next_step)
    assert any("the members after it are unknown" in what for what in report.unchecked)


def test_block_in_a_changes_height_is_found() -> None:
    source, block = world().source(), world().make_blocks(LAB, (1,))[0]
    source.leaves[at_change() + 1 : at_change() + 1] = leaves_of(block)
    rebuild_tiles(source)
    assert "AUDIT-03" in rules_of(audit(source))


def test_copy_without_a_change_is_not_called_altered() -> None:
    """What follows is signed by strangers, as far as such a copy can tell."""
    for missing in (range(at_change(), at_change() + 1), range(at_change() - 4, at_change() + 9)):
        source = world().source()
        del source.leaves[missing.start : missing.stop]
        source.stated_size = len(world().leaves)
        report = audit(source, world().policy)
        assert (report.shows, report.hole) == (FindingKind.MISSING, missing.start)


# --- approvals ----------------------------------------------------------------------------------------


def test_approvals_that_are_not_there_are_not_known_and_nothing_is_wrong() -> None:
    source = world().source()
    source.changes = {}
    report = audit(source, world().policy)
    assert report.verdict is Verdict.INTACT
    assert "this copy does not store the approvals" in report.epochs[0].sentence


def approvals(alter: Callable[[Decision], Decision]) -> Report:
    source = world().source()
    source.changes[1] = alter(decode_decision(source.changes[1])).encode()
    return audit(source, world().policy)


def test_approvals_are_a_quorums_and_of_this_change() -> None:
    def forge(approved: Decision) -> Decision:
        first, *others = approved.approvals
        return replace(approved, approvals=(replace(first, signature=bytes(64)), *others))

    def swap(approved: Decision) -> Decision:
        return replace(approved, change=replace(approved.change, by_copies=True))

    cases: Sequence[tuple[Callable[[Decision], Decision], FindingKind]] = (
        (forge, FindingKind.BROKEN),
        (swap, FindingKind.BROKEN),
        (lambda approved: replace(approved, approvals=approved.approvals[:2]), FindingKind.MISSING),
    )
    for alter, shows in cases:
        report = approvals(alter)
        assert [(one.rule, one.shows) for one in report.findings.kept] == [("AUDIT-24", shows)]
    source = world().source()
    source.changes[1] = b"newer"
    assert audit(source, world().policy).shows is FindingKind.MISSING


# --- whose keys, when ---------------------------------------------------------------------------------


def accuse(grown: World, name: str) -> Evidence:
    """Two notarize votes of one view, by the present vote key."""
    index, votes = grown.membership.index_of(name), list[Vote]()
    assert index is not None
    for digest in (bytes(32), b"\x01" * 32):
        place = grown.membership.epoch, 50, VoteKind.NOTARIZE, digest
        signed = vote_bytes(grown.membership.genesis_hash, *place)
        votes.append(Vote(*place, index, grown.keys_of(name).vote.sign(signed)))
    return of_votes(Fault.DOUBLE_NOTARIZE, name, votes[0], votes[1])


def test_evidence_is_judged_by_the_epoch_that_it_names() -> None:
    """Also where the accused has left, or has other keys, by the time it is entered."""
    grown = World(governs=True)
    grow(grown, LAB)
    names = "institute-0.example", "institute-1.example"
    evidence = [accuse(grown, name) for name in names]
    grown.change([NEWCOMER], [names[1]], [names[0]])
    wrong = replace(evidence[0], epoch=2)
    told = [(one.encode(), one.fault.value, one.accused) for one in (*evidence, wrong)]
    grown.add_height([grown.say(LAB, *[evidence_statement(one, fault=fault, accused=by) for one, fault, by in told])])
    grown.publish()
    source = grown.source()
    assert source.kept is not None
    source.kept.found = [one.encode() for one in evidence]
    report = audit(source, grown.policy)
    assert [conviction.accused for conviction in report.convicted] == list(names)
    assert report.verdict is Verdict.INTACT


def test_author_whose_block_was_signed_anew_behind_a_change_is_no_forker() -> None:
    """One copy went on in the old epoch; in the other the same number is taken in the next one."""
    branches = [World(governs=True) for _ in range(2)]
    for branch in branches:
        grow(branch, LAB)
    one, other = branches
    one.add_height(one.make_blocks(LAB, (4,)))
    one.publish()
    other.change(renew=[LAB])
    other.add_height(other.make_blocks(LAB, (1,)))
    other.publish()
    sides = [Side(name, branch.note, branch.source()) for name, branch in (("one", one), ("other", other))]
    comparison = compare(sides[0], sides[1], one.policy.bft())
    assert comparison.is_fork
    assert [culprit.name for culprit in comparison.culprits if culprit.offence == "author-fork"] == []


def test_dates_have_a_bound_while_a_quorum_of_the_epochs_validators_says_so() -> None:
    grown = World(speak=True, governs=True)
    grown.add_height(grown.say_rules((0, 1, 2)))
    grow(grown, LAB)
    bounded = grown.state.size - 1
    newcomers = [make_validator(number, speaks=True, governs=True) for number in (4, 5)]
    grown.change(newcomers, ["institute-0.example", "institute-1.example"])
    grow(grown, LAB)
    claimed = grown.state.size - 1
    grown.add_height(grown.say_rules((2, 3)))
    grow(grown, LAB)
    grown.publish()
    source = grown.source()
    for ahead in (None, Scouts(source, list(range(10, source.size, 6)))):
        report = audit(source, grown.policy, ahead=ahead)
        dates = [report.date(leaf, 0).is_bounded for leaf in (bounded, claimed, source.size - 1)]
        assert dates == [True, False, True]


def test_entry_under_a_new_key_is_not_doubted_with_the_stolen_one() -> None:
    stolen = key_of(LAB)
    said = CompromiseNotice(key=stolen, use="blocks", since="2027-01-16T00:00:00Z", last_trusted_entry=0, cause="theft")
    release = Withdrawal(target=Resource(digest={RECORDS: bytes(32)}), reason="superseded", since="2027-03-01")
    about = Subject("d", {RECORDS: bytes(32)})
    grown = World(governs=True)
    grown.add_height([grown.say(LAB, said.statement(Subject(LAB, dict(stolen.digest))), release.statement(about))])
    grown.change(renew=[LAB])
    grown.add_height([grown.say(LAB, release.statement(about))])
    grown.publish()
    claims = Claims(MemoryClaimStore())
    report = audit(grown.source(), grown.policy, listener=claims)
    (found,) = [one for one in check_claims(claims, report).results if one.rule.name == "signed-after-compromise"]
    assert (found.counts[Outcome.FAIL], found.counts[Outcome.PASS]) == (1, 0), "the one that the old key signed"


def test_earlier_note_is_compared_by_the_validators_who_signed_it() -> None:
    """As ``--since`` does: all of them may have left since."""
    grown = World(governs=True)
    grow(grown, LAB)
    grown.publish()
    early = Side("early", grown.note)
    newcomers = [make_validator(number, governs=True) for number in (4, 5, 6)]
    grown.change(newcomers, [f"institute-{number}.example" for number in range(3)])
    grow(grown, LAB)
    grown.publish()
    source = grown.source()
    report = audit(source, grown.policy)
    audit_against(report, source, [early], grown.policy)
    assert (report.verdict, report.comparisons[0].relation) == (Verdict.INTACT, Relation.PREFIX)
    other = World(governs=True)
    other.add_height(other.make_blocks(LAB, (9,)))
    other.publish()
    audit_against(report, source, [Side("other", other.note)], grown.policy)
    assert (report.comparisons[1].is_fork, report.comparisons[1].least) == (True, 0), "two epochs may share nobody"


@pytest.mark.parametrize(
    ("rules", "is_for_change", "codes"), [(3, True, []), (3, False, ["AUDIT-19"]), (2, True, ["AUDIT-19"])]
)
def test_only_the_reconfiguration_itself_may_be_finalized_after_the_tip(rules, is_for_change, codes):
    """RC6"""
    made = World(governs=True)
    made.change(alter=lambda change: replace(change, version=rules))
    grow(made, LAB)
    ended = made.membership
    made.change(alter=lambda change: replace(change, version=rules))
    appended, change = decode_proposal(made.proposals[made.state.height][1]), decode_decision(made.approved[2]).change
    repeated = replace(appended, view=appended.view + 2, change=change if is_for_change else None)
    current, made.membership = made.membership, ended
    made.keep(made.certify(repeated.view, VoteKind.FINALIZE, repeated.digest))
    made.membership = current
    assert [finding.rule for finding in audit(made.source()).findings.kept] == codes


def test_opening_checkpoint_needs_only_the_smaller_quorum_after_a_removal() -> None:
    made = World(governs=True)
    made.change([NEWCOMER])
    made.change(drop=["institute-1.example"])
    made.publish(signers=range(made.membership.quorum))
    report = audit(made.source(), made.policy)
    assert (report.verdict, report.findings.kept) == (Verdict.INTACT, [])
