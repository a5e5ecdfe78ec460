"""Held blocks: chains, forks, what is missing, and how many Haves let a leader name a block (A9, A12)."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from glasslog.consensus.block_pool import PENALTY_MS, BlockPool, Support
from glasslog.consensus.messages import BlockRequest
from glasslog.ledger.block import Ref
from glasslog.ledger.block_body import Block
from glasslog.ledger.ledger import BlockSummary, Tip
from system.simulation.suite import make_block, make_network

pytestmark = pytest.mark.main

GENESIS_HASH = make_network(4).membership.genesis_hash
ROOT = Tip(0, GENESIS_HASH, 0)


def is_due(_author: str) -> bool:
    return True


def make_chain(length: int, *, salt: int = 0, after: Block | None = None) -> list[Block]:
    chain = [] if after is None else [after]
    while len(chain) < length + (after is not None):
        last = chain[-1] if chain else None
        seq, prev, first = (last.header.seq, last.hash, last.next_entry) if last else (0, GENESIS_HASH, 0)
        chain.append(make_block(GENESIS_HASH, "lab", seq + 1, prev, first, 1, salt=salt))
    return chain[after is not None :]


CHAIN = make_chain(5)
FORK = make_chain(3, salt=1)


def shelf_of(*blocks: Block) -> BlockPool:
    shelf = BlockPool(Support(3, 2, 200))
    for block in blocks:
        shelf.store(BlockSummary.of(block))
    return shelf


def refs(blocks: list[BlockSummary]) -> list[Ref]:
    return [block.ref for block in blocks]


@given(st.permutations(CHAIN), st.sets(st.integers(0, 4)))
def test_forward_is_the_gapless_start_of_the_chain(order: list[Block], left_out: set[int]) -> None:
    shelf = shelf_of(*[block for block in order if CHAIN.index(block) not in left_out])
    reach = min(left_out, default=5)
    assert refs(shelf.forward("lab", ROOT)) == [block.ref for block in CHAIN[:reach]]


@given(st.sets(st.integers(0, 4), min_size=1))
def test_missing_asks_from_the_first_gap_to_the_last(left_out: set[int]) -> None:
    shelf = shelf_of(*[block for number, block in enumerate(CHAIN) if number not in left_out])
    last = max(left_out)
    assert shelf.missing_from(1, CHAIN[-1].ref) == BlockRequest("lab", min(left_out) + 1, last + 1, CHAIN[last].hash)
    assert shelf.chain_of(ROOT, CHAIN[-1].ref) is None


def test_nothing_is_missing_where_the_chain_reaches_the_tip() -> None:
    shelf = shelf_of(*CHAIN)
    assert shelf.missing_from(1, CHAIN[-1].ref) is None
    assert shelf.missing_from(3, CHAIN[-1].ref) is None


def test_misnumbered_block_ends_the_chain() -> None:
    """It can never be final; counting it as held would be work without end."""
    bad = make_block(GENESIS_HASH, "lab", 2, CHAIN[0].hash, 7, 1)
    assert refs(shelf_of(CHAIN[0], bad).forward("lab", ROOT)) == [CHAIN[0].ref]


@given(st.permutations([*CHAIN[:3], *FORK]))
def test_validators_follow_the_same_side_of_a_fork_in_any_order_of_arrival(order):
    assert shelf_of(*order).forward("lab", ROOT) == shelf_of(*CHAIN[:3], *FORK).forward("lab", ROOT)
    for longer in (CHAIN[3], *make_chain(1, after=FORK[-1])):
        assert shelf_of(*order, longer).forward("lab", ROOT)[-1].ref == longer.ref


def test_finalizing_drops_every_block_that_lost_and_keeps_what_follows() -> None:
    """Also the fork's blocks far below the new tip: else they stay on the disk for ever."""
    shelf = shelf_of(*CHAIN, *FORK)
    lost = shelf.finalize("lab", BlockSummary.of(CHAIN[2]).tip)
    assert set(lost) == {block.ref for block in FORK}
    assert refs(shelf.forward("lab", BlockSummary.of(CHAIN[2]).tip)) == [CHAIN[3].ref, CHAIN[4].ref]
    assert shelf.finalize("lab", BlockSummary.of(CHAIN[4]).tip) == ()


def test_fork_child_of_a_block_that_lost_is_dropped_when_its_turn_comes() -> None:
    shelf = shelf_of(*CHAIN[:2], *FORK)
    assert set(shelf.finalize("lab", BlockSummary.of(CHAIN[0]).tip)) == {FORK[0].ref, FORK[1].ref}
    assert set(shelf.finalize("lab", BlockSummary.of(CHAIN[1]).tip)) == {FORK[2].ref}


def test_block_is_nameable_at_once_with_q_haves_and_later_with_some() -> None:
    shelf = shelf_of(*CHAIN[:3])
    tell = [(0, CHAIN[2]), (1, CHAIN[1]), (2, CHAIN[0])]
    for voter, block in tell:
        shelf.have(voter, block.ref, 0)
    now, wake = shelf.proposable("lab", ROOT, 1_000)
    assert (refs(now), wake) == ([CHAIN[0].ref], 1_200)
    later, wake = shelf.proposable("lab", ROOT, 1_200)
    assert (refs(later), wake) == ([CHAIN[0].ref, CHAIN[1].ref], None)


def test_single_have_or_haves_of_another_fork_name_nothing() -> None:
    shelf = shelf_of(CHAIN[0])
    shelf.have(0, CHAIN[0].ref, 0)
    for voter in (1, 2, 3):
        shelf.have(voter, FORK[0].ref, 0)
    assert shelf.proposable("lab", ROOT, 10_000) == ([], None)


def test_work_needs_f_plus_one_haves_above_the_frontier() -> None:
    shelf = shelf_of()
    shelf.have(0, CHAIN[1].ref, 0)
    assert not shelf.has_work(lambda _: ROOT, 0, is_due)
    shelf.have(1, CHAIN[1].ref, 0)
    assert shelf.has_work(lambda _: ROOT, 0, is_due)
    assert not shelf.has_work(lambda _: BlockSummary.of(CHAIN[1]).tip, 0, is_due)
    shelf.forget_haves(1)
    assert not shelf.has_work(lambda _: ROOT, 0, is_due)


def test_penalised_author_needs_q_haves_until_the_penalty_expires():
    shelf = shelf_of(CHAIN[0])
    shelf.penalise("lab", 0)
    for voter in (0, 1):
        shelf.have(voter, CHAIN[0].ref, 0)
    assert not shelf.has_work(lambda _: ROOT, PENALTY_MS - 1, is_due)
    assert shelf.proposable("lab", ROOT, PENALTY_MS - 1) == ([], None)
    assert shelf.has_work(lambda _: ROOT, PENALTY_MS, is_due)
    shelf.have(2, CHAIN[0].ref, 0)
    assert shelf.has_work(lambda _: ROOT, 1, is_due)
    assert refs(shelf.proposable("lab", ROOT, 1)[0]) == [CHAIN[0].ref]


def test_haves_of_longer_chains_do_not_count_for_an_author_that_forked():
    shelf = shelf_of(CHAIN[0])
    for voter in range(3):
        shelf.have(voter, FORK[-1].ref, 0)
    assert shelf.has_work(lambda _: ROOT, 0, is_due)
    shelf.forked.add("lab")
    assert not shelf.has_work(lambda _: ROOT, 100 * PENALTY_MS, is_due)
