"""The regular files of an artifact, and how each is read: by descriptor, in windows, and refused where it changes.

Nothing outside the path is read: a symbolic link may lead to a file inside it and nowhere else, unless links are to be
followed (K5). Files are never mapped: one that is cut short meanwhile must end in a refusal, not in a signal. What
stands where a file was never fetched is refused by name.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Generator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from glasslog.tensors import Tensor
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files import cannot_read, read_at, read_into
from glasslog_host.texts import quote
from glasslog_lab.names import is_name, locate
from glasslog_lab.unfetched import HEAD_BYTES, Readable, recognise, recognise_pointer
from glasslog_lab.walking import READ_ONLY, FileKey, walk
from glasslog_lab.weights.layout import Owner

Progress = Callable[[int], None]  # told of each number of bytes read, from any thread

_IGNORED = ".git"  # at the top only: not the model's, and twice its size where weights are in git-lfs


@dataclass(frozen=True, slots=True)
class HashedTensor:
    """A tensor of a file, and whose it is."""

    tensor: Tensor
    owner: Owner


@dataclass(slots=True)  # nobody changes one, but a frozen one takes five times as long to make
class HashedFile:
    """A file by content: ``name`` is its POSIX path below the artifact, ``size`` in bytes, digests of 32 bytes.

    A digest that was not asked for is None. ``format`` is None where the file holds no tensors by its name, ``index``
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


@contextmanager
def open_file(name: str, path: str | Path, *, as_file: bool = False) -> Generator[OpenFile]:
    """Open a file whose links are resolved already; refuse it at the end where it changed meanwhile.

    With ``as_file``, a page or a server's message is taken for the file itself.

    Raises:
        OperatingError: FILE-01 not readable, FILE-03 no regular file, FILE-05 it changed, FILE-06 it was not fetched.
    """
    try:
        descriptor = os.open(path, READ_ONLY)
        try:
            if not stat.S_ISREG(os.fstat(descriptor).st_mode):
                refuse("FILE-03", f"{quote(name)} is not a regular file")
            file = OpenFile(name, path, descriptor)
            try:
                check_fetched(name, file, as_file=as_file)
                yield file
            except OperatingError as error:
                if error.code == "FILE-05" or not file.has_changed():
                    raise
                raise _changed(name) from error  # what is wrong with it may be half of what is being written
            if file.has_changed():
                raise _changed(name)
        finally:
            os.close(descriptor)
    except OSError as error:
        raise cannot_read(error.filename or path, error) from error


def check_fetched(name: str, file: Readable, *, as_file: bool = False) -> None:
    """Refuse what stands in the place of a file; with ``as_file`` only a pointer, which has no content of its own.

    Raises:
        OperatingError: FILE-06.
    """
    found = recognise_pointer(file.read_at(0, HEAD_BYTES)) if as_file else recognise(name, file)
    if found is not None:
        raise OperatingError("FILE-06", f"{quote(name)} is {found.what}", found.next_step)


def list_files(path: Path, *, follow: bool = False) -> dict[str, str]:
    """Return the files at or below ``path``: POSIX name, in bytewise order, to real path.

    With ``follow``, a link to a file outside is read as the file it leads to, as in a Hugging Face cache.

    Raises:
        OperatingError: FILE-01 nothing there or not readable, FILE-02 a link out of the folder or to a folder,
            FILE-03 neither file nor folder, FILE-04 a name that is not UTF-8.
    """
    try:
        root = Path(os.path.realpath(path, strict=True))
        if not root.is_dir():
            return {_check_name(path.name or root.name): _resolve(root, None)}
        limit = None if follow else root
        found = walk(
            str(root), partial(_resolve_named, limit=limit), within=None if follow else [root], ignored=_IGNORED
        )
    except OSError as error:
        raise cannot_read(error.filename or path, error) from error
    if not found:
        refuse("FILE-01", f"{quote(str(path))} holds no file")
    return dict(found.in_order())


def find_beside(path: Path, names: Mapping[str, str], *, follow: bool = False) -> dict[str, str]:
    """Return the real paths of named files below the folder that ``path`` is in; each name's value says who names it.

    Raises:
        OperatingError: FILE-01 one is not there, FILE-02 one is a link out of the folder, FILE-03 one is no file.
    """
    folder = Path(os.path.realpath(path.parent))  # of the link, where the path is one
    found = dict[str, str]()
    for name, by in names.items():
        try:
            found[_check_name(name)] = _resolve(locate(folder, name), None if follow else folder)
        except OSError as error:
            raise OperatingError("FILE-01", f"{quote(by)} names {quote(name)}, which is not there") from error
    return found


def find_size(place: str) -> int:
    """Return how many bytes a listed file has; raises OSError."""
    return Path(place).stat().st_size


def _resolve_named(name: str, place: Path, limit: Path | None) -> str:
    _check_name(name)
    return _resolve(place, limit)


def _resolve(place: Path, limit: Path | None) -> str:
    try:
        real = Path(os.path.realpath(place, strict=True))
    except FileNotFoundError:
        if place.is_symlink() and (pointer := recognise_pointer(os.fsencode(place.readlink()))) is not None:
            raise OperatingError("FILE-06", f"{quote(str(place))} is {pointer.what}", pointer.next_step) from None
        raise
    if limit is not None and not real.is_relative_to(limit):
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
