"""What a leader builds on and whom it lets in (A9, A12)."""

from __future__ import annotations

import pytest

from glasslog.consensus.block_pool import BlockPool, Support
from glasslog.consensus.durable_state import LastFinalized
from glasslog.consensus.messages import Certificate, VoteKind
from glasslog.consensus.proposal_builder import parent_of, select
from glasslog.consensus.vote_tally import Round
from glasslog.ledger.block_body import Block
from glasslog.ledger.ledger import BlockSummary, genesis_state
from system.simulation.suite import QUOTA_ENTRIES, make_block, make_network

pytestmark = pytest.mark.main

NETWORK = make_network(4, ("ann", "bob", "cy"))
MEMBERSHIP = NETWORK.membership
STATE, _ = genesis_state(NETWORK.genesis, 1_000)


def rounds(**kinds: str) -> dict[int, Round]:
    """``v1="NZ"``: view 1 has a notarize and a nullify certificate."""
    names = {"N": VoteKind.NOTARIZE, "Z": VoteKind.NULLIFY, "F": VoteKind.FINALIZE}
    made = dict[int, Round]()
    for name, letters in kinds.items():
        view = int(name[1:])
        certificates = {names[x]: Certificate(1, view, names[x], bytes([view]) * 32, (), ()) for x in letters}
        made[view] = Round(view, certificates=certificates)
    return made


def floor(view: int) -> LastFinalized:
    return LastFinalized(1, view, view, b"floor", 0)


def test_parent_is_the_highest_certified_view_below_nullified_ones() -> None:
    assert parent_of(5, rounds(v1="N", v2="N", v3="Z", v4="Z"), floor(0)) == (2, b"\2" * 32)


def test_parent_is_the_floor_when_everything_above_is_nullified() -> None:
    assert parent_of(5, rounds(v3="Z", v4="Z"), floor(2)) == (2, b"floor")


def test_notarized_view_is_built_on_even_where_it_is_nullified_too() -> None:
    assert parent_of(3, rounds(v1="N", v2="NZ"), floor(0)) == (2, b"\2" * 32)


def test_view_in_doubt_leaves_no_parent() -> None:
    assert parent_of(4, rounds(v1="N", v3="Z"), floor(0)) is None
    assert parent_of(4, rounds(v1="N", v2="", v3="Z"), floor(0)) is None


def shelf_with(*blocks: Block) -> BlockPool:
    shelf = BlockPool(Support(3, 2, 200))
    for block in blocks:
        shelf.store(BlockSummary.of(block))
        for voter in range(3):
            shelf.have(voter, block.ref, 0)
    return shelf


def first_block(author: str, count: int = 1) -> Block:
    return make_block(MEMBERSHIP.genesis_hash, author, 1, MEMBERSHIP.genesis_hash, 0, count)


def test_every_author_with_nameable_blocks_is_named_once_in_order() -> None:
    ann = first_block("ann")
    more = make_block(MEMBERSHIP.genesis_hash, "ann", 2, ann.hash, 1, 1)
    bob = first_block("bob")
    shelf = shelf_with(bob, ann, more)
    chosen = select(shelf, MEMBERSHIP, STATE, 1, 0, STATE.time)
    assert chosen.advance == (more.ref, bob.ref)


def test_author_is_advanced_to_its_quota_and_no_further() -> None:
    ann = first_block("ann", QUOTA_ENTRIES)
    more = make_block(MEMBERSHIP.genesis_hash, "ann", 2, ann.hash, QUOTA_ENTRIES, 1)
    assert select(shelf_with(ann, more), MEMBERSHIP, STATE, 1, 0, STATE.time).advance == (ann.ref,)


def test_block_of_nobody_admitted_is_never_named() -> None:
    shelf = shelf_with(first_block("ann"))
    stranger = make_network(4, ("bob", "cy")).membership
    assert select(shelf, stranger, STATE, 1, 0, STATE.time).advance == ()


def test_small_block_of_a_penalised_author_needs_haves() -> None:
    pool, ann, bob = BlockPool(Support(3, 2, 200, 64 << 10)), first_block("ann"), first_block("bob")
    for block in (ann, bob):
        pool.store(BlockSummary.of(block))
    pool.penalise("ann", 0)
    assert select(pool, MEMBERSHIP, STATE, 0, 0, STATE.time).advance == (bob.ref,)


def select_without_haves(exempt_bytes: int, *blocks: Block) -> tuple:
    pool = BlockPool(Support(3, 2, 200, exempt_bytes))
    for block in blocks:
        pool.store(BlockSummary.of(block))
        pool.have(0, block.ref, 0)  # only the leader's own
    return select(pool, MEMBERSHIP, STATE, 0, 0, STATE.time).advance


def test_limit_without_haves_is_for_all_authors_together() -> None:
    ann, bob = first_block("ann"), first_block("bob")
    size = len(ann.leaf) + ann.body_bytes
    assert select_without_haves(size - 1, ann, bob) == ()
    assert select_without_haves(2 * size - 1, ann, bob) == (ann.ref,)
    assert select_without_haves(2 * size, ann, bob) == (ann.ref, bob.ref)


def test_large_block_without_haves_does_not_delay_another_authors_small_one() -> None:
    large, small = first_block("ann", QUOTA_ENTRIES), first_block("bob")
    assert select_without_haves(len(small.leaf) + small.body_bytes, large, small) == (small.ref,)
