"""Portable file helpers: size-limited reads and atomic writes. They also work on Windows.

Every command reports operating system errors with the same codes: FILE-01 for reading and FILE-08 for writing.
"""

from __future__ import annotations

import errno
import os
import stat
import sys
import time
from collections.abc import Iterable
from contextlib import suppress
from hashlib import file_digest
from io import BufferedReader
from pathlib import Path
from threading import Lock

from glasslog_host.errors import OperatingError

_CHUNK_BYTES = 1 << 20
_REPLACE_PAUSES = (0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0)  # seconds
_position = Lock()


def _flag(*names: str) -> int:
    """Combine ``os.open`` flags by name, skipping those that this system lacks."""
    return sum(getattr(os, name, 0) for name in names)


PLAIN = _flag("O_CLOEXEC", "O_BINARY", "O_NOINHERIT")
"""Flags for binary mode and for descriptors that child processes do not inherit."""
NOFOLLOW, NONBLOCK = _flag("O_NOFOLLOW"), _flag("O_NONBLOCK")
HAS_MODES = os.name == "posix"
"""True if file modes control access on this system."""


def cannot_read(path: object, error: OSError, next_step: str | None = None) -> OperatingError:
    """Return the error for a missing or unreadable file or folder."""
    return OperatingError("FILE-01", f"cannot read {path}: {describe_os_error(error)}", next_step)


def cannot_write(path: object, error: OSError, next_step: str | None = None) -> OperatingError:
    """Return the error for a file or folder that cannot be created or written."""
    return OperatingError("FILE-08", f"cannot write {path}: {describe_os_error(error)}", next_step)


def describe_os_error(error: OSError) -> str:
    """Return an operating system error's message in lower case, for use after a colon."""
    return (error.strerror or str(error)).lower()


def read_small(path: Path, size_max: int, next_step: str | None = None) -> bytes:
    """Read a file of at most ``size_max`` bytes.

    Raises:
        OperatingError: FILE-01 it cannot be read, FILE-09 it is larger.
    """
    try:
        with path.open("rb") as file:
            # read() reserves as much memory as it is asked for, so ask first for what the file is said to have.
            expected = min(size_max, os.fstat(file.fileno()).st_size)
            data = file.read(expected + 1)
            if len(data) > expected:  # a pipe, or a file that grows
                data += file.read(size_max - expected)
    except OSError as error:
        raise cannot_read(path, error, next_step) from error
    if len(data) > size_max:
        raise OperatingError("FILE-09", f"{path} has more than {size_max} bytes", next_step)
    return data


def write_atomically(path: Path, data: bytes | Iterable[bytes], *, mode: int = 0o666, replace: bool = True) -> None:
    """Write a file atomically and durably. A device or pipe is written to, never replaced.

    ``data`` may be an iterable of pieces, larger than memory in total.

    Raises:
        OperatingError: FILE-08 it cannot be written, FILE-10 it already exists; no partial file is left.
    """
    try:
        write_durably(path, data, mode=mode, replace=replace)
    except FileExistsError as error:
        raise OperatingError("FILE-10", f"{path} already exists") from error
    except OSError as error:
        raise cannot_write(path, error) from error


def write_private(path: Path, data: bytes, *, replace: bool = False) -> None:
    """Write a file atomically, readable only by its owner. Raises as ``write_atomically``."""
    write_atomically(path, data, mode=0o600, replace=replace)


def write_durably(path: Path, data: bytes | Iterable[bytes], *, mode: int = 0o666, replace: bool = True) -> None:
    """Write a file atomically and durably, raising ``OSError`` rather than ``OperatingError``."""
    from glasslog_host.files.node_owner import give_to_node_owner  # a verdict needs no code that writes
    from glasslog_host.files.temporary_files import temporary_file

    pieces = [data] if isinstance(data, bytes | bytearray | memoryview) else data
    before: os.stat_result | None = None
    if path.is_dir():
        raise IsADirectoryError(errno.EISDIR, os.strerror(errno.EISDIR), str(path))
    if replace and path.exists():
        if not path.is_file():  # before resolving links: the pipe behind /dev/stdout has no path
            with path.open("wb") as file:
                file.writelines(pieces)
            return
        before = path.stat()
        mode &= before.st_mode  # a private file stays private
    if replace:
        path = Path(os.path.realpath(path))  # keep a symbolic link, and replace its target
    if not HAS_MODES:
        mode = 0o666  # Windows would only make the file read-only, and could then neither replace nor delete it
    with temporary_file(path.parent, mode) as (partial, descriptor):
        with open(descriptor, "wb") as file:  # noqa: PTH123 - opens a descriptor
            if before is None:
                give_to_node_owner(partial, named=path)
            elif HAS_MODES and os.geteuid() == 0:  # a file that root rewrites keeps its owner
                os.fchown(descriptor, before.st_uid, before.st_gid)
            file.writelines(pieces)
            file.flush()
            _sync_file(descriptor)
        if replace:
            replace_file(partial, path)
        else:
            _take_name(path, partial)
    sync_folder(path.parent)


