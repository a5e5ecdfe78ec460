"""Write, restore and delete a mirror's tiles and entry bundles (specs/protocol/mirror.md, P2, P4 and P6).

Which files a checkpoint needs follows from its tree size. A cache may serve any earlier checkpoint, so a partial file
stays until the full file exists, which readers then use instead.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress

from glasslog.audit.tile_check import TrustedTiles
from glasslog.crypto.merkle import HASH_BYTES
from glasslog.crypto.tiles import (
    TILE_WIDTH,
    TilePath,
    entries_path,
    join_entries,
    parse_tile_path,
    split_entries,
    tile_path,
    tile_width,
)
from glasslog.errors import DecodeError
from glasslog.ledger.stub import STUB_START
from glasslog_host.files.static_log_files import TEMPORARY, LogFolder
from glasslog_reader.mirror.noticed_entries import NoticedEntries
from glasslog_reader.mirror.verified_copy import has_hashes, require_entries
from glasslog_reader.sources import Upstream
from glasslog_reader.sources.static_tiles import BUNDLE_BYTES_MAX
from glasslog_store.bundle_files import name_bundle_file, replace_bundle


def list_tiles(size: int, start: int = 0) -> Iterator[TilePath]:
    """Yield the entry bundles and tiles of a tree of ``size`` leaves, except those that were full at size ``start``."""
    for level in range((size.bit_length() + 7) // 8):
        shift = 8 * (level + 1)
        for index in range(start >> shift, (size >> shift) + 1):
            if width := tile_width(size, level, index):
                if level == 0:
                    yield TilePath(None, index, width)
                yield TilePath(level, index, width)


def list_partial_tiles(size: int) -> list[TilePath]:
    """Return the partial files of a tree of ``size`` leaves: the last entry bundle, and the last tile of each level."""
    return list(list_tiles(size, start=size))


def _format_path(tile: TilePath) -> str:
    if tile.level is None:
        return entries_path(tile.index, tile.width)
    return tile_path(tile.level, tile.index, tile.width)


def _list_bundle_paths(index: int, width: int) -> list[str]:
    return [entries_path(index, width), entries_path(index, width, has_stubs=True)]


class MirrorTiles:
    """The tiles and entry bundles in a mirror's folder. All that is written is verified against ``trusted``."""

    def __init__(self, folder: LogFolder, upstream: Upstream, trusted: TrustedTiles) -> None:
        self._folder = folder
        self._upstream = upstream
        self._trusted = trusted
        self._noticed = NoticedEntries(folder)

    def find_lost(self, size: int) -> list[TilePath]:
        """Return the files that readers of an earlier checkpoint need, and that are missing or evidently cut short.

        Only lengths are compared, because hashing the whole log in every run would take too long.
        """
        needed = (tile for tile in list_tiles(size) if not self._is_superseded(tile))
        return [tile for tile in needed if not self._is_present(tile)]

    def extend(self, before: int, progress: Callable[[int, int], None]) -> None:
        """Write the files that the log has gained since it had ``before`` leaves. Raises as ``write``."""
        size = self._trusted.size

        def list_with_progress() -> Iterator[TilePath]:
            for tile in list_tiles(size, start=before):
                yield tile
                if tile.level == 0:
                    progress(tile.index * TILE_WIDTH + tile.width, size)

        self.write(list_with_progress())

    def write(self, tiles: Iterable[TilePath]) -> list[str]:
        """Write these files durably unless they are correct already, and return their paths.

        Raises:
            ProtocolError: MIRROR-01, the source lacks a file, or has another.
            StoreError: MIRROR-06.
        """
        names: list[str] = []
        for tile in tiles:
            names.append(name := _format_path(tile))
            hashes = self._trusted.tile(tile.level or 0, tile.index)[: tile.width * HASH_BYTES]
            if tile.level is None:
                bundle = self._read_bundle(tile.index, hashes)
                leaves = split_entries(bundle or self._fetch_bundle(tile))
                names[-1] = name_bundle_file(tile.index, leaves)
                if bundle is None:
                    self._folder.write(names[-1], join_entries(leaves))
                self._noticed.take(tile.index, leaves)
            elif self._folder.read(name, len(hashes)) != hashes:
                self._folder.write(name, hashes)
        self._folder.settle(*names)
        self._noticed.save()
        return names

    def follow_notices(self) -> None:
        """Withhold what the source withholds under a logged notice, and restore what it serves again (WH8).

        A stub without a notice never replaces an entry, or any source could empty a mirror. Raises as ``write``.
        """
        noticed = self._noticed.indices
        for number in sorted(each for each in self._noticed.bundles if each * TILE_WIDTH < self._trusted.size):
            hashes = self._trusted.tile(0, number)
            width = len(hashes) // HASH_BYTES
            served = require_entries(self._upstream.entries(number, width), entries_path(number, width), hashes)
            stored = split_entries(self._read_bundle(number, hashes) or served)
            pairs = enumerate(zip(split_entries(served), stored, strict=True), number * TILE_WIDTH)
            leaves = [theirs if at in noticed or ours.startswith(STUB_START) else ours for at, (theirs, ours) in pairs]
            # Even if it is unchanged, because earlier partial ones may differ.
            replace_bundle(self._folder, number, leaves)

    def delete_superseded(self, kept: Iterable[TilePath]) -> None:
        """Delete the partial files whose full file exists, except ``kept``, and temporary files that a crash left.

        The folder may be a web root with other files, so only paths of the tlog-tiles layout are touched.
        """
        kept_paths = {_format_path(tile) for tile in kept}
        for name in self._folder.list_files("tile"):
            if name.endswith(TEMPORARY) or ".p/" in name:
                with suppress(DecodeError):
                    tile = parse_tile_path(name.removesuffix(TEMPORARY))
                    if name.endswith(TEMPORARY) or (self._is_superseded(tile) and _format_path(tile) not in kept_paths):
                        self._folder.delete(name)

    def _is_superseded(self, tile: TilePath) -> bool:
        return tile.width < TILE_WIDTH == tile_width(self._trusted.size, tile.level or 0, tile.index)

    def _is_present(self, tile: TilePath) -> bool:
        if tile.level is None:
            return any(map(self._folder.measure, _list_bundle_paths(tile.index, tile.width)))
        return self._folder.measure(_format_path(tile)) == tile.width * HASH_BYTES

    def _read_bundle(self, index: int, hashes: bytes) -> bytes | None:
        """Return the mirror's own entry bundle with these leaf hashes, if it has one."""
        for name in _list_bundle_paths(index, len(hashes) // HASH_BYTES):
            stored = self._folder.read(name, BUNDLE_BYTES_MAX)
            if stored is not None and has_hashes(stored, hashes):
                return stored
        return None

    def _fetch_bundle(self, tile: TilePath) -> bytes:
        """Return a verified entry bundle. One of an earlier size is cut from the current one."""
        hashes = self._trusted.tile(0, tile.index)
        width = len(hashes) // HASH_BYTES
        current = self._read_bundle(tile.index, hashes)
        if current is None:
            current = require_entries(
                self._upstream.entries(tile.index, width), entries_path(tile.index, width), hashes
            )
        return current if width == tile.width else join_entries(split_entries(current)[: tile.width])
