"""The regular files of an artifact, and how each is read: by descriptor, in windows, and refused where it changes.

Nothing outside the path is read: a symbolic link may lead to a file inside it, or into a cache snapshot's blobs, and
nowhere else unless links are to be followed (K5). Files are never mapped: one that is cut short meanwhile must end in a
refusal, not in a signal. What stands where a file was never fetched is refused by name.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, TypeVar

from glasslog.tensors import Tensor
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files import cannot_read, read_at, read_into
from glasslog_host.text_files import quote
from glasslog_lab.locations import Location, Skip, Where, as_location, is_download_metadata, list_link_targets
from glasslog_lab.names import is_name, locate
from glasslog_lab.unfetched import HEAD_BYTES, Readable, recognise, recognise_pointer
from glasslog_lab.walking import READ_ONLY, FileKey, Place, walk
from glasslog_lab.walking import find_size as find_size  # noqa: PLC0414  re-exported
from glasslog_lab.weights.layout import NO_HINTS, Hints, Owner

if TYPE_CHECKING:
    from glasslog_lab.object_stores import StoredObject

Progress = Callable[[int], None]  # told of each number of bytes read, from any thread

_T = TypeVar("_T")
_IGNORED = ".git"  # at the top only: not the model's, and twice its size where weights are in git-lfs


@dataclass(frozen=True, slots=True)
class HashedTensor:
    """A tensor of a file, and whose it is."""

    tensor: Tensor
    owner: Owner


@dataclass(slots=True)  # nobody changes one, but a frozen one takes five times as long to make
class HashedFile:
    """A file by content: ``name`` is its POSIX path below the artifact, ``size`` in bytes, digests of 32 bytes.

    A digest that was not asked for is None. ``format`` is None where the file was not read for tensors, ``index``
    where it is no index; ``beside`` has the other files that its tensors were read from, as they were then.
    """

    name: str
    key: FileKey
    sha256: bytes | None
    blake3: bytes | None
    format: str | None = None
    tensors: tuple[HashedTensor, ...] = ()
    metadata: Mapping[str, str] = field(default_factory=dict[str, str])
    index: Mapping[str, str] | None = None
    beside: tuple[tuple[str, FileKey], ...] = ()
    reused: bool = False
    hints: Hints = NO_HINTS

    @property
    def size(self) -> int:
        """How many bytes it has."""
        return self.key.size

    @property
    def digest(self) -> dict[str, bytes]:
        """Its digests by name."""
        found = {} if self.sha256 is None else {"sha256": self.sha256}
        if self.blake3 is not None:
            found["blake3"] = self.blake3
        return found


class OpenFile:
    """A regular file, open for reading: a ``Window``. ``name`` is its POSIX path below the artifact."""

    def __init__(self, name: str, path: str | Path, descriptor: int) -> None:
        self.name = name
        self.key = FileKey.of(os.fstat(descriptor))
        self._path = path
        self._descriptor = descriptor

    @property
    def size(self) -> int:
        """How many bytes it had when it was opened."""
        return self.key.size

    def read_at(self, offset: int, count: int) -> bytes:
        """Return at most ``count`` bytes; fewer at the end only."""
        data = read_at(self._descriptor, count, offset)
        while len(data) < count and (more := read_at(self._descriptor, count - len(data), offset + len(data))):
            data += more
        return data

    def read_into(self, target: memoryview, offset: int) -> int:
        """Fill ``target`` from ``offset`` on; return how many bytes there were."""
        done = 0
        while done < len(target) and (count := read_into(self._descriptor, target[done:], offset + done)):
            done += count
        return done

    def expect_sequential(self) -> None:
        """Tell the system that the whole file is about to be read in order."""
        if hasattr(os, "posix_fadvise"):
            os.posix_fadvise(self._descriptor, 0, 0, os.POSIX_FADV_SEQUENTIAL)

    def has_changed(self) -> bool:
        """Whether the file, or what stands at its path, is no longer what was opened."""
        try:
            at_path = os.lstat(self._path)
        except OSError:
            return True
        return not self.key == FileKey.of(os.fstat(self._descriptor)) == FileKey.of(at_path)


class _OpenObject(OpenFile):
    """An object in a store, open for reading. Its key has only the size, and must never reach the digest cache."""

    def __init__(self, name: str, stored: StoredObject) -> None:
        from glasslog_lab.object_stores import ObjectReader

        self.name = name
        self.key = FileKey(0, 0, stored.size, 0, 0)
        self.reader = ObjectReader(stored)

    def read_at(self, offset: int, count: int) -> bytes:
        return self.reader.read_at(offset, count)

    def read_into(self, target: memoryview, offset: int) -> int:
        return self.reader.read_into(target, offset)

    def expect_sequential(self) -> None:
        self.reader.expect_sequential()

    def has_changed(self) -> bool:
        return self.reader.stored.has_changed()


@contextmanager
def open_file(name: str, place: Place, *, as_file: bool = False) -> Generator[OpenFile]:
    """Open a file whose links are resolved already; refuse it at the end where it changed meanwhile.

    With ``as_file``, a page or a server's message is taken for the file itself.

    Raises:
        OperatingError: FILE-01 not readable, FILE-03 no regular file, FILE-05 it changed, FILE-06 it was not fetched;
            LOCATION-nn.
    """
    try:
        with ExitStack() as stack:
            if isinstance(place, str | Path):
                descriptor = os.open(place, READ_ONLY)
                stack.callback(os.close, descriptor)
                if not stat.S_ISREG(os.fstat(descriptor).st_mode):
                    refuse("FILE-03", f"{quote(name)} is not a regular file")
                file = OpenFile(name, place, descriptor)
            else:
                file = opened = _OpenObject(name, place)
                stack.enter_context(opened.reader)
            try:
                check_fetched(name, file, as_file=as_file)
                yield file
            except OperatingError as error:
                if error.code.startswith(("FILE-05", "LOCATION")) or not file.has_changed():
                    raise
                raise _changed(name) from error  # what is wrong with it may be half of what is being written
            if file.has_changed():
                raise _changed(name)
    except OSError as error:
        raise cannot_read(error.filename or place, error) from error


def check_fetched(name: str, file: Readable, *, as_file: bool = False) -> None:
    """Refuse what stands in the place of a file; with ``as_file`` only a pointer, which has no content of its own.

    Raises:
        OperatingError: FILE-06.
    """
    found = recognise_pointer(file.read_at(0, HEAD_BYTES)) if as_file else recognise(name, file)
    if found is not None:
        raise OperatingError("FILE-06", f"{quote(name)} is {found.what}", found.next_step)


class Entry(NamedTuple):
    """A name below a model's folder: a readable file with its ``size``, or else the ``problem`` that refuses it."""

    name: str
    size: int | None
    problem: OperatingError | None = None


