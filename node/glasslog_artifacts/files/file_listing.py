"""Fast directory listing, ``stat`` and small-file reads for folders with many files (K5, K7, D11).

These functions handle only ordinary files. For anything else the caller falls back to a slower path that reports
errors.
"""

from __future__ import annotations

import gc
import os
import re
import stat
from collections.abc import Callable, Container, Generator, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import chain
from operator import attrgetter, itemgetter
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from glasslog_artifacts.file_names import is_utf8
from glasslog_host.files.file_io import NOFOLLOW, NONBLOCK, PLAIN

if TYPE_CHECKING:
    from glasslog_artifacts.files.object_stores import StoredObject


SMALL_BYTES = 256 << 10  # a smaller file costs more to open and stat than to hash
READ_ONLY = os.O_RDONLY | NOFOLLOW | NONBLOCK | PLAIN  # links were resolved by the listing; a pipe must not block
_PATH_CHARACTERS_MAX = 250  # valid on every system, whatever the characters' encoded length
_BATCH_FILES = 4_096
_IS_POSIX = os.name == "posix"
_DIRECT = re.compile(r"(?:\.\.(?:/|\Z))*(?:/?[^./][^/]*+)*+")  # such as ../../blobs
_MOUNTS = Path("/proc/self/mountinfo")
_TRUSTED = {b"btrfs", b"ext3", b"ext4", b"f2fs", b"xfs"}  # a write to a clean page updates the change time
_IMAGE_MAJORS = {7, 43}  # loop and network block devices, whose numbers are reused for the next image
_LOCAL = str | Path  # built once: a union costs more than the test that uses it

type Place = str | Path | StoredObject  # a listed file's real path, or an object in a store
type PlainKey = tuple[int, int, int, int, int]  # equals a `FileKey`, and costs less
read_key: Callable[[os.stat_result], PlainKey] = attrgetter("st_dev", "st_ino", "st_size", "st_mtime_ns", "st_ctime_ns")


@contextmanager
def reduced_gc() -> Generator[None]:
    """Run the cyclic garbage collector less often: it costs a tenth of the time, and bulk data has no cycles."""
    before = gc.get_threshold()
    gc.set_threshold(100_000)
    try:
        yield
    finally:
        gc.set_threshold(*before)


class FileKey(NamedTuple):
    """The ``stat`` fields that identify a file and change when it is written."""

    device: int
    inode: int
    size: int
    mtime_ns: int
    ctime_ns: int

    @classmethod
    def of(cls, status: os.stat_result) -> FileKey:
        """Return the cache key (identity, size and timestamps) of a ``stat`` result."""
        return cls._make(read_key(status))


class Listing:
    """A map from relative POSIX names to real paths, grouped by folder to stay cheap for a million files."""

    def __init__(self) -> None:
        self._folders = dict[str, dict[str, str]]()  # real folder -> name -> directory entry

    def __len__(self) -> int:
        return sum(map(len, self._folders.values()))

    def __iter__(self) -> Iterator[str]:
        """Yield the names, in no order."""
        return chain.from_iterable(self._folders.values())

    def add(self, name: str, place: str | Path) -> None:
        """Add a file with its real path."""
        folder, entry = os.path.split(place)
        self.add_entries(folder, [name], [entry])

    def add_entries(self, folder: str, names: Iterable[str], entries: Iterable[str]) -> None:
        """Add several files of one real folder."""
        self._folders.setdefault(folder, {}).update(zip(names, entries, strict=True))

    def remove(self, place: str | Path) -> None:
        """Remove the file with this real path, under all of its names."""
        folder, entry = os.path.split(place)
        files = self._folders.get(folder, {})
        if entry in files.values():
            self._folders[folder] = {name: other for name, other in files.items() if other != entry}

    def keep(self, names: Container[str]) -> None:
        """Remove all files except the named ones."""
        for folder, files in self._folders.items():
            self._folders[folder] = {name: entry for name, entry in files.items() if name in names}

    def in_batches(self) -> Iterator[tuple[list[str], list[str]]]:
        """Yield batches of names and their real paths. The same files always give the same batches."""
        for folder, files in sorted(self._folders.items()):
            above, names, entries = _as_prefix(folder), [*files], [*files.values()]
            for at in range(0, len(names), _BATCH_FILES):
                yield names[at : at + _BATCH_FILES], [above + entry for entry in entries[at : at + _BATCH_FILES]]

    def in_order(self) -> list[tuple[str, str]]:
        """Return (name, real path) pairs in UTF-8 byte order, which equals code point order."""
        return sorted(chain.from_iterable(zip(*batch, strict=True) for batch in self.in_batches()), key=itemgetter(0))


