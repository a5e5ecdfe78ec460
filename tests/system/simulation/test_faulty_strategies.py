"""Members that stay faulty, and slow links, do not keep an honest node behind (T1, T3, A23). Times are simulated."""

from collections import Counter
from dataclasses import replace

import pytest

from glasslog.consensus.cosigning import CosignaturePool
from glasslog.consensus.messages import (
    BlockBody,
    BlockRequest,
    CheckpointMessage,
    Cosignature,
    Have,
    RunRequest,
)
from glasslog.cosigners import Cosigners
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.ledger.block import Ref
from glasslog.ledger.membership import Membership
from support.audit_ledger import NETWORK, ORIGIN, make_keys, make_validator
from system.simulation.persistent.network import SimulatedNetwork
from system.simulation.suite import make_statement_entry

pytestmark = pytest.mark.unit


def test_labs_that_trickle_blocks_do_not_delay_catching_up():
    """The labs are nearer than the validators, so they get the first requests."""
    labs = ("lab0", "lab1", "lab2", "lab3")
    network = SimulatedNetwork(labs=labs, observers=("late",), faulty=labs, down=("late",))
    for _ in range(20):
        submissions = [network.submit(name) for name in network.validators]
        assert all(network.await_publication(each, 5_000) for each in submissions)
    height = network.height("v0")
    network.delay = lambda *ends: 5 if set(ends) & set(labs) else 20
    sent = Counter()
    for lab in labs:

        def trickle(peer, message, lab=lab):
            if isinstance(message, BlockBody):
                sent[lab] += 1
                network.later(sent[lab] * 4_500, lambda: network.send(lab, peer, message))
            return not isinstance(message, BlockBody)

        network.send_filters[lab] = trickle
    network.start("late")
    assert network.run(20_000, lambda: network.height("late") >= height)


def test_validator_that_serves_only_last_blocks_does_not_delay_catching_up():
    """Each of its responses comes just before the next peer would be asked."""
    network = SimulatedNetwork(observers=("late",), faulty=("v0",), down=("late",), delay=10)
    submissions = [network.submit() for _ in range(60)]
    assert network.await_publication(submissions[-1], 5_000)

    def serve_last_block(peer, message):
        if isinstance(message, BlockRequest):
            network.later(600, lambda: network.send("v0", peer, network.serve("v0", message)[-1]))
        return not isinstance(message, BlockRequest)

    network.receive_filters["v0"] = serve_last_block
    network.start("late")
    assert network.run(3_000, lambda: network.height("late") == network.height("v1"))


def test_lab_that_serves_single_heights_does_not_delay_catching_up():
    """The validators serve no runs for the first three seconds, as under overload. After that, they serve at once."""
    network = SimulatedNetwork(observers=("late",), faulty=("lab",), down=("late",))
    assert network.publish(100, "v0")

    def send_one_height():
        for run in network.disks["lab"].serve_run(network.height("late") + 1, 1):
            network.send("lab", "late", run)

    network.receive_filters["lab"] = lambda peer, message: not isinstance(message, RunRequest)
    network.every(600, send_one_height)
    for name in network.validators:
        network.receive_filters[name] = lambda peer, message: not isinstance(message, RunRequest)
        network.later(3_000, lambda name=name: network.receive_filters.pop(name))
    network.start("late")
    assert network.run(20_000, lambda: network.height("late") >= 100)


def test_lab_that_replays_old_checkpoints_does_not_delay_publication():
    """The honest lab reaches only two validators, so it has to request its checkpoints."""
    network = SimulatedNetwork(labs=("lab", "replayer"), faulty=("replayer",))
    network.disconnect("lab", "v2")
    network.disconnect("lab", "v3")
    notes = {}

    def record():
        if published := network.disks["v0"].durable.published:
            notes[published.size] = published.note

    def replay():
        if sizes := [size for size in notes if size > network.published_size("lab")]:
            network.send("replayer", "lab", CheckpointMessage(notes[min(sizes)]))

    network.every(100, lambda: network.submit("v0"))
    network.every(50, record)
    network.every(280, replay)
    network.run(10_000)
    assert network.publish(within=6_000)


def entries_of_50_kb(count):
    def make(author, first):
        return [make_statement_entry(author, first + n, bytes(37_000), "author-fork", "v0") for n in range(count)]

    return make


def record_blocks(network, receiver):
    """Return a list that grows by the sender of each block that reaches this node."""
    senders = []

    def record(peer, message):
        if isinstance(message, BlockBody):
            senders.append(peer)
        return True

    network.receive_filters[receiver] = record
    return senders