def list_entries(where: Where, *, skip: Skip | None = None) -> list[Entry]:
    """Return what ``measure`` would find in a folder, sorted by name, without reading any file.

    Links out of the folder or to folders, dangling links, pipes and bad names are listed, each with its problem.

    Raises:
        OperatingError: FILE-01 the folder, or one below it, cannot be listed; LOCATION-nn.
    """
    problems = dict[str, OperatingError]()
    entries = list[Entry]()
    for name, place in _list(as_location(where), False, skip, problems.__setitem__).items():
        try:
            entries.append(Entry(name, find_size(place)))
        except OSError as error:
            problems[name] = cannot_read(place, error)
    entries += [Entry(name, None, problem) for name, problem in problems.items()]
    return sorted(entries, key=lambda entry: entry.name)


def list_files(where: Where, *, follow: bool = False, skip: Skip | None = None) -> dict[str, Place]:
    """Return the files at or below a location: POSIX name, in bytewise order, to real path or object.

    A folder's ``.git``, download metadata and proof are left out, and so are the names that ``skip`` accepts.
    With ``follow``, a link to a file outside is read as the file it leads to.

    Raises:
        OperatingError: FILE-01 nothing there or not readable, FILE-02 a link out of the folder or to a folder,
            FILE-03 neither file nor folder, FILE-04 a name that is not UTF-8; LOCATION-nn.
    """

    def fail(_name: str, problem: OperatingError) -> None:
        raise problem

    location = as_location(where)
    return _list(location, follow, skip, fail) or refuse("FILE-01", f"{quote(location.text)} holds no file")


