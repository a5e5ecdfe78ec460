"""Read old log entries from the archive folder they were moved to (specs/protocol/storage.md, S15 and S16).

The folder is untrusted: every tile is verified against the store's hashes on each read. It may also hang, and a blocked
file system call cannot be cancelled, so reads run in a thread that is abandoned on timeout.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from concurrent.futures import Future, wait
from functools import lru_cache
from pathlib import Path
from threading import Thread

from glasslog.crypto.tiles import TILE_WIDTH, entries_path, split_entries
from glasslog.errors import DecodeError
from glasslog.ledger.stub import hash_stored_leaves
from glasslog.limits import LEAF_BYTES_MAX
from glasslog_host.files.file_io import describe_os_error, open_plain
from glasslog_host.shell_commands import format_command
from glasslog_store.damage import UnreadableLogError

PATIENCE_SECONDS = 20.0  # per file: long enough for a disk to spin up, shorter than a service manager's stop timeout
_TILE_BYTES_MAX = TILE_WIDTH * (2 + LEAF_BYTES_MAX)
_CACHED_TILES = 4  # cached tiles; consecutive blocks often share a tile


class ArchiveError(UnreadableLogError):
    """Archived entries are unavailable. The store is intact, and work that does not need them continues."""


class Archive:
    """A reader of the entry tiles below ``size`` in ``folder``; ``hashes`` returns a tile's expected leaf hashes."""

    def __init__(self, folder: Path, size: int, hashes: Callable[[int], bytes]) -> None:
        self.folder = folder
        self.size = size
        self._hashes = hashes
        self._read_cached = lru_cache(_CACHED_TILES)(self.read)
        self._hung_thread: Thread | None = None  # the most recently abandoned thread

    def leaves(self, start: int, end: int) -> list[bytes]:
        """Return leaves ``start`` to ``end - 1``. Raises as ``read``."""
        found: list[bytes] = []
        for first in range(start - start % TILE_WIDTH, end, TILE_WIDTH):
            found += self._read_cached(first // TILE_WIDTH)[max(0, start - first) : end - first]
        return found

    def read(self, index: int) -> list[bytes]:
        """Read a tile's leaves from the folder and verify them, bypassing the cache.

        Raises:
            ArchiveError: ARCHIVE-01 the folder is unreadable, ARCHIVE-02 the tile is missing, ARCHIVE-03 it was
                altered.
        """
        leaves = match_tile(self._access_with_timeout(index, _read_file), self._hashes(index))
        if leaves is None:
            fact = f"{self.folder / entries_path(index)} does not match the hashes in the store"
            raise ArchiveError("ARCHIVE-03", fact, f"if this folder belongs to this log, {_advise_restore(index)}")
        return leaves

    def check(self, seconds: float) -> int:
        """Check that every tile exists, and verify tiles for ``seconds`` (at least one); return the number verified.

        Raises:
            ArchiveError: as ``read``.
        """
        deadline, count = time.monotonic() + seconds, 0
        for index in range(self.size // TILE_WIDTH):
            if index and time.monotonic() >= deadline:
                self._access_with_timeout(index, os.stat)
            else:
                self.read(index)
                count += 1
        return count

    def _access_with_timeout[T](self, index: int, operation: Callable[[Path], T]) -> T:
        """Apply ``operation`` to a tile's file with a timeout. Fails immediately while an earlier call still hangs."""
        answer: Future[T] = Future()

        def work() -> None:
            try:
                answer.set_result(self._access(index, operation))
            except Exception as error:  # noqa: BLE001 - passed to the waiting caller
                answer.set_exception(error)

        if self._hung_thread is None or not self._hung_thread.is_alive():
            thread = Thread(target=work, name="archive", daemon=True)
            thread.start()
            if wait([answer], PATIENCE_SECONDS).done:
                return answer.result()
            self._hung_thread = thread
        fact = f"the archive {self.folder} did not respond within {PATIENCE_SECONDS:.0f} s"
        raise ArchiveError("ARCHIVE-01", fact, "check its disk or network connection, then try again")

    def _access[T](self, index: int, operation: Callable[[Path], T]) -> T:
        path = locate_tile(self.folder, index)
        try:
            return operation(path)
        except FileNotFoundError:
            if (self.folder / "tile" / "entries").is_dir():
                raise ArchiveError(
                    "ARCHIVE-02", f"{path} is missing from the archive", _advise_restore(index)
                ) from None
            fact = f"the entries below log index {self.size} were archived to {self.folder}, but are not there"
            move = format_command("node", "archive", "DIR", below=self.size, node="FILE")
            step = f"mount it, or stop the node and give the archive's new location or a mirror as DIR: {move}"
            raise ArchiveError(
                "ARCHIVE-01", fact, f"{step}. If the node is not yours, ask its operator for a backup"
            ) from None
        except OSError as error:
            fact = f"cannot read {path} in the archive: {describe_os_error(error)}"
            raise ArchiveError("ARCHIVE-01", fact, "check its disk, and that this user may read it") from error


def locate_tile(folder: Path, index: int) -> Path:
    """Return the file of an archived entry tile, which has another path if it has stubs (WH8)."""
    path = folder / entries_path(index)
    with_stubs = folder / entries_path(index, has_stubs=True)
    return with_stubs if not os.path.lexists(path) and os.path.lexists(with_stubs) else path


def match_tile(bundle: bytes, hashes: bytes) -> list[bytes] | None:
    """Return the leaves of an entry tile, or None if they do not match ``hashes``."""
    try:
        leaves = split_entries(bundle)
    except DecodeError:
        return None
    return leaves if len(leaves) == TILE_WIDTH and hash_stored_leaves(leaves) == hashes else None


def _read_file(path: Path) -> bytes:
    with open_plain(path) as file:
        return file.read(min(os.fstat(file.fileno()).st_size, _TILE_BYTES_MAX + 1))


def _advise_restore(index: int) -> str:
    return f"restore that file from a mirror, or from another node at /{entries_path(index)}"
