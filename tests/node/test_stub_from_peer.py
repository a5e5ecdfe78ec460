"""A peer that relays a block with a stub gets neither the block nor its author blamed (withholding.md, WH8)."""

from glasslog.claims.index.stub_description import make_stub
from glasslog.consensus.effects import HeldBlock, PeerMisbehaved
from glasslog.consensus.messages import BlockBody
from glasslog.crypto.tiles import join_entries
from glasslog.ledger.entry import number_entry
from support.audit_ledger import make_statement
from support.replica_harness import GENESIS_HASH, Bench, body, records
from system.simulation.suite import seal_block


def test_only_the_relay_is_blamed_and_the_block_is_accepted_later():
    """WH8."""
    first, *others = entries = [number_entry("lab", number, make_statement(number)) for number in range(2)]
    bench, block = Bench(), seal_block(GENESIS_HASH, "lab", 1, GENESIS_HASH, 0, entries)
    with_stub = BlockBody(block.leaf, join_entries([make_stub(first, GENESIS_HASH).encode(), *others]))

    effects = bench.hear("v1", with_stub)
    assert [(each.peer, each.code) for each in effects if isinstance(each, PeerMisbehaved)] == [("v1", "BLOCK-07")]
    assert records(effects) == []

    effects = bench.hear("v2", body(block))
    assert [each for each in effects if isinstance(each, PeerMisbehaved)] == []
    assert [each.ref for each in records(effects) if isinstance(each, HeldBlock)] == [block.ref]