def _list(
    location: Location, follow: bool, skip: Skip | None, on_problem: Callable[[str, OperatingError], None]
) -> dict[str, Place]:
    def is_left_out(name: str) -> bool:
        return location.is_folder and (is_download_metadata(name) or (skip is not None and skip(name)))

    def check(name: str, find: Callable[[], _T]) -> _T | None:
        try:
            if not is_left_out(name):
                _check_name(name)
                return find()
        except OSError as error:
            on_problem(name, cannot_read(error.filename or name, error))
        except OperatingError as error:
            on_problem(name, error)
        return None

    if not isinstance(path := location.storage, Path):
        objects = {name: stored for name, stored in path.list_objects().items() if not name.startswith(f"{_IGNORED}/")}
        return {name: stored for name, stored in objects.items() if check(name, stored.require_file)}
    try:
        root = Path(os.path.realpath(path, strict=True))
        if not root.is_dir():
            return {_check_name(path.name or root.name): _resolve(root, None)}
        limits = None if follow else list_link_targets(root)
        found = walk(
            str(root),
            lambda name, place: check(name, partial(_resolve, place, limits)),
            within=limits,
            ignored=_IGNORED,
        )
    except OSError as error:
        raise cannot_read(error.filename or path, error) from error
    return {name: place for name, place in found.in_order() if not is_left_out(name)}


def list_siblings(location: Location) -> list[str]:
    """Return the other names in the folder of a single file."""
    storage = location.storage
    names = [path.name for path in storage.parent.iterdir()] if isinstance(storage, Path) else storage.list_siblings()
    return [name for name in names if name != location.name]


def find_beside(location: Location, names: Mapping[str, str], *, follow: bool = False) -> dict[str, Place]:
    """Return the named files below the folder that a single file is in; each name's value says who names it.

    Raises:
        OperatingError: FILE-01 one is not there, FILE-02 one is a link out of the folder, FILE-03 one is no file.
    """
    storage, found = location.storage, dict[str, "Place"]()
    for name, by in names.items():
        absent = OperatingError("FILE-01", f"{quote(by)} names {quote(name)}, which is not there")
        if isinstance(storage, Path):
            folder = Path(os.path.realpath(storage.parent))  # of the link, where the path is one
            try:
                found[_check_name(name)] = _resolve(locate(folder, name), None if follow else list_link_targets(folder))
            except OSError as error:
                raise absent from error
        elif (stored := storage.find(_check_name(name))) is None:
            raise absent
        else:
            found[name] = stored.require_file()
    return found


def _resolve(place: Path, limits: Sequence[Path] | None) -> str:
    try:
        real = Path(os.path.realpath(place, strict=True))
    except FileNotFoundError:
        if place.is_symlink() and (pointer := recognise_pointer(os.fsencode(place.readlink()))) is not None:
            raise OperatingError("FILE-06", f"{quote(str(place))} is {pointer.what}", pointer.next_step) from None
        if place.is_symlink():
            fact = f"{quote(str(place))} is a dangling link: {quote(str(place.readlink()))} does not exist"
            raise OperatingError("FILE-01", fact, "restore its target, or remove the link") from None
        raise
    if limits is not None and not any(real.is_relative_to(limit) for limit in limits):
        refuse("FILE-02", f"{quote(str(place))} is a link out of the folder")
    mode = real.stat().st_mode
    if stat.S_ISDIR(mode):
        refuse("FILE-02", f"{quote(str(place))} is a link to a folder")
    if not stat.S_ISREG(mode):
        refuse("FILE-03", f"{quote(str(place))} is neither a file nor a folder")
    return str(real)


def _check_name(name: str) -> str:
    if not is_name(name):
        refuse("FILE-04", f"the file name {name!a} is not UTF-8")
    return name


def _changed(name: str) -> OperatingError:
    return OperatingError("FILE-05", f"{quote(name)} changed while it was read")
