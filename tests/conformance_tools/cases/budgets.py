"""Step 9 of VF4 under rules version 4: byte budgets."""

from copy import deepcopy

from conformance_tools.cases.blocks import padded_statement
from conformance_tools.log_builder import LAB, OTHER_LAB, Log, Member, join_leaves, make_members
from conformance_tools.registry import REFUSED, UNDATED, VERIFIED, bundle_inputs, case, mirror_inputs

VALIDATORS = make_members()[:4]
QUOTA_BYTES = 30_000  # so a byte costs a millisecond, and a budget is 960,000 bytes


def list_members(quota_bytes=QUOTA_BYTES):
    return [*VALIDATORS, Member(LAB, quota_bytes=quota_bytes), Member(OTHER_LAB, quota_bytes=QUOTA_BYTES)]


def add_sized_block(log, size, author=LAB):
    """Append a block of exactly this many bytes."""
    trial = deepcopy(log)
    first = trial.add_block(padded_statement(2_000), author=author)
    overhead = len(join_leaves(trial.leaves[first:])) - 2_000
    log.add_block(padded_statement(size - overhead), author=author)


def spend(*, rules=4, idle_ms=1, quota_bytes=QUOTA_BYTES, size=QUOTA_BYTES):
    """Return a log whose last 31 heights are a millisecond apart. In each, the lab has a block of this size."""
    log = Log()
    log.reconfigure(list_members(quota_bytes), version=rules)
    log.attest()
    log.end_height(time=log.time + 60_000 + idle_ms)
    for _ in range(31):
        add_sized_block(log, size)
        log.end_height(time=log.time + 1)
    return log


def finish(log, *sizes, after_ms=1, author=LAB):
    """Return the mirror of a log after further heights, each with a block of one of these sizes."""
    for size in sizes:
        add_sized_block(log, size, author)
        log.end_height(time=log.time + after_ms)
    return mirror_inputs(log)


def reconfigured(*memberships):
    log = spend()
    for members in memberships:
        log.reconfigure(members, version=4)
    return log


# After `spend`, 30,000 bytes are left, and the 30 that the lab has earned since its first large block.


@case("VF4.9", VERIFIED)
def exactly_the_budget():
    """An author spends its whole byte budget."""
    return finish(spend(), 20_000, 10_032)


@case("VF4.9", REFUSED)
def above_the_budget():
    """An author exceeds its byte budget by one byte."""
    return finish(spend(), 20_000, 10_033)


@case("VF4.9", VERIFIED)
def no_budget_under_rules_three():
    """Under rules version 3, an author logs more than a byte budget would allow."""
    return finish(spend(rules=3), 20_000, 10_033)


@case("VF4.9", VERIFIED)
def budget_of_another_author():
    """An author logs its full quota twice, after another has spent most of its own budget."""
    return finish(spend(), 30_000, 30_000, author=OTHER_LAB)


@case("VF4.9", VERIFIED)
def budget_earned_again():
    """An author whose budget is nearly spent logs its full quota every 30 seconds."""
    return finish(spend(), 30_000, 30_000, 30_000, after_ms=30_000)


@case("VF4.9", REFUSED)
def budget_saved_beyond_the_limit():
    """An author that was idle for a day exceeds its byte budget by one byte."""
    return finish(spend(idle_ms=86_400_000), 20_000, 10_033)


@case("VF4.9", VERIFIED)
def small_block_within_the_budget():
    """An author with 4,096 bytes left logs a block of 2,000 bytes."""
    return finish(spend(), 25_936, 2_000)


@case("VF4.9", REFUSED)
def small_block_above_the_budget():
    """An author with 4,095 bytes left logs a block of 2,000 bytes, which is charged as 4,096."""
    return finish(spend(), 25_937, 2_000)


@case("VF4.9", REFUSED)
def cost_rounded_down():
    """An author's blocks fit its budget only if each height's cost is not rounded up."""
    return finish(spend(quota_bytes=60_000, size=59_999), 40_000, 20_065)


@case("VF4.9", VERIFIED)
def exactly_the_budget_across_epochs():
    """An author spends the rest of its byte budget after a reconfiguration."""
    return finish(reconfigured(list_members()), 20_000, 10_033)


@case("VF4.9", REFUSED)
def above_the_budget_across_epochs():
    """An author exceeds its byte budget by one byte, of which it spent most before a reconfiguration."""
    return finish(reconfigured(list_members()), 20_000, 10_034)


@case("VF4.9", REFUSED)
def above_the_budget_after_returning():
    """An author leaves and joins again, and then exceeds the rest of its byte budget by one byte."""
    return finish(reconfigured(VALIDATORS, list_members()), 20_000, 10_035)


@case("VF4.9", VERIFIED)
def budget_with_a_larger_quota():
    """An author's quota is doubled, so the rest of its budget pays for twice as many bytes."""
    return finish(reconfigured(list_members(60_000)), 40_000, 20_066)


@case("VF2.4", UNDATED)
def entry_under_rules_four():
    """The entry is of an epoch with rules version 4."""
    log = Log()
    log.reconfigure(list_members(), version=4)
    return bundle_inputs(log, log.attest())
