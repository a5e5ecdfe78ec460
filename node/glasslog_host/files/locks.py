"""Advisory locks on files. The kernel releases a lock when its holder dies.

Some file systems have no locks, such as Lustre that is mounted without ``flock``, or NFS without its lock service.
That is ``NoLocksError``, and never a lock that another process holds. Each caller decides whether it can do without.

Windows locks through filelock. Elsewhere ``flock`` is called directly, because callers lock files that are already
open, some with shared locks, and a lock file must belong to the node's user even if root creates it.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Generator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO

lazy import filelock

from glasslog_host.files.node_owner import open_or_create

try:
    import fcntl
except ImportError:  # Windows
    _HAS_FLOCK = False
else:
    _HAS_FLOCK = True

_UNSUPPORTED = frozenset({errno.ENOSYS, errno.EOPNOTSUPP, errno.ENOTSUP, errno.ENOLCK})


class NoLocksError(OSError):
    """The system or the file system cannot lock files."""


def lock_file(file: int | IO[bytes], *, shared: bool = False, wait: bool = False) -> bool:
    """Lock an open file until it is closed. Return False if another holder prevents that and ``wait`` is false.

    On NFS, an exclusive lock needs a file that is open for writing.

    Raises:
        NoLocksError: the file system has no locks.
        OSError: any other failure.
    """
    if not _HAS_FLOCK:
        raise NoLocksError(errno.ENOSYS, "this system does not support file locks")
    operation = fcntl.LOCK_SH if shared else fcntl.LOCK_EX
    if not wait:
        operation |= fcntl.LOCK_NB
    try:
        fcntl.flock(file, operation)
    except BlockingIOError:
        return False
    except OSError as error:
        if error.errno not in _UNSUPPORTED:
            raise
        cause = f"the file system does not support file locks ({error.strerror})"
        raise NoLocksError(error.errno, cause) from error
    return True


@contextmanager
def hold_lock(path: Path, *, wait: bool) -> Generator[None]:
    """Hold an exclusive lock on a file, creating it if needed. This also works on Windows.

    Raises:
        BlockingIOError: another process holds it and ``wait`` is false.
        NoLocksError: the file system has no locks.
        OSError: the file cannot be created.
    """
    if not _HAS_FLOCK:
        with _hold_on_windows(path, wait=wait):
            yield
        return
    descriptor = open_or_create(path, os.O_RDWR | os.O_CLOEXEC, 0o644)
    try:
        if not lock_file(descriptor, wait=wait):
            raise BlockingIOError(errno.EAGAIN, "another process has locked it", str(path))
        yield
    finally:
        os.close(descriptor)


@contextmanager
def _hold_on_windows(path: Path, *, wait: bool) -> Generator[None]:
    lock = filelock.FileLock(path, blocking=wait, preserve_lock_file=True)
    try:
        lock.acquire()
    except filelock.Timeout as error:
        raise BlockingIOError(errno.EAGAIN, "another process has locked it", str(path)) from error
    try:
        yield
    finally:
        lock.release()


def is_held(path: Path) -> bool:
    """Return whether a running process holds an exclusive lock on a file.

    The result is False if the file cannot be opened, or if nobody can lock it because there are no locks.
    """
    with suppress(OSError), path.open("rb") as file:
        return not lock_file(file, shared=True)
    return False
