"""Files, in one way everywhere: small ones read, whole ones written, folders locked. Auditors use Windows too.

What the system says no to has the same code from every command: FILE-01 where something cannot be read, FILE-08
where it cannot be written.
"""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Generator, Iterable
from contextlib import ExitStack, closing, contextmanager
from io import BufferedReader
from pathlib import Path
from threading import Lock
from typing import Protocol

from glasslog_host.errors import OperatingError

_CHUNK_BYTES = 1 << 20
_FOR_GOOD = 2e6  # seconds; SQLite counts milliseconds in 31 bits
_position = Lock()


class _Flock(Protocol):
    def __call__(self, descriptor: int, *, shared: bool = False, wait: bool = False) -> None: ...


def _find_flock() -> _Flock | None:
    """Return what locks an open file; None on Windows."""
    try:
        import fcntl
    except ImportError:
        return None

    def flock(descriptor: int, *, shared: bool = False, wait: bool = False) -> None:
        fcntl.flock(descriptor, (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | (0 if wait else fcntl.LOCK_NB))

    return flock


_flock = _find_flock()


def _flag(*names: str) -> int:
    """Return flags of ``os.open`` together; what this system does not know is nothing."""
    return sum(getattr(os, name, 0) for name in names)


PLAIN = _flag("O_CLOEXEC", "O_BINARY", "O_NOINHERIT")
"""Bytes as they are, and no business of child processes."""
NOFOLLOW, NONBLOCK = _flag("O_NOFOLLOW"), _flag("O_NONBLOCK")
HAS_MODES = os.name == "posix"
"""Whether a file's mode says who may read it."""


def cannot_read(path: object, error: OSError, next_step: str | None = None) -> OperatingError:
    """Return the error for a file or folder that is missing or that the system does not let anybody read."""
    return OperatingError("FILE-01", f"cannot read {path}: {give_reason(error)}", next_step)


def cannot_write(path: object, error: OSError, next_step: str | None = None) -> OperatingError:
    """Return the error for a file or folder that cannot be made or written."""
    return OperatingError("FILE-08", f"cannot write {path}: {give_reason(error)}", next_step)


def give_reason(error: OSError) -> str:
    """Return what the system said, to stand behind a colon."""
    return (error.strerror or str(error)).lower()


def read_small(path: Path, size_max: int, next_step: str | None = None) -> bytes:
    """Return the bytes of a file that has no more than ``size_max``.

    Raises:
        OperatingError: FILE-01 it cannot be read, FILE-09 it is larger.
    """
    try:
        with path.open("rb") as file:
            data = file.read(size_max + 1)
    except OSError as error:
        raise cannot_read(path, error, next_step) from error
    if len(data) > size_max:
        raise OperatingError("FILE-09", f"{path} has more than {size_max} bytes", next_step)
    return data


def write_whole(path: Path, data: bytes | Iterable[bytes], *, mode: int = 0o666, replace: bool = True) -> None:
    """Write a file durably: under its name it is whole or not there. A device or pipe is written into, never replaced.

    ``data`` may come in pieces, and be more than memory holds.

    Raises:
        OperatingError: FILE-08 it cannot be written, FILE-10 it is there already; nothing is left behind.
    """
    try:
        write_durably(path, data, mode=mode, replace=replace)
    except FileExistsError as error:
        raise OperatingError("FILE-10", f"{path} is there already") from error
    except OSError as error:
        raise cannot_write(path, error) from error


def write_private(path: Path, data: bytes, *, replace: bool = False) -> None:
    """Write a file that only its owner can read; otherwise as ``write_whole``."""
    write_whole(path, data, mode=0o600, replace=replace)


def write_durably(path: Path, data: bytes | Iterable[bytes], *, mode: int = 0o666, replace: bool = True) -> None:
    """Do what ``write_whole`` does, with the system's own errors."""
    pieces = [data] if isinstance(data, bytes | bytearray | memoryview) else data
    before: os.stat_result | None = None
    if path.is_dir():
        raise IsADirectoryError(errno.EISDIR, os.strerror(errno.EISDIR), str(path))
    if replace and path.exists():
        if not path.is_file():  # before links are followed: the pipe behind /dev/stdout has no name
            with path.open("wb") as file:
                file.writelines(pieces)
            return
        before = path.stat()
        mode &= before.st_mode  # what was private stays so
    if replace:
        path = Path(os.path.realpath(path))  # a link stays: what it leads to is written
    partial = path.with_name(f".{path.name[:80]}.{os.urandom(8).hex()}")
    try:
        with open(os.open(partial, os.O_WRONLY | os.O_CREAT | os.O_EXCL | PLAIN, mode), "wb") as file:  # noqa: PTH123 - opens a descriptor
            if before is not None and HAS_MODES and os.geteuid() == 0:
                os.fchown(file.fileno(), before.st_uid, before.st_gid)  # root writes a node's file: it stays the node's
            file.writelines(pieces)
            file.flush()
            os.fsync(file.fileno())
        if replace:
            partial.replace(path)
        else:
            _take_name(path, partial)
    except BaseException:
        partial.unlink(missing_ok=True)
        raise
    sync_folder(path.parent)


def _take_name(path: Path, partial: Path) -> None:
    """Put a file under a name that is free. Unlike a rename, a link fails where something is."""
    try:
        path.hardlink_to(partial)
    except FileExistsError:
        raise
    except OSError:  # a memory stick has no such links
        path.touch(exist_ok=False)
        partial.replace(path)
    else:
        partial.unlink()


def make_private_folder(path: Path) -> None:
    """Make a folder that only its owner can enter, where there is none yet.

    Raises:
        OperatingError: FILE-08.
    """
    try:
        path.mkdir(mode=0o700, parents=True, exist_ok=True)
        sync_folder(path.parent)
    except OSError as error:
        raise cannot_write(path, error) from error


def open_plain(path: Path, *, follow: bool = True) -> BufferedReader:
    """Open a file to read it. A pipe in its place must not block, so what is no file is refused.

    Raises:
        OSError: it cannot be opened, is no file, or is a link that is not to be followed.
    """
    descriptor = os.open(path, os.O_RDONLY | NONBLOCK | PLAIN | (0 if follow else NOFOLLOW))
    if not stat.S_ISREG(os.fstat(descriptor).st_mode):
        os.close(descriptor)
        raise OSError(errno.EINVAL, "it is not a file", str(path))
    return open(descriptor, "rb")  # noqa: PTH123 - opens a descriptor


def is_private(file: BufferedReader) -> bool:
    """Say whether only its owner can use a file. The open file is asked, not its name, which may lead elsewhere now."""
    return not (HAS_MODES and os.fstat(file.fileno()).st_mode & 0o077)


def destroy(path: Path) -> bool:
    """Overwrite a file, then unlink it; say whether it was there. What a link leads to is not touched.

    Raises:
        OperatingError: FILE-08.
    """
    try:
        with open(os.open(path, os.O_RDWR | NOFOLLOW | NONBLOCK | PLAIN), "r+b") as file:  # noqa: PTH123 - opens a descriptor
            left = os.fstat(file.fileno()).st_size
            while left > 0:
                left -= file.write(os.urandom(min(left, _CHUNK_BYTES)))
            file.flush()
            os.fsync(file.fileno())
        path.unlink()
        sync_folder(path.parent)
    except FileNotFoundError:
        return False
    except OSError as error:
        raise cannot_write(path, error) from error
    return True


@contextmanager
def hold_lock(path: Path, *, wait: bool) -> Generator[None]:
    """Hold a lock file, which is made where it is missing. The system frees it however this process ends.

    Raises:
        BlockingIOError: another holds it, and this was not to ``wait``.
        OSError: the file cannot be made.
    """
    if _flock is None:
        with _hold_by_sqlite(path, wait=wait):
            yield
        return
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT | PLAIN, 0o644)
    try:
        _flock(descriptor, wait=wait)
        yield
    finally:
        os.close(descriptor)


