"""One replica, one situation each: faults found before, and rules that a whole network rarely shows."""

from __future__ import annotations

import pytest

from glasslog.consensus.block_exchange import HAVES_KEPT
from glasslog.consensus.effects import (
    Cosign,
    CosignIntent,
    FinalHeight,
    Halt,
    PeerMisbehaved,
    Persist,
    SavedProposal,
    Send,
)
from glasslog.consensus.messages import (
    BlockRequest,
    Certificate,
    CertificateRequest,
    Have,
    Proposal,
    SignedProposal,
    VoteKind,
)
from support.replica_harness import (
    GENESIS_HASH,
    ONE,
    THREE,
    TIMING,
    TWO,
    WALL,
    Bench,
    body,
    certify,
    own_kinds,
    records,
    sent,
    vote,
)
from system.simulation.node import copy_durable
from system.simulation.suite import make_block

pytestmark = pytest.mark.main

# --- blocks -----------------------------------------------------------------------------------------


def test_gap_in_a_chain_is_fetched_though_its_end_is_held() -> None:
    """Found by simulation: block 1 was lost on the way, block 2 arrived, and nobody asked for 1 again."""
    bench = Bench()
    effects = bench.hear("lab", body(TWO), Have((TWO.ref,))) + bench.wait(TIMING.have_flow)
    assert BlockRequest("lab", 1, 1, ONE.hash) in sent(effects)


def test_gap_is_fetched_for_what_f_plus_one_validators_hold() -> None:
    bench = Bench()
    effects = bench.hear("v1", body(THREE), Have((THREE.ref,))) + bench.hear("v2", Have((THREE.ref,)))
    effects += bench.wait(TIMING.have_flow)
    assert BlockRequest("lab", 1, 2, TWO.hash) in sent(effects)


def test_validator_that_is_an_author_is_believed_about_its_own_block() -> None:
    """Found by simulation: its Have counted as a validator's only, one short of what makes others fetch."""
    bench = Bench()
    own = make_block(GENESIS_HASH, "v2", 1, GENESIS_HASH, 0, 1)
    effects = bench.hear("v2", Have((own.ref,))) + bench.wait(TIMING.have_wait + 1)
    assert BlockRequest("v2", 1, 1, own.hash) in sent(effects)


def test_named_block_is_fetched_from_the_leader_and_then_notarized() -> None:
    bench = Bench()
    signed = bench.proposal(1, ONE)
    effects = bench.hear("v1", signed) + bench.wait(TIMING.fetch_grace)
    assert own_kinds(effects) == []
    assert [
        effect.peer for effect in effects if isinstance(effect, Send) and isinstance(effect.message, BlockRequest)
    ] == ["v1"]
    assert own_kinds(bench.hear("v1", body(ONE))) == [VoteKind.NOTARIZE]


# --- proposals ----------------------------------------------------------------------------------------


def test_clock_ahead_costs_the_view_and_nobody_is_called_faulty() -> None:
    bench = Bench()
    ahead = bench.proposal(1, ONE, time=WALL + 10_001)
    effects = bench.hear("v1", body(ONE), ahead)
    assert own_kinds(effects) == []
    assert not [effect for effect in effects if isinstance(effect, PeerMisbehaved)]
    assert own_kinds(Bench().hear("v1", body(ONE), bench.proposal(1, ONE, time=WALL + 10_000))) == [VoteKind.NOTARIZE]


def test_time_of_the_future_that_was_notarized_does_not_stop_the_network() -> None:
    """Found by simulation (n = 4, seed 517): f+1 clocks an hour ahead, then none: no child was ever notarized."""
    bench = Bench()
    future = WALL + 3_600_000
    bench.hear("v1", body(ONE), bench.proposal(1, ONE, time=future))
    bench.hear("v1", certify(1, VoteKind.FINALIZE, bench.proposal(1, ONE, time=future).proposal.digest))
    assert bench.replica.branches.last_final.time == future
    assert own_kinds(bench.hear("v2", body(TWO), bench.proposal(2, TWO, time=future + 2))) == []
    assert own_kinds(bench.hear("v2", bench.proposal(2, TWO, time=future + 1))) == [VoteKind.NOTARIZE]


