"""A slow or faulty member costs little, and the remedy harms no honest one (A9, A25). Times are simulated."""

import pytest

from glasslog.consensus.messages import BlockBody, SignedProposal
from glasslog.consensus.view_timer import PENALTY_MS_MAX
from system.simulation.persistent.degradation import DELAY, FAULTS, FAULTY, measure_rate, only_statuses, start_loaded
from system.simulation.persistent.network import SimulatedNetwork
from system.simulation.suite import make_entries

pytestmark = pytest.mark.unit

HEALTHY_RATE = 8.2  # heights per second
HONEST = ("v0", "v1", "v2")


def list_leaders(network, heights):
    """Return the leaders of the last finalized heights."""
    count = len(network.validators)
    return {network.validators[proposal.view % count] for proposal in network.disks["v0"].heights[-heights:]}


@pytest.mark.extended
@pytest.mark.parametrize("fault", FAULTS)
def test_one_faulty_member_leaves_more_than_half_of_the_rate(fault):
    network = start_loaded(FAULTS[fault])
    network.run(4_000)
    assert measure_rate(network, 6) > HEALTHY_RATE / 2
    assert list_leaders(network, 8) >= set(HONEST)


def test_recovered_leader_regains_its_turn_and_only_its_views_count_as_failed():
    network = start_loaded(only_statuses)
    network.run(5_000)
    assert FAULTY not in list_leaders(network, 8)
    network.send_filters.clear()
    network.run(2_000)
    assert FAULTY in list_leaders(network, 4)
    assert set(network.replicas["v0"].timer.failed) == {FAULTY}


def test_shortened_views_of_a_distant_honest_leader_do_not_count_as_failed():
    network = SimulatedNetwork(delay=10)
    network.delay = lambda *ends: 160 if "v2" in ends else 10
    network.every(70, network.submit)
    network.run(10_000)
    for name in network.validators:
        timer = network.replicas[name].timer
        assert set(timer.shortened) == {"v2"}
        assert not timer.failed


@pytest.mark.extended
def test_distant_leader_regains_its_turn_when_its_penalty_ends():
    network = start_loaded(only_statuses)
    network.run(5_000)
    network.send_filters.clear()
    network.delay = lambda *ends: 150 if FAULTY in ends else DELAY
    assert network.run(PENALTY_MS_MAX, lambda: FAULTY in list_leaders(network, 1))


def test_network_that_becomes_slow_everywhere_stays_live():
    network = start_loaded()
    network.run(2_000)
    network.delay = lambda *ends: 1_500
    assert network.publish(3, "v1", within=60_000)


def test_validators_that_suspect_different_honest_leaders_do_not_leave_the_log_to_a_censor():
    """Two faulty validators of seven omit the lab and nullify the others' views, so one early timeout fails those."""
    network, honest = start_loaded(validators=7), (0, 1, 2, 4, 5)
    network.run(2_000)
    for name in ("v3", "v6"):
        replica = network.replicas[name]
        pool = replica.block_pool
        pool.authors = lambda listed=pool.authors: (author for author in listed() if author != "lab")
        replica.timer.is_over = lambda round_, is_idle: round_.view % 7 in honest
    for place, index in enumerate(honest):
        name = network.validators[index]
        network.replicas[name].timer._penalised_until[honest[place - 1]] = 10**9

        def passes(peer, message, name=name):
            if isinstance(message, SignedProposal):
                network.later(200, lambda: network.send(name, peer, message))
            return not isinstance(message, SignedProposal)

        network.send_filters[name] = passes
    network.run(1_000)
    assert network.publish(within=6_000)


def large_entries(author, first):
    return make_entries(author, first, 2_000, 0)


@pytest.mark.parametrize("entries", [None, large_entries])
@pytest.mark.parametrize("is_quorum_split", [False, True])
def test_lab_that_reaches_one_validator_publishes(entries, is_quorum_split):
    network = SimulatedNetwork(down=("v3",) * is_quorum_split)
    for name in ("v0", "v2", "v3"):
        network.disconnect("lab", name)
    if is_quorum_split:
        network.disconnect("v0", "v2")
    assert network.publish(5, entries=entries)


def test_lab_that_reused_a_block_number_continues_although_one_validator_is_down():
    network = SimulatedNetwork(faulty=("lab",), down=("v3",))
    network.run(500)
    forgotten = network.make_block("lab", salt=1)
    network.send("lab", "v0", BlockBody(forgotten.leaf, forgotten.entries))
    network.submit()
    assert network.publish(3)
