"""Check quickly that each of a dataset's many files can still be read, before its cached digest is used."""

from __future__ import annotations

import os
import stat
from collections.abc import Collection, Iterable
from pathlib import Path

from glasslog_artifacts.files.file_listing import PlainKey, read_key, stat_readable

_ALL_READ = stat.S_IRUSR | stat.S_IRGRP | stat.S_IROTH


def stat_all_readable(places: Iterable[str | Path], local: Collection[int]) -> list[PlainKey | None]:
    """Return ``stat_readable`` for each path, without opening clearly readable files on ``local`` devices."""
    user = os.geteuid() if local else None
    keys = list[PlainKey | None]()
    is_local = False  # assume the previous file's device, to avoid asking a file server twice
    for place in places:
        if is_local:
            try:
                status = os.lstat(place)
            except OSError:
                keys.append(None)
                continue
            mode = status.st_mode
            may_read = mode & stat.S_IRUSR if status.st_uid == user else mode & _ALL_READ == _ALL_READ
            if may_read and status.st_dev in local and stat.S_ISREG(mode):
                keys.append(read_key(status))
                continue
        key = stat_readable(place)
        keys.append(None if key is None else key[:])
        is_local = key is not None and key.device in local
    return keys
