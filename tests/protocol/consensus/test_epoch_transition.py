"""How one validator leaves its epoch: it drains, closes, and crosses with an approved change (epochs.md)."""

from __future__ import annotations

from dataclasses import replace
from hashlib import sha256

import pytest

from glasslog.consensus.checkpoint_publisher import CheckpointPublisher
from glasslog.consensus.closing_statement import ClosingStatement
from glasslog.consensus.effects import (
    ApplyChange,
    CloseNow,
    Cosign,
    CosignatureMade,
    CosignIntent,
    Drain,
    Effect,
    EpochBegun,
    EpochClosed,
    EpochEnded,
    Halt,
    HandoverNote,
    OwnVote,
    PeerMisbehaved,
    PeerUp,
    Persist,
    PublishedNote,
    RequestRefused,
    Tick,
    Undrain,
)
from glasslog.consensus.messages import (
    BlockBody,
    Cosignature,
    EndingRun,
    Have,
    NextMembers,
    Participation,
    Proposal,
    RecoveryReply,
    RecoveryRequest,
    SignedProposal,
    Status,
    VoteKind,
)
from glasslog.consensus.peer_state import Clocks
from glasslog.ledger.membership import Membership
from support.replica_harness import (
    FOLLOWING,
    NETWORK,
    ONE,
    PRESENT,
    TIMING,
    TWO,
    WALL,
    Bench,
    body,
    certify,
    decide,
    own_kinds,
    records,
    sent,
    vote,
)
from system.simulation.suite import CheapNotes, make_member

pytestmark = pytest.mark.main

TOKEN = b"t" * 16
HASHED = sha256(TOKEN).digest()


def say(bench: Bench, *standings: Participation, epoch: int = 1) -> list[Effect]:
    """Let v1 and those after it say what they take part in."""
    effects = list[Effect]()
    for voter, standing in enumerate(standings, 1):
        status = Status(epoch, 0, 0, 0, 0, 0, clock=bench.now.wall, participation=standing)
        effects += bench.hear(f"v{voter}", status)
    return effects


def begun(effects: list[Effect]) -> list[EpochBegun]:
    return [record for record in records(effects) if isinstance(record, EpochBegun)]


def codes(effects: list[Effect]) -> list[str]:
    return [effect.code for effect in effects if isinstance(effect, RequestRefused | Halt | PeerMisbehaved)]


def closing_of(bench: Bench) -> ClosingStatement | None:
    return bench.durable.closing


def closed(bench: Bench) -> Bench:
    """At height 1, and closed with the token."""
    bench.finalize(1, ONE)
    bench.wait(TIMING.inactive)
    bench.step(CloseNow(HASHED))
    assert closing_of(bench) is not None
    return bench


# --- draining (Y4) --------------------------------------------------------------------------------------


def test_who_drains_notarizes_only_what_appends_nothing_and_says_so() -> None:
    bench = Bench()
    statuses = [message for message in sent(bench.step(Drain(HASHED))) if isinstance(message, Status)]
    assert [status.participation for status in statuses] == [Participation.DRAINS]
    assert own_kinds(bench.hear("v1", body(ONE), bench.proposal(1, ONE))) == []
    bench.step(Undrain())
    assert own_kinds(bench.hear("v1", bench.proposal(1, ONE))) == []  # the view was given up for good
    assert own_kinds(Bench().hear("v1", body(ONE), bench.proposal(1, ONE))) == [VoteKind.NOTARIZE]
    other = Bench()
    other.step(Drain(HASHED))
    assert own_kinds(other.hear("v1", other.proposal(1))) == [VoteKind.NOTARIZE]


def test_who_drains_takes_haves_for_no_work() -> None:
    bench = Bench()
    bench.step(Drain(HASHED))
    for voter in ("v1", "v2", "v3"):
        bench.hear(voter, Have((ONE.ref,)))
    assert not bench.replica.has_work()
    bench.step(Undrain())
    assert bench.replica.has_work()


