"""Decide whether other users can access a secret file or folder, and how the user can correct that.

Windows has access control lists instead of modes. glasslog neither sets nor checks those of files.
"""

from __future__ import annotations

import os
import stat
from pathlib import Path

from glasslog_host.files.file_io import HAS_MODES
from glasslog_host.shell_commands import join_words

_GROUP_AND_OTHERS = stat.S_IRWXG | stat.S_IRWXO
_PROVISIONED_MODE = 0o440


def is_private(status: os.stat_result) -> bool:
    """Return whether a file or folder is closed to other users.

    A file of root with mode 0440 counts as private. Kubernetes (with ``fsGroup``) and systemd hand a secret to a
    service in this form, and the service cannot change it.
    """
    if not HAS_MODES or not status.st_mode & _GROUP_AND_OTHERS:
        return True
    return stat.S_ISREG(status.st_mode) and status.st_uid == 0 and stat.S_IMODE(status.st_mode) == _PROVISIONED_MODE


def advise_privacy(path: Path, status: os.stat_result) -> str:
    """Return the step that makes a file or folder private. It is ``chmod`` only where this user can run that."""
    is_folder = stat.S_ISDIR(status.st_mode)
    is_read_only = _is_on_read_only_volume(path)
    if not is_read_only and os.geteuid() in (0, status.st_uid):
        return join_words(["chmod", "700" if is_folder else "600", str(path)])
    if is_folder:
        copy = join_words(["install", "-D", "-m", "600", "-t", "COPY", str(path)])
        return f"use a private copy of the folder: mkdir -m 700 COPY && {copy}/*"
    step = f"use a private copy: {join_words(['install', '-m', '600', str(path), 'COPY'])}"
    if is_read_only:
        step += ". In Kubernetes, you can instead give the Secret volume `defaultMode: 0440`, and the pod an `fsGroup`"
    return step


def _is_on_read_only_volume(path: Path) -> bool:
    try:
        return bool(os.statvfs(path).f_flag & os.ST_RDONLY)
    except OSError:
        return False
