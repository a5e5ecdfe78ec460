"""Many files at little cost each: the entries of a folder, and small files read whole (K5, K7, D11).

Both do the plain case alone. They say so where a file is another, and whoever asked then takes the way that refuses.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Collection, Container, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import chain
from operator import attrgetter, itemgetter
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, TypeAlias

from glasslog_host.files import NOFOLLOW, NONBLOCK, PLAIN
from glasslog_lab.names import is_utf8

if TYPE_CHECKING:
    from glasslog_lab.object_stores import StoredObject

SMALL_BYTES = 256 << 10  # a file below this costs more to open and to describe than to hash
READ_ONLY = os.O_RDONLY | NOFOLLOW | NONBLOCK | PLAIN  # a link in a file's place is new there; a pipe must not block
_PATH_CHARACTERS_MAX = 250  # every system takes such a path, however many bytes its letters have
_BATCH_FILES = 4_096
_IS_POSIX = os.name == "posix"
_MOUNTS = Path("/proc/self/mountinfo")
_TRUSTED = {b"btrfs", b"ext3", b"ext4", b"f2fs", b"xfs"}  # a write to a clean page updates the change time
_IMAGE_MAJORS = {7, 43}  # loop and network block devices, whose numbers are reused for the next image
_ALL_READ = stat.S_IRUSR | stat.S_IRGRP | stat.S_IROTH

Place: TypeAlias = "str | Path | StoredObject"  # where a listed file is: its real path, or an object in a store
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


class Listing:
    """Files by their POSIX names, and where they really are.

    They are kept by folder, so that to list and to look at a million takes little more than the system's calls.
    """

    def __init__(self) -> None:
        self._folders = dict[str, dict[str, str]]()  # by its real path: each file's name, and its entry there

    def __len__(self) -> int:
        return sum(map(len, self._folders.values()))

    def __iter__(self) -> Iterator[str]:
        """Yield the names, in no order."""
        return chain.from_iterable(self._folders.values())

    def add(self, name: str, place: str | Path) -> None:
        """Take in the file at a real path."""
        folder, entry = os.path.split(place)
        self.add_entries(folder, [name], [entry])

    def add_entries(self, folder: str, names: Iterable[str], entries: Iterable[str]) -> None:
        """Take in files of one real folder."""
        self._folders.setdefault(folder, {}).update(zip(names, entries, strict=True))

    def remove(self, place: str | Path) -> None:
        """Leave out the file at a real path, under each name that it has."""
        folder, entry = os.path.split(place)
        files = self._folders.get(folder, {})
        if entry in files.values():
            self._folders[folder] = {name: one for name, one in files.items() if one != entry}

    def keep(self, names: Container[str]) -> None:
        """Leave out all files but those of these names."""
        for folder, files in self._folders.items():
            self._folders[folder] = {name: entry for name, entry in files.items() if name in names}

    def in_batches(self) -> Iterator[tuple[list[str], list[str]]]:
        """Yield some names at a time, with their real paths: the same batches for the same files."""
        for folder, files in sorted(self._folders.items()):
            above, names, entries = _as_prefix(folder), [*files], [*files.values()]
            for at in range(0, len(names), _BATCH_FILES):
                yield names[at : at + _BATCH_FILES], [above + entry for entry in entries[at : at + _BATCH_FILES]]

    def in_order(self) -> list[tuple[str, str]]:
        """Return each name with its real path, sorted by name as bytes: the order of letters is that of their UTF-8."""
        return sorted(chain.from_iterable(zip(*batch, strict=True) for batch in self.in_batches()), key=itemgetter(0))


def walk(
    root: str,
    resolve: Callable[[str, Path], str | Path | None],
    *,
    within: Sequence[Path] | None,
    ignored: str | None = None,
) -> Listing:
    """Return the files below a real path, without those of the folder ``ignored`` at the top.

    A plain file has a name in UTF-8, and is regular, or is a link straight to a regular one ``within`` these folders;
    None is anywhere. Of all else that is no folder, ``resolve`` is given the name and the path: it returns the real
    path, or None to leave it out. Links to folders are among these.

    Raises:
        OSError: a folder cannot be read.
    """
    found, waiting, links = Listing(), [("", root, False)], _Links(within)
    while waiting:
        above, folder, is_below_real = waiting.pop()
        with os.scandir(folder) as listing:
            entries = {entry.name: entry for entry in listing}
        is_real = _is_real(folder, is_below_real=is_below_real)
        is_sure = is_real and is_utf8(above + "".join(entries))
        room = _PATH_CHARACTERS_MAX - len(folder) - 1 if is_sure else 0
        plain = [name for name, entry in entries.items() if len(name) <= room and entry.is_file(follow_symlinks=False)]
        plain.sort()  # whatever the system's order is
        found.add_entries(folder, [above + name for name in plain], plain)
        below = list[tuple[str, str, bool]]()
        for name in sorted(entries.keys() - plain) if len(plain) < len(entries) else ():
            entry = entries[name]
            if is_sure and entry.is_symlink() and (place := links.follow(folder, entry)) is not None:
                found.add(above + name, place)
            elif above + name == ignored and os.path.isdir(entry):  # noqa: PTH112  which raises nothing
                continue
            elif not entry.is_symlink() and os.path.isdir(entry):  # noqa: PTH112  which raises nothing
                below.append((f"{above}{name}/", entry.path, is_real))
            elif (resolved := resolve(above + name, Path(entry))) is not None:
                found.add(above + name, resolved)
        waiting += reversed(below)
    return found


def _is_real(folder: str, *, is_below_real: bool) -> bool:
    """Whether no link leads to a folder, and what is in it may be looked at.

    What is no link and lies in a real folder is real. But Windows has junctions too, which pass for folders.
    """
    try:
        os.lstat(folder + os.sep + os.curdir)
        return (_IS_POSIX and is_below_real) or os.path.realpath(folder, strict=True) == folder
    except OSError:
        return False


class _Links:
    """Follows links, of which thousands may lead into one folder, as in Hugging Face's cache: that is resolved once."""

    def __init__(self, within: Sequence[Path] | None) -> None:
        self._within = within
        self._folders = dict[tuple[str, str], str | None]()  # by where a link lies and what it says

    def follow(self, folder: str, link: os.DirEntry[str]) -> str | None:
        """Return the real path of the regular file that a link names; None for anything else, or out of bounds."""
        try:
            way, name = os.path.split(os.readlink(link))  # noqa: PTH115  a path would drop a slash at the end
            if (folder, way) not in self._folders:
                self._folders[folder, way] = self._find_folder(Path(folder, way))
            real = self._folders[folder, way]
            return real + name if real is not None and stat.S_ISREG(os.lstat(real + name).st_mode) else None
        except OSError:
            return None

    def _find_folder(self, place: Path) -> str | None:
        if not _IS_POSIX:
            return None
        real = Path(os.path.realpath(place, strict=True))
        is_within = self._within is None or any(real.is_relative_to(one) for one in self._within)
        return _as_prefix(str(real)) if is_within else None


