"""Final heights that no run leads up to, asked for from a certificate downwards (A18)."""

from __future__ import annotations

from dataclasses import replace

import pytest

from glasslog.consensus.catch_up_sync import Backfill
from glasslog.consensus.durable_state import LastFinalized
from glasslog.consensus.effects import Effect, EpochEnded, Halt, PeerMisbehaved, Send
from glasslog.consensus.messages import (
    Certificate,
    Chain,
    ChainRequest,
    EndingRun,
    NextMembers,
    Participation,
    Proposal,
    Status,
    VoteKind,
)
from support.replica_harness import FOLLOWING, ONE, TIMING, Bench, body, certify, decide, sent

pytestmark = pytest.mark.main

PIECE = 3  # heights in an answer here


def make_heights(count: int) -> list[Proposal]:
    """Return that many empty heights, one on top of another: none is final by a certificate of its own but the last."""
    bench, heights = Bench(), list[Proposal]()
    for view in range(1, count + 1):
        signed = bench.proposal(view)
        bench.hear("v1", signed, certify(view, VoteKind.FINALIZE, signed.proposal.digest))
        heights.append(signed.proposal)
    return heights


HEIGHTS = make_heights(10)


def last_certificate() -> Certificate:
    return certify(10, VoteKind.FINALIZE, HEIGHTS[-1].digest)


def behind() -> Bench:
    """A replica that knows the last height's certificate, and nothing of what leads up to it."""
    bench = Bench()
    for peer in ("v1", "v2", "v3"):
        bench.hear(peer, Status(1, 11, 10, 10, HEIGHTS[-1].size, 0, clock=bench.now.wall))
    bench.hear("v1", last_certificate())
    return bench


def asked(effects: list[Effect]) -> list[ChainRequest]:
    return [message for message in sent(effects) if isinstance(message, ChainRequest)]


def answer(bench: Bench, chain: Chain) -> list[Effect]:
    """Let the peers answer in turn, until it is one that was asked."""
    return next((effects for peer in ("v1", "v2", "v3") if (effects := bench.hear(peer, chain))), [])


def test_peer_that_was_not_asked_cannot_make_the_response_useless() -> None:
    bench = behind()
    bench.wait(TIMING.standstill)
    bench.hear("lab", Chain((HEIGHTS[-1],)))
    bench.hear("v1", Chain(tuple(HEIGHTS)))
    assert bench.replica.branches.last_final.height == 10


def test_goes_down_to_the_floor_and_up_again() -> None:
    bench = behind()
    assert asked(bench.wait(TIMING.standstill - 1)) == [], "runs come first"
    requests, answers = asked(bench.wait(1)), 0
    while bench.replica.branches.last_final.height < 10:
        assert len(requests) == 1
        at = next(place for place, height in enumerate(HEIGHTS) if height.digest == requests[0].digest)
        assert requests[0].view == HEIGHTS[at].view
        answers += 1
        assert answers < 10
        requests = asked(answer(bench, Chain(tuple(HEIGHTS[max(at - PIECE + 1, 0) : at + 1]))))
    assert bench.replica.branches.last_final.digest == HEIGHTS[-1].digest
    assert requests == []
    assert asked(bench.wait(60_000)) == []


def test_believes_only_what_the_certificate_names() -> None:
    bench = behind()
    bench.wait(TIMING.standstill)
    other = make_heights(9)[:-1]
    assert bench.hear("v1", Chain(tuple(other))) is not None
    assert bench.replica.branches.last_final.height == 0
    broken = Chain((HEIGHTS[0], *HEIGHTS[7:]))
    refused = [effect.code for effect in bench.hear("v1", broken) if isinstance(effect, PeerMisbehaved)]
    assert refused == ["RUN-01"]


def test_asks_another_where_one_does_not_answer() -> None:
    bench = behind()
    asked_peers = {
        effect.peer
        for effect in bench.wait(TIMING.standstill + 3 * TIMING.fetch_retry)
        if isinstance(effect, Send) and isinstance(effect.message, ChainRequest)
    }
    assert asked_peers == {"v1", "v2", "v3"}


def test_final_heights_that_stand_on_another_floor_stop_the_replica() -> None:
    """More than f validators are faulty: what q made final excludes what is final here."""
    bench = behind()
    signed = bench.proposal(1, ONE)
    bench.hear("v1", body(ONE), signed, certify(1, VoteKind.FINALIZE, signed.proposal.digest))
    assert bench.replica.branches.last_final.height == 1
    effects = bench.wait(TIMING.standstill) + bench.hear("v1", Chain(tuple(HEIGHTS)))
    assert [effect.code for effect in effects if isinstance(effect, Halt)] == ["AGREE-02"]
    told = [message for message in sent(effects) if isinstance(message, Status)]
    assert told[-1].participation is Participation.CLOSED, "the others know that it votes no more"


def test_another_history_with_more_heights_below_the_floor_stops_the_replica_too() -> None:
    """Its heights reach down past the floor's view long before they reach the floor's height."""
    bench = behind()
    signed = bench.proposal(5, ONE)
    bench.hear("v1", body(ONE), signed, certify(5, VoteKind.FINALIZE, signed.proposal.digest))
    assert (bench.replica.branches.last_final.height, bench.replica.branches.last_final.view) == (1, 5)
    effects = bench.wait(TIMING.standstill)
    for last in (10, 7, 5):
        effects += answer(bench, Chain(tuple(HEIGHTS[last - PIECE : last])))
    assert [effect.code for effect in effects if isinstance(effect, Halt)] == ["AGREE-02"]


def test_passes_over_what_is_of_an_earlier_epoch() -> None:
    """Y13: a store has heights, not epochs, and answers down to the one that ended the epoch before."""
    floor = LastFinalized(2, 0, 8, HEIGHTS[7].digest, 0)
    first = replace(HEIGHTS[8], epoch=2, view=1, parent_view=0)
    second = replace(HEIGHTS[9], epoch=2, view=2, parent_view=1, parent_digest=first.digest)
    bridge = Backfill()
    bridge.start(2, second.digest)
    assert bridge.take(Chain((*HEIGHTS[5:8], first, second)), floor) == (first, second)


@pytest.mark.parametrize("certificate", [None, last_certificate()], ids=["without a certificate", "with one"])
def test_backfills_from_the_tip_of_an_epoch_that_its_peers_have_left(certificate: Certificate | None) -> None:
    """Y13: the run that ends the epoch has only its last heights, and the peers' views have begun again at 1."""
    bench = Bench()
    for peer in ("v1", "v2", "v3"):
        bench.hear(peer, Status(2, 1, 0, 11, 100, 0, clock=bench.now.wall))
    if certificate is not None:
        bench.hear("v1", certificate)
    effects = bench.wait(TIMING.standstill)
    ending = EndingRun(tuple(HEIGHTS[-PIECE:]), decide(HEIGHTS[-1].digest))
    effects += bench.hear("v1", ending, NextMembers(2, FOLLOWING.leaves()))
    chains = {height.digest: Chain(tuple(HEIGHTS[: height.height][-PIECE:])) for height in HEIGHTS}
    while EpochEnded(1) not in effects:
        assert bench.clock < 60_000
        answers = [chains[request.digest] for request in asked(effects) if request.digest in chains]
        effects = bench.hear("v1", *answers) if answers else bench.wait(TIMING.fetch_retry)
    assert (bench.durable.last_final.epoch, bench.durable.last_final.height) == (2, 11)
