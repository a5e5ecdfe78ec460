"""Every kind of seed keeps its invariants under the later rules versions, also with budgets that are spent (L18)."""

from __future__ import annotations

import pytest

from glasslog.rule_versions import NEWEST
from system.simulation.persistent import command as persistent
from system.simulation.persistent.test_persistent_seeds import FAILED_BEFORE
from system.simulation.replay import Tally, check, find_violation
from system.simulation.swarm import DRAWS, Swarm, draw_rules, under_rules

pytestmark = pytest.mark.journey

SEEDS = {"any": 40, "lost": 10, "clocks": 6, "quiet": 4, "behind": 1, "changes": 20, "growth": 10, "online": 38}


def run(rules: int, share: float) -> Tally:
    tally = Tally()
    for about, draw in DRAWS.items():
        for seed in range(int(share * SEEDS[about])):
            check(under_rules(draw(1 if about == "growth" else 4, seed), rules), tally)
    return tally


def test_campaigns_draw_every_version_that_has_rules_of_its_own_for_consensus() -> None:
    assert {draw_rules("any", seed) for seed in range(40)} == {1, 3, NEWEST.version}


@pytest.mark.extended
def test_seeds_keep_every_invariant_without_budgets() -> None:
    assert run(3, share=1).reached["rules version 3"] == sum(SEEDS.values())


@pytest.mark.extended
@pytest.mark.parametrize("seed", FAILED_BEFORE)
def test_persistent_faults_that_once_failed_are_survived_without_budgets(seed: int) -> None:
    failure = persistent.check("persistent", 4, seed, 3, Tally())
    assert failure is None, failure


@pytest.mark.extended(cases=["1"])
@pytest.mark.parametrize("share", [0.2, 1])
def test_seeds_keep_every_invariant_with_budgets(share: float) -> None:
    tally = run(4, share)
    assert tally.reached["rules version 4"] == tally.seeds
    assert tally.reached.keys() >= {"an honest author waits for its budget", "later rules adopted online"}


def test_replicas_that_charge_too_little_are_found(monkeypatch: pytest.MonkeyPatch) -> None:
    swarm = Swarm(4, 0, rules=4, spent=True)
    assert find_violation(swarm) is None
    monkeypatch.setattr("glasslog.ledger.budget.BLOCK_BYTES_MIN", 0)
    assert (find_violation(swarm) or "").startswith("L18")
