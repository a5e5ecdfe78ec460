"""Simulated networks seldom make 16 heights in a rush. Here nodes defer lines from their first note on (L15)."""

from __future__ import annotations

import os
from dataclasses import replace
from unittest.mock import patch

import pytest

from glasslog.consensus.checkpoint_publisher import DeferredCosignatures
from system.simulation.replay import Tally, check
from system.simulation.swarm import DRAWS, Swarm

pytestmark = pytest.mark.journey

SEEDS = int(os.environ.get("GLASSLOG_SEEDS", "500")) // 500
MIX = {(4, "any"): 16, (7, "any"): 2, (4, "lost"): 4, (4, "changes"): 2}


def check_deferring(swarm: Swarm) -> None:
    check(replace(swarm, timing=replace(swarm.timing, burst=0)), Tally())


def test_a_late_line_joins_a_note_that_was_made_for_who_recovers() -> None:
    check_deferring(DRAWS["any"](4, 1031))


def test_every_invariant_holds_where_nodes_pass_over_notes() -> None:
    with patch.object(DeferredCosignatures, "keep", autospec=True, side_effect=DeferredCosignatures.keep) as keep:
        for (validators, about), count in MIX.items():
            for seed in range(count * SEEDS):
                check_deferring(DRAWS[about](validators, seed))
    assert keep.call_count > 100 * SEEDS
