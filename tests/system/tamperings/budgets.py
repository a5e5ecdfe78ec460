"""A log under rules version 4: the authors' byte budgets, and what a store says about them."""

from __future__ import annotations

from functools import cache

from support.audit_ledger import LAB, OTHER_LAB, MemorySource, World
from support.budget_logs import make_spent_world, spend
from system.tamperings.replicas import edit_archive, judge_source
from system.tamperings.row import Original, Tampering

Row = Tampering[MemorySource]
spent = cache(make_spent_world)


def overspend(world: World) -> MemorySource:
    spend(world, 1)
    world.publish()
    return world.source()


def overspend_in_next_epoch(world: World) -> MemorySource:
    world.change()
    return overspend(world)


ROWS = (
    Row("an author exceeds its byte budget", "AUDIT-09", "leaf 96", lambda _: overspend(make_spent_world())),
    Row(
        "an author spends its byte budget again after a reconfiguration",
        "AUDIT-09",
        "leaf 104",
        lambda _: overspend_in_next_epoch(make_spent_world()),
    ),
    Row(
        "an author's stored budget is refilled",
        "AUDIT-21",
        f"budget of {LAB}",
        edit_archive(lambda kept: kept.budgets.update({LAB: kept.budgets[OTHER_LAB]})),
    ),
    Row(
        "a budget is stored for an author without blocks",
        "AUDIT-21",
        "budget of institute-0.example",
        edit_archive(lambda kept: kept.budgets.update({"institute-0.example": kept.budgets[LAB]})),
    ),
    Row(
        "an author's stored budget is removed",
        "AUDIT-21",
        f"budget of {LAB}",
        edit_archive(lambda kept: kept.budgets.pop(LAB)),
        status=2,
    ),
)

BUDGETS = (
    Original(
        "Byte budgets",
        "A log under rules version 4, in which a lab has spent its byte budget.",
        lambda: spent().source(),
        lambda source: judge_source(source, spent().policy),
        ROWS,
    ),
)
