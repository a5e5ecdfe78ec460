"""A log that rests: all is final, nobody submits anything, and validators' disks are replaced one after another.

A10 and A12: each validator votes again soon, by itself, and that adds nothing to the log but the empty heights that
move the floor.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from system.simulation.oracles.violation import Violation

if TYPE_CHECKING:
    from system.simulation.cluster import Cluster

GAP_MAX = 20_000  # ms between one's return to voting and the next one's loss
LATE_LINK_MAX = 3_000  # who comes back is heard by the one that recovers this much later than by the others
RECOVERY_MAX = 15_000  # until whoever lost its disk votes again, counted from when enough others are there
VIEWS_ASKED_FOR = 150  # between two losses: four to eight for each that asks, in each of its growing pauses
VIEWS_GIVEN_UP = 64  # then an empty height is due


class Rest:
    """Goes from one replaced disk to the next."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._voting = [name for name in cluster.network.validators if name in cluster.honest]
        self._left = cluster.random.sample(self._voting, min(cluster.swarm.disks, len(self._voting)))
        self._settled: tuple[int, int] | None = None  # height and view when all was final the last time
        self._expected_from = 0
        self.all_back_at = 0  # until then one is down beside the one that lost its disk: no quorum cosigns
        self.recovered_max = 0  # ms from a loss, and enough others there, until everybody votes and is level

    @property
    def views_asked_for(self) -> int:
        """How many views may pass while there is nothing to make final: whoever asks after lost state costs some."""
        return 0 if self._settled is None else VIEWS_ASKED_FOR

    def go_on(self) -> int | None:
        """All is final and everybody votes: replace the next disk, in so many ms. None when all were."""
        cluster = self._cluster
        if self._settled is None:
            for name in self._left:
                cluster.weather.copy(name)
        else:
            self.recovered_max = max(self.recovered_max, cluster.now - self._expected_from)
            self._judge_height(*self._settled)
        self._settled = len(cluster.oracle.chain), cluster.highest_view()
        if not self._left:
            return None
        loser, at = self._left.pop(), cluster.random.randrange(GAP_MAX)
        away = self._send_away(loser, at) if cluster.swarm.absent else 0
        self._expected_from = cluster.now + at + away
        cluster.later(at, partial(cluster.weather.lose_state, loser))
        cluster.expect_end(at + away + RECOVERY_MAX + cluster.weather.pause_of(loser))
        return at + 1

    def _send_away(self, loser: str, at: int) -> int:
        """Let another validator be down while this one loses its disk; return for how long after that."""
        cluster = self._cluster
        other = cluster.random.choice([name for name in self._voting if name != loser])
        leaves, back = at // 2, cluster.random.randrange(cluster.swarm.absent)
        cluster.later(leaves, partial(cluster.take_down, cluster.nodes[other], at - leaves + back))
        late = cluster.random.randrange(LATE_LINK_MAX)
        cluster.later(leaves, partial(cluster.links.part, loser, other))
        cluster.later(at + back + late, cluster.links.join)
        self.all_back_at = cluster.now + at + back + late
        return back + late

    def _judge_height(self, settled: int, settled_view: int) -> None:
        """A12: of its own accord an honest leader adds a height only where many views were given up before it.

        Only the next height stands on what was final then; one that was proposed before may have become final since,
        and others may have had to finish it.
        """
        cluster, heights = self._cluster, self._cluster.oracle.chain
        if not 0 < settled < len(heights):
            return
        parent, child = (height.proposal for height in heights[settled - 1 : settled + 1])
        is_honest = cluster.network.validators[child.view % cluster.swarm.validators] in cluster.honest
        passed = child.view - parent.view
        if is_honest and child.view > settled_view and not child.advance and passed <= VIEWS_GIVEN_UP:
            raise Violation(f"A12 height {child.height} is empty and comes after {passed} views")
