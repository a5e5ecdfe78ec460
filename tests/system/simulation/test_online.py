"""Online reconfiguration is safe and live in seeds that reach each difficult situation (RC1 to RC8)."""

from __future__ import annotations

import pytest

from system.simulation.changes import make_cluster
from system.simulation.replay import Tally, check
from system.simulation.swarm import STAGES, draw_online

pytestmark = pytest.mark.journey

COMMON = {
    "attack: decision with a forged certificate",
    "attack: decision with a notarize certificate",
    "attack: decision with approvals alone",
    "attack: decision with the tip's certificate",
    "attack: first proposal that skips views",
    "attack: height on a reconfiguration proposal",
    "attack: old tip",
    "attack: withheld finalize vote",
    "Byzantine validator crosses first",
    "closing adopts a proposal",
    "closing agrees with finalize votes",
    "competing reconfigurations",
    "crossed during a partition",
    "crossed while lost",
    "crossed, voted, recovered in the old epoch and crossed again",
    "decided by a closing",
    "decided by consensus",
    "empty disk of a validator",
    "idle log",
    "loaded log",
    "notarized reconfiguration skipped",
    "repeated proposal",
    "restored backup of a validator",
    "terms expired before a decision",
    "validator added",
    "validator removed",
}
RARE = {
    "attack: expired terms",
    "attack: forged readiness",
    "attack: missing readiness",
    "attack: selective delivery",
    "attack: stale readiness",
    "attack: stale repetition",
    "attack: too few approvals",
    "attack: two competing proposals",
    "attack: unjustified repetition",
    "attack: unready new key",
    "attack: wrong root",
    "closed validator follows consensus",
    "decided after the expiry",
    "empty disk of a newcomer",
    "restored backup of a newcomer",
    *(f"disk lost when {stage}" for stage in (*STAGES, "closed")),
}


def run(seeds_by_validators: dict[int, range]) -> Tally:
    tally = Tally()
    for validators, seeds in seeds_by_validators.items():
        for seed in seeds:
            check(draw_online(validators, seed), tally)
    return tally


def test_sample_keeps_every_invariant() -> None:
    tally = run({4: range(38), 5: range(3), 6: range(3), 7: range(4)})
    assert COMMON - tally.reached.keys() == set()


@pytest.mark.extended
def test_more_seeds_reach_every_situation() -> None:
    tally = run({4: range(38, 228), 5: range(3, 22), 6: range(3, 12), 7: range(4, 23)})
    assert RARE - tally.reached.keys() == set()
    assert {situation for situation in COMMON if tally.reached[situation] < 5} == set()


def test_seed_is_deterministic() -> None:
    first, second = (make_cluster(draw_online(4, 2)) for _ in range(2))
    first.run()
    second.run()
    assert (first.state_hash(), first.reached) == (second.state_hash(), second.reached)
