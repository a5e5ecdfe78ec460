"""Blocks that their author cannot pay for yet cost no view, and little disk or bandwidth (A26). Times are simulated."""

from collections import Counter
from dataclasses import replace

import pytest

from glasslog.consensus.durable_state import Epoch
from glasslog.consensus.effects import Now
from glasslog.consensus.messages import BlockBody, BlockRequest, Have, Proposal, SignedProposal, VoteKind, vote_bytes
from glasslog.consensus.replica import Replica
from glasslog.ledger.budget import BLOCK_BYTES_MIN, BURST_MS, PERIOD_MS
from glasslog.limits import CLOCK_SKEW_MS_MAX
from support.replica_harness import body
from system.simulation.cluster import WALL_AT_START
from system.simulation.persistent.network import SimulatedNetwork
from system.simulation.suite import signer

pytestmark = pytest.mark.main


class BudgetedNetwork(SimulatedNetwork):
    """A network in which each of the lab's blocks costs one period, and the lab has saved up for some."""

    def __init__(self, saved_blocks=0, lab_quota=BLOCK_BYTES_MIN, version=4, **options):
        self._paid_until = WALL_AT_START + BURST_MS - saved_blocks * PERIOD_MS
        self._lab_quota = lab_quota
        self._version = version
        super().__init__(labs=("lab", "other"), **options)
        self.received = Counter()  # block bodies, by sender and receiver
        self.on_arrival = self._count
        self.run(500)

    def empty_disk(self):
        disk = super().empty_disk()
        present = self.genesis.membership
        members = [
            replace(each, quota_bytes=self._lab_quota) if each.name == "lab" else each for each in present.members
        ]
        disk.durable.epochs = (Epoch(replace(present, members=tuple(members), version=self._version), self._version),)
        disk.durable.paid_until = {"lab": self._paid_until}
        return disk

    def _count(self, sender, receiver, message):
        self.received[sender, receiver] += isinstance(message, BlockBody)

    def list_pending(self, name):
        return sorted(ref.seq for ref in self.disks[name].durable.blocks if ref.author == "lab")

    def count_wasted_views(self):
        return self.replicas["v0"].view - 1 - self.height("v0")


def with_clock_errors(errors):
    class Skewed(Replica):
        def step_all(self, now, events):
            return super().step_all(Now(now.mono, now.wall + errors.get(self.config.name, 0)), events)

    return Skewed


def test_block_is_logged_as_soon_as_it_is_payable_and_delays_nobody():
    network = BudgetedNetwork()
    waiting = network.submit()
    assert network.publish(author="other", within=1_000)
    assert network.await_publication(waiting, PERIOD_MS + 1_000)
    assert network.disks["v0"].heights[-1].time == WALL_AT_START + PERIOD_MS
    assert (network.height("v0"), network.count_wasted_views()) == (2, 0)


def test_leader_takes_only_the_payable_part_of_a_chain():
    network = BudgetedNetwork(saved_blocks=3)
    submissions = [network.submit() for _ in range(5)]
    network.run(5_000)
    assert [each.final_at is not None for each in submissions] == [True, True, True, False, False]
    assert network.count_wasted_views() == 0


def test_earlier_rules_have_no_budget():
    assert BudgetedNetwork(version=3).publish(3, within=1_000)


def test_leader_whose_clock_is_behind_keeps_its_view():
    network = BudgetedNetwork(make_replica=with_clock_errors({"v1": 100 - CLOCK_SKEW_MS_MAX}))
    assert network.publish(within=PERIOD_MS + CLOCK_SKEW_MS_MAX + 1_000)
    assert network.count_wasted_views() == 0
    assert not any(replica.timer.failed for replica in network.replicas.values())


def test_absent_leader_delays_a_block_only_by_the_clock_skew():
    network = BudgetedNetwork()
    network.stop("v1")
    waiting = network.submit()
    assert network.await_publication(waiting, PERIOD_MS + CLOCK_SKEW_MS_MAX + 300)
    assert network.count_wasted_views() == 1


