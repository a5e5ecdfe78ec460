"""Many files at little cost each: the entries of a folder, and small files read whole (K5, K7, D11).

Both do the plain case alone. They say so where a file is another, and whoever asked then takes the way that refuses.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from glasslog_host.files import NOFOLLOW, NONBLOCK, PLAIN

SMALL_BYTES = 256 << 10  # a file below this costs more to open and to describe than to hash
READ_ONLY = os.O_RDONLY | NOFOLLOW | NONBLOCK | PLAIN  # a link in a file's place is new there; a pipe must not block
_PATH_CHARACTERS_MAX = 250  # every system takes such a path, however many bytes its letters have


class FileKey(NamedTuple):
    """What a file system says of a file that stays the same as long as nobody writes to it."""

    device: int
    inode: int
    size: int
    mtime_ns: int
    ctime_ns: int

    @classmethod
    def of(cls, status: os.stat_result) -> FileKey:
        """Return the key of what ``stat`` told."""
        return cls(status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns)


def walk(root: str, ignored: str | None = None) -> Iterator[tuple[str, str, bool]]:
    """Yield all that is below a real path and no folder: its POSIX name, its path, and whether it is plain.

    A plain one is a regular file whose path is real and whose name is UTF-8. Links to folders are not entered. The
    folder ``ignored`` at the top is left out.

    Raises:
        OSError: a folder cannot be read.
    """
    waiting = [("", root)]
    while waiting:
        above, folder = waiting.pop()
        with os.scandir(folder) as listing:
            entries = list(listing)
        is_sure = _is_real(folder) and _is_utf8(above + "".join([entry.name for entry in entries]))
        folders = list[os.DirEntry[str]]()
        for entry in entries:
            if is_sure and entry.is_file(follow_symlinks=False):
                yield above + entry.name, entry.path, len(entry.path) <= _PATH_CHARACTERS_MAX
            elif not os.path.isdir(entry):  # noqa: PTH112  which raises nothing
                yield above + entry.name, entry.path, False
            elif above or entry.name != ignored:
                folders.append(entry)
        yield from ((above + entry.name, entry.path, False) for entry in folders if entry.is_symlink())
        waiting += [(f"{above}{entry.name}/", entry.path) for entry in reversed(folders) if not entry.is_symlink()]


def _is_real(folder: str) -> bool:
    """Whether no link leads to a folder, and what is in it may be looked at."""
    try:
        os.lstat(folder + os.sep + os.curdir)
        return os.path.realpath(folder, strict=True) == folder
    except OSError:
        return False


def _is_utf8(text: str) -> bool:
    try:
        text.encode()
    except UnicodeEncodeError:
        return False
    return True


def look_at(place: str | Path) -> FileKey | None:
    """Return the key of a regular file that can be read; None for anything else.

    The file is opened, since only that makes a network file system ask its server.
    """
    try:
        descriptor = os.open(place, READ_ONLY)
        try:
            status = os.fstat(descriptor)
        finally:
            os.close(descriptor)
    except OSError:
        return None
    return FileKey.of(status) if stat.S_ISREG(status.st_mode) else None


def read_small_file(place: str | Path) -> tuple[FileKey, bytes] | None:
    """Return the key and all bytes of a small regular file; None for anything else, and where it changed meanwhile."""
    try:
        descriptor = os.open(place, READ_ONLY)
        try:
            status = os.fstat(descriptor)
            if status.st_size >= SMALL_BYTES or not stat.S_ISREG(status.st_mode):
                return None
            data = os.read(descriptor, status.st_size + 1)
            after = os.lstat(place)  # of the same inode, it also says what `fstat` would
        finally:
            os.close(descriptor)
    except OSError:
        return None
    key = FileKey.of(status)
    is_same = key == (after.st_dev, after.st_ino, after.st_size, after.st_mtime_ns, after.st_ctime_ns)
    return (key, data) if is_same and len(data) == status.st_size else None
