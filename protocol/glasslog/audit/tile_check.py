"""Verify a copy's stored Merkle tiles, against its leaves (L3) or a checkpoint (P2)."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import lru_cache

from glasslog.audit.log_source import Source
from glasslog.audit.report import FindingKind, Findings
from glasslog.crypto import merkle
from glasslog.crypto.merkle import HASH_BYTES
from glasslog.crypto.tiles import TILE_WIDTH, Edge, Tile, tile_path, tile_width
from glasslog.errors import MissingError, ProofError

type ReadTile = Callable[[int, int, int], bytes | None]
"""A function from ``(level, index, width)`` to an untrusted tile's bytes, or None if it is unavailable."""

_KEPT = 64  # tiles above the lowest level: each covers 65,536 leaves or more


class TrustedTiles:
    """A reader that verifies each tile against a checkpoint's size and root, so that its source needs no trust.

    The partial tiles, which determine the root, are verified on construction. Each full tile is then verified against
    its hash in the tile above it.

    Raises:
        MissingError: MIRROR-01 if a partial tile is missing or truncated.
        ProofError: MIRROR-01 if the partial tiles do not give the root.
    """

    def __init__(self, size: int, root: bytes, read: ReadTile) -> None:
        self.size = size
        self._read = read
        self.edge = Edge.read(size, self._fetch)
        if self.edge.root() != root:
            raise ProofError("MIRROR-01", f"the tiles at the end of the log do not hash to the root at size {size}")
        self._upper = lru_cache(_KEPT)(self._check)

    def tile(self, level: int, index: int) -> bytes:
        """Return a verified Merkle tile, which is partial if the log ends within it.

        Raises:
            MissingError: MIRROR-01, it is missing or cut short.
            ProofError: MIRROR-01, it is not of this tree.
        """
        width = tile_width(self.size, level, index)
        if not width:
            raise ProofError("MIRROR-01", f"size {self.size} has no {tile_path(level, index)}")
        if width < TILE_WIDTH:
            return self.edge.partials[level]
        return self._upper(level, index) if level else self._check(level, index)

    def prefix(self, size: int) -> Edge:
        """Return the Merkle tree's right edge as it was at ``size`` leaves.

        Raises:
            ProofError: MIRROR-01.
        """
        return Edge.read(size, lambda level, index, width: self.tile(level, index)[: width * HASH_BYTES])

    def _check(self, level: int, index: int) -> bytes:
        found = self._fetch(level, index, TILE_WIDTH)
        above, place = divmod(index, TILE_WIDTH)
        expected = self.tile(level + 1, above)[place * HASH_BYTES : (place + 1) * HASH_BYTES]
        if merkle.root(found) != expected:
            raise ProofError("MIRROR-01", f"{tile_path(level, index)} is not of the tree that the checkpoint states")
        return found

    def _fetch(self, level: int, index: int, width: int) -> bytes:
        found = self._read(level, index, width)
        if found is None:
            raise MissingError("MIRROR-01", f"{tile_path(level, index, width)} is missing")
        if len(found) != width * HASH_BYTES:
            refusal = MissingError if len(found) < width * HASH_BYTES else ProofError
            raise refusal("MIRROR-01", f"{tile_path(level, index, width)} has {len(found)} bytes")
        return found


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
            self._findings.add("AUDIT-12", path, "the tile is missing", shows=FindingKind.MISSING)
        elif len(stored) != len(tile.hashes):
            fact = f"the tile has {len(stored)} bytes, not {len(tile.hashes)}"
            shows = FindingKind.MISSING if len(stored) < len(tile.hashes) else FindingKind.BROKEN
            self._findings.add("AUDIT-12", path, fact, shows=shows)
        elif tile.level == 0:
            for place in differing(stored, tile.hashes):
                leaf = tile.index * TILE_WIDTH + place
                self._findings.add("AUDIT-12", path, f"leaf {leaf} does not hash to what the tile holds for it", leaf)
        elif not self._differing:
            place = next(differing(stored, tile.hashes))
            self._findings.add(
                "AUDIT-12", path, f"hash {place} is not the root of the corresponding tile one level down"
            )
        self._differing = True


def differing(stored: bytes, computed: bytes) -> Iterator[int]:
    """Yield the indexes at which two equally long concatenations of hashes differ."""
    for at in range(0, len(stored), HASH_BYTES):
        if stored[at : at + HASH_BYTES] != computed[at : at + HASH_BYTES]:
            yield at // HASH_BYTES
