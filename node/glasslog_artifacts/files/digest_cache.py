"""On-disk cache of digests for unchanged files. Any doubt is a cache miss.

A record is used only if the file's device, inode, size, mtime and ctime still match (K9). That proves the file
unchanged only if every write updates the ctime: see ``is_reusable`` and ``flush_writes``. Records are checksummed; one
that is corrupt, owned by another user or of another version is ignored. weights.md lists the changes that the
cache cannot detect.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Container, Iterable
from contextlib import suppress
from functools import cache
from pathlib import Path
from threading import Lock, get_ident
from typing import Any

from blake3 import blake3

from glasslog_artifacts.files.file_listing import READ_ONLY, PlainKey
from glasslog_host.files.file_io import HAS_MODES, NOFOLLOW, PLAIN
from glasslog_host.files.user_folders import find_cache_folder

MAGIC = b"glasslog weights cache 3\n"  # increment whenever a reader's results change
SETTLED_NS = 2_000_000_000  # the coarsest timestamp resolution in use (FAT)
RECORDS_MAX = 4_096
RECORD_BYTES_MAX = 256 << 20
BYTES_MAX = 1 << 30  # total for all records
_SUFFIX = ".digests"
_WRITE_AND_WAIT = 7  # SYNC_FILE_RANGE_WAIT_BEFORE | _WRITE | _WAIT_AFTER


def open_user_cache() -> Cache | None:
    """Return the user's digest cache; None without a home folder, as in some containers."""
    folder = find_cache_folder()
    if folder is None:
        return None
    return Cache(folder / "weights")


def is_settled(key: PlainKey, started_ns: int) -> bool:
    """Return whether a file's timestamps are old enough that any write after ``started_ns`` changes them."""
    _, _, _, mtime_ns, ctime_ns = key
    return started_ns - mtime_ns >= SETTLED_NS and started_ns - ctime_ns >= SETTLED_NS


def is_reusable(key: PlainKey, started_ns: int, trusted: Container[int]) -> bool:
    """Return whether equal ``stat`` fields will later prove the file unchanged, if ``flush_writes`` ran first.

    ``trusted`` is ``list_trusted_devices()``. A ctime without a fraction was set by an image builder.
    """
    return key[0] in trusted and key[4] % 1_000_000_000 != 0 and is_settled(key, started_ns)


def flush_writes(places: Iterable[str | Path]) -> bool:
    """Write back the dirty pages of files that are about to be read; return whether that succeeded for all.

    A write through a shared mapping updates the change time only if its page was clean. Unlike ``fdatasync``,
    ``sync_file_range`` costs no disk access for a clean file.
    """
    try:
        for place in places:
            descriptor = os.open(place, READ_ONLY)
            try:
                if _load_sync_file_range()(descriptor, 0, 0, _WRITE_AND_WAIT):
                    return False
            finally:
                os.close(descriptor)
    except OSError, AttributeError, ImportError, TypeError:  # the last three: no ctypes, or not Linux
        return False
    return True


@cache
def _load_sync_file_range() -> Callable[[int, int, int, int], int]:
    import ctypes

    function = ctypes.CDLL(None).sync_file_range
    function.argtypes = (ctypes.c_int, ctypes.c_int64, ctypes.c_int64, ctypes.c_uint)
    return function


class Cache:
    """Cache records in a private folder. Any I/O failure counts as a cache miss."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._lock = Lock()
        self._room = (0, 0)  # records and bytes that still fit, ignoring other processes' writes

    def load(self, name: str) -> Any:  # noqa: ANN401  whatever was stored
        """Return the named record, or None if it is missing, corrupt or writable by another user."""
        data = self._read(self.folder / f"{name}{_SUFFIX}")
        if data is None or not data.startswith(MAGIC):
            return None
        body = memoryview(data)[len(MAGIC) + 32 :]
        if blake3(body).digest() != data[len(MAGIC) : len(MAGIC) + 32]:
            return None
        import cbor2

        try:
            return cbor2.loads(body)
        except ValueError, TypeError, cbor2.CBORError:  # the checksum matches, but glasslog did not write it
            return None

    def store(self, name: str, record: object) -> None:
        """Store a record of plain values, readable only by this user."""
        import cbor2

        body = cbor2.dumps(record)
        if (size := len(MAGIC) + 32 + len(body)) > RECORD_BYTES_MAX:
            return
        place = self.folder / f"{name}{_SUFFIX}"
        partial = place.with_name(f"{place.name}.{os.getpid()}.{get_ident()}")
        try:
            self.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            descriptor = os.open(partial, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | NOFOLLOW | PLAIN, 0o600)
            with open(descriptor, "wb") as stream:  # noqa: PTH123  a descriptor, not a path
                stream.write(MAGIC + blake3(body).digest() + body)
            partial.replace(place)
            self._make_room(size)
        except OSError:
            with suppress(OSError):
                partial.unlink()

    def _read(self, place: Path) -> bytes | None:
        """Return a record's bytes, unless another user could have written them."""
        if not HAS_MODES:
            return None
        try:
            for owned in (self.folder, place):
                status = os.lstat(owned)
                if status.st_uid != os.geteuid() or status.st_mode & 0o022:
                    return None
            if not stat.S_ISREG(status.st_mode) or status.st_size > RECORD_BYTES_MAX:
                return None
            return place.read_bytes()
        except OSError:
            return None

    def _make_room(self, stored: int) -> None:
        """Enforce the size limits after a store, scanning the folder only when they may be exceeded."""
        with self._lock:
            self._room = self._room[0] - 1, self._room[1] - stored
            if min(self._room) < 0:
                self._room = self._prune()

    def _prune(self) -> tuple[int, int]:
        """If over a limit, evict the oldest records until a quarter is free; return the remaining capacity."""
        records = [entry for entry in os.scandir(self.folder) if _SUFFIX in entry.name]  # includes partial files
        count, size = len(records), sum(entry.stat().st_size for entry in records)
        if count > RECORDS_MAX or size > BYTES_MAX:
            for entry in sorted(records, key=lambda entry: entry.stat().st_mtime_ns):
                if 4 * count <= 3 * RECORDS_MAX and 4 * size <= 3 * BYTES_MAX:
                    break
                count, size = count - 1, size - entry.stat().st_size
                Path(entry.path).unlink(missing_ok=True)
        return RECORDS_MAX - count, BYTES_MAX - size
