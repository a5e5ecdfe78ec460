from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from typing import TypeAlias

from glasslog import merkle
from glasslog.errors import MissingError, ProofError
from glasslog.merkle import HASH_BYTES
from glasslog.tiles import TILE_WIDTH, Edge, tile_path, tile_width

ReadTile: TypeAlias = Callable[[int, int, int], bytes | None]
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
        partials: list[bytes] = []
        for level in range((size.bit_length() + 7) // 8):
            width = (size >> 8 * level) % TILE_WIDTH
            partials.append(self._fetch(level, size >> 8 * (level + 1), width) if width else b"")
        self.edge = Edge(size, tuple(partials))
        if self.edge.root() != root:
            raise ProofError("MIRROR-01", f"the tiles at the end of the log do not make the root at size {size}")
        self._upper = lru_cache(_KEPT)(self._check)

    def tile(self, level: int, index: int) -> bytes:
        """Return a tile, full or as wide as the size makes it.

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
        """Return the edge of the same tree when it had ``size`` leaves.

        Raises:
            ProofError: MIRROR-01.
        """
        partials: list[bytes] = []
        for level in range((size.bit_length() + 7) // 8):
            width = (size >> 8 * level) % TILE_WIDTH
            partials.append(self.tile(level, size >> 8 * (level + 1))[: width * HASH_BYTES] if width else b"")
        return Edge(size, tuple(partials))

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