def test_haves_of_a_block_that_can_never_be_paid_for_start_no_timer():
    network = BudgetedNetwork(lab_quota=0, faulty=("lab", "v2", "v3"))
    ref = network.make_block("lab").ref
    for name in ("v2", "v3"):
        network.send(name, "v0", Have((ref,)))
    network.run(5_000)
    assert not network.replicas["v0"].has_work()


@pytest.mark.parametrize("order", [1, -1], ids=["ascending", "descending"])
def test_flood_is_neither_stored_nor_relayed_nor_requested(order):
    network = BudgetedNetwork(faulty=("lab",))
    chain = network.make_chain("lab", 64)
    network.send_filters["lab"] = lambda peer, message: False
    for block in chain[::order]:
        network.send("lab", ("v0", "v1", "v3"), body(block))
    network.every(1_000, lambda: network.send("lab", network.validators, Have((chain[-1].ref,))))
    network.run(20_000)
    assert [network.list_pending(name) for name in network.validators] == [[1]] * 4
    assert sum(network.received[name, "v2"] for name in network.validators) == 1
    assert network.count_wasted_views() == 0


def test_dropped_blocks_of_an_honest_author_are_logged_at_its_rate():
    network = BudgetedNetwork()
    submissions = [network.submit() for _ in range(4)]
    for submission in submissions:
        network.send("lab", network.validators, body(submission.block))
    network.run(1_000)
    assert network.list_pending("v0") == [1]
    assert network.await_publication(submissions[-1], 4 * PERIOD_MS + 1_000)
    assert network.count_wasted_views() == 0
    assert sum(network.received[name, "v0"] for name in network.replicas) <= 2 * len(submissions)


def test_later_blocks_do_not_crowd_out_those_of_a_valid_proposal():
    network = BudgetedNetwork(saved_blocks=4, lab_quota=2 * BLOCK_BYTES_MIN, faulty=("lab",))
    chain = network.make_chain("lab", 64)
    for block in chain[32:]:
        network.send("lab", ("v0", "v2", "v3"), body(block))
    for block in reversed(chain[:3]):
        network.send("lab", "v1", body(block))
    assert network.run(3_000, lambda: network.replicas["v0"].branches.tip("lab").seq == 3)
    assert network.count_wasted_views() == 0


def test_validator_whose_credit_went_to_another_fork_takes_the_proposed_one():
    network = BudgetedNetwork(saved_blocks=4, lab_quota=2 * BLOCK_BYTES_MIN, faulty=("lab",))
    network.send_filters["v0"] = lambda peer, message: isinstance(message, BlockRequest)
    for block in network.make_chain("lab", 20, salt=1):
        network.send("lab", "v0", body(block))
    for block in reversed(network.make_chain("lab", 3)):
        network.send("lab", ("v1", "v2", "v3"), body(block))
    assert network.run(3_000, lambda: network.replicas["v0"].branches.tip("lab").seq == 3)


def test_blocks_that_a_faulty_leader_named_are_dropped_after_its_view():
    network = BudgetedNetwork(faulty=("lab", "v1"))
    network.send_filters["v1"] = lambda peer, message: False
    chain = network.make_chain("lab", 40)
    parent = network.disks["v0"].durable.last_final
    proposal = Proposal(1, 1, 1, 0, parent.digest, network.clock.wall, (chain[-1].ref,), 1, bytes(32))
    signature = signer("v1", "vote")(vote_bytes(network.genesis_hash, 1, 1, VoteKind.NOTARIZE, proposal.digest))
    network.send("v1", "v0", SignedProposal(proposal, signature))
    for block in chain[:0:-1]:
        network.send("v1", "v0", body(block))
    network.run(100)
    assert len(network.list_pending("v0")) == 39
    assert network.publish(author="other")
    assert len(network.list_pending("v0")) <= 1
