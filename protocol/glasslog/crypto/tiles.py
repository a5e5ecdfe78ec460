"""C2SP tlog-tiles: the Merkle tree in tiles of 256 hashes, tile paths and entry bundles.

``Edge`` holds the partial tiles, the only part of a tree that can still change. It is immutable, so the unfinalized
branches of a replica can share it. Appending costs one hash per leaf, in any batches. Full tiles never change.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from functools import lru_cache
from struct import Struct

from glasslog.crypto import merkle
from glasslog.crypto.merkle import HASH_BYTES, SIZE_MAX
from glasslog.errors import DecodeError, ProofError
from glasslog.limits import LEAF_BYTES_MAX

TILE_WIDTH = 256
TILE_BYTES = TILE_WIDTH * HASH_BYTES
_TILE_BITS = 8
_LEVEL_MAX = 63
# Proofs share their upper tiles. The key is the content, so an entry is never stale. At most 4 MiB.
_list_tile_levels = lru_cache(256)(merkle.list_levels)

type TileRead = Callable[[int, int, int], bytes]
"""A function from ``(level, index, width)`` to the ``width * 32`` bytes of that tile."""


@dataclass(frozen=True, slots=True)
class Tile:
    """A full tile: 256 hashes, each the root of 256**level leaves."""

    level: int
    index: int
    hashes: bytes


@dataclass(frozen=True, slots=True)
class Edge:
    """The right edge of a Merkle tree of ``size`` leaves: its partial tiles, lowest level first.

    ``partials[l]`` holds ``(size >> 8 * l) % 256`` hashes; the last is not empty. The roots of the compact range's
    subtrees are cached, so that no hash is computed twice.
    """

    size: int
    partials: tuple[bytes, ...]
    _frontier: tuple[bytes, ...] = field(default=(), repr=False, compare=False)
    _root: list[bytes] = field(default_factory=list[bytes], init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        if not self._frontier and self.size:
            object.__setattr__(self, "_frontier", _frontier_of(self.size, self.partials))

    @classmethod
    def empty(cls) -> Edge:
        """Return the edge of the tree without leaves."""
        return cls(0, ())

    @classmethod
    def read(cls, size: int, read: TileRead) -> Edge:
        """Return the edge of a tree of ``size`` leaves, calling ``read`` for each partial tile."""
        partials: list[bytes] = []
        for level in range((size.bit_length() + 7) // _TILE_BITS):
            index, width = divmod(size >> _TILE_BITS * level, TILE_WIDTH)
            partials.append(read(level, index, width) if width else b"")
        return cls(size, tuple(partials))

    def extend(self, leaf_hashes: bytes) -> tuple[Edge, tuple[Tile, ...]]:
        """Return the edge after appending leaves, and the tiles this completed: each once, lower levels first.

        ``leaf_hashes`` are concatenated 32-byte hashes. Costs one hash a leaf, amortised over any batches.
        """
        count, rest = divmod(len(leaf_hashes), HASH_BYTES)
        if rest:
            raise ValueError("the leaf hashes' length is not a multiple of 32 bytes")
        if not count:
            return self, ()
        size = self.size
        partials = list(self.partials)
        frontier = list(self._frontier)
        tiles: list[Tile] = []
        nodes, bit = leaf_hashes, 0
        while nodes:
            if bit % _TILE_BITS == 0:
                _fill(partials, tiles, bit // _TILE_BITS, size >> bit + _TILE_BITS, nodes)
            if bit == len(frontier):
                frontier.append(b"")
            # The frontier holds a node at this level exactly where the bit of the size is set.
            nodes = frontier[bit] + nodes
            if len(nodes) % 64:
                frontier[bit] = nodes[-HASH_BYTES:]
                nodes = nodes[:-HASH_BYTES]
            else:
                frontier[bit] = b""
            nodes = merkle.hash_pairs(nodes)
            bit += 1
        return Edge(size + count, tuple(partials), tuple(frontier)), tuple(tiles)

    def root(self) -> bytes:
        """Return the tree's root, which takes at most 63 hashes and is then cached."""
        if not self._root:
            self._root.append(merkle.fold_compact_range([node for node in reversed(self._frontier) if node]))
        return self._root[0]

    def encode(self) -> bytes:
        """Encode the tree's right edge as ``uint64 BE size || partials``, the only form that ``decode`` accepts."""
        return self.size.to_bytes(8, "big") + b"".join(self.partials)

    @classmethod
    def decode(cls, data: bytes) -> Edge:
        """Decode a tree's right edge; raises ``DecodeError`` TILE-01 if its length does not match the tree size."""
        size = int.from_bytes(data[:8], "big")
        if len(data) < 8 or size > SIZE_MAX:
            raise DecodeError("TILE-01", "the tree edge does not begin with a size below 2**63")
        partials: list[bytes] = []
        at = 8
        for shift in range(0, size.bit_length(), _TILE_BITS):
            end = at + (size >> shift) % TILE_WIDTH * HASH_BYTES
            partials.append(data[at:end])
            at = end
        if at != len(data):
            raise DecodeError("TILE-01", f"the tree edge has {len(data)} bytes, but a tree of size {size} needs {at}")
        return cls(size, tuple(partials))


