"""Verify a copy's stored Merkle tiles, against its leaves (specs/log.md, L3) or a checkpoint (specs/mirror.md, P2)."""

from __future__ import annotations

from collections.abc import Iterator

from glasslog.audit.report import Findings, Shows
from glasslog.audit.source import Source
from glasslog.merkle import HASH_BYTES
from glasslog.tiles import TILE_WIDTH, Edge, Tile, tile_path, tile_width


class Tree:
    """The Merkle tree rebuilt from the leaves, which compares each stored tile once it is full or the log ends."""

    def __init__(self, source: Source, findings: Findings, edge: Edge | None = None) -> None:
        self._source = source
        self._findings = findings
        self.edge = edge or Edge.empty()
        self._differing = False  # after one difference, those in higher tiles are not reported

    def extend(self, leaf_hashes: bytes) -> None:
        """Append leaves and check the tiles that they complete."""
        self.edge, tiles = self.edge.extend(leaf_hashes)
        for tile in tiles:
            self._compare(tile, TILE_WIDTH)

    def finish(self) -> None:
        """Check the partial tiles of the whole log."""
        size = self.edge.size
        for level, partial in enumerate(self.edge.partials):
            if partial:
                width = len(partial) // HASH_BYTES
                self._compare(Tile(level, size >> 8 * (level + 1), partial), width)

    def stored_leaf_hashes(self, start: int, end: int) -> bytes:
        """Return the stored hashes of leaves ``start`` to ``end - 1``, or empty bytes if any is missing."""
        parts: list[bytes] = []
        for index in range(start // TILE_WIDTH, -(-end // TILE_WIDTH)):
            stored = self._source.tile(0, index, tile_width(self._source.size, 0, index))
            if stored is None:
                return b""
            first = index * TILE_WIDTH
            low, high = max(start, first) - first, min(end, first + TILE_WIDTH) - first
            parts.append(stored[low * HASH_BYTES : high * HASH_BYTES])
        hashes = b"".join(parts)
        return hashes if len(hashes) == (end - start) * HASH_BYTES else b""

    def _compare(self, tile: Tile, width: int) -> None:
        path = tile_path(tile.level, tile.index, width)
        stored = self._source.tile(tile.level, tile.index, width)
        if stored == tile.hashes:
            return
        if stored is None and width < TILE_WIDTH and self.edge.size < self._source.size:
            return  # the missing leaves are already reported, and no copy stores a tile of this width
        if stored is None:
            self._findings.add("AUDIT-12", path, "the tile is missing", shows=Shows.MISSING)
        elif len(stored) != len(tile.hashes):
            fact = f"the tile has {len(stored)} bytes, not {len(tile.hashes)}"
            shows = Shows.MISSING if len(stored) < len(tile.hashes) else Shows.BROKEN
            self._findings.add("AUDIT-12", path, fact, shows=shows)
        elif tile.level == 0:
            for place in differing(stored, tile.hashes):
                leaf = tile.index * TILE_WIDTH + place
                self._findings.add("AUDIT-12", path, f"leaf {leaf} does not hash to what the tile holds for it", leaf)
        elif not self._differing:
            place = next(differing(stored, tile.hashes))
            self._findings.add("AUDIT-12", path, f"hash {place} is not the root of what the lower tiles hold")
        self._differing = True


def differing(stored: bytes, computed: bytes) -> Iterator[int]:
    """Yield the indexes at which two equally long concatenations of hashes differ."""
    for at in range(0, len(stored), HASH_BYTES):
        if stored[at : at + HASH_BYTES] != computed[at : at + HASH_BYTES]:
            yield at // HASH_BYTES
