"""Known ways in which one member could halt the log, keep a node behind, or fill a node's disk or memory."""

from __future__ import annotations

from dataclasses import replace
from itertools import count
from random import Random

import pytest

from glasslog.consensus.messages import (
    BlockBody,
    Certificate,
    EndingRun,
    FinalizedRun,
    Message,
    Proposal,
    RunRequest,
    SignedProposal,
    Status,
    Vote,
    VoteKind,
)
from glasslog.ledger.block import Ref
from glasslog.ledger.block_body import Block
from glasslog.limits import FORK_SIBLINGS_MAX, MEMBERS_MAX, MESSAGE_BYTES_MAX, PENDING_BLOCKS_PER_AUTHOR_MAX
from system.simulation.persistent.footprint import deep_size, module_variables
from system.simulation.persistent.generator import body_of
from system.simulation.persistent.mutation import invent_name
from system.simulation.persistent.network import SimulatedNetwork, tip_of

pytestmark = pytest.mark.main


def warm_up(network: SimulatedNetwork) -> SimulatedNetwork:
    network.run(1_000)
    assert network.publish(2)
    network.run(1_000)
    return network


def with_faulty_lab() -> SimulatedNetwork:
    return warm_up(SimulatedNetwork(labs=("bad", "lab"), faulty=["bad"]))


def drop_all(peer: str, message: Message) -> bool:
    return False


def take_over_lab(network: SimulatedNetwork) -> Block:
    """Publish one block of the faulty lab, and then leave all of its messages to the test."""
    block = network.submit("bad").block
    network.run(1_000)
    network.send_filters["bad"] = network.receive_filters["bad"] = drop_all
    return block


def advance_to_leader(network: SimulatedNetwork, leader: str) -> None:
    for _ in network.validators:
        network.run(1_000)
        if network.leader(leader) == leader:
            return
        assert network.publish()
    pytest.fail(f"{leader} does not become the leader")


def test_leader_that_withholds_its_block_and_repeats_the_header_does_not_halt_the_log() -> None:
    network = warm_up(SimulatedNetwork(faulty=["v3"]))
    advance_to_leader(network, "v3")
    network.send_filters["v3"] = lambda peer, message: not (peer == "v0" and isinstance(message, BlockBody))
    withheld = network.submit("v3")
    network.every(400, lambda: network.send("v3", "v0", BlockBody(withheld.block.leaf, b"")))
    assert network.run(5_000, lambda: withheld.final_at is not None)

    network.send_filters["v3"] = drop_all  # the quorum now needs v0

    assert network.publish(within=20_000)


def test_lab_that_drips_another_chain_to_each_validator_does_not_stall_other_labs() -> None:
    network = with_faulty_lab()
    final, validators = take_over_lab(network), network.validators
    chains = [network.make_chain("bad", PENDING_BLOCKS_PER_AUTHOR_MAX, salt=salt) for salt in range(len(validators))]
    for holder, chain in zip(validators, chains, strict=True):
        for block in reversed(chain):
            network.send("bad", holder, body_of(block))
    highest, second, *others = sorted(chains, key=lambda chain: chain[-1].hash, reverse=True)
    released = count(1)

    def repeat_final_block() -> None:
        network.send("bad", validators, body_of(final))

    def release_one_more_block() -> None:
        length = next(released)
        for chain in (second, highest, *others):  # validators request the second highest chain that was announced
            for block in chain[-length:]:
                lacking = [name for name in validators if block.ref not in network.disks[name].durable.blocks]
                network.send("bad", lacking, body_of(block))
        repeat_final_block()

    repeat_final_block()
    network.every(100, repeat_final_block)
    network.every(800, release_one_more_block)
    network.run(500)

    assert network.publish(within=10_000)