def test_wrong_root_is_called_by_name_and_the_view_given_up() -> None:
    bench = Bench()
    right = bench.proposal(1, ONE).proposal
    wrong = Proposal(1, 1, 1, 0, GENESIS_HASH, right.time, right.advance, right.size, b"\7" * 32)
    signed = SignedProposal(wrong, vote(1, 1, VoteKind.NOTARIZE, wrong.digest).signature)
    effects = bench.hear("v1", body(ONE), signed) + bench.hear("v2", Have((ONE.ref,)))
    assert [(effect.peer, effect.code) for effect in effects if isinstance(effect, PeerMisbehaved)] == [
        ("v1", "PROPOSAL-05")
    ]
    assert own_kinds(effects) == [VoteKind.NULLIFY]


def test_leader_saves_its_proposal_once_and_proposes_once_across_a_restart() -> None:
    """A1, A8: what a crash may have let out is resent, never made anew."""
    bench = Bench("v1")
    effects = bench.hear("lab", body(ONE)) + bench.hear("v2", Have((ONE.ref,))) + bench.hear("v3", Have((ONE.ref,)))
    effects += bench.wait(TIMING.pace)
    first = [record.signed for record in records(effects) if isinstance(record, SavedProposal)]
    assert len(first) == 1
    again = bench.boot() + bench.wait(TIMING.standstill + 1)
    assert VoteKind.NOTARIZE not in own_kinds(again)
    proposals = [message for message in sent(again) if isinstance(message, SignedProposal)]
    assert proposals
    assert set(proposals) == set(first)


def test_certified_proposal_that_was_never_seen_is_asked_for() -> None:
    """P3: a leader or voter without its parent can do nothing but wait."""
    bench = Bench()
    digest = bench.proposal(1, ONE).proposal.digest
    effects = bench.hear("v2", certify(1, VoteKind.NOTARIZE, digest)) + bench.wait(TIMING.fetch_retry)
    assert CertificateRequest(1, (1,)) in sent(effects)


def test_leader_on_a_parent_that_only_a_corrupt_quorum_can_have_notarized_halts() -> None:
    """Found by the state machine: the error used to leave ``step``. More than f faulty validators made this."""
    bench = Bench("v2")
    bad = bench.proposal(1, ONE, time=WALL).proposal
    bad = Proposal(1, 1, 1, 0, GENESIS_HASH, bad.time, bad.advance, bad.size, b"\7" * 32)
    signed = SignedProposal(bad, vote(1, 1, VoteKind.NOTARIZE, bad.digest).signature)
    effects = bench.hear("v1", body(ONE), signed, certify(1, VoteKind.NOTARIZE, bad.digest, (0, 1, 3)))
    assert [effect.code for effect in effects if isinstance(effect, Halt)] == ["AGREE-03"]


# --- votes --------------------------------------------------------------------------------------------


def test_own_nullify_is_counted_again_after_a_restart() -> None:
    """P2: with exactly q validators left, a vote that is only resent to others never makes a certificate."""
    bench = Bench()
    bench.hear("v2", Have((ONE.ref,)))
    bench.hear("v3", Have((ONE.ref,)))
    assert own_kinds(bench.wait(TIMING.timeout + 1)) == [VoteKind.NULLIFY]
    bench.boot()
    effects = bench.hear("v2", vote(2, 1, VoteKind.NULLIFY)) + bench.hear("v3", vote(3, 1, VoteKind.NULLIFY))
    effects += bench.wait(TIMING.delay)
    assert any(isinstance(message, Certificate) and message.kind is VoteKind.NULLIFY for message in sent(effects))
    assert bench.replica.view == 2