def _fill(partials: list[bytes], tiles: list[Tile], level: int, index: int, nodes: bytes) -> None:
    """Append a level's new hashes to its partial tile, moving full tiles out from ``index`` on."""
    if level == len(partials):
        partials.append(b"")
    filling = partials[level] + nodes
    full = len(filling) - len(filling) % TILE_BYTES
    for at in range(0, full, TILE_BYTES):
        tiles.append(Tile(level, index, filling[at : at + TILE_BYTES]))
        index += 1
    partials[level] = filling[full:]


def _frontier_of(size: int, partials: tuple[bytes, ...]) -> tuple[bytes, ...]:
    """Return the roots of the compact range's subtrees by level, with empty bytes where a level has none."""
    if len(partials) != (size.bit_length() + _TILE_BITS - 1) // _TILE_BITS:
        raise ValueError("the partial tiles do not match the tree size")
    frontier: list[bytes] = []
    for level, partial in enumerate(partials):
        width = (size >> _TILE_BITS * level) % TILE_WIDTH
        if len(partial) != width * HASH_BYTES:
            raise ValueError("a partial tile's width does not match the tree size")
        end = len(partial)
        for bit in range(_TILE_BITS):
            start = end - (HASH_BYTES << bit if width >> bit & 1 else 0)
            frontier.append(merkle.root(partial[start:end]) if start < end else b"")
            end = start
    return tuple(frontier[: size.bit_length()])


def tile_width(size: int, level: int, index: int) -> int:
    """Return how many hashes tile ``index`` of ``level`` holds in a tree of ``size`` leaves: 0 (absent) to 256."""
    return max(0, min(TILE_WIDTH, (size >> _TILE_BITS * level) - index * TILE_WIDTH))


def compute_tile_root(hashes: bytes) -> bytes:
    """Return the root of a tile's hashes. A proof that follows reuses the work."""
    return _list_tile_levels(hashes)[-1]


