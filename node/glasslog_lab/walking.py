"""Many files at little cost each: the entries of a folder, and small files read whole (K5, K7, D11).

Both do the plain case alone. They say so where a file is another, and whoever asked then takes the way that refuses.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from operator import attrgetter
from pathlib import Path
from typing import NamedTuple, TypeAlias

from glasslog_host.files import NOFOLLOW, NONBLOCK, PLAIN
from glasslog_lab.names import is_utf8

SMALL_BYTES = 256 << 10  # a file below this costs more to open and to describe than to hash
READ_ONLY = os.O_RDONLY | NOFOLLOW | NONBLOCK | PLAIN  # a link in a file's place is new there; a pipe must not block
_PATH_CHARACTERS_MAX = 250  # every system takes such a path, however many bytes its letters have
_MOUNTS = Path("/proc/self/mountinfo")
_LOCAL = {b"btrfs", b"ext2", b"ext3", b"ext4", b"f2fs", b"tmpfs", b"xfs", b"zfs"}  # these have no server to ask
_ALL_READ = stat.S_IRUSR | stat.S_IRGRP | stat.S_IROTH

PlainKey: TypeAlias = tuple[int, int, int, int, int]  # equals a `FileKey`, and costs less
_read_key: Callable[[os.stat_result], PlainKey] = attrgetter(
    "st_dev", "st_ino", "st_size", "st_mtime_ns", "st_ctime_ns"
)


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
        return cls._make(_read_key(status))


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
        is_sure = _is_real(folder) and is_utf8(above + "".join([entry.name for entry in entries]))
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


def look_at_all(places: Iterable[str | Path], local: Collection[int]) -> list[PlainKey | None]:
    """Return what ``look_at`` does for each place. A file on a ``local`` device is not opened if it is sure to open."""
    user, keys = os.geteuid() if local else None, list[PlainKey | None]()
    is_local = False  # files follow one another on a device, and nothing is asked twice of a server
    for place in places:
        if is_local:
            try:
                status = os.lstat(place)
            except OSError:
                keys.append(None)
                continue
            mode = status.st_mode
            may_read = mode & stat.S_IRUSR if status.st_uid == user else mode & _ALL_READ == _ALL_READ
            if may_read and status.st_dev in local and stat.S_ISREG(mode):
                keys.append(_read_key(status))
                continue
        key = look_at(place)
        keys.append(None if key is None else key[:])
        is_local = key is not None and key.device in local
    return keys


def glance_at_all(places: Iterable[str | Path]) -> list[PlainKey | None]:
    """Return the key of whatever is at each place, None for nothing. A network file system may give an old one."""
    keys = list[PlainKey | None]()
    for place in places:
        try:
            keys.append(_read_key(os.lstat(place)))
        except OSError:
            keys.append(None)
    return keys


def list_local_devices() -> set[int]:
    """Return the devices whose files are this machine's own, as far as Linux says so."""
    found = set[int]()
    with suppress(OSError, ValueError):
        for line in _MOUNTS.read_bytes().splitlines():
            mount, _, system = line.partition(b" - ")
            if system.partition(b" ")[0] in _LOCAL:
                _, _, device, *_ = mount.split()
                major, minor = map(int, device.split(b":"))
                found.add(os.makedev(major, minor))
    return found


def read_small_file(place: str | Path, *, at_place: bool = True) -> tuple[PlainKey, bytes] | None:
    """Return the key and all bytes of a small regular file; None for anything else, and where it changed meanwhile.

    With ``at_place``, it has also changed if another file has taken its place.
    """
    try:
        descriptor = os.open(place, READ_ONLY)
        try:
            status = os.fstat(descriptor)
            if (size := status.st_size) >= SMALL_BYTES or not stat.S_ISREG(status.st_mode):
                return None
            data = os.read(descriptor, size + 1)
            after = os.lstat(place) if at_place else os.fstat(descriptor)  # of the same inode, both say the same
        finally:
            os.close(descriptor)
    except OSError:
        return None
    key = _read_key(status)
    return (key, data) if key == _read_key(after) and len(data) == size else None
