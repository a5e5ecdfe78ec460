"""Read a log in the static C2SP tlog-tiles layout: a checkpoint, hash tiles and entry bundles."""

from __future__ import annotations

import re
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import cached_property
from pathlib import Path

from glasslog.audit import Archive, LeafRun
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import NOTE_BYTES_MAX, Note
from glasslog.crypto.tiles import (
    TILE_BYTES,
    TILE_WIDTH,
    entries_path,
    join_entries,
    split_entries,
    tile_path,
    tile_width,
)
from glasslog.errors import ProtocolError
from glasslog.ledger.date_list import DATE_LIST_BYTES_MAX, DATES, DateList, note_path
from glasslog.light.epoch_transitions import HANDOVER_BYTES_MAX, change_path, hand_over_path
from glasslog.limits import MESSAGE_BYTES_MAX
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import cannot_read
from glasslog_reader.sources.git_checkout import require_unaltered

BUNDLE_BYTES_MAX = TILE_WIDTH * (2 + 65_535)
_COMPRESSIONS = {b"\x1f\x8b\x08": "gzip", b"\x28\xb5\x2f\xfd": "zstd"}
_SHARD = re.compile(r"index/[0-9]+/[0-9]+/[0-9]+")
_HASH_TILE = re.compile(r"tile/[0-9]+/")


def find_compression(path: str, data: bytes) -> str | None:
    """Detect gzip or zstd compression of a log file by its magic bytes (specs/protocol/mirror.md, P7).

    Files that begin with a hash can have these bytes by chance, so a tile's length is checked too and shards are
    skipped.
    """
    if _SHARD.match(path) or (_HASH_TILE.match(path) and len(data) % 32 == 0):
        return None
    return next((name for magic, name in _COMPRESSIONS.items() if data.startswith(magic)), None)


def name_bundle(size: int, index: int) -> tuple[str, int]:
    """Return the path and size limit of an entry bundle in a log of ``size`` leaves."""
    return entries_path(index, tile_width(size, 0, index)), BUNDLE_BYTES_MAX


def name_tile(size: int, level: int, index: int) -> tuple[str, int]:
    """Return the path and size limit of a tile in a log of ``size`` leaves."""
    return tile_path(level, index, tile_width(size, level, index)), TILE_BYTES


class DamagedLogError(OperatingError):
    """A node has answered that a part of its log is damaged."""


class BlockedError(OperatingError):
    """A server has answered that a file is unavailable for legal reasons."""


