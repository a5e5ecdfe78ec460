"""Whoever is far behind comes back a run at a time (A18): no single answer has to bridge all that it missed."""

from __future__ import annotations

from unittest.mock import patch

import pytest

from glasslog.consensus.replica import Replica
from system.simulation.node import RUN_MAX, Disk
from system.simulation.replay import find_violation
from system.simulation.stage import Stage
from system.simulation.swarm import draw_behind

pytestmark = pytest.mark.journey

HEIGHTS = 4 * RUN_MAX


def fall_behind(behind: str) -> Stage:
    """Let one member miss many heights; it is told of the last one before anything else."""
    stage = Stage(4, faulty=None, observer=True)
    stage.do("crash", [behind])
    for _ in range(HEIGHTS):
        stage.do("seal", ["lab"])
        stage.do("run", ["1000"])
    assert len(stage.oracle.chain) > 2 * RUN_MAX  # one of four views is lost while its leader is away
    stage.do("start", [behind])
    return stage


@pytest.mark.parametrize("behind", ["v3", "watch"])
@pytest.mark.parametrize("goes_on", [False, True])
def test_member_far_behind_catches_up_while_the_network_rests_or_goes_on(behind: str, *, goes_on: bool) -> None:
    stage = fall_behind(behind)
    for _ in range(HEIGHTS):
        if goes_on:
            stage.do("seal", ["lab"])
        stage.do("run", ["1000"])
    stage.do("run", ["3000"])
    replica: Replica = stage.nodes[behind].replica
    assert replica.branches.last_final.height == len(stage.oracle.chain)
    assert replica.branches.state.size == stage.oracle.size


def test_validator_cut_off_without_a_broken_link_comes_back_though_no_run_leads_to_it() -> None:
    """Heights pile up that are notarized and not final; then the log needs the one that was away."""
    assert find_violation(draw_behind(4, 0)) is None
    with patch.object(Disk, "serve_chain", return_value=None):
        assert str(find_violation(draw_behind(4, 0))).startswith("LIVENESS")
