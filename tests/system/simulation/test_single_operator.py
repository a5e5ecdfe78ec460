"""A log with one validator, and its growth to four with faults at the epoch boundary (log.md, L17)."""

import pytest

from system.simulation.changes import Changing, make_cluster
from system.simulation.replay import command_of, explain, run_to_end
from system.simulation.swarm import draw_growth

pytestmark = pytest.mark.unit

SEEDS = 24


def test_one_validator_and_its_growth_keep_every_invariant():
    faults, labels = set(), set()
    for seed in range(SEEDS):
        cluster = make_cluster(swarm := draw_growth(1, seed))
        violation = run_to_end(cluster)
        assert violation is None, explain(swarm, violation)
        faults |= set(+cluster.faults)
        networks = cluster.epochs.networks.values() if isinstance(cluster, Changing) else [cluster.network]
        labels.add(tuple(dict.fromkeys(network.membership.independence.kind.value for network in networks)))
    assert labels >= {("single-operator",), ("single-operator", "consortium"), ("single-operator", "concentrated")}
    aimed = {f"aimed at an epoch's end: {fault}" for fault in ("partition", "crash", "pause")}
    assert faults >= {*aimed, "crash between effects", "disk lost", "refused: CHANGE-16"}


@pytest.mark.parametrize("seed", [521, 2053])
def test_a_node_asks_again_if_the_next_members_are_lost_after_the_epochs_last_heights(seed):
    violation = run_to_end(make_cluster(swarm := draw_growth(1, seed)))
    assert violation is None, explain(swarm, violation)


def test_a_seed_names_the_command_that_repeats_it():
    assert command_of(draw_growth(1, 7)).endswith("--validators 1 --seed 7 --about growth")
