"""What a seed with magnitudes draws: a long gap, a flood at the full quota, and a slow validator, in any combination.

The faulty members also have the generated faults of an ordinary plan, in half of the seeds.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from random import Random

from glasslog.rule_versions import NEWEST, ONLINE_CHANGES_FROM
from system.simulation.persistent.plan import (
    Authoring,
    Dating,
    Fault,
    Flood,
    Flooding,
    Gap,
    Plan,
    Replay,
    Replaying,
    draw_faults,
)

GAP_VIEWS = 100_000
# Quotas and links are both about a tenth of a real network's, so a burst takes as long and costs a tenth to simulate.
QUOTAS = (16 << 10, 64 << 10, 64 << 10, 128 << 10)
BANDWIDTH = 1_250  # bytes per millisecond


def draw_magnitudes(validators: int, seed: int, rules: int = NEWEST.version) -> Plan:
    """Draw a run in which the honest validators form a quorum, but only with the slow or the returning one."""
    random = Random(f"magnitudes {validators} {seed}")
    names = [f"v{number}" for number in range(validators)]
    random.shuffle(names)
    tolerated = (validators - 1) // 3
    byzantine = sorted(names[: random.choice((0, tolerated, tolerated, tolerated))])
    labs = ["bad-lab"] if not byzantine or random.random() < 0.25 else []
    delay = random.choice((10, 20, 30))
    plan = Plan(
        validators,
        seed,
        rules=max(rules, ONLINE_CHANGES_FROM),
        faulty=(*byzantine, *labs),
        delay=delay,
        faulty_delay=random.choice((4, delay)),
        bandwidth=BANDWIDTH,
        quota_bytes=random.choice(QUOTAS),
        slow=names[-1] if random.random() < 0.75 else None,
        faults_begin_early=False,
        rounds=2,
        follows_growth=False,
    )
    if random.random() < 0.5:
        plan = replace(
            plan,
            gap=Gap(GAP_VIEWS, heights=1_600 if random.random() < 0.05 else random.choice((100, 300))),
            absent=random.choice(("watch", names[-1], names[-1], names[-2])),
            missed_blocks=random.choice((1, 2)),
            missed_epochs=random.choice((0, 0, 0, 1)),
        )
    if plan.gap is None or random.random() < 0.3:
        # A wrong clock counts as a fault (O3).
        plan = replace(plan, flood=_draw_flood(random, wrong_clocks=names[-tolerated:] if not byzantine else []))
    return replace(plan, faults=tuple(fault for member in plan.faulty for fault in _draw_member(random, plan, member)))


def _draw_flood(random: Random, wrong_clocks: list[str]) -> Flood:
    return Flood(
        duration=300_000 if random.random() < 0.02 else random.choice((4_000, 8_000, 8_000, 20_000, 45_000)),
        has_honest_bulk=random.random() < 0.25,
        restarts=random.choice((0, 0, 2, 8)),
        reconfigurations=random.choice((0, 0, 1, 6)),
        clock_steps=random.choice((0, 4, 12)),
        wrong_clocks=tuple(wrong_clocks),
        disconnects=random.random() < 0.5,
    )


def _draw_member(random: Random, plan: Plan, member: str) -> Iterator[Fault]:
    is_validator = member not in plan.labs
    if random.random() < 0.5:
        # A fork would get the member's flood rejected.
        faults = draw_faults(plan, member)
        yield from (fault for fault in faults if plan.flood is None or not isinstance(fault, Authoring))
    if plan.gap is not None:
        for what in Replay:
            if random.random() < 0.35 and (is_validator or what is not Replay.OLD_PARENT):
                count = random.choice((10, 100, 100, 600) if what is Replay.NULLIFIED else (1, 10, 60))
                yield Replaying(member, what, count, delay=random.choice((0, 0, 3 * plan.delay)))
    if plan.flood is None:
        return
    if member == plan.faulty[-1] or random.random() < 0.3:
        skipped = random.choice((plan.slow, plan.slow, None))
        peers = tuple(name for name in plan.names[: plan.validators] if name not in (member, skipped))
        # With the smallest quota, an eighth is less than the least that a block is charged.
        blocks_per_quota = random.choice((1, 1, 8 if plan.quota_bytes == min(QUOTAS) else 2))
        yield Flooding(member, peers, ahead=random.choice((4, 4, 16)), blocks_per_quota=blocks_per_quota)
    if is_validator and random.random() < 0.5:
        yield Dating(member, period=random.choice((300, 1_500)))
