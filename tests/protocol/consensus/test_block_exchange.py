"""Which blocks a replica requests and keeps, when their author or a leader is faulty (A9, A24)."""

from dataclasses import replace

import pytest

from glasslog.consensus.effects import PeerMisbehaved, Send
from glasslog.consensus.messages import BlockRequest, Have, SignedProposal, VoteKind
from glasslog.ledger.block import Ref
from glasslog.limits import PENDING_BLOCKS_PER_AUTHOR_MAX
from support.replica_harness import (
    GENESIS_HASH,
    ONE,
    THREE,
    TIMING,
    TWO,
    Bench,
    body,
    certify,
    own_kinds,
    records,
    vote,
)
from system.simulation.suite import make_block

pytestmark = pytest.mark.main


def make_chain(length, salt):
    chain = []
    for number in range(length):
        prev = chain[-1].hash if chain else GENESIS_HASH
        chain.append(make_block(GENESIS_HASH, "lab", number + 1, prev, number, 1, salt=salt))
    return chain


def propose(bench, view, **fields):
    proposal = replace(bench.proposal(view).proposal, **fields)
    return SignedProposal(proposal, vote(view % 4, view, VoteKind.NOTARIZE, proposal.digest).signature)


def asked(effects):
    return [effect.peer for effect in effects if isinstance(effect, Send) and isinstance(effect.message, BlockRequest)]


def with_two_forks(length):
    bench = Bench()
    bench.hear("lab", *map(body, make_chain(length, 1) + make_chain(length, 2)))
    return bench


def test_blocks_beyond_the_window_and_third_forks_are_not_stored():
    bench = with_two_forks(PENDING_BLOCKS_PER_AUTHOR_MAX + 1)
    bench.hear("v1", propose(bench, 1, advance=(THREE.ref,)))
    assert records(bench.hear("lab", body(ONE))) == []
    assert len(bench.durable.blocks) == 2 * PENDING_BLOCKS_PER_AUTHOR_MAX


def test_certified_third_fork_of_any_length_needs_two_responses():
    bench, chain = with_two_forks(20), make_chain(20, 3)
    signed = propose(bench, 1, advance=(chain[-1].ref,))
    effects = bench.hear("v1", signed, certify(1, VoteKind.NOTARIZE, signed.proposal.digest))
    effects += bench.wait(TIMING.fetch_grace)
    for _ in range(2):
        (peer,) = asked(effects)
        effects = bench.hear(peer, *map(body, chain))
    assert {block.ref for block in chain} <= bench.durable.blocks.keys()


def test_forks_that_a_faulty_leader_named_do_not_accumulate():
    bench = with_two_forks(2)
    for view in (1, 5, 9):
        block = make_chain(2, 10 + view)[-1]
        bench.hear("v1", propose(bench, view, advance=(block.ref,)), body(block))
        assert block.ref in bench.durable.blocks
        bench.hear("v2", *(certify(view + step, VoteKind.NULLIFY) for step in range(4)))
    assert len(bench.durable.blocks) == 4


def test_third_fork_that_the_validator_voted_for_survives_its_view_and_a_restart():
    bench = with_two_forks(1)
    assert own_kinds(bench.hear("v1", bench.proposal(1, ONE), body(ONE))) == [VoteKind.NOTARIZE]
    bench.hear("v2", certify(1, VoteKind.NULLIFY))
    bench.boot()
    assert ONE.ref in bench.durable.blocks


@pytest.mark.parametrize("fields", [{"advance": (Ref("nobody", 1, bytes(32)),)}, {"parent_view": 2**40}])
def test_proposal_with_invented_names_is_not_kept(fields):
    bench = Bench()
    effects = bench.hear("v1", propose(bench, 5, **fields))
    assert [effect.peer for effect in effects if isinstance(effect, PeerMisbehaved)] == ["v1"]
    assert bench.replica.branches.proposals == {}


def test_invented_block_is_requested_only_from_its_inventor():
    bench, invented = Bench(), Ref("lab", 1, bytes(32))
    bench.hear("v1", propose(bench, 1, advance=(invented,)), Have((invented,)))
    assert set(asked(bench.wait(8_000))) == {"v1"}
    assert "v2" in asked(bench.hear("v2", Have((ONE.ref,))) + bench.wait(TIMING.fetch))


@pytest.mark.parametrize(("latest", "waits"), [(ONE, True), (THREE, False)])
def test_request_waits_only_while_the_authors_earlier_blocks_arrive(latest, waits):
    bench = Bench()
    bench.hear("lab", body(latest))
    bench.hear("v1", propose(bench, 1, advance=(TWO.ref,)))
    assert bool(asked(bench.wait(TIMING.fetch_grace))) is not waits
    bench.hear("lab", body(latest))  # a repetition is no progress
    assert bool(asked(bench.wait(TIMING.flow - TIMING.fetch_grace))) is waits
