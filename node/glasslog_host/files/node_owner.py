"""Give what root creates for a node to the owner of the node's keys (specs/protocol/storage.md, S18).

Otherwise a single command of root would leave a file that the node's own user cannot open. Root keeps its privileges
while it works, because that user may be unable to read the command's inputs, or even its Python installation.

Code that may create a node's file uses ``open_or_create`` and ``make_folder``, or calls ``give_to_node_owner``.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

_SIGNS_OF_A_NODE = ("config.toml", "keys/network.key")


class Owner(NamedTuple):
    """A user other than root, and a group."""

    user: int
    group: int


_owners: dict[Path, Owner | None] = {}  # by path: the owner of everything at or below it
_stores: set[Path] = set()  # the paths whose owner also gets every ``PATH.SUFFIX``


def _is_root() -> bool:
    return hasattr(os, "geteuid") and os.geteuid() == 0


def remember_node(folder: Path, keys: Path, data: Path, others: Iterable[Path] = ()) -> None:
    """Record the paths of a node whose configuration is in ``folder``, because they may be anywhere."""
    if not _is_root():
        return
    owner = _read_owner(keys)
    for path in (keys, *others):
        _assign(path, owner)
    _assign(folder, owner if owner and _is_owned_by(folder, owner) else None)  # not a shared folder such as /etc
    _assign(data, owner or _read_owner(data.parent))  # Kubernetes and systemd hand keys over as root's files
    _stores.add(_locate(data))


def share_owner(path: Path, like: Path, *, with_parent: bool = False) -> None:
    """Record that a backup, archive or mirror has the owner of ``like``, unless it is in a node's folder.

    ``with_parent`` includes the temporary files beside it, if the folder that they are in is that user's too.
    """
    if not _is_root() or find_node_owner(path) is not None:
        return
    if (owner := find_node_owner(like) or _read_owner(like)) is not None:
        _assign(path.parent if with_parent and _is_owned_by(path.parent, owner) else path, owner)


def _assign(path: Path, owner: Owner | None) -> None:
    _owners[_locate(path)] = _owners[Path(os.path.realpath(path))] = owner


def find_node_owner(path: Path) -> Owner | None:
    """Return who must own a file that root creates at ``path``; None if it is no node's, or this is not root."""
    if not _is_root():
        return None
    located = _locate(path)
    for place in (located, *located.parents):
        stem = place.parent / place.stem
        if owner := _owners.get(stem if stem in _stores else place):
            return owner
        # Some commands are given a store or a keys folder, and read no configuration. Keys that somebody has put into
        # another user's folder, such as /tmp, give no claim to what root writes there.
        owner = _read_owner(place / "keys")
        if owner and _is_owned_by(place, owner) and any(os.path.lexists(place / sign) for sign in _SIGNS_OF_A_NODE):
            return owner
    return None


def find_locked_out(keys: Path) -> Owner | None:
    """Return the owner of a node's keys if the folder around them is root's, as it is after root unpacks them."""
    return _read_owner(keys) if _is_root() and _read_owner(keys.parent) is None else None


def _locate(path: Path) -> Path:
    """Return where a name really is, so that a link inside a node's folder gives no claim to what it points to."""
    absolute = path.absolute()
    return Path(os.path.normpath(Path(os.path.realpath(absolute.parent), absolute.name)))


def _read_owner(path: Path) -> Owner | None:
    try:
        status = path.stat()
    except OSError:
        return None
    return Owner(status.st_uid, status.st_gid) if status.st_uid else None


def _is_owned_by(path: Path, owner: Owner) -> bool:
    found = _read_owner(path)
    return found is not None and found.user == owner.user


def give_to_node_owner(path: Path, *, named: Path | None = None) -> None:
    """Give a file or folder of root to the node's owner, if it is a node's. A link is never followed.

    ``named`` is the path that a temporary file will get.
    """
    if (owner := find_node_owner(named or path)) is None:
        return
    with suppress(OSError):  # it is gone already, the file system has no owners, or this root may not change them
        status = path.lstat()
        has_one_name = stat.S_ISDIR(status.st_mode) or status.st_nlink == 1  # a hard link may be any file of root
        if status.st_uid == 0 and has_one_name:
            os.chown(path, *owner, follow_symlinks=False)


def open_or_create(path: str | Path, flags: int, mode: int = 0o666) -> int:
    """Open a file as ``os.open`` does with ``O_CREAT``. It also serves as the ``opener`` of ``open``."""
    descriptor = os.open(path, flags | os.O_CREAT, mode)
    give_to_node_owner(Path(path))
    return descriptor


def make_folder(path: Path, mode: int = 0o777) -> None:
    """Create a folder and its parents unless they exist. ``mode`` applies only to the folder itself."""
    missing = [each for each in (path, *path.parents) if not os.path.lexists(each)] if _is_root() else []
    path.mkdir(mode=mode, parents=True, exist_ok=True)
    for folder in missing:
        give_to_node_owner(folder)