@pytest.mark.parametrize(("slow", "copies_max"), [("v3", 3), ("observer", 2)], ids=["validator", "observer"])
def test_node_with_slow_links_downloads_few_duplicates(slow, copies_max):
    """Nobody is faulty. Six blocks of 1 MB reach one node over links of 1 Mbit/s.

    A validator gets more copies, because it cannot tell the slow link of their author from one that withholds them.
    """
    network = SimulatedNetwork(observers=("observer",))
    network.bandwidth = lambda *ends: 125 if slow in ends else None
    network.run(500)
    copies = record_blocks(network, slow)
    for _ in range(6):
        network.submit(entries=entries_of_50_kb(20))
    network.run(150_000)
    assert network.height(slow) == network.height("v0") > 0
    assert len(copies) <= copies_max * 6


def test_invented_have_does_not_cause_duplicate_downloads():
    network = SimulatedNetwork(faulty=("v3",))
    network.delay = lambda *ends: 100 if set(ends) == {"lab", "v0"} else 20
    network.send_filters["v3"] = lambda peer, message: not isinstance(message, Have)
    network.every(1_000, lambda: network.send("v3", "v0", Have((Ref("lab", 60, bytes(32)),))))
    network.run(3_000)
    copies = record_blocks(network, "v0")
    for _ in range(15):
        network.submit(entries=entries_of_50_kb(2))
        network.run(3_000)  # longer than the wait for further blocks of an author
    assert len(copies) <= 15 + 3


def test_validator_that_overtakes_responses_does_not_delay_a_lab():
    """The lab reaches only v1. Its blocks come first from v3, whose invented Have keeps the request for them open."""
    network = SimulatedNetwork(faulty=("v3",))
    network.disconnect("lab", "v0")
    network.disconnect("lab", "v2")
    network.send_filters["v3"] = lambda peer, message: not isinstance(message, Have | BlockBody)
    network.every(500, lambda: network.send("v3", ["v0", "v2"], Have((Ref("lab", 60, bytes(32)),))))

    def overtake(peer, message):
        if isinstance(message, BlockRequest):
            for body in network.serve("v3", message):
                network.send("v3", peer, body)
        return True

    network.receive_filters["v1"] = overtake
    network.run(3_000)
    assert network.publish(6, within=4_000, entries=entries_of_50_kb(2))


@pytest.mark.parametrize("count", [49, 50])
def test_peer_can_verify_the_checkpoint_of_a_large_network(count):
    """Otherwise it cannot fetch checkpoints, and reports the honest member that serves a transition proof."""
    validators = tuple(map(make_validator, range(count)))
    quorum, time = count - (count - 1) // 3, 1_900_000_000
    checkpoint, scheme = Checkpoint(ORIGIN, 100, bytes(32)), Cosigners(ORIGIN, NETWORK, validators)
    lines = [
        Cosignature(checkpoint.size, checkpoint.root, time, *make_keys(member.name).cosign.sign(checkpoint, time), n)
        for n, member in enumerate(validators[:quorum])
    ]
    note = scheme.make_note(checkpoint.size, checkpoint.root, lines)
    assert sum(map(scheme.verify, scheme.read_note(note))) >= quorum
    assert scheme.make_note(checkpoint.size, checkpoint.root, scheme.read_note(note)) == note


def test_copy_without_log_signatures_does_not_block_a_large_checkpoint():
    """The honest copy's only log signature is by the last validator, for which the other copy leaves no room."""
    members = Membership(1, bytes(32), tuple(sorted(map(make_validator, range(50)), key=lambda member: member.name)))
    checkpoint, time = Checkpoint(ORIGIN, 100, bytes(32)), 1_900_000_000
    lines = [
        Cosignature(checkpoint.size, checkpoint.root, time, *make_keys(member.name).cosign.sign(checkpoint, time), n)
        for n, member in enumerate(members.validators[: members.quorum + 1])
    ]
    sender = Cosigners(ORIGIN, NETWORK, members.validators, own=members.quorum)
    pool = CosignaturePool(members, None, sender.of_epoch(members), None, None)
    pool.executed(checkpoint.size, checkpoint.root)
    for copy in [replace(lines[0], log=b"")], lines[1:]:
        for line in sender.read_note(sender.make_note(checkpoint.size, checkpoint.root, copy)):
            pool.add(line)
    published = pool.publish(0, 0)
    assert published is not None
    assert any(line.log for line in sender.read_note(published.note))
