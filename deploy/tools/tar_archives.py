"""Unpack the project's own tar archives in the same way with every supported Python.

``tarfile`` has extraction filters only from Python 3.11.4, and Debian 12 has 3.11.2. This module therefore checks the
members itself.
"""

from __future__ import annotations

import os
import shutil
import tarfile
from collections.abc import Iterable
from pathlib import Path

_KEPT_MODE_BITS = 0o755  # as in tarfile's filters: no special bits, and only the owner may write


def extract_archive(archive: tarfile.TarFile, folder: Path, members: Iterable[tarfile.TarInfo] | None = None) -> None:
    """Unpack an archive, or some of its members, into a folder. Private files and folders stay private.

    Raises:
        tarfile.ExtractError: a member leads out of the folder, or is not a file, a folder or a symbolic link.
    """
    root = folder.resolve()
    written = dict[Path, tarfile.TarInfo]()
    for member in archive if members is None else members:
        target = _resolve_inside(root, root / member.name)
        target.parent.mkdir(parents=True, exist_ok=True)
        if member.issym():
            _resolve_inside(root, target.parent / member.linkname)
            target.symlink_to(member.linkname)
            continue
        if member.isdir():
            target.mkdir(exist_ok=True)
        else:
            _write_file(archive, member, target)
        written[target] = member
    # This comes last, because creating a file changes its folder's time, and fails in a read-only folder.
    for target, member in written.items():
        os.utime(target, (member.mtime, member.mtime))
        target.chmod(member.mode & _KEPT_MODE_BITS)


def _resolve_inside(root: Path, path: Path) -> Path:
    resolved = path.resolve()
    if not resolved.is_relative_to(root):
        raise tarfile.ExtractError(f"{path} is outside {root}")
    return resolved


def _write_file(archive: tarfile.TarFile, member: tarfile.TarInfo, target: Path) -> None:
    content = archive.extractfile(member) if member.isfile() else None
    if content is None:
        raise tarfile.ExtractError(f"{member.name} is not a file, a folder or a symbolic link")
    with content, target.open("wb") as file:
        shutil.copyfileobj(content, file)