def test_once_a_quorum_drains_one_more_empty_height_is_work_and_then_it_closes() -> None:
    """Y4, Y5: a height that is empty by chance does not do, for somebody may have recovered after it."""
    bench = Bench()
    bench.finalize(1)
    bench.step(Drain(HASHED))
    say(bench, Participation.DRAINS)
    assert not bench.replica.has_work()
    say(bench, Participation.DRAINS, Participation.DRAINS)
    assert bench.replica.has_work()
    assert closing_of(bench) is None
    bench.finalize(2)
    assert closing_of(bench) is None, "it is not published"
    notes = CheapNotes(NETWORK.validators)
    size, root = bench.replica.branches.state.size, bench.replica.branches.state.root
    bench.step(CosignatureMade(notes.cosign(0, size, root, WALL // 1_000)))
    for voter in (1, 2):
        bench.hear(f"v{voter}", notes.cosign(voter, size, root, WALL // 1_000))
    bench.wait(TIMING.status)
    closing = closing_of(bench)
    assert closing is not None
    assert (closing.kept, closing.published, closing.token) == (True, size, HASHED)
    assert closing.certificate is not None
    assert closing.certificate.view == 2


def test_closes_a_minute_after_a_quorum_drains_whatever_happens() -> None:
    bench = Bench()
    bench.step(Drain(HASHED))
    say(bench, Participation.DRAINS, Participation.CLOSED)
    for _ in range(TIMING.drain_max // 1_000 - 1):
        bench.wait(1_000)
        say(bench, Participation.DRAINS, Participation.CLOSED)
    assert closing_of(bench) is None
    bench.wait(2_000)
    assert closing_of(bench) is not None


def test_who_closed_is_remembered_also_while_it_is_off() -> None:
    """And who halted, or is in the epoch before, has not closed this one."""
    bench = Bench()
    ending = bench.replica.transition
    say(bench, Participation.CLOSED)
    assert ending.heard(1, is_closed=True) is False
    say(bench, Participation.VOTES)
    assert ending.heard(1, is_closed=False) is False


# --- closing (Y5) ---------------------------------------------------------------------------------------


def test_who_closed_signs_no_vote_and_answers_no_question_of_lost_state_and_cosigns() -> None:
    bench = closed(Bench())
    assert own_kinds(bench.hear("v1", bench.proposal(2))) == []
    answers = bench.hear("v1", RecoveryRequest(b"x" * 16, None, 1))
    assert not [message for message in sent(answers) if isinstance(message, RecoveryReply)]
    effects = bench.finalize(2)
    assert [effect.size for effect in effects if isinstance(effect, Cosign)] == [bench.replica.branches.state.size]
    restarted = bench.boot()
    assert own_kinds(restarted + bench.hear("v1", bench.proposal(3))) == []
    assert [effect.statement for effect in restarted if isinstance(effect, EpochClosed)] == [bench.durable.closing]


def test_closing_cannot_be_taken_back_and_the_same_wish_again_is_no_fault() -> None:
    bench = closed(Bench())
    assert codes(bench.step(CloseNow(HASHED)) + bench.step(Drain(HASHED))) == []
    assert codes(bench.step(Undrain())) == ["CLOSING-03"]
    assert codes(bench.step(Drain(bytes(32)))) == ["CLOSING-03"]


def test_a_network_that_votes_is_not_closed_by_force_nor_by_who_has_only_just_started() -> None:
    bench = Bench()
    assert codes(bench.step(CloseNow(HASHED))) == ["CLOSING-04"]
    lonely = Bench()
    say(lonely, Participation.LOST, Participation.LOST)
    assert codes(lonely.step(CloseNow(HASHED))) == []
    assert lonely.durable.closing is None, "others may be heard in a moment"
    lonely.wait(TIMING.inactive)
    assert lonely.durable.closing is not None


def test_only_validators_close() -> None:
    assert codes(Bench("lab").step(Drain(HASHED))) == ["CLOSING-05"]


def test_who_lost_its_state_closes_and_says_that_it_kept_none() -> None:
    bench = Bench(lost=True)
    bench.wait(TIMING.inactive)
    bench.step(CloseNow(HASHED))
    closing = closing_of(bench)
    assert closing is not None
    assert not closing.kept


def test_the_closing_names_a_height_that_is_only_notarized() -> None:
    """Y6: somebody may have it final, and have lost its disk."""
    bench = Bench()
    bench.finalize(1, ONE)
    signed = bench.proposal(2)
    bench.hear("v1", signed, certify(2, VoteKind.NOTARIZE, signed.proposal.digest))
    bench.wait(TIMING.inactive)
    bench.step(CloseNow(HASHED))
    closing = closing_of(bench)
    assert closing is not None
    assert closing.certificate is not None
    assert (closing.certificate.view, closing.certificate.kind) == (2, VoteKind.NOTARIZE)


def test_states_anew_what_is_certified_after_it_closed() -> None:
    """Y6: votes that were on their way complete a certificate, and nobody else may name it."""
    bench = closed(Bench())
    signed = bench.proposal(2)
    bench.hear("v1", signed, certify(2, VoteKind.NOTARIZE, signed.proposal.digest))
    closing = closing_of(bench)
    assert closing is not None
    assert closing.certificate is not None
    assert (closing.certificate.view, closing.token) == (2, HASHED)


# --- crossing (Y8 to Y10, Y13) --------------------------------------------------------------------------


def test_a_change_makes_the_tip_final_and_the_next_epoch_begins_in_one_record() -> None:
    """The tip is notarized, and nobody has a finalize certificate for it."""
    bench = Bench()
    bench.finalize(1)
    signed = bench.proposal(2, ONE)
    bench.hear("v1", body(ONE), signed, certify(2, VoteKind.NOTARIZE, signed.proposal.digest))
    bench.durable.apply(OwnVote(vote(0, 3, VoteKind.NULLIFY)))  # above the tip
    effects = bench.step(ApplyChange(decide(signed.proposal.digest), FOLLOWING.leaves()))
    (record,) = begun(effects)
    assert [height.proposal.height for height in record.made_final] == [2]
    assert isinstance(effects[-1], EpochEnded)
    persists = [effect for effect in effects if isinstance(effect, Persist)]
    assert persists[0].records[0] is record, "nothing of the change is durable before all of it is"
    durable = bench.durable
    assert (durable.last_final.epoch, durable.last_final.view, durable.last_final.height) == (2, 0, 3)
    assert durable.epoch.members == FOLLOWING
    assert (durable.epoch.size, durable.epoch.root) == (record.edge.size, record.edge.root())
    assert (durable.votes, durable.proposals, durable.certificates, durable.blocks) == ({}, {}, {}, {})
    assert (durable.finalize_certificate, durable.closing) == (None, None)
    assert bench.step(Drain(HASHED)) == [], "the replica is finished"


def test_the_next_epoch_has_a_replica_like_any_start() -> None:
    """It cosigns the hand-over's size, and then votes under the new members."""
    bench = closed(Bench())
    effects = bench.step(ApplyChange(decide(bench.durable.last_final.digest), FOLLOWING.leaves()))
    size = bench.durable.epoch.size
    assert [(effect.size, effect.epoch) for effect in effects if isinstance(effect, Cosign)] == [(size, 1)]
    restarted = bench.boot()
    replica = bench.replica
    assert (replica.membership, replica.view, replica.may_sign) == (FOLLOWING, 1, True)
    assert own_kinds(bench.hear("v1", bench.proposal(1))) == [], "that is a vote of epoch 1"
    restarted += say(bench, Participation.VOTES, Participation.VOTES, epoch=2)
    assert [(effect.size, effect.epoch) for effect in restarted if isinstance(effect, Cosign)] == [(size, 2)]


def test_who_comes_to_the_epoch_is_told_again_what_it_took_for_another_epochs() -> None:
    """Y13: once, when its status names this epoch for the first time."""
    bench = closed(Bench())
    bench.step(ApplyChange(decide(bench.durable.last_final.digest), FOLLOWING.leaves()))
    bench.boot()
    assert sent(say(bench, Participation.VOTES)) == [], "it is in epoch 1 still"
    told = sent(say(bench, Participation.VOTES, epoch=2))
    assert [type(message) for message in told][:1] == [Status]
    assert sent(say(bench, Participation.VOTES, epoch=2)) == []


def test_a_block_of_the_ended_epoch_is_late_and_no_fault() -> None:
    """Y14: it counts no more, and its sender has done nothing wrong."""
    bench = closed(Bench())
    bench.step(ApplyChange(decide(bench.durable.last_final.digest), FOLLOWING.leaves()))
    bench.boot()
    say(bench, Participation.VOTES, epoch=2)
    assert codes(bench.hear("v1", body(TWO))) == []
    assert bench.durable.blocks == {}
    assert codes(bench.hear("v1", BlockBody(TWO.leaf[:-1] + b"x", TWO.entries))) == ["BLOCK-02"]


@pytest.mark.parametrize("has_vouched", [True, False])
def test_a_late_validator_cosigns_the_hand_over_before_any_larger_size(has_vouched: bool) -> None:
    """Y11: as long as it had heard no clock it cosigned nothing in this epoch, and the log has grown meanwhile."""
    bench = closed(Bench())
    bench.step(ApplyChange(decide(bench.durable.last_final.digest), FOLLOWING.leaves()))
    bench.boot()
    replica, state = bench.replica, bench.replica.branches.state
    if not has_vouched:  # else it cosigned this size with its old keys
        replica.publication.intent = None
    replica.publication.published = PublishedNote(state.size + 9, b"")
    checkpoints = CheckpointPublisher(replica, replica.handover)
    for more in (10, 20):
        checkpoints.cosign(replace(state, edge=state.edge.extend(bytes(32 * more))[0]), WALL)
    intents = [record.size for record in records(bench.step(Tick())) if isinstance(record, CosignIntent)]
    assert intents == [state.size, state.size + 10, state.size + 20]


def test_both_notes_of_the_hand_over_are_kept() -> None:
    bench = closed(Bench())
    bench.step(ApplyChange(decide(bench.durable.last_final.digest), FOLLOWING.leaves()))
    bench.notes_before = CheapNotes(NETWORK.validators)
    bench.notes = CheapNotes(NETWORK.validators, 2)
    bench.boot()
    size, root = bench.durable.epoch.size, bench.durable.epoch.root
    effects = list[Effect]()
    for notes in (bench.notes_before, bench.notes):
        for voter in (1, 2, 3):
            effects += bench.hear(f"v{voter}", notes.cosign(voter, size, root, WALL // 1_000))
    assert [record.by for record in records(effects) if isinstance(record, HandoverNote)] == [1, 2]
    assert sorted(bench.durable.handover) == [1, 2]


def test_whoever_comes_later_is_told_the_lines_of_members_that_left() -> None:
    """Y11: their nodes are switched off by then."""
    bench = closed(Bench())
    newcomer = make_member("v4", PRESENT.validators[3].role, "ZA", author=False)
    members = sorted([*(each for each in PRESENT.members if each.name != "v3"), newcomer], key=lambda each: each.name)
    following = Membership(2, PRESENT.genesis_hash, tuple(members), 2)
    bench.step(ApplyChange(decide(bench.durable.last_final.digest, following=following), following.leaves()))
    bench.notes_before, bench.notes = CheapNotes(NETWORK.validators), CheapNotes(("v0", "v1", "v2", "v4"), 2)
    bench.boot()
    size, root = bench.durable.epoch.size, bench.durable.epoch.root
    for voter in (1, 3):
        bench.hear(f"v{voter}", bench.notes_before.cosign(voter, size, root, WALL // 1_000))
    told = [message for message in sent(bench.step(PeerUp("v1"))) if isinstance(message, Cosignature)]
    assert {(line.epoch, line.voter) for line in told} == {(1, 3)}


def test_nobody_vouches_for_an_end_that_was_found_by_copies() -> None:
    """Y6: it may miss what was final, so light clients are not to follow it by themselves."""
    bench = closed(Bench())
    decision = decide(bench.durable.last_final.digest, by_copies=True)
    effects = bench.step(ApplyChange(decision, FOLLOWING.leaves()))
    assert len(begun(effects)) == 1
    assert not [effect for effect in effects if isinstance(effect, Cosign)]


@pytest.mark.parametrize("is_heard", [True, False], ids=["heard", "alone"])
def test_nobody_vouches_by_a_clock_that_no_other_backs(is_heard: bool) -> None:
    """O7: a node that applies the change as it starts waits for others, but not for ever."""
    bench = closed(Bench())
    bench.replica.clocks = Clocks(PRESENT.faults)
    assert begun(bench.step(ApplyChange(decide(bench.durable.last_final.digest), FOLLOWING.leaves()))) == []
    effects = say(bench, Participation.CLOSED) if is_heard else bench.wait(TIMING.drain_max)
    assert len(begun(effects)) == 1
    assert len([effect for effect in effects if isinstance(effect, Cosign)]) == is_heard


def test_fewer_than_a_quorum_of_institutes_decide_nothing() -> None:
    bench = closed(Bench())
    tip = bench.durable.last_final.digest
    assert codes(bench.step(ApplyChange(decide(tip, ("v1", "v2")), FOLLOWING.leaves()))) == ["CHANGE-06"]
    proposal = Proposal(1, 1, 1, 0, bytes(32), 1, (), 1, bytes(32))
    run = EndingRun((proposal,), decide(proposal.digest, ("v1", "v2")))
    assert codes(bench.hear("v1", run)) == ["CHANGE-06"]
    assert bench.durable.epoch.members == PRESENT


def test_other_members_than_approved_are_refused() -> None:
    bench = closed(Bench())
    others = replace(PRESENT, epoch=2)
    assert codes(bench.step(ApplyChange(decide(bench.durable.last_final.digest), others.leaves()))) == ["CHANGE-05"]


def test_who_is_behind_crosses_by_a_run_and_the_members_that_follow_it() -> None:
    """Y13: it is not asked whether it closed, and signs nothing from the approvals on."""
    bench = Bench()
    signed = bench.proposal(1, ONE)
    run = EndingRun((signed.proposal,), decide(signed.proposal.digest))
    assert begun(bench.hear("v1", NextMembers(2, FOLLOWING.leaves()))) == []
    assert begun(bench.hear("v1", run)) == []
    assert not bench.replica.may_sign
    assert codes(bench.hear("v1", NextMembers(2, replace(PRESENT, epoch=2).leaves()))) == ["CHANGE-05"]
    assert begun(bench.hear("v1", NextMembers(2, FOLLOWING.leaves()))) == [], "a block is missing"
    (record,) = begun(bench.hear("v1", body(ONE)))
    assert record.made_final[0].blocks == (ONE.ref,)
    assert bench.durable.epoch.members == FOLLOWING


@pytest.mark.parametrize("is_shown", [True, False], ids=["with its token", "without it"])
def test_who_lost_its_state_votes_again_only_by_its_token(is_shown: bool) -> None:
    """Y10."""
    bench = closed(Bench(lost=True))
    decision = decide(bench.durable.last_final.digest, tokens=(("v0", HASHED),))
    wish = ApplyChange(decision, FOLLOWING.leaves(), token=TOKEN if is_shown else b"another")
    effects = bench.step(wish)
    if is_shown:
        assert not bench.durable.lost
        assert not [effect for effect in effects if isinstance(effect, Cosign)], "it does not vouch for the old epoch"
    else:
        assert begun(effects) == [], "its person has the token, and may come yet"


def test_who_lost_its_state_waits_for_no_person_once_the_next_epoch_votes_without_it() -> None:
    """Y10: then it crosses as lost, and recovers there like anybody."""
    bench = closed(Bench(lost=True))
    tip = bench.durable.last_final.digest
    bench.step(ApplyChange(decide(tip, tokens=(("v0", HASHED),)), FOLLOWING.leaves()))
    assert begun(say(bench, Participation.VOTES, Participation.VOTES, epoch=2)) == []
    effects = say(bench, Participation.VOTES, Participation.VOTES, Participation.VOTES, epoch=2)
    assert [record.is_state_found for record in begun(effects)] == [False]
    assert bench.durable.lost


def test_who_lost_its_state_and_has_no_token_crosses_and_stays_lost() -> None:
    bench = Bench(lost=True)
    bench.finalize(1, ONE)
    decision = decide(bench.durable.last_final.digest, tokens=(("v0", HASHED),))
    bench.step(ApplyChange(decision, FOLLOWING.leaves()))
    assert bench.durable.epoch.members == FOLLOWING
    assert bench.durable.lost


def test_a_change_that_leaves_out_what_is_final_here_halts() -> None:
    """Y6: by copies, the network may go on without a height that this node has final."""
    bench = Bench()
    first = bench.proposal(1)
    bench.finalize(1)
    bench.finalize(2)
    assert codes(bench.step(ApplyChange(decide(first.proposal.digest), FOLLOWING.leaves(), (first.proposal,)))) == [
        "AGREE-04"
    ]
    assert bench.durable.epoch.members == PRESENT


def test_a_run_that_leads_past_what_is_final_here_halts_before_its_members_are_known() -> None:
    bench = Bench()
    first = bench.proposal(1).proposal
    bench.finalize(1)
    bench.finalize(2)
    beside = replace(first, view=3, height=2, parent_view=1, parent_digest=first.digest, time=first.time + 1)
    assert codes(bench.hear("v1", EndingRun((beside,), decide(beside.digest)))) == ["AGREE-04"]


@pytest.mark.parametrize("is_late", [False, True], ids=["known before", "heard after"])
def test_a_certificate_above_the_end_of_the_epoch_halts(is_late: bool) -> None:
    """Y6: its height is final, though its blocks are not here."""
    bench = Bench()
    bench.finalize(1)
    signed = bench.proposal(2, ONE)
    final = signed, certify(2, VoteKind.FINALIZE, signed.proposal.digest)
    wish = ApplyChange(decide(bench.durable.last_final.digest), FOLLOWING.leaves())
    run = EndingRun((), wish.decision)
    effects = bench.hear("v1", run, *final) if is_late else bench.hear("v1", *final) + bench.step(wish)
    assert codes(effects) == ["AGREE-04"]
    assert bench.durable.epoch.members == PRESENT


def test_a_version_of_the_rules_that_is_unknown_here_is_not_entered() -> None:
    """A person hears it at once, and a node that learns of it from others stays at the tip."""
    bench = closed(Bench())
    decision = decide(bench.durable.last_final.digest, version=99)
    assert codes(bench.step(ApplyChange(decision, FOLLOWING.leaves()))) == ["RULES-01"]
    behind = Bench()
    tip = behind.proposal(1)
    behind.hear("v1", EndingRun((tip.proposal,), decide(tip.proposal.digest, version=99)))
    assert codes(behind.hear("v1", NextMembers(2, FOLLOWING.leaves()))) == ["RULES-01"]
    assert behind.durable.epoch.members == PRESENT


def test_two_approved_changes_of_one_epoch_halt() -> None:
    bench = Bench()
    ahead = bytes(32)
    bench.step(ApplyChange(decide(ahead), FOLLOWING.leaves()))
    assert codes(bench.step(ApplyChange(decide(bytes(31) + b"x"), FOLLOWING.leaves()))) == ["AGREE-04"]
    assert codes(bench.step(ApplyChange(decide(ahead), FOLLOWING.leaves()))) == ["AGREE-04"], "nothing is done here"


def test_a_wish_that_is_not_done_yet_holds_before_anything_is_signed_after_a_start() -> None:
    bench = Bench()
    signed = bench.proposal(1)
    assert isinstance(signed, SignedProposal)
    bench.wishes = (ApplyChange(decide(bytes(32)), FOLLOWING.leaves()),)
    bench.boot()
    assert own_kinds(bench.hear("v1", signed)) == []