def test_late_notarization_after_an_own_nullify_is_kept_and_not_finalized() -> None:
    bench = Bench()
    bench.hear("v2", Have((ONE.ref,)))
    bench.hear("v3", Have((ONE.ref,)))
    bench.wait(TIMING.timeout + 1)
    signed = bench.proposal(1, ONE)
    certificate = certify(1, VoteKind.NOTARIZE, signed.proposal.digest)
    effects = bench.hear("v1", body(ONE), signed, certificate)
    assert own_kinds(effects) == []
    assert certificate in sent(bench.wait(TIMING.delay))


def test_own_notarize_in_a_nullified_view_is_no_work() -> None:
    """A12: an empty proposal of a faulty leader must not keep the timers running for ever."""
    bench = Bench()
    empty = bench.proposal(1)
    assert own_kinds(bench.hear("v1", empty)) == [VoteKind.NOTARIZE]
    assert bench.replica.has_work()
    bench.hear("v2", certify(1, VoteKind.NULLIFY))
    assert not bench.replica.has_work()
    assert own_kinds(bench.wait(60_000)) == []


def test_branch_that_lost_to_another_side_of_a_fork_is_no_work() -> None:
    """A12: all that held it had said so, and one author that forked would have kept the timers running for ever."""
    bench = Bench()
    other = make_block(GENESIS_HASH, "lab", 1, GENESIS_HASH, 0, 1, salt=1)
    lost = make_block(GENESIS_HASH, "lab", 2, other.hash, other.next_entry, 1, salt=1)
    bench.hear("v1", body(other), body(lost), Have((lost.ref,)))
    bench.hear("v2", Have((lost.ref,)))
    bench.finalize(1, ONE)
    assert not bench.replica.has_work()
    effects = bench.wait(HAVES_KEPT + TIMING.status)
    assert [message for message in sent(effects) if isinstance(message, Have)] == []
    assert not bench.replica.has_work()


def test_haves_that_are_not_repeated_are_no_work_for_long() -> None:
    bench = Bench()
    for peer in ("v1", "v2"):
        bench.hear(peer, Have((ONE.ref,)))
    assert bench.replica.has_work()
    bench.wait(HAVES_KEPT + TIMING.status)
    assert not bench.replica.has_work()


def test_idle_replica_signs_nothing_and_its_view_rests() -> None:
    bench = Bench()
    assert own_kinds(bench.wait(60_000)) == []
    assert bench.replica.view == 1


def test_who_has_no_vote_key_signs_nothing_and_follows() -> None:
    bench = Bench("lab")
    effects = bench.finalize(1, ONE)
    assert own_kinds(effects) == []
    assert not [effect for effect in effects if isinstance(effect, Cosign)]
    assert [record.proposal.height for record in records(effects) if isinstance(record, FinalHeight)] == [1]


# --- finality and cosignatures ----------------------------------------------------------------------


def test_every_height_is_cosigned_once_when_it_becomes_final() -> None:
    bench = Bench()
    for view, block in ((1, ONE), (2, TWO)):
        effects = bench.finalize(view, block)
        assert len([effect for effect in effects if isinstance(effect, Cosign)]) == 1


def test_crash_between_height_and_intent_is_made_good_at_the_next_start() -> None:
    """Else the last height before a crash of everybody is never published."""
    bench = Bench()
    before = copy_durable(bench.durable)
    effects = bench.finalize(1, ONE)
    cut = next(at for at, effect in enumerate(effects) if isinstance(effect, Persist) and is_intent(effect))
    bench.durable = before
    bench.apply(effects[:cut])
    assert bench.durable.intent is None
    assert bench.durable.last_final.height == 1
    again = bench.boot()
    assert [effect.size for effect in again if isinstance(effect, Cosign)] == [bench.replica.branches.state.size]


def is_intent(effect: Persist) -> bool:
    return any(isinstance(record, CosignIntent) for record in effect.records)


def test_idle_validator_cosigns_again_as_proof_of_life() -> None:
    bench = Bench()
    bench.finalize(1, ONE)
    effects = bench.wait(3 * TIMING.proof_of_life + 1)
    assert len([effect for effect in effects if isinstance(effect, Cosign)]) == 3
