"""Files: written whole and privately, read, locked; also where there is no ``flock``, no ``pread`` and no hard link."""

from __future__ import annotations

import errno
import os
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from glasslog_host.errors import OperatingError
from glasslog_host.files import file_io, locks

HOLDER = """
import sys, time
from pathlib import Path
from glasslog_host.files import locks
if sys.argv[2] == "filelock":
    locks._HAS_FLOCK = False
with locks.hold_lock(Path(sys.argv[1]), wait=False):
    print("held", flush=True)
    sys.stdin.read()
"""


@pytest.mark.parametrize("way", ["flock", "filelock"])
def test_lock_is_one_processs_until_that_ends(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, way: str) -> None:
    if way == "filelock":
        monkeypatch.setattr(locks, "_HAS_FLOCK", False)
    lock = tmp_path / "lock"
    command = [sys.executable, "-c", HOLDER, str(lock), way]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout is not None
        assert holder.stdout.readline() == b"held\n"
        with pytest.raises(BlockingIOError), locks.hold_lock(lock, wait=False):
            pass
        holder.kill()
    with locks.hold_lock(lock, wait=True):
        assert lock.stat().st_size == 0


def test_lock_that_cannot_be_created_is_no_held_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(locks, "_HAS_FLOCK", False)
    (tmp_path / "file").touch()
    with pytest.raises((FileExistsError, NotADirectoryError)), locks.hold_lock(tmp_path / "file/lock", wait=True):
        pass


@pytest.mark.parametrize("code", [errno.ENOSYS, errno.EOPNOTSUPP, errno.ENOLCK])
def test_a_file_system_without_locks_is_not_another_holder(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, code: int
) -> None:
    from glasslog_store.store import own_store

    monkeypatch.setattr("fcntl.flock", Mock(side_effect=OSError(code, os.strerror(code))))
    with pytest.raises(locks.NoLocksError), locks.hold_lock(tmp_path / "lock", wait=False):
        pass
    assert not locks.is_held(tmp_path / "lock")
    with pytest.raises(OperatingError, match=r"^STORE-05 .*does not support file locks"):
        own_store(tmp_path / "store", create=True)
    file_io.write_atomically(tmp_path / "file", b"needs no lock")


def test_any_place_of_a_file_is_read_without_pread(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / "file"
    path.write_bytes(bytes(range(100)))
    descriptor = os.open(path, os.O_RDONLY)
    for name in ("pread", "preadv"):
        monkeypatch.delattr(os, name)
    into = bytearray(8)
    assert file_io.read_at(descriptor, 3, 90) == bytes((90, 91, 92))
    assert (file_io.read_into(descriptor, memoryview(into), 95), bytes(into)) == (
        5,
        bytes((95, 96, 97, 98, 99, 0, 0, 0)),
    )
    os.close(descriptor)


@pytest.mark.parametrize("has_links", [True, False])
def test_a_private_file_is_its_owners_alone_and_never_written_over(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, has_links: bool
) -> None:
    """A memory stick knows no hard links."""

    def refuse(_path: Path, _target: Path) -> None:
        raise PermissionError(1, "Operation not permitted")

    if not has_links:
        monkeypatch.setattr(Path, "hardlink_to", refuse)
    path = tmp_path / "secret"
    file_io.write_private(path, b"one")
    assert path.stat().st_mode & 0o777 == 0o600
    for taken in (path, tmp_path / "link"):
        if taken != path:
            taken.symlink_to(tmp_path / "elsewhere")
        with pytest.raises(OperatingError, match=r"^FILE-10 "):
            file_io.write_private(taken, b"two")
    assert path.read_bytes() == b"one"
    file_io.write_private(path, b"two", replace=True)
    assert path.read_bytes() == b"two"
    assert sorted(one.name for one in tmp_path.iterdir()) == ["link", "secret"]


def test_a_pipe_is_not_waited_for_and_a_link_is_followed_only_where_it_may_be(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    (tmp_path / "file").write_bytes(b"x")
    (tmp_path / "link").symlink_to("file")
    with pytest.raises(OSError, match="not a file"):
        file_io.open_plain(tmp_path / "pipe")
    with file_io.open_plain(tmp_path / "link") as file:
        assert file.read() == b"x"
    with pytest.raises(OSError, match="symbolic links"):
        file_io.open_plain(tmp_path / "link", follow=False)


def test_a_destroyed_file_is_overwritten_wherever_else_it_has_a_name(tmp_path: Path) -> None:
    (tmp_path / "secret").write_bytes(b"secret" * 1_000)
    (tmp_path / "other").hardlink_to(tmp_path / "secret")
    assert file_io.destroy(tmp_path / "secret")
    assert not file_io.destroy(tmp_path / "secret")
    left = (tmp_path / "other").read_bytes()
    assert (len(left), b"secret" in left) == (6_000, False)


@pytest.mark.skipif(not hasattr(os, "geteuid") or os.geteuid() != 0, reason="only root can give files away")
def test_file_that_root_writes_anew_keeps_its_owner(tmp_path: Path) -> None:
    path = tmp_path / "key"
    path.write_bytes(b"old")
    os.chown(path, 12_345, 12_346)
    file_io.write_atomically(path, b"new", mode=0o600)
    assert (path.read_bytes(), path.stat().st_uid, path.stat().st_gid) == (b"new", 12_345, 12_346)
