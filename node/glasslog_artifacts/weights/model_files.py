"""List a model's files and open them safely, refusing placeholders and files that change while they are read.

Nothing outside the path is read: unless links are followed, a symbolic link may lead only inside it or to a cache
snapshot's blobs (K5). Files are never memory-mapped, because truncating a mapped file would kill the process.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Generator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from glasslog.weights.tensors import Tensor
from glasslog_artifacts.file_names import is_name, locate
from glasslog_artifacts.files.file_listing import READ_ONLY, FileKey, Place, stat_path, walk
from glasslog_artifacts.files.file_listing import find_size as find_size  # noqa: PLC0414  re-exported
from glasslog_artifacts.files.links import LinkRules
from glasslog_artifacts.files.locations import Location, Skip, Where, as_location, list_link_targets
from glasslog_artifacts.files.placeholder_files import (
    COMPRESSIONS,
    HEAD_BYTES,
    ZIP_START,
    Readable,
    recognise,
    recognise_pointer,
)
from glasslog_artifacts.model_layout import is_download_metadata
from glasslog_artifacts.weights.readers.random_access import Window
from glasslog_artifacts.weights.readers.tensor_layout import NO_HINTS, Hints, Owner
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import cannot_read, read_at, read_into
from glasslog_host.text_files import quote

if TYPE_CHECKING:
    from glasslog_artifacts.files.object_stores import StoredObject


Progress = Callable[[int], None]  # called with each count of bytes read, from any thread

_IGNORED = ".git"  # top level only: not part of the model, and with Git LFS as large again


@dataclass(frozen=True, slots=True)
class HashedTensor:
    """A digested tensor, and whether it belongs to the model or the training state."""

    tensor: Tensor
    owner: Owner


@dataclass(slots=True)  # never modified, but a frozen dataclass takes five times as long to create
class HashedFile:
    """A digested file: ``name`` is its POSIX path within the model, and a digest that was not requested is None.

    ``format`` is None if no tensors were read from it, and ``index`` is None unless it is a shard index. ``beside``
    lists the other files that its tensors were read from, with their state at that time.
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
        """The file's size in bytes."""
        return self.key.size

    @property
    def digest(self) -> dict[str, bytes]:
        """The file's digests by algorithm."""
        found = {} if self.sha256 is None else {"sha256": self.sha256}
        if self.blake3 is not None:
            found["blake3"] = self.blake3
        return found


class OpenFile:
    """A regular file that is open for random access. ``name`` is its POSIX path within the model."""

    def __init__(self, name: str, path: str | Path, descriptor: int) -> None:
        self.name = name
        self.key = FileKey.of(os.fstat(descriptor))
        self._path = path
        self._descriptor = descriptor

    @property
    def size(self) -> int:
        """The file's size when it was opened."""
        return self.key.size

    def read_at(self, offset: int, count: int) -> bytes:
        """Read ``count`` bytes at an offset; fewer only at the end."""
        data = read_at(self._descriptor, count, offset)
        while len(data) < count and (more := read_at(self._descriptor, count - len(data), offset + len(data))):
            data += more
        return data

    def read_into(self, target: memoryview, offset: int) -> int:
        """Fill ``target`` from an offset, and return the number of bytes read."""
        done = 0
        while done < len(target) and (count := read_into(self._descriptor, target[done:], offset + done)):
            done += count
        return done

    def expect_sequential(self) -> None:
        """Advise the operating system that the whole file will be read in order."""
        if hasattr(os, "posix_fadvise"):
            os.posix_fadvise(self._descriptor, 0, 0, os.POSIX_FADV_SEQUENTIAL)

    def has_changed(self) -> bool:
        """Return whether the file was modified or replaced since it was opened."""
        try:
            at_path = stat_path(self._path)
        except OSError:
            return True
        return not self.key == FileKey.of(os.fstat(self._descriptor)) == FileKey.of(at_path)


