"""An audit finds exactly the heights that validators must refuse for a byte budget, however it is split (L18)."""

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from glasslog.audit import Verdict, audit
from glasslog.audit.parallel_ranges import decode_range, encode_range
from support.audit_ledger import LAB, OTHER_LAB, World, make_author
from support.audit_workers import Scouts, verify_once
from support.budget_logs import BLOCKS_PER_HEIGHT, QUOTA_BYTES, make_budgeted_world, make_spent_world, spend
from support.example_counts import few

FIRST_BLOCK_EARNED_MS = 30_000 - 4  # after the last height of `make_spent_world`, which began to spend 4 ms earlier


@pytest.fixture(autouse=True, scope="module")
def quick():
    with verify_once():
        yield


def list_ends(world):
    return [size for size, leaf in enumerate(world.leaves, 1) if leaf[:2] == b"\x87\x02"]


def list_findings(report):
    return [(finding.rule, finding.leaf) for finding in report.findings.kept]


@pytest.mark.parametrize(("after_ms", "is_valid"), [(FIRST_BLOCK_EARNED_MS, True), (FIRST_BLOCK_EARNED_MS - 1, False)])
def test_the_limit_is_exact_alone_in_ranges_and_resumed(after_ms, is_valid):
    world = make_spent_world()
    earlier = Scouts(world.source(), list_ends(world)[::3])
    audit(world.source(), world.policy, ahead=earlier)
    assert spend(world, 1, after_ms=after_ms) == is_valid
    world.publish()
    source = world.source()

    alone = audit(source, world.policy)
    assert alone.verdict is (Verdict.INTACT if is_valid else Verdict.BROKEN)
    assert list_findings(alone) == ([] if is_valid else [("AUDIT-09", source.size - 1)])
    workers = [Scouts(source, [size]) for size in list_ends(world)[-4:]]
    workers += [Scouts(source, list_ends(world), decode_range(encode_range(kept))) for kept in earlier.kept]
    for ahead in workers:
        assert audit(source, world.policy, ahead=ahead).to_value() == alone.to_value()


def test_ranges_of_a_log_at_its_limit_are_not_read_twice():
    world = make_spent_world()
    assert spend(world, 1, after_ms=FIRST_BLOCK_EARNED_MS)
    world.publish()
    source = world.source()
    sizes = []
    audit(source, world.policy, ahead=Scouts(source, list_ends(world)), progress=sizes.append)
    assert sizes == [len(world.genesis), *list_ends(world)], "a range that is scanned reports each of its blocks"


def test_earlier_rules_have_no_budget():
    world = World(authors=[make_author(LAB, quota_bytes=QUOTA_BYTES)], governs=True)
    world.change(rules=3)
    assert all(spend(world, BLOCKS_PER_HEIGHT) for _ in range(5))
    world.change(rules=4)
    assert spend(world, BLOCKS_PER_HEIGHT), "what was logged before the adoption costs nothing"
    world.publish()
    assert audit(world.source(), world.policy).verdict is Verdict.INTACT


HEIGHTS = st.tuples(
    st.sampled_from([LAB, LAB, LAB, OTHER_LAB]),
    st.sampled_from([1, 3, BLOCKS_PER_HEIGHT, BLOCKS_PER_HEIGHT]),
    st.sampled_from([1, 1, 1, 29_999, 30_000, 100_000, 500_000]),
    st.sampled_from([None, None, None, None, QUOTA_BYTES, 5_000]),
)
FULL = (LAB, BLOCKS_PER_HEIGHT, 1, None)


@pytest.mark.extended
@given(heights=st.lists(HEIGHTS, min_size=5, max_size=12), cuts=st.sets(st.integers(0, 12), max_size=5))
@example(heights=[FULL] * 5, cuts={2})
@example(heights=[FULL, FULL, FULL, FULL, (LAB, 1, 2_000_000, None), FULL, FULL, FULL, FULL], cuts={4, 6})
@example(heights=[FULL, FULL, FULL, FULL, (LAB, 1, 1, None), (LAB, 1, 2_000_000, None)], cuts={3})
@settings(max_examples=few(40), deadline=None)
def test_the_audit_agrees_with_the_validators_on_any_log(heights, cuts):
    world = make_budgeted_world()
    refused = []
    for author, blocks, after_ms, quota_bytes in heights:
        if quota_bytes is not None:
            world.change(come=[make_author(LAB, quota_bytes=quota_bytes)])
        if not spend(world, blocks, author=author, after_ms=after_ms):
            refused.append(("AUDIT-09", world.state.size - 1))
    world.publish()
    source = world.source()

    alone = audit(source, world.policy)
    assert list_findings(alone) == refused
    ahead = Scouts(source, [size for number, size in enumerate(list_ends(world)) if number in cuts])
    assert audit(source, world.policy, ahead=ahead).to_value() == alone.to_value()
    resumed = Scouts(source, [], decode_range(encode_range(ahead.kept[-1])) if ahead.kept else None)
    assert audit(source, world.policy, ahead=resumed).to_value() == alone.to_value()