class TlogSource(ABC):
    """A log source in tlog-tiles layout. Subclasses implement ``read`` for a folder, a URL or a zip file."""

    label: str = ""

    @abstractmethod
    def read(self, path: str, *, size_max: int) -> bytes | None:
        """Return at most ``size_max`` + 1 bytes of the file at a path of the layout; None if it does not exist."""

    def prefetch(self, files: Iterable[tuple[str, int]]) -> None:  # noqa: B027 - only a remote source needs it
        """Announce the paths and size limits of files that will be read soon."""

    @cached_property
    def _checkpoint(self) -> bytes | None:
        return self.read("checkpoint", size_max=NOTE_BYTES_MAX)

    @property
    def size(self) -> int:
        """The published log size; 0 if the checkpoint is missing or malformed."""
        return self._size

    @cached_property
    def _size(self) -> int:
        try:
            return 0 if self._checkpoint is None else Checkpoint.parse(Note.parse(self._checkpoint).text).size
        except ProtocolError:
            return 0  # the audit reports the malformed checkpoint

    def checkpoint(self) -> bytes | None:
        """Return the published signed checkpoint."""
        return self._checkpoint

    def runs(self, start: int = 0) -> Iterator[LeafRun]:
        """Yield the entry bundles from the one that contains leaf ``start`` up to the first missing one."""
        for index in range(start // TILE_WIDTH, -(-self.size // TILE_WIDTH)):
            bundle = self.entries(index, tile_width(self.size, 0, index))
            if bundle is None:
                return
            yield LeafRun(index * TILE_WIDTH, bundle)

    def tile(self, level: int, index: int, width: int) -> bytes | None:
        """Return a tile, falling back to a prefix of the full tile if the partial one was deleted."""
        found = self.read(tile_path(level, index, width), size_max=TILE_BYTES)
        if found is None and width < TILE_WIDTH:
            full = self.read(tile_path(level, index), size_max=TILE_BYTES)
            found = None if full is None else full[: width * 32]
        return found

    def dates(self) -> DateList | None:
        """Return the served date list, if any."""
        data = self.read(DATES, size_max=DATE_LIST_BYTES_MAX)
        return None if data is None else DateList.decode(data)

    def note_of_day(self, day: str) -> bytes | None:
        """Return the first signed checkpoint of a day, if it is served."""
        return self.read(note_path(day), size_max=NOTE_BYTES_MAX)

    def blocks_of(self, author: str) -> Iterator[range] | None:  # noqa: ARG002 - part of the Upstream interface
        """Return None: static files have no author index."""
        return None

    def statements_of(self, kind: str) -> tuple[int, Iterator[int]] | None:  # noqa: ARG002 - part of the Upstream interface
        """Return None: static files have no type index."""
        return None

    def approved(self, epoch: int) -> bytes | None:
        """Return the reconfiguration that ended an epoch, with its approvals, if it is served."""
        return self.read(change_path(epoch), size_max=MESSAGE_BYTES_MAX)

    def hand_over(self, epoch: int) -> bytes | None:
        """Return the proof of the transition from an epoch to the next, if it is served."""
        return self.read(hand_over_path(epoch), size_max=HANDOVER_BYTES_MAX)

    def archive(self) -> Archive | None:
        """Return None: static files have no consensus archive."""
        return None

    def entries(self, index: int, width: int) -> bytes | None:
        """Return an entry bundle, or else its version with stubs (WH8)."""
        try:
            found = self._read_entries(index, width, has_stubs=False)
        except BlockedError as blocked:
            with suppress(OperatingError):
                if (found := self._read_entries(index, width, has_stubs=True)) is not None:
                    return found
            raise blocked from None
        return self._read_entries(index, width, has_stubs=True) if found is None else found

    def _read_entries(self, index: int, width: int, *, has_stubs: bool) -> bytes | None:
        """Return an entry bundle, falling back to a prefix of the full bundle if the partial one was deleted."""
        found = self.read(entries_path(index, width, has_stubs=has_stubs), size_max=BUNDLE_BYTES_MAX)
        if found is None and width < TILE_WIDTH:
            full = self.read(entries_path(index, has_stubs=has_stubs), size_max=BUNDLE_BYTES_MAX)
            found = None if full is None else _first_entries(full, width)
        return found


def _first_entries(bundle: bytes, width: int) -> bytes:
    try:
        return join_entries(split_entries(bundle)[:width])
    except ProtocolError:
        return bundle  # the audit reports the malformed bundle


class TilesFolder(TlogSource):
    """A log source that reads tlog-tiles files from a local folder."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self.label = str(path)

    def dates(self) -> DateList:
        """Return the date list, or an empty one, which makes the caller scan the local entries instead."""
        return super().dates() or DateList()

    def read(self, path: str, *, size_max: int) -> bytes | None:
        """Return a file's bytes. Raises ``OperatingError``: FILE-01, SOURCE-06 compressed, SOURCE-07 altered."""
        try:
            with (self._path / path).open("rb") as file:
                data = file.read(size_max + 1)
        except FileNotFoundError:
            return None
        except OSError as error:
            raise cannot_read(self._path / path, error) from error
        if compression := find_compression(path, data):
            step = "decompress the copy's files, or copy the log again with `glasslog log mirror sync`"
            refuse("SOURCE-06", f"{self._path / path} is compressed with {compression}", step)
        require_unaltered(str(self._path / path), path, data)
        return data