def walk(
    root: str,
    resolve: Callable[[str, Path], str | Path | None],
    *,
    within: Sequence[Path] | None,
    ignored: str | None = None,
) -> Listing:
    """List the files under a real path, skipping the top-level folder ``ignored``.

    Regular files with UTF-8 names are added directly, as are direct symlinks to regular files ``within`` the given
    folders (None allows any). Every other non-folder, including a symlink to a folder, is passed to ``resolve``, which
    returns its real path or None to skip it.

    Raises:
        OSError: A folder cannot be read.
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
        plain.sort()  # independent of the file system's order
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
    """Return whether a folder is searchable and its path has no symlinks or Windows junctions."""
    try:
        os.lstat(folder + os.sep + os.curdir)
        return (_IS_POSIX and is_below_real) or os.path.realpath(folder, strict=True) == folder
    except OSError:
        return False


class _Links:
    """A symlink resolver that caches target folders, which thousands of links share in a Hugging Face cache."""

    def __init__(self, within: Sequence[Path] | None) -> None:
        self._within = within
        self._folders = dict[tuple[str, str], str | None]()  # by the link's folder and its target's folder

    def follow(self, folder: str, link: os.DirEntry[str]) -> str | None:
        """Return the real path of a symlink's target, or None unless it is a regular file in an allowed folder."""
        try:
            target_folder, name = os.path.split(os.readlink(link))  # noqa: PTH115  a path would drop a slash at the end
            if (folder, target_folder) not in self._folders:
                self._folders[folder, target_folder] = self._find_folder(folder, target_folder)
            real = None if name.startswith(".") else self._folders[folder, target_folder]
            return real + name if real is not None and stat.S_ISREG(os.lstat(real + name).st_mode) else None
        except OSError:
            return None

    def _find_folder(self, folder: str, target: str) -> str | None:
        """Return a target's folder if the way there is direct. Hidden folders and links need the full checks."""
        if not _IS_POSIX or not _DIRECT.fullmatch(target):
            return None
        real = Path(os.path.realpath(Path(folder, target), strict=True))
        if str(real) != os.path.normpath(Path(folder, target)):
            return None
        is_within = self._within is None or any(real.is_relative_to(allowed) for allowed in self._within)
        return _as_prefix(str(real)) if is_within else None


def _as_prefix(folder: str) -> str:
    return folder.removesuffix(os.sep) + os.sep


def _stat_by_descriptor(place: str | Path) -> os.stat_result:
    descriptor = os.open(place, READ_ONLY)
    try:
        return os.fstat(descriptor)
    finally:
        os.close(descriptor)


stat_path: Callable[[str | Path], os.stat_result] = os.lstat if _IS_POSIX else _stat_by_descriptor
"""Return the status of the file that a path names now, in a form that can be compared with ``os.fstat``.

On Windows, ``st_ctime`` is the time of creation in ``lstat``, but of the last change in ``fstat``.
"""


def stat_readable(place: str | Path) -> FileKey | None:
    """Return the ``stat``-based cache key of a readable regular file, otherwise None.

    The file is opened, because only that makes a network file system revalidate its cached attributes.
    """
    try:
        status = _stat_by_descriptor(place)
    except OSError:
        return None
    return FileKey.of(status) if stat.S_ISREG(status.st_mode) else None


def lstat_all(places: Iterable[str | Path]) -> list[PlainKey | None]:
    """Return each path's cache key from ``stat_path``, or None if missing. On a network file system it may be stale."""
    keys = list[PlainKey | None]()
    for place in places:
        try:
            keys.append(read_key(stat_path(place)))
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
    if not _IS_POSIX:  # on Windows, anybody could create a file with that path
        return mounts
    with suppress(OSError, ValueError):
        for line in _MOUNTS.read_bytes().splitlines():
            mount, _, system = line.partition(b" - ")
            _, _, device, *_ = mount.split()
            kind, *_, options = system.split()
            major, minor = map(int, device.split(b":"))
            mounts.append((os.makedev(major, minor), kind, options.split(b",")))
    return mounts


def find_size(place: Place) -> int:
    """Return a listed file's size in bytes; raises OSError."""
    return os.stat(place).st_size if isinstance(place, _LOCAL) else place.size  # noqa: PTH116  a Path costs more


def read_small_file(place: Place, *, at_place: bool = True) -> tuple[PlainKey, bytes] | None:
    """Return a small regular file's cache key and content; None for other files, or if it changed during the read.

    With ``at_place``, replacing the file at its path also counts as a change.
    """
    if not isinstance(place, _LOCAL):
        return None
    try:
        descriptor = os.open(place, READ_ONLY)
        try:
            status = os.fstat(descriptor)
            if (size := status.st_size) >= SMALL_BYTES or not stat.S_ISREG(status.st_mode):
                return None
            data = os.read(descriptor, size + 1)
            after = stat_path(place) if at_place else os.fstat(descriptor)  # equal for the same inode
        finally:
            os.close(descriptor)
    except OSError:
        return None
    key = read_key(status)
    return (key, data) if key == read_key(after) and len(data) == size else None
