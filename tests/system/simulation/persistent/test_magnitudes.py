"""No member halts the log or slows catching up with lawful volume, and each oracle that says so can fail."""

from __future__ import annotations

from dataclasses import replace
from functools import cache

import pytest

from glasslog.consensus import effects as fx
from glasslog.consensus.config import ReplicaConfig
from glasslog.consensus.durable_state import DurableState
from glasslog.consensus.messages import BlockBody, Certificate
from glasslog.consensus.replica import Replica
from glasslog.limits import BLOCK_BYTES_MAX
from system.simulation.oracles.budgets import Budgets
from system.simulation.oracles.violation import Violation
from system.simulation.persistent.bulk_authors import Flooder
from system.simulation.persistent.command import check
from system.simulation.persistent.magnitude_run import MagnitudeRun
from system.simulation.persistent.network import SimulatedNetwork
from system.simulation.persistent.plan import Dating, Flood, Flooding, Gap, Plan, Replay, Replaying
from system.simulation.replay import Tally

pytestmark = pytest.mark.journey

QUOTA = 16 << 10
QUIET = Plan(4, 0, rules=4, faulty=("v3",), faults_begin_early=False, rounds=1, follows_growth=False)
RETURNING = replace(QUIET, absent="v0", missed_blocks=1, delay=50, faulty_delay=50, gap=Gap(100_000, heights=300))
FLOODED = replace(
    QUIET, faults=(Flooding("v3", ("v0", "v1", "v2")),), bandwidth=1_250, quota_bytes=QUOTA, flood=Flood(8_000)
)
SITUATIONS = {
    "a node catches up over a long gap",
    "a validator is ten times slower",
    "an author logs a whole burst",
    "the epoch changes during a flood",
}


def run(plan: Plan) -> MagnitudeRun:
    finished = MagnitudeRun(plan)
    assert finished.find_violation() is None
    return finished


# --- seeds ------------------------------------------------------------------------------------------


def check_seeds(seeds_by_validators: dict[int, range | tuple[int, ...]]) -> None:
    tally = Tally()
    for validators, seeds in seeds_by_validators.items():
        for seed in seeds:
            failure = check("magnitudes", validators, seed, 4, tally)
            assert failure is None, failure
    assert tally.reached.keys() >= SITUATIONS


def test_sample_keeps_every_bound() -> None:
    check_seeds({4: (5, 7, 10, 20, 84)})  # each once failed; a change to the draw moves them


@pytest.mark.extended
def test_more_seeds_keep_every_bound() -> None:
    check_seeds({4: range(40, 80), 5: range(3), 6: range(2), 7: range(4)})


# --- catching up ------------------------------------------------------------------------------------


def test_proposal_on_an_old_parent_costs_a_returning_validator_little() -> None:
    attacked = replace(RETURNING, faults=(Replaying("v3", Replay.OLD_PARENT, 1),))
    assert run(attacked).catch_up_work <= 2 * run(RETURNING).catch_up_work


@cache
def count_catch_up_work(*faults: Replaying) -> int:
    """Catch up over 150,000 views with the fewest heights that honest leaders leave in them (A12)."""
    return run(replace(RETURNING, gap=Gap(150_000, heights=2_400), faults=faults)).catch_up_work


@pytest.mark.extended
@pytest.mark.parametrize("what", Replay, ids=lambda what: what.name)
def test_nothing_that_a_member_replays_doubles_the_work_of_catching_up(what: Replay) -> None:
    assert count_catch_up_work(Replaying("v3", what, 2_400)) <= 2 * count_catch_up_work()


# --- floods -----------------------------------------------------------------------------------------