class HashReader:
    """A source of subtree hashes and proofs for a tree of ``size`` leaves, computed from tiles.

    Tiles from ``read`` are not verified, except that a wrong length raises ``ProofError`` TILE-04. They are cached for
    the reader's lifetime, so make a new reader for each proof or audit step.
    """

    def __init__(self, size: int, read: TileRead) -> None:
        if not 0 <= size <= SIZE_MAX:
            raise ValueError("a tree size outside 0..2**63-1")
        self.size = size
        self._read = read
        self._tiles: dict[tuple[int, int], bytes] = {}

    def subtree_hash(self, start: int, end: int) -> bytes:
        """Return the root of the subtree ``[start, end)``."""
        if not (merkle.is_subtree(start, end) and end <= self.size):
            raise ValueError(f"[{start}, {end}) is not a subtree of {self.size} leaves")
        return merkle.fold_compact_range(
            [self._node(level, index) for level, index in merkle.compact_range(start, end)]
        )

    def root(self) -> bytes:
        """Return the root of the whole tree."""
        return self.subtree_hash(0, self.size) if self.size else merkle.EMPTY_ROOT

    def leaf_hash(self, index: int) -> bytes:
        """Return one leaf's hash."""
        return self.subtree_hash(index, index + 1)

    def leaf_hashes(self, start: int, end: int) -> bytes:
        """Return the concatenated hashes of the leaves ``[start, end)``."""
        if not 0 <= start < end <= self.size:
            raise ValueError(f"[{start}, {end}) is not a range of {self.size} leaves")
        first_tile, skipped = divmod(start, TILE_WIDTH)
        tiles = b"".join(self._tile(0, index) for index in range(first_tile, (end - 1) // TILE_WIDTH + 1))
        return tiles[skipped * HASH_BYTES : (skipped + end - start) * HASH_BYTES]

    def inclusion_proof(self, index: int) -> list[bytes]:
        """Return the path of leaf ``index`` in the whole tree."""
        return merkle.inclusion_proof(index, self.size, self.subtree_hash)

    def consistency_proof(self, size1: int) -> list[bytes]:
        """Return the proof that the whole tree extends its first ``size1 >= 1`` leaves."""
        return merkle.consistency_proof(size1, self.size, self.subtree_hash)

    def _node(self, level: int, index: int) -> bytes:
        tile_level, inner = divmod(level, _TILE_BITS)
        tile_index, position = divmod(index, TILE_WIDTH >> inner)
        tile = self._tile(tile_level, tile_index)
        hashes = _list_tile_levels(tile)[inner] if inner else tile
        return hashes[position * HASH_BYTES : (position + 1) * HASH_BYTES]

    def _tile(self, level: int, index: int) -> bytes:
        tile = self._tiles.get((level, index))
        if tile is None:
            width = tile_width(self.size, level, index)
            tile = self._read(level, index, width)
            if len(tile) != width * HASH_BYTES:
                raise ProofError("TILE-04", f"tile {tile_path(level, index, width)} has {len(tile)} bytes")
            self._tiles[level, index] = tile
        return tile


@dataclass(frozen=True, slots=True)
class TilePath:
    """A parsed tlog-tiles path: a tile or, if ``level`` is None, an entry bundle, which may be one with stubs."""

    level: int | None
    index: int
    width: int
    has_stubs: bool = False


WITHHELD_FOLDER = "tile/withheld"
_PATH = re.compile(
    r"tile/(entries|withheld|[0-9]|[1-5][0-9]|6[0-3])/((?:x[0-9]{3}/){0,6}[0-9]{3})(?:\.p/([1-9][0-9]{0,2}))?", re.ASCII
)


def tile_path(level: int, index: int, width: int = TILE_WIDTH) -> str:
    """Return the path of a tile (C2SP tlog-tiles, "Merkle tree"): ``tile/0/x001/x234/067.p/8``."""
    if not 0 <= level <= _LEVEL_MAX:
        raise ValueError(f"tile level {level}")
    return f"tile/{level}/{_index_path(index, width)}"


def entries_path(index: int, width: int = TILE_WIDTH, *, has_stubs: bool = False) -> str:
    """Return the path of an entry bundle (C2SP tlog-tiles, "Log entries").

    One with stubs has another path, because its bytes would hash wrongly for a standard client (withholding.md, WH8).
    """
    folder = WITHHELD_FOLDER if has_stubs else "tile/entries"
    return f"{folder}/{_index_path(index, width)}"


def parse_tile_path(path: str) -> TilePath:
    """Parse a canonical tlog-tiles path; raise ``DecodeError`` TILE-02 for any other."""
    match = _PATH.fullmatch(path)
    if match is None:
        raise DecodeError("TILE-02", "not a tlog-tiles path")
    level, index, width = match[1], int(match[2].replace("x", "").replace("/", "")), int(match[3] or TILE_WIDTH)
    # A full tile has no suffix, and a leading group of zeros would be a second spelling.
    if match[2].startswith("x000") or index > SIZE_MAX or (match[3] and width >= TILE_WIDTH):
        raise DecodeError("TILE-02", "not a canonical tlog-tiles path")
    return TilePath(int(level) if level.isdigit() else None, index, width, has_stubs=level == "withheld")


def _index_path(index: int, width: int) -> str:
    if not (0 <= index <= SIZE_MAX and 1 <= width <= TILE_WIDTH):
        raise ValueError(f"tile index {index}, width {width}")
    groups = f"{index % 1000:03}"
    while index := index // 1000:
        groups = f"x{index % 1000:03}/{groups}"
    return groups if width == TILE_WIDTH else f"{groups}.p/{width}"


_LENGTH = Struct(">H")


def join_entries(entries: Iterable[bytes]) -> bytes:
    """Return ``(uint16 BE length || entry)*`` (C2SP tlog-tiles, "Log entries"). Entries hold <= 65,535 bytes."""
    parts: list[bytes] = []
    append, pack = parts.append, _LENGTH.pack
    for entry in entries:
        if len(entry) > LEAF_BYTES_MAX:
            raise ValueError(f"an entry of {len(entry)} bytes")
        append(pack(len(entry)))
        append(entry)
    return b"".join(parts)


def split_entries(bundle: bytes) -> list[bytes]:
    """Return the entries of an entry bundle; raise ``DecodeError`` TILE-03 if it is truncated."""
    entries: list[bytes] = []
    append = entries.append
    at, end = 0, len(bundle)
    while at + 2 <= end:
        stop = at + 2 + (bundle[at] << 8 | bundle[at + 1])
        append(bundle[at + 2 : stop])
        at = stop
    if at != end:
        raise DecodeError("TILE-03", "the entry bundle is truncated inside an entry")
    return entries


def split_complete_entries(bundle: bytes) -> list[bytes]:
    """Return the complete entries of an entry bundle that may be truncated."""
    at = stop = 0
    while at + 2 <= len(bundle) and (at := at + 2 + int.from_bytes(bundle[at : at + 2], "big")) <= len(bundle):
        stop = at
    return split_entries(bundle[:stop])