def _as_prefix(folder: str) -> str:
    return folder.removesuffix(os.sep) + os.sep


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


def list_trusted_devices() -> set[int]:
    """Return the devices on which a file cannot change without a new change time (K9); none outside Linux.

    A read-only file system is left out because it may be an image, whose times are whatever its builder chose.
    """
    return {
        device
        for device, kind, options in _list_mounts()
        if kind in _TRUSTED and b"rw" in options and os.major(device) not in _IMAGE_MAJORS
    }


def _list_mounts() -> list[tuple[int, bytes, list[bytes]]]:
    """Return the device, file system type and superblock options of each mount."""
    mounts = list[tuple[int, bytes, list[bytes]]]()
    with suppress(OSError, ValueError):
        for line in _MOUNTS.read_bytes().splitlines():
            mount, _, system = line.partition(b" - ")
            _, _, device, *_ = mount.split()
            kind, *_, options = system.split()
            major, minor = map(int, device.split(b":"))
            mounts.append((os.makedev(major, minor), kind, options.split(b",")))
    return mounts


def find_size(place: Place) -> int:
    """Return how many bytes a listed file has; raises OSError."""
    return os.stat(place).st_size if isinstance(place, str | Path) else place.size  # noqa: PTH116  a Path costs more


def read_small_file(place: Place, *, at_place: bool = True) -> tuple[PlainKey, bytes] | None:
    """Return the key and all bytes of a small regular file; None for anything else, and where it changed meanwhile.

    With ``at_place``, it has also changed if another file has taken its place.
    """
    if not isinstance(place, str | Path):
        return None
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