class _OpenObject(OpenFile):
    """A remote object, open for reading. Its cache key has only the size, so it must never reach the digest cache."""

    def __init__(self, name: str, stored: StoredObject) -> None:
        from glasslog_artifacts.files.object_stores import ObjectReader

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
    """Open a file whose links are already resolved, and check on exit that it did not change.

    With ``as_file``, content that looks like a web page or a server's error is accepted.

    Raises:
        OperatingError: FILE-01 unreadable, FILE-03 not a regular file, FILE-05 it changed, FILE-06 it is a placeholder;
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
                raise _changed(name) from error  # the error may come from a half-written file
            if file.has_changed():
                raise _changed(name)
    except OSError as error:
        raise cannot_read(error.filename or place, error) from error


def check_fetched(name: str, file: Readable, *, as_file: bool = False) -> None:
    """Raise OperatingError FILE-06 for a placeholder or error page; with ``as_file`` only for a pointer file."""
    found = recognise_pointer(file.read_at(0, HEAD_BYTES)) if as_file else recognise(name, file)
    if found is not None:
        raise OperatingError("FILE-06", f"{quote(name)} is {found.what}", found.next_step)


class Entry(NamedTuple):
    """A path in a model's folder: a readable file with its ``size``, or the ``problem`` that makes it unusable."""

    name: str
    size: int | None
    problem: OperatingError | None = None


def list_entries(where: Where, *, follow: bool = False, skip: Skip | None = None) -> list[Entry]:
    """List what ``measure`` would find in a folder, sorted by name, without reading any file.

    Links out of the folder or to folders, dangling links, pipes and invalid names are listed with their problem.

    Raises:
        OperatingError: FILE-01 the folder or a subfolder cannot be listed; LOCATION-nn.
    """
    problems = dict[str, OperatingError]()
    entries = list[Entry]()
    for name, place in _list(as_location(where), follow, skip, problems.__setitem__).items():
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

    def check[T](name: str, find: Callable[[], T]) -> T | None:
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
        objects = {name: stored for name, stored in path.list_files().items() if not name.startswith(f"{_IGNORED}/")}
        return {name: stored for name, stored in objects.items() if check(name, stored.require_file)}
    try:
        root = Path(os.path.realpath(path, strict=True))
        if not root.is_dir():
            return {_check_name(path.name or root.name): LinkRules(root.parent, None).resolve(root)}
        rules = LinkRules(root, None if follow else list_link_targets(root))
        found = walk(
            str(root),
            lambda name, place: check(name, partial(rules.resolve, place)),
            within=rules.limits,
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
    """Locate files relative to a single file's folder; ``names`` maps each name to the file that refers to it.

    Raises:
        OperatingError: FILE-01 a file is missing, FILE-02 a link out of the folder, FILE-03 not a regular file.
    """
    storage, found = location.storage, dict[str, "Place"]()
    for name, by in names.items():
        fact = f"{quote(by)} names {quote(name)}, which is not there"
        absent = OperatingError("FILE-01", fact, "download that file too, into the same folder")
        if isinstance(storage, Path):
            folder = Path(os.path.realpath(storage.parent))  # the link's folder, if the path is a link
            rules = LinkRules(folder, None if follow else list_link_targets(folder))
            try:
                found[_check_name(name)] = rules.resolve(locate(folder, name))
            except OSError as error:
                raise absent from error
        elif (stored := storage.find(_check_name(name))) is None:
            raise absent
        else:
            found[name] = stored.require_file()
    return found


def _check_name(name: str) -> str:
    if not is_name(name):
        refuse("FILE-04", f"the file name {name!a} is not UTF-8")
    return name


def _changed(name: str) -> OperatingError:
    return OperatingError("FILE-05", f"{quote(name)} changed while it was read")


def is_archive(head: bytes) -> bool:
    """Return whether these first bytes may start an archive whose members can be checked."""
    return head.startswith(ZIP_START) or head[257:262] == b"ustar" or head[:2] in COMPRESSIONS


def check_members(name: str, window: Window) -> None:
    """Raise OperatingError FILE-06 if an archive holds a placeholder, as a packed clone without Git LFS does.

    Files that are not archives, and unusual archives, are skipped.
    """
    if is_archive(head := window.read_at(0, 512)):
        from glasslog_artifacts.weights.archive_members import list_members

        for member, beginning in list_members(name, window, head):
            check_fetched(f"{name}/{member}", beginning)