@pytest.mark.parametrize("response", ["the end of another epoch", "the true end without the next members"])
def test_removed_lab_cannot_keep_a_validator_in_an_ended_epoch(response: str) -> None:
    network = with_faulty_lab()
    network.stop("v0")
    assert network.publish(3)
    assert network.reconfigure(remove=["bad"])
    network.run(3_000)
    assert network.publish()
    (transition,) = network.disks["v1"].endings.values()
    ending = network.serve("v1", RunRequest(transition.proposal.height))[0]
    if response == "the end of another epoch":
        change = replace(transition.decision.change, ends=99)
        ending = EndingRun((), replace(transition.decision, change=change, approvals=(), finality=None))

    def answer_run_requests(peer: str, message: Message) -> bool:
        if isinstance(message, RunRequest):
            network.send("bad", peer, ending)
        return not isinstance(message, RunRequest)

    network.receive_filters["bad"] = answer_run_requests
    network.start("v0")

    assert network.run(20_000, lambda: network.epoch("v0") == 2)


def test_run_with_a_notarize_certificate_does_not_stall_catching_up() -> None:
    network = warm_up(SimulatedNetwork(observers=("watch",), down=["watch"], faulty=["v3"]))
    assert network.publish(network.timing.far_behind + 4)
    advance_to_leader(network, "v3")
    view, finalized = network.replicas["v3"].view, network.serve("v3", RunRequest(1))

    def notarize_only_at_v3(peer: str, message: Message) -> bool:
        is_of_view = isinstance(message, Vote | Certificate) and (message.view, message.kind) == (
            view,
            VoteKind.NOTARIZE,
        )
        return peer == "v3" or not is_of_view

    network.send_filters.update(dict.fromkeys(network.validators, notarize_only_at_v3))
    network.submit()
    network.run(500)
    certificate = network.disks["v3"].durable.certificates[view, VoteKind.NOTARIZE]
    skipped = network.disks["v3"].durable.proposals[certificate.digest].proposal
    assert network.publish(3)
    assert skipped not in network.disks["v0"].heights

    network.send_filters["v3"] = lambda peer, message: peer != "watch" or isinstance(message, Status)
    network.delay = lambda sender, receiver: 10 if sender == "v3" else 20
    network.start("watch")
    for run in (*finalized, FinalizedRun((skipped,), certificate)):
        network.send("v3", "watch", run)

    assert network.run(20_000, lambda: network.height("watch") == network.height("v0"))


def test_forks_are_not_stored_while_a_proposal_waits_for_another_block_of_their_author() -> None:
    network = with_faulty_lab()
    last = take_over_lab(network)
    far_ahead = tip_of(network.make_chain("bad", PENDING_BLOCKS_PER_AUTHOR_MAX - 1, salt=7)[-1])
    salts = count(1)
    for _ in range(8):
        previous, last = last, network.make_block("bad", tip_of(last))
        network.send("bad", network.leader("v0"), body_of(last))
        for _ in range(40):
            network.send("bad", "v0", body_of(network.make_block("bad", far_ahead, salt=next(salts))))
            network.send("bad", network.validators, body_of(previous))
            network.run(25)
        network.run(1_000)

    stored = sum(ref.seq == far_ahead.seq + 1 for ref in network.disks["v0"].durable.blocks)
    assert stored <= FORK_SIBLINGS_MAX


def test_unsigned_proposals_do_not_stay_in_memory() -> None:
    network, random = with_faulty_lab(), Random(0)

    def memory() -> int:
        return deep_size([network.replicas["v0"], *module_variables().values()])

    before = memory()
    for _ in range(8):
        authors = sorted(invent_name(random) for _ in range(MEMBERS_MAX))
        advance = tuple(Ref(author, 1, random.randbytes(32)) for author in authors)
        proposal = Proposal(99, 1, 1, 0, bytes(32), 1, advance, 1, bytes(32))
        assert network.send("bad", "v0", SignedProposal(proposal, bytes(64)))
        network.run(150)

    assert not network.rate_limited
    assert memory() - before < MESSAGE_BYTES_MAX
