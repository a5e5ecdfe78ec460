"""A log that rests, while validators' disks are replaced and one asks for ever: all vote again, and little is added."""

from __future__ import annotations

from unittest.mock import patch

import pytest

from glasslog.consensus.config import Timing
from glasslog.consensus.replica import Replica
from system.simulation.cluster import Cluster
from system.simulation.replay import find_violation
from system.simulation.rest import RECOVERY_MAX, VIEWS_GIVEN_UP
from system.simulation.swarm import Swarm

pytestmark = pytest.mark.journey

VIEWS_ASKED_FOR = 4
PAUSES = (0, 8, 24, 56, 120)  # s after the first question when one counts again


@pytest.mark.parametrize("absent", [0, 30_000])
def test_all_disks_are_replaced_in_turn_and_nothing_is_added(absent: int) -> None:
    for seed in range(2):
        swarm = Swarm(4, seed, heal_at=3_000, lost="wiped", losses=0, blocks=1, tail=0, disks=4, absent=absent)
        cluster = Cluster(swarm)
        cluster.run()
        assert cluster.faults["lost state: wiped"] == 4
        assert all(cluster.oracle.witnesses[name].closed for name in cluster.network.validators)
        assert cluster.oracle.chain[-1].proposal.advance, "the last height is the one that the lab's block needed"
        assert 0 < cluster.rest.recovered_max < RECOVERY_MAX


def test_height_that_nobody_needs_is_found() -> None:
    """A leader that adds an empty one whenever somebody asks after lost state."""
    swarm = Swarm(4, 0, heal_at=3_000, lost="wiped", losses=0, blocks=1, tail=0, disks=4)
    with patch.object(Replica, "is_height_due", lambda replica: replica.recovery_protocol.is_awaited):
        assert str(find_violation(swarm)).startswith("A12 height 2 is empty")


class Asked(Cluster):
    """Looks, as long as one asks, at how many views a validator keeps."""

    kept = 0

    def take_next(self) -> None:
        super().take_next()
        self.kept = max(self.kept, len(self.nodes["v0"].replica.tally.rounds))


def ask(heal_at: int, timing: Timing) -> Asked:
    cluster = Asked(Swarm(4, 1, heal_at=heal_at, blocks=1, tail=1, delay=5.0, behaviours=("asking",), timing=timing))
    cluster.run()
    return cluster


def test_questions_without_end_cost_four_views_in_each_pause() -> None:
    cluster = ask(150_000, Timing())
    views = cluster.oracle.chain[-1].proposal.view
    assert VIEWS_ASKED_FOR * len(PAUSES) <= views <= 2 * VIEWS_ASKED_FOR * len(PAUSES) + 8


def test_views_that_are_given_up_for_one_who_asks_are_not_kept_without_end() -> None:
    """Each question counts here: half a minute is as good as a month."""
    cluster = ask(25_000, Timing(recovery_pace=1))
    last = cluster.oracle.chain[-1].proposal
    assert last.view > 2 * VIEWS_GIVEN_UP
    assert cluster.kept <= VIEWS_GIVEN_UP + 2
    assert last.height <= last.view // VIEWS_GIVEN_UP + 4