@pytest.mark.extended
@pytest.mark.parametrize("seconds", [6, 30, 300])
@pytest.mark.parametrize("peers", [("v0", "v1"), ("v0", "v1", "v2")], ids=["withheld", "sent"])
@pytest.mark.parametrize("delay", [2, 50])
def test_pause_is_no_longer_than_a_default_burst_at_10_mbit(seconds: int, peers: tuple[str, ...], delay: int) -> None:
    rate = 1_250
    network = SimulatedNetwork(faulty=["v3"], delay=delay)
    network.limit_downlink("v2", rate)
    network.send_filters["v3"] = lambda peer, message: not isinstance(message, BlockBody) or peer in peers
    network.run(500)
    assert network.publish()
    network.every(60, Flooder(network, Flooding("v3", peers)).act, until=network.now + 1_000 * seconds)
    network.run(1_000 * seconds)
    network.stop("v3")

    assert network.budgets.total("v3") > 20 * BLOCK_BYTES_MAX
    assert network.publish(within=32 * BLOCK_BYTES_MAX // rate)


@pytest.mark.extended(cases=["120"])
@pytest.mark.parametrize("seconds", [10, 120])
def test_restarts_clocks_leaders_and_reconfigurations_gain_a_flooder_nothing(seconds: int) -> None:
    flood = Flood(1_000 * seconds, restarts=8, reconfigurations=12, clock_steps=12)
    network = run(replace(FLOODED, flood=flood, faults=(*FLOODED.faults, Dating("v3", 300)))).network

    assert network.epoch("v0") > 4
    assert network.budgets.total("v3") > 16 * QUOTA  # the network's oracle has the upper bound


@pytest.mark.extended
def test_dating_leader_gets_a_height_finalized_at_the_limit() -> None:
    dated = MagnitudeRun(replace(FLOODED, faults=(*FLOODED.faults, Dating("v3", 300))))
    network = dated.network
    leads = list[int]()
    network.every(50, lambda: leads.append(network.disks["v0"].durable.last_final.time - network.clock.wall))
    assert dated.find_violation() is None
    assert 9_500 < max(leads) <= 10_000


# --- the oracles ------------------------------------------------------------------------------------


@pytest.mark.extended
def test_flood_halts_the_log_without_budgets() -> None:
    faults = (Flooding("v3", ("v0", "v1")),)
    plan = replace(FLOODED, faults=faults, slow="v2", quota_bytes=128 << 10, flood=Flood(40_000))
    assert MagnitudeRun(plan).find_violation() is None
    assert (MagnitudeRun(replace(plan, rules=3)).find_violation() or "").startswith("PAUSE")


def test_budget_that_a_reconfiguration_refills_is_found() -> None:
    def forget_budgets(config: ReplicaConfig, durable: DurableState) -> Replica:
        return Replica(config, replace(durable, paid_until={}))

    plan = replace(FLOODED, flood=Flood(8_000, reconfigurations=3))
    assert (MagnitudeRun(plan, forget_budgets).find_violation() or "").startswith("BUDGET v3 adds")


def test_budget_allows_a_burst_what_is_earned_and_one_gain_from_dating() -> None:
    budgets = Budgets()
    budgets.add("lab", 32_000, quota_bytes=1_000, notarized_at=1_000_000)
    budgets.add("lab", 3_166, quota_bytes=1_000, notarized_at=1_060_000)
    with pytest.raises(Violation, match="adds 35167 bytes in 60000 ms"):
        budgets.add("lab", 1, quota_bytes=1_000, notarized_at=1_060_000)


def test_step_that_loops_over_the_gap_is_found() -> None:
    class Looping(Replica):
        def step(self, now: fx.Now, event: fx.Event) -> list[fx.Effect]:
            if isinstance(event, fx.PeerMessage) and isinstance(event.message, Certificate):
                sum(1 for _ in range(self.branches.last_final.view, event.message.view))
            return super().step(now, event)

    assert (MagnitudeRun(RETURNING, Looping).find_violation() or "").startswith("WORK v0")


def test_connections_share_a_limited_link_equally() -> None:
    network = SimulatedNetwork(faulty=["lab", "v3"], delay=50)
    network.run(500)
    network.limit_downlink("v0", 100)
    arrivals = list[tuple[str, int]]()
    network.on_arrival = lambda sender, receiver, message: arrivals.append((sender, network.now - 500))
    for sender in ("lab", "lab", "v3"):
        network.send(sender, "v0", BlockBody(b"", bytes(9_994)))  # 10,000 bytes when encoded
    network.run(400)
    assert arrivals == [("lab", 250), ("v3", 250), ("lab", 350)]
