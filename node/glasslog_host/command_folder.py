"""Make a temporary folder for a command that replaces this process, and remove those of commands that have ended.

Nothing of glasslog is left to clean up when such a command exits or is killed. So the command inherits a lock on its
folder, and each later start removes the folders that are no longer locked.
"""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
from collections.abc import Generator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from glasslog_host.files.locks import lock_file

if sys.platform != "win32":
    import fcntl

_PREFIX = "glasslog-command-"
_LOWEST_DESCRIPTOR = 64  # shell scripts reuse the low numbers, which would release the lock
_FALLBACK = "/dev/shm"  # noqa: S108  a container with a read-only root still has it
_READABLE = 0o755  # the command may change its user


@contextmanager
def make_command_folder() -> Generator[Path]:
    """Yield a new folder. It is removed when the block ends, which it does not if the process is replaced.

    Raises:
        OSError: No temporary folder can be written.
    """
    with ExitStack() as stack:
        while True:
            folder = _create()
            stack.callback(shutil.rmtree, folder, ignore_errors=True)
            with suppress(FileNotFoundError):  # another start took it for a leftover before it was locked
                _lock(folder, stack)
                folder.chmod(_READABLE)
                break
        _remove_leftovers(folder.parent)
        yield folder


def _create() -> Path:
    # Not Python's default, whose last resort is the working directory, which may be the model's.
    usual = tempfile.gettempdir() if sys.platform == "win32" else os.environ.get("TMPDIR") or "/tmp"  # noqa: S108  a new, private folder in it
    try:
        return Path(tempfile.mkdtemp(prefix=_PREFIX, dir=usual)).absolute()
    except OSError:
        if not os.access(_FALLBACK, os.W_OK):
            raise
        return Path(tempfile.mkdtemp(prefix=_PREFIX, dir=_FALLBACK))


def _lock(folder: Path, stack: ExitStack) -> None:
    """Lock a folder with a descriptor that a command inherits. systemd's cleaning of /tmp respects this lock too."""
    if sys.platform == "win32":  # there the command is a child process, and the folder is removed after it
        return
    opened = os.open(folder, os.O_RDONLY)
    try:
        stack.callback(os.close, inherited := fcntl.fcntl(opened, fcntl.F_DUPFD, _LOWEST_DESCRIPTOR))
    finally:
        os.close(opened)
    with suppress(OSError):  # on a file system without locks, no other start gets one either
        lock_file(inherited, wait=True)


def _remove_leftovers(parent: Path) -> None:
    if sys.platform == "win32":
        return
    environments: bytes | None = None
    for folder in parent.glob(f"{_PREFIX}*"):
        with suppress(OSError), ExitStack() as stack:
            stack.callback(os.close, opened := os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW))
            if os.fstat(opened).st_uid != os.geteuid() or not lock_file(opened):
                continue
            # A launcher may have closed its descriptors, started a server, and ended.
            environments = _read_environments() if environments is None else environments
            if os.fsencode(folder) not in environments:
                shutil.rmtree(folder, ignore_errors=True)


def _read_environments() -> bytes:
    """Return the environments of all processes that can be inspected; none outside Linux."""
    found = list[bytes]()
    for path in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            found.append((path / "environ").read_bytes())
    return b"".join(found)