def _sync_file(descriptor: int) -> None:
    """Make a file's content durable. On macOS, ``fsync`` leaves it in the drive's cache."""
    if sys.platform == "darwin":
        import fcntl

        with suppress(OSError):  # network file systems lack it
            fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
            return
    os.fsync(descriptor)


def replace_file(source: Path, target: Path) -> None:
    """Rename a file or folder atomically, replacing a file of that name.

    Windows refuses this while any process has either file open. Readers and virus scanners do so only briefly, so the
    call is repeated there for about two seconds.
    """
    for pause in _REPLACE_PAUSES if os.name == "nt" else ():
        try:
            source.replace(target)
        except PermissionError:
            time.sleep(pause)
        else:
            return
    source.replace(target)


def _take_name(path: Path, partial: Path) -> None:
    """Move a file to a new name without overwriting: unlike a rename, a hard link fails if the name exists."""
    try:
        path.hardlink_to(partial)
    except FileExistsError:
        raise
    except OSError:  # some file systems, such as FAT, have no hard links
        path.touch(exist_ok=False)
        replace_file(partial, path)
    else:
        partial.unlink()


def make_private_folder(path: Path) -> None:
    """Create a folder that only its owner can access, unless it exists.

    Raises:
        OperatingError: FILE-08.
    """
    from glasslog_host.files.node_owner import make_folder  # a verdict needs no code that writes

    try:
        make_folder(path, 0o700)
        sync_folder(path.parent)
    except OSError as error:
        raise cannot_write(path, error) from error


def open_plain(path: Path, *, follow: bool = True) -> BufferedReader:
    """Open a regular file for reading. Anything else is rejected, so that a pipe cannot block the call.

    Raises:
        OSError: it cannot be opened, is not a regular file, or is a link and ``follow`` is false.
    """
    descriptor = os.open(path, os.O_RDONLY | NONBLOCK | PLAIN | (0 if follow else NOFOLLOW))
    if not stat.S_ISREG(os.fstat(descriptor).st_mode):
        os.close(descriptor)
        raise OSError(errno.EINVAL, "it is not a file", str(path))
    return open(descriptor, "rb")  # noqa: PTH123 - opens a descriptor


def destroy(path: Path) -> bool:
    """Overwrite and delete a file, never following a link; return whether it existed.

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


def sync_folder(path: Path) -> None:
    """Sync a folder, so that its file names are durable. Does nothing on Windows, which cannot open folders."""
    if not hasattr(os, "O_DIRECTORY"):
        return
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | PLAIN)
    try:
        os.fsync(descriptor)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.ENOTSUP):  # SMB shares and some FUSE mounts cannot sync a folder
            raise
    finally:
        os.close(descriptor)


def digest_file(path: Path) -> str:
    """Return a file's SHA-256 in hexadecimal; raise FILE-01 if it is unreadable or not a regular file."""
    try:
        with open_plain(path) as file:
            return file_digest(file, "sha256").hexdigest()
    except OSError as error:
        raise cannot_read(path, error) from error


def read_at(descriptor: int, count: int, offset: int) -> bytes:
    """Read up to ``count`` bytes at ``offset``, safely alongside other threads."""
    if hasattr(os, "pread"):
        return os.pread(descriptor, count, offset)
    with _position:
        os.lseek(descriptor, offset, os.SEEK_SET)
        return os.read(descriptor, count)


def read_into(descriptor: int, target: memoryview, offset: int) -> int:
    """Read into ``target`` at ``offset``, like ``read_at``; return the number of bytes read."""
    if hasattr(os, "preadv"):
        return os.preadv(descriptor, [target], offset)
    data = read_at(descriptor, len(target), offset)
    target[: len(data)] = data
    return len(data)
