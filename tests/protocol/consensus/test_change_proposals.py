"""The rules of online reconfiguration that simulator seeds do not reach (specs/protocol/online-reconfiguration.md)."""

from __future__ import annotations

from dataclasses import replace

import pytest

from glasslog.consensus.change_validation import is_recent
from glasslog.consensus.config import ReplicaConfig
from glasslog.consensus.durable_state import DurableState, Epoch
from glasslog.consensus.effects import EpochBegun, KeepChange, PeerMisbehaved, PeerUp, SignReadiness
from glasslog.consensus.messages import (
    ApprovedChange,
    Chain,
    ChainRequest,
    EndingRun,
    NextMembers,
    Readiness,
    SignedProposal,
    Status,
    VoteKind,
)
from glasslog.consensus.replica import Replica
from support.replica_harness import WALL, Bench, certify, own_kinds, records, sent
from system.simulation.node import copy_durable
from system.simulation.online.operators import DAY, approve
from system.simulation.suite import CheapNotes, make_network, signer, verify

pytestmark = pytest.mark.main


def start(validators: int = 4) -> Bench:
    """Return validator v0 under rules version 3, without links."""
    bench, network = Bench(), make_network(validators)
    epoch = Epoch(replace(network.membership, version=3), 3)
    bench.durable = replace(DurableState.fresh(network.genesis), epochs=(epoch,))
    config = ReplicaConfig("v0", verify, CheapNotes(network.validators), signer("v0", "vote"), b"n" * 16)
    bench.replica = Replica(config, copy_durable(bench.durable))
    bench.apply(bench.replica.start(bench.now))
    return bench


def make_change(bench: Bench, lifetime: int = DAY) -> ApprovedChange:
    present = bench.replica.membership
    return approve(present, replace(present, epoch=2, version=3), WALL + lifetime)


def sign(statement: Readiness) -> Readiness:
    return replace(statement, signature=signer(statement.name, "vote")(statement.signed_bytes()))


def report_ready(bench: Bench, approved: ApprovedChange) -> None:
    for name in ("v1", "v2", "v3"):
        bench.hear(name, approved, sign(Readiness(approved.terms.digest, name, 0, bench.now.wall)))


@pytest.mark.parametrize("order", [1, -1])
def test_node_acts_on_the_16_reconfigurations_that_expire_last(order: int) -> None:
    """RC2: the order of arrival does not matter."""
    bench = start()
    changes = [make_change(bench, DAY + number) for number in range(18)]
    bench.hear("v1", *changes[::order])
    assert {pending.approved for pending in bench.replica.change_pool.list_unexpired()} == set(changes[2:])


def test_replay_of_an_expired_or_evicted_reconfiguration_is_not_stored() -> None:
    """RC2: each one would cost a synced write and a log line."""
    bench = start()
    effects = bench.hear("v1", make_change(bench, -1))
    changes = [make_change(bench, DAY + number) for number in range(17)]
    bench.hear("v1", *changes)
    effects += bench.hear("v1", changes[0])
    assert not [effect for effect in effects if isinstance(effect, KeepChange)]


def test_older_rules_refuse_an_approved_reconfiguration() -> None:
    """RC2 applies only from rules version 3."""
    bench = Bench()
    effects = bench.hear("v1", make_change(bench))
    assert [effect.code for effect in effects if isinstance(effect, PeerMisbehaved)] == ["CHANGE-18"]


def test_readiness_statement_is_recent_for_256_heights_and_a_minute() -> None:
    """RC3."""
    statement = Readiness(bytes(32), "v1", 0, 0)
    assert is_recent(statement, 256, 60_000)
    assert not is_recent(statement, 257, 0)
    assert not is_recent(statement, 0, 60_001)


def test_reconfiguration_pauses_after_2n_empty_heights_and_the_pause_doubles() -> None:
    """RC5: the other leaders never propose it."""
    bench = start()
    approved, views = make_change(bench), iter(range(1, 100, 4))
    for pause in (8_000, 16_000):
        report_ready(bench, approved)
        for _ in range(8):
            assert bench.replica.has_work()
            bench.finalize(next(views))
        bench.wait(pause - 1)
        report_ready(bench, approved)
        assert not bench.replica.has_work()
        bench.wait(1)
        assert bench.replica.has_work()


@pytest.mark.parametrize("restarts", [False, True])
def test_skipped_proposal_is_work_until_a_later_height_is_finalized(restarts: bool) -> None:
    """RC5: the terms have expired, so only this validator's own vote makes a height due."""
    bench = start()
    report_ready(bench, make_change(bench, 100))
    assert [one.proposal.view for one in sent(bench.finalize(3)) if isinstance(one, SignedProposal)] == [4]
    bench.wait(200)
    bench.hear("v1", certify(4, VoteKind.NULLIFY))
    if restarts:
        bench.boot()
    assert not bench.replica.change_pool.list_unexpired()
    assert own_kinds(bench.wait(5_000)) == [VoteKind.NULLIFY]
    bench.finalize(6)
    assert not bench.replica.has_work()


def test_single_validator_finalizes_a_tip_and_then_the_reconfiguration() -> None:
    """RC3 to RC6."""
    bench = start(1)
    approved = make_change(bench)
    (request,) = [effect for effect in bench.hear("v0", approved) if isinstance(effect, SignReadiness)]
    effects = bench.hear("v0", sign(request.statement)) + bench.wait(1_000)
    (begun,) = [record for record in records(effects) if isinstance(record, EpochBegun)]
    assert begun.decision.finality is not None
    assert (begun.proposal.height, begun.members.leaves(), begun.is_state_lost) == (2, approved.leaves, False)


def test_backfill_from_the_reconfigurations_certificate_continues_from_the_tip() -> None:
    """Y13: no store has the reconfiguration proposal as a height, so nobody answers a request for its ancestors."""
    leader, heights = start(), []
    report_ready(leader, make_change(leader))
    for view in (1, 2, 3):
        heights.append(leader.proposal(view).proposal)
        effects = leader.finalize(view)
    (signed,) = [message for message in sent(effects) if isinstance(message, SignedProposal)]
    certificate = certify(4, VoteKind.FINALIZE, signed.proposal.digest)
    effects = leader.hear("v1", certificate) + leader.wait(120_000)
    (begun,) = [record for record in records(effects) if isinstance(record, EpochBegun)]

    lagging = start()
    for peer in ("v1", "v2", "v3"):
        lagging.step(PeerUp(peer))
        lagging.hear(peer, Status(2, 1, 0, 4, 100, 0, clock=lagging.now.wall), certificate)
    assert ChainRequest(1, 4, certificate.digest) in sent(lagging.wait(5_000))
    lagging.hear("v1", EndingRun((heights[2],), begun.decision), NextMembers(2, begun.members.leaves()))
    assert ChainRequest(1, 2, heights[1].digest) in sent(lagging.wait(5_000))
    lagging.hear("v1", Chain(tuple(heights[:2])))
    assert lagging.durable.last_final == leader.durable.last_final
