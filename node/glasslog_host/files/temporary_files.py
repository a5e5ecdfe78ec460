"""Create temporary files and folders, and remove those that killed processes have left (storage.md, S19).

Names are random, so a leftover blocks nobody. A temporary file is locked while it is in use, and a temporary folder
``NAME.d`` is in use while the file ``NAME`` is. The kernel releases a lock when its holder dies. Whoever creates a
temporary file first removes the unlocked ones beside it.
"""

from __future__ import annotations

import os
import re
import shutil
import time
from collections.abc import Generator
from contextlib import ExitStack, contextmanager, suppress
from functools import cache
from hashlib import sha256
from pathlib import Path

from glasslog_host.files.locks import lock_file
from glasslog_host.files.node_owner import find_node_owner, make_folder, open_or_create

_PREFIX = ".glasslog-partial-"
_NAME = re.compile(rf"{re.escape(_PREFIX)}(?P<kernel>[0-9a-f]{{8}})-[0-9a-f]{{16}}")
_FOLDER_SUFFIX = ".d"
_FOREIGN_SECONDS = 86_400  # after which another machine's unlocked file counts as a leftover
_CROWDED_NAMES = 1_000
_crowded: set[Path] = set()  # folders that are too large to be listed before every write


def is_temporary(name: str) -> bool:
    """Return whether a file or folder of this name is one of glasslog's temporary ones."""
    return _NAME.fullmatch(name.removesuffix(_FOLDER_SUFFIX)) is not None


@contextmanager
def temporary_file(parent: Path, mode: int = 0o600) -> Generator[tuple[Path, int]]:
    """Yield a new file's path and a descriptor, which the caller closes. The file is removed unless it was renamed.

    Raises:
        OSError: it cannot be created.
    """
    _remove_leftovers(parent)
    flags = os.O_WRONLY | os.O_EXCL | getattr(os, "O_BINARY", 0)
    with ExitStack() as stack:
        while True:
            path = parent / f"{_PREFIX}{_identify_kernel()}-{os.urandom(8).hex()}"
            descriptor = open_or_create(path, flags, mode)
            stack.callback(path.unlink, missing_ok=True)
            with suppress(OSError):  # without locks, nobody can take the file for a leftover either
                lock_file(descriptor, wait=True)
                stack.callback(os.close, os.dup(descriptor))
            if os.path.lexists(path):
                break
            os.close(descriptor)  # another process took it for a leftover before it was locked
        yield path, descriptor


@contextmanager
def temporary_folder(parent: str | Path | None = None) -> Generator[Path]:
    """Yield a new private folder, by default in the system's temporary folder. It is removed unless it was renamed.

    Raises:
        OSError: it cannot be created.
    """
    if parent is None:
        from tempfile import gettempdir  # slow to import

        parent = gettempdir()
    with temporary_file(Path(parent).absolute()) as (lock, descriptor):
        os.close(descriptor)
        folder = lock.with_name(lock.name + _FOLDER_SUFFIX)
        try:
            make_folder(folder, 0o700)
            yield folder
        finally:
            _remove_folder(folder)


def _remove_folder(folder: Path) -> None:
    shutil.rmtree(folder, ignore_errors=True)
    if folder.is_symlink() or not folder.exists():
        return
    for parent, folders, files in os.walk(folder):  # what is read-only was not removed
        for path in (Path(parent, name) for name in (*folders, *files)):
            with suppress(OSError):
                if not path.is_symlink() and (path.is_dir() or os.name == "nt"):  # Windows keeps read-only files too
                    path.chmod(0o700)
    shutil.rmtree(folder, ignore_errors=True)


def _remove_leftovers(parent: Path) -> None:
    if parent in _crowded:
        return
    try:
        names = os.listdir(parent)  # noqa: PTH208 - builds no path for each name
    except OSError:
        return
    if len(names) > _CROWDED_NAMES:
        _crowded.add(parent)
    for name in names:
        if found := _NAME.fullmatch(name):
            with suppress(OSError):  # without locks, it may be in use
                _remove_if_abandoned(parent / name, is_local=found["kernel"] == _identify_kernel())


def _remove_if_abandoned(path: Path, *, is_local: bool) -> None:
    if not hasattr(os, "geteuid"):
        return
    status, owner = path.lstat(), find_node_owner(path)
    if status.st_uid not in (os.geteuid(), None if owner is None else owner.user):
        return
    # Some shared file systems show a lock only on the machine that holds it.
    if not is_local and time.time() - status.st_mtime < _FOREIGN_SECONDS:
        return
    descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
    try:
        if lock_file(descriptor, shared=True):
            _remove_folder(path.with_name(path.name + _FOLDER_SUFFIX))
            path.unlink()
    finally:
        os.close(descriptor)


@cache
def _identify_kernel() -> str:
    """Return a tag that the processes of one machine share, in whatever container they run."""
    try:
        identity = Path("/proc/sys/kernel/random/boot_id").read_bytes()
    except OSError:
        identity = os.fsencode(os.uname().nodename) if hasattr(os, "uname") else b""
    return sha256(identity).hexdigest()[:8]