@contextmanager
def _hold_by_sqlite(path: Path, *, wait: bool) -> Generator[None]:
    """SQLite locks files in the way of each system. The file stays empty, for nothing is written."""
    import sqlite3  # on Windows alone

    with ExitStack() as stack:
        try:
            timeout = _FOR_GOOD if wait else 0
            database = stack.enter_context(closing(sqlite3.connect(path, timeout=timeout, isolation_level=None)))
            database.execute("BEGIN EXCLUSIVE")
        except sqlite3.OperationalError as error:
            if error.sqlite_errorcode == sqlite3.SQLITE_BUSY:
                raise BlockingIOError(errno.EAGAIN, str(error), str(path)) from error
            raise OSError(errno.EACCES, str(error), str(path)) from error
        yield


def is_held(path: Path) -> bool:
    """Say whether a running process holds a lock file. False where there is none, or no process could."""
    if _flock is None:
        return False  # only nodes are asked about, which this system runs none of
    try:
        descriptor = os.open(path, os.O_RDONLY | PLAIN)
    except OSError:
        return False
    try:
        _flock(descriptor, shared=True)
    except OSError:
        return True
    finally:
        os.close(descriptor)
    return False


def sync_folder(path: Path) -> None:
    """Make durable that files are under their names. Windows opens no folders, and keeps names without being asked."""
    if not hasattr(os, "O_DIRECTORY"):
        return
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | PLAIN)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def read_at(descriptor: int, count: int, offset: int) -> bytes:
    """Read from a place in a file, whatever other threads read of it; fewer bytes than ``count`` may come."""
    if hasattr(os, "pread"):
        return os.pread(descriptor, count, offset)
    with _position:
        os.lseek(descriptor, offset, os.SEEK_SET)
        return os.read(descriptor, count)


def read_into(descriptor: int, target: memoryview, offset: int) -> int:
    """Read as ``read_at`` does, into ``target``; return how many bytes there were."""
    if hasattr(os, "preadv"):
        return os.preadv(descriptor, [target], offset)
    data = read_at(descriptor, len(target), offset)
    target[: len(data)] = data
    return len(data)
