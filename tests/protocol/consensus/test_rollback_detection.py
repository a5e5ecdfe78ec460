"""A validator finds out by the others that its store is older than it seems (A20 and A21)."""

from __future__ import annotations

from dataclasses import replace

import pytest

from glasslog.consensus.effects import Effect, PeerDown, PeerMisbehaved, PeerUp, Persist, RollbackDetected, StateLost
from glasslog.consensus.messages import RecoveryRequest, Status, Vote, VoteKind
from glasslog.consensus.replica import Replica
from support.replica_harness import ONE, TIMING, WALL, Bench, body, certify, own_kinds, sent, vote
from system.simulation.node import copy_durable

pytestmark = pytest.mark.main

N, Z, F = VoteKind.NOTARIZE, VoteKind.NULLIFY, VoteKind.FINALIZE
STATUS = Status(1, 0, 0, 0, 0, 0, clock=WALL)
DIGEST = b"d" * 32


def start(bench: Bench) -> Bench:
    """Start it from its disk as a node does; nobody is heard yet."""
    bench.replica = Replica(replace(bench.replica.config, detects_rollback=True), copy_durable(bench.durable))
    bench.apply(bench.replica.start(bench.now))
    return bench


def voting() -> Bench:
    bench = start(Bench())
    for peer in ("v1", "v2"):
        bench.hear(peer, STATUS)
    return bench


def is_lost(effects: list[Effect], view: int) -> bool:
    return effects[-2:] == [Persist((StateLost(1, view),)), RollbackDetected(1, view)]


@pytest.mark.parametrize("view", [1, 5, 100_000])
def test_an_own_vote_that_the_store_lacks_ends_the_replica_and_the_next_one_recovers(view: int) -> None:
    bench = voting()
    assert is_lost(bench.hear("v1", vote(0, view, Z)), view)
    assert bench.replica.deadline is None
    assert bench.hear("v1", body(ONE), bench.proposal(1, ONE)) == []
    assert any(isinstance(message, RecoveryRequest) for message in sent(bench.boot()))


def test_so_does_one_in_a_certificate() -> None:
    assert is_lost(voting().hear("v1", certify(3, Z, signers=(0, 1, 2))), 3)


def test_so_does_one_for_another_proposal_than_it_voted_for() -> None:
    bench = voting()
    assert own_kinds(bench.hear("v1", body(ONE), bench.proposal(1, ONE))) == [N]
    assert is_lost(bench.hear("v2", vote(0, 1, N, DIGEST)), 1)


def test_so_does_one_that_comes_when_it_has_caught_up_beyond() -> None:
    bench = start(Bench())
    bench.finalize(5, ONE)
    assert bench.replica.branches.last_final.view == 5
    assert is_lost(bench.hear("v2", vote(0, 3, F, DIGEST)), 3)


def test_what_it_did_sign_says_nothing_before_or_after_it_is_final_or_a_restart() -> None:
    bench = voting()
    signed = bench.proposal(1, ONE)
    own = vote(0, 1, N, signed.proposal.digest)
    assert own in sent(bench.hear("v1", body(ONE), signed))
    assert bench.hear("v2", own) == []
    bench.hear("v1", certify(1, F, own.digest))
    assert bench.replica.branches.last_final.view == 1
    assert bench.hear("v2", own) == []
    assert start(bench).hear("v2", own) == []


def test_what_it_signed_before_it_recovered_says_nothing() -> None:
    bench = Bench()
    bench.durable.closed = 7
    assert start(bench).hear("v2", vote(0, 7, Z)) == []
    assert is_lost(bench.hear("v2", vote(0, 8, Z)), 8)


def test_a_forged_vote_silences_nobody() -> None:
    bench = voting()
    effects = bench.hear("v3", replace(vote(3, 4, Z), voter=0))
    assert [effect.code for effect in effects if isinstance(effect, PeerMisbehaved)] == ["VOTE-02"]
    assert own_kinds(bench.hear("v1", body(ONE), bench.proposal(1, ONE))) == [N]


def greeting(bench: Bench, peer: str) -> list[Vote | Status]:
    bench.step(PeerDown(peer))
    return [message for message in sent(bench.step(PeerUp(peer))) if isinstance(message, Vote | Status)]


def test_who_connects_is_shown_its_highest_vote_before_the_status_also_when_that_is_final() -> None:
    bench = voting()
    bench.hear("v3", vote(3, 2, Z), vote(3, 1, Z))
    assert greeting(bench, "v3")[:2] == [vote(3, 2, Z), bench.replica.status()]
    bench.finalize(5, ONE)
    highest = vote(3, 5, F, bench.replica.branches.last_final.digest)
    assert greeting(bench, "v3")[0] == highest
    assert greeting(start(bench), "v3")[0] == highest


def test_after_a_start_it_signs_nothing_until_it_could_be_of_a_quorum() -> None:
    bench = start(Bench())
    assert own_kinds(bench.hear("v1", STATUS, body(ONE), bench.proposal(1, ONE))) == []
    assert own_kinds(bench.hear("v1", STATUS) + bench.hear("lab", STATUS)) == []
    assert own_kinds(bench.hear("v3", replace(STATUS, epoch=2))) == []
    assert own_kinds(bench.hear("v2", STATUS)) == [N]


def test_it_waits_for_nobody_longer_than_five_seconds() -> None:
    bench = start(Bench())
    bench.hear("v1", body(ONE), bench.proposal(1, ONE))
    assert own_kinds(bench.wait(TIMING.inactive - 1)) == []
    assert own_kinds(bench.wait(1))[:1] == [N]
