"""Configurations that once failed: each is run again for good, under its name.

A line here is what the shrinker printed for a bug that was then fixed, in the core or in the simulator.
"""

from __future__ import annotations

from dataclasses import dataclass

from system.simulation.swarm import Swarm, draw


@dataclass(frozen=True)
class Regression:
    """What failed, and the run in which it did."""

    name: str
    violation: str  # as it was found
    swarm: Swarm


REGRESSIONS: tuple[Regression, ...] = (
    Regression(
        "a lab that starts at the healing misses a cosignature before it connects, and gets it with the next heartbeat",
        "L15 all are at size 12 since 8675, and notes lack lines",
        draw(4, 6361),
    ),
)
