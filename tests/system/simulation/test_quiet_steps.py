"""A step that brings nothing new judges no rule: that saves half of a replica's work, and must miss nothing."""

from __future__ import annotations

from collections.abc import Sequence
from typing import ClassVar

import pytest

from glasslog.consensus.effects import Effect, Event, Now
from glasslog.consensus.replica import Replica
from system.simulation.cluster import Cluster
from system.simulation.swarm import draw

pytestmark = pytest.mark.journey


class Restless(Replica):
    """After every step judges every rule once more, and counts what that brings."""

    missed: ClassVar[list[Effect]] = []
    steps = 0

    def step_all(self, now: Now, events: Sequence[Event]) -> list[Effect]:
        effects, deadline = super().step_all(now, events), self._deadline
        self._drive()
        Restless.missed += self._flush_effects()
        self._deadline = deadline
        Restless.steps += 1
        return effects


@pytest.mark.parametrize(("validators", "seeds"), [(4, 20), (7, 4)])
def test_judging_rules_again_brings_nothing_whatever_the_step(validators: int, seeds: int) -> None:
    for seed in range(seeds):
        Cluster(draw(validators, seed), Restless).run()
        assert Restless.missed == [], f"n = {validators}, seed {seed}"
    assert Restless.steps > 1_000
