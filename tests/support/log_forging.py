"""Build the parts of a forged log, for tests that alter a ledger of ``audit_ledger``."""

from glasslog.crypto.merkle import hash_leaf
from glasslog.crypto.tiles import Edge, split_entries
from glasslog.ledger.block_body import Block
from support.audit_ledger import MemorySource


def leaves_of(block: Block) -> list[bytes]:
    return [*split_entries(block.entries), block.leaf]


def rebuild_tiles(source: MemorySource) -> None:
    """Recompute the tiles from the leaves, as a forger would who knows that an audit compares them."""
    edge, tiles = Edge.empty().extend(b"".join(map(hash_leaf, source.leaves)))
    source.tiles = {(tile.level, tile.index): tile.hashes for tile in tiles}
    for level, partial in enumerate(edge.partials):
        if partial:
            source.tiles[level, edge.size >> 8 * (level + 1)] = partial
