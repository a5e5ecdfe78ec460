"""Whom a lagging replica asks, how often, and what it believes (A7, A18)."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from glasslog.consensus.catch_up_sync import IN_FLIGHT_HEIGHTS, check_run
from glasslog.consensus.config import Timing
from glasslog.consensus.effects import PeerDown, PeerMisbehaved, Send
from glasslog.consensus.messages import (
    Announcement,
    Certificate,
    EndingRun,
    FinalizedRun,
    Have,
    Proposal,
    RunRequest,
    Status,
    VoteKind,
)
from glasslog.consensus.peer_state import PeerTracker
from glasslog.errors import AdmissionError
from glasslog.rule_versions import EpochRules, Rules
from support.replica_harness import GENESIS_HASH, ONE, TWO, WALL, Bench, body, certify, decide, own_kinds
from system.simulation.suite import make_block

pytestmark = pytest.mark.main

TIMING = Timing()


def make_run(length: int) -> FinalizedRun:
    proposals = list[Proposal]()
    view, digest = 0, b"\0" * 32
    for height in range(1, length + 1):
        proposals.append(Proposal(1, 2 * height, height, view, digest, height, (), 6 + height, b"\1" * 32))
        view, digest = 2 * height, proposals[-1].digest
    return FinalizedRun(tuple(proposals), Certificate(1, view, VoteKind.FINALIZE, digest, (), ()))


def test_run_gives_its_digests_oldest_first() -> None:
    run = make_run(3)
    assert check_run(run) == [proposal.digest for proposal in run.proposals]


@given(st.integers(2, 6), st.integers(0, 5))
def test_run_with_a_height_left_out_or_changed_is_refused(length: int, pick: int) -> None:
    run = make_run(length)
    at = pick % length
    shorter = run.proposals[:at] + run.proposals[at + 1 :]
    if at:
        with pytest.raises(AdmissionError, match="RUN-0"):
            check_run(FinalizedRun(shorter, run.certificate))
    changed = (*run.proposals[:at], make_run(9).proposals[8], *run.proposals[at + 1 :])
    with pytest.raises(AdmissionError, match="RUN-0"):
        check_run(FinalizedRun(changed, run.certificate))


def test_empty_run_or_one_that_ends_before_its_certificate_is_refused() -> None:
    run = make_run(3)
    for bad in ((), run.proposals[:2]):
        with pytest.raises(AdmissionError, match="RUN-02"):
            check_run(FinalizedRun(bad, run.certificate))


def status(height: int) -> Status:
    return Status(1, height, height, height, 6 + height, 0, clock=WALL)


def asked_for_runs(effects):
    return [effect.peer for effect in effects if isinstance(effect, Send) and isinstance(effect.message, RunRequest)]


def test_far_behind_asks_at_once_near_waits_for_what_is_under_way() -> None:
    bench = Bench()
    assert asked_for_runs(bench.hear("v1", status(1)) + bench.wait(TIMING.fetch - 1)) == []
    assert asked_for_runs(bench.wait(1)) == ["v1"]
    assert asked_for_runs(Bench().hear("v2", status(1 + IN_FLIGHT_HEIGHTS))) == ["v2"]


def test_peers_ahead_are_asked_in_turn_and_not_more_often_than_the_retry() -> None:
    bench = Bench()
    asked = asked_for_runs(bench.hear("v1", status(50)) + bench.hear("v2", status(50)))
    assert asked_for_runs(bench.wait(TIMING.fetch_retry)) == []
    asked += asked_for_runs(bench.wait(3 * TIMING.fetch_retry))
    assert asked == ["v1", "v2", "v1", "v2"]
    assert set(asked_for_runs(bench.step(PeerDown("v1")) + bench.wait(10_000))) == {"v2"}


def test_certificates_for_missing_heights_cause_one_request() -> None:
    certificates = [certify(view, VoteKind.FINALIZE, bytes([view]) * 32) for view in range(5, 9)]
    assert asked_for_runs(Bench().hear("v1", *certificates)) == ["v1"]


@pytest.mark.parametrize("is_lagging", [False, True])
def test_view_of_a_leader_that_is_far_behind_is_skipped_without_a_timeout(is_lagging) -> None:
    bench = Bench()
    last = TIMING.far_behind + 4
    for view in range(1, last + 1):
        bench.finalize(view)
    bench.hear("v1", status(0 if is_lagging else last))  # v1 leads the next view
    effects = bench.hear("lab", body(ONE)) + bench.hear("v2", Have((ONE.ref,))) + bench.wait(TIMING.delay)
    assert own_kinds(effects) == [VoteKind.NULLIFY] * is_lagging


def test_statuses_from_before_a_long_finalized_chain_do_not_skip_every_leader() -> None:
    bench = Bench()
    last = TIMING.far_behind + 4
    for view in range(1, last + 1):
        bench.finalize(view)
    for peer in ("v1", "v2", "v3"):
        bench.hear(peer, status(0))
    bench.hear("lab", body(ONE))
    bench.hear("v2", Have((ONE.ref,)))
    assert own_kinds(bench.hear("v1", certify(last + 1, VoteKind.NULLIFY))) == []


def test_false_claim_to_be_behind_does_not_stop_the_skipping_of_another_leader() -> None:
    bench = Bench("v3")
    last = TIMING.far_behind + 4
    for view in range(1, last + 1):
        bench.finalize(view)
    bench.hear("v1", status(0))  # v1 leads the next view
    bench.hear("v0", status(0))
    effects = bench.hear("lab", body(ONE)) + bench.hear("v2", Have((ONE.ref,))) + bench.wait(TIMING.delay)
    assert own_kinds(effects) == [VoteKind.NULLIFY]


def test_block_of_a_later_epoch_accuses_nobody() -> None:
    """Gossip brings it from an honest lab whose status a node that is catching up has not heard."""
    block = make_block(GENESIS_HASH, "lab", 1, GENESIS_HASH, 0, 1, term=EpochRules(2, Rules.of(2)))
    effects = Bench().hear("lab", Announcement((block.leaf,)), body(block))
    assert [effect for effect in effects if isinstance(effect, PeerMisbehaved)] == []
    effects = Bench().hear("lab", Announcement((block.leaf[:-1],)))
    assert [effect.code for effect in effects if isinstance(effect, PeerMisbehaved)] == ["BLOCK-02"]


def test_stale_votes_are_answered_now_and_then() -> None:
    """P5, but not an answer for each: a flood of old votes would be amplified."""
    catchup = PeerTracker(TIMING)
    answers = [catchup.may_answer_stale("v1", now) for now in range(0, 3 * TIMING.fetch, 100)]
    assert sum(answers) == 3
    assert catchup.may_answer_stale("v2", 0)


def test_run_beyond_a_gap_is_not_kept():
    bench, proposals = Bench(), make_run(9).proposals[4:]
    bench.hear("lab", FinalizedRun(proposals, certify(18, VoteKind.FINALIZE, proposals[-1].digest)))
    assert (bench.replica.view, bench.replica.branches.proposals) == (19, {})


def make_ending():
    ahead, heights = Bench(), []
    for view, block in enumerate((ONE, TWO), 1):
        heights.append(ahead.proposal(view, block).proposal)
        ahead.finalize(view, block)
    return EndingRun(tuple(heights), decide(heights[-1].digest))


def test_end_of_the_epoch_without_its_members_completes_no_request():
    bench = Bench()
    assert asked_for_runs(bench.hear("lab", status(50)) + bench.hear("v1", status(50))) == ["lab"]
    assert asked_for_runs(bench.hear("lab", make_ending()) + bench.wait(1_000)) == ["v1"]


def test_last_heights_of_an_epoch_are_executed_as_their_blocks_arrive():
    bench = Bench()
    bench.hear("v1", make_ending(), body(ONE))
    assert bench.durable.last_final.height == 1
