"""Identify a copy of a log, so that the audit of one copy never counts for another (specs/protocol/auditing.md)."""

from __future__ import annotations

import os
from pathlib import Path
from typing import NamedTuple

from glasslog_host.files.locks import is_held


class LogCopy(NamedTuple):
    """A copy's URL or absolute path, with the inode number and change time of the files that identify a local one."""

    location: str
    files: tuple[tuple[int, int], ...] = ()


def identify_copy(target: str) -> LogCopy:
    """Return a value that changes when a folder is replaced, but not when a node or a mirror appends to its log."""
    if target.startswith(("http://", "https://")):
        return LogCopy(target)
    folder = Path(os.path.realpath(target))
    try:
        return LogCopy(str(folder), _describe_files(folder))
    except OSError:  # the folder is changing, so it must equal no other
        return LogCopy(str(folder), ((0, int.from_bytes(os.urandom(16))),))


def _describe_files(folder: Path) -> tuple[tuple[int, int], ...]:
    store, first_bundle = folder / "data.mdb", folder / "tile/entries/000"
    if store.is_file():
        from glasslog_store.lmdb_environment import OWNER_FILE  # a mirror needs no LMDB

        if is_held(folder / OWNER_FILE):  # a running node changes the store at every height
            return (store.stat().st_ino, 0), _describe_file(folder / OWNER_FILE)
        return (_describe_file(store),)
    if first_bundle.is_file():
        return (_describe_file(first_bundle),)
    return tuple(map(_describe_file, sorted(folder.glob("tile/entries/000.p/*"))))


def _describe_file(path: Path) -> tuple[int, int]:
    status = path.stat()
    # Inode numbers are reused. On Windows, st_ctime is the time of creation.
    return status.st_ino, max(status.st_ctime_ns, status.st_mtime_ns) if os.name == "nt" else status.st_ctime_ns
