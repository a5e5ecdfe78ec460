"""Reading old entries from the folder that they were moved to (specs/storage.md, S15 and S16).

The folder is trusted with nothing: each tile is checked against the store's own hashes whenever it is read. Nor is it
trusted to answer. A call into a file system that hangs cannot be cancelled, so it is left behind in a thread.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from concurrent.futures import Future, wait
from functools import lru_cache
from pathlib import Path
from threading import Thread
from typing import TypeVar

from glasslog.errors import DecodeError
from glasslog.limits import LEAF_BYTES_MAX
from glasslog.merkle import hash_leaves
from glasslog.tiles import TILE_WIDTH, entries_path, split_entries
from glasslog_host.commands import spell_command
from glasslog_host.errors import StoreError
from glasslog_host.files import give_reason, open_plain

PATIENCE_SECONDS = 20.0  # for one file: a sleeping disk wakes up, and a service manager still waits for the node's end
_TILE_BYTES_MAX = TILE_WIDTH * (2 + LEAF_BYTES_MAX)
_KEPT = 4  # tiles: blocks that follow one another share one

_T = TypeVar("_T")


class ArchiveError(StoreError):
    """Old entries cannot be read now. Nothing is wrong with the store, and whatever needs none of them goes on."""


class Archive:
    """The entry tiles below ``size`` in ``folder``. ``hashes`` gives a tile's leaf hashes, as the store has them."""

    def __init__(self, folder: Path, size: int, hashes: Callable[[int], bytes]) -> None:
        self.folder = folder
        self.size = size
        self._hashes = hashes
        self._remembered = lru_cache(_KEPT)(self.read)
        self._silent: Thread | None = None  # the last that was left behind

    def leaves(self, start: int, end: int) -> list[bytes]:
        """Return leaves ``start`` to ``end - 1``; errors as of ``read``."""
        found: list[bytes] = []
        for first in range(start - start % TILE_WIDTH, end, TILE_WIDTH):
            found += self._remembered(first // TILE_WIDTH)[max(0, start - first) : end - first]
        return found

    def read(self, index: int) -> list[bytes]:
        """Return the leaves of a tile, as they are in the folder now.

        Raises:
            ArchiveError: ARCHIVE-01 the folder cannot be read, ARCHIVE-02 the tile is missing, ARCHIVE-03 altered.
        """
        leaves = match_tile(self._ask(index, _read_file), self._hashes(index))
        if leaves is None:
            fact = f"{self.folder / entries_path(index)} has not the entries that the store's hashes stand for"
            raise ArchiveError("ARCHIVE-03", fact, f"if this folder is of this log, {_put_back(index)}")
        return leaves

    def check(self, seconds: float) -> int:
        """Look for every tile, and read them for so long, the first at least; return how many were read.

        Raises:
            ArchiveError: as ``read``.
        """
        deadline, count = time.monotonic() + seconds, 0
        for index in range(self.size // TILE_WIDTH):
            if index and time.monotonic() >= deadline:
                self._ask(index, os.stat)
            else:
                self.read(index)
                count += 1
        return count

    def _ask(self, index: int, look: Callable[[Path], _T]) -> _T:
        """Look at a tile's file, and wait only so long. While an earlier look hangs, nobody else has to wait."""
        answer: Future[_T] = Future()

        def work() -> None:
            try:
                answer.set_result(self._look(index, look))
            except Exception as error:  # noqa: BLE001 - handed to who waits
                answer.set_exception(error)

        if self._silent is None or not self._silent.is_alive():
            thread = Thread(target=work, name="archive", daemon=True)
            thread.start()
            if wait([answer], PATIENCE_SECONDS).done:
                return answer.result()
            self._silent = thread
        fact = f"the archive {self.folder} has not answered within {PATIENCE_SECONDS:.0f} s"
        raise ArchiveError("ARCHIVE-01", fact, "look at its disk or its network, then try again")

    def _look(self, index: int, look: Callable[[Path], _T]) -> _T:
        path = self.folder / entries_path(index)
        try:
            return look(path)
        except FileNotFoundError:
            if (self.folder / "tile" / "entries").is_dir():
                raise ArchiveError("ARCHIVE-02", f"{path} is missing in the archive", _put_back(index)) from None
            fact = f"the entries below log index {self.size} were moved to {self.folder}, and are not there"
            move = spell_command("node", "archive", "DIR", below=self.size, config="FILE")
            step = f"mount it; or stop the node, and name the DIR where they are now, or a mirror: {move}"
            raise ArchiveError("ARCHIVE-01", fact, f"{step}. Of another's node, ask for a backup") from None
        except OSError as error:
            fact = f"cannot read {path} in the archive: {give_reason(error)}"
            raise ArchiveError("ARCHIVE-01", fact, "check its disk, and that this user may read it") from error


def match_tile(bundle: bytes, hashes: bytes) -> list[bytes] | None:
    """Return the leaves of an entry tile; None where they have not these hashes."""
    try:
        leaves = split_entries(bundle)
    except DecodeError:
        return None
    return leaves if len(leaves) == TILE_WIDTH and hash_leaves(leaves) == hashes else None


def _read_file(path: Path) -> bytes:
    with open_plain(path) as file:
        return file.read(min(os.fstat(file.fileno()).st_size, _TILE_BYTES_MAX + 1))


def _put_back(index: int) -> str:
    return f"put that file back: mirrors of the log have it, and other nodes serve it at /{entries_path(index)}"
