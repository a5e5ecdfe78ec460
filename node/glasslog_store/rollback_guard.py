"""Detect a store that was rolled back, using a commit counter kept outside its folder (S6).

The guard file (``data.mark``) has two checksummed text slots that are written alternately. A torn write loses only the
newer slot, and the older one is still a lower bound.
"""

from __future__ import annotations

import os
from contextlib import suppress
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path

from glasslog_host.errors import StoreError
from glasslog_host.files.file_io import sync_folder, write_durably, write_private
from glasslog_host.files.node_owner import open_or_create
from glasslog_store.open_files import OpenFiles

NEW_KEYS = bytes(32)
"""The placeholder genesis hash in the rollback guard of keys that have not joined a network."""
_SLOT_BYTES = 128
_MAGIC = "glasslog-mark-1"


def default_guard_path(store: Path) -> Path:
    """Return the default path of a store's rollback guard, next to its folder."""
    return store.with_name(store.name + ".mark")


@dataclass(frozen=True, slots=True)
class GuardValue:
    """A rollback guard's content: the store of the network ``genesis_hash`` made at least ``generation`` commits."""

    genesis_hash: bytes
    generation: int


def _slot(mark: GuardValue) -> bytes:
    body = f"{_MAGIC} {mark.genesis_hash.hex()[:32]} {mark.generation:020d}"
    check = sha256(body.encode()).hexdigest()[:16]
    return f"{body} {check}".ljust(_SLOT_BYTES - 1).encode() + b"\n"


def _split(data: bytes) -> tuple[bytes, bytes]:
    return data[:_SLOT_BYTES], data[_SLOT_BYTES : 2 * _SLOT_BYTES]


def _is_intact(slot: bytes) -> bool:
    """Return whether one of the guard file's two slots has a valid checksum, whatever its network."""
    body, _, check = slot.decode("ascii", "replace").strip().rpartition(" ")
    return body.startswith(_MAGIC) and sha256(body.encode()).hexdigest()[:16] == check


def _read_slot(slot: bytes, genesis_hash: bytes) -> int | None:
    """Return the commit counter in a guard file's slot, or None if the slot is torn or of another network."""
    parts = slot.decode("ascii", "replace").split()
    if len(parts) != 4 or not parts[2].isdecimal():
        return None
    generation = int(parts[2])
    return generation if slot == _slot(GuardValue(genesis_hash, generation)) else None


def create_guard(path: Path, genesis_hash: bytes) -> None:
    """Create the rollback guard for new keys, which have never signed anything.

    Raises:
        StoreError: STORE-09 it already exists, STORE-05 it cannot be written.
    """
    try:
        write_durably(path, _slot(GuardValue(genesis_hash, 0)) * 2, replace=False)
    except FileExistsError:
        raise StoreError("STORE-09", f"{path} already exists") from None
    except OSError as e:
        raise StoreError("STORE-05", f"writing {path} failed: {e}", "check disk space and permissions") from e


def read_guard(path: Path, genesis_hash: bytes) -> GuardValue | None:
    """Read the rollback guard; return None if it is missing, corrupt or from another network.

    Raises:
        StoreError: the file cannot be read.
    """
    try:
        data = path.read_bytes()
    except FileNotFoundError:
        return None
    except OSError as e:
        raise StoreError("STORE-05", f"reading {path} failed: {e}", "check permissions") from e
    slots = [_read_slot(slot, genesis_hash) for slot in _split(data)]
    known = [generation for generation in slots if generation is not None]
    return GuardValue(genesis_hash, max(known)) if known else None


def has_used_guard(store: Path) -> bool:
    """Return whether the rollback guard beside a store has counted a commit, whatever its network."""
    with suppress(OSError):
        slots = filter(_is_intact, _split(default_guard_path(store).read_bytes()))
        return any(int(slot.split()[2]) for slot in slots)
    return False


def adopt_guard(path: Path, genesis_hash: bytes) -> bool:
    """Bind the rollback guard of new keys, or of another network, to this network. Never lowers its counter.

    Returns False if there is no guard: the keys may have signed before, so the node must treat its state as lost.

    Raises:
        OperatingError: the file cannot be read or written.
    """
    if read_guard(path, genesis_hash) is not None:
        return True
    if not path.exists() or not any(map(_is_intact, _split(path.read_bytes()))):
        return False
    write_private(path, _slot(GuardValue(genesis_hash, 0)) * 2, replace=True)
    return True


class GuardFile:
    """A running node's rollback guard, overwritten in place after every commit."""

    def __init__(self, path: Path, genesis_hash: bytes) -> None:
        self._path = path
        self._genesis_hash = genesis_hash
        self._fd: int | None = None
        self._opened = OpenFiles(())
        self.generation: int | None = None  # that the file has, as far as this process knows

    def find_change(self) -> str | None:
        """Return what is wrong with the file, if it no longer has the generation or is not the one that is written."""
        generation, opened = self.generation, self._opened  # first, because the writer goes on meanwhile
        if generation is None:
            return None
        try:
            found = read_guard(self._path, self._genesis_hash)
        except StoreError:
            return f"{self._path} is unreadable"
        if found is None or found.generation < generation:
            return f"{self._path} was deleted or damaged"
        return opened.find_change()

    def put_back(self) -> None:
        """Write the file again if it has changed. Nothing may be written to it afterwards.

        Raises:
            OSError: the write failed.
        """
        if self.generation is not None and self.find_change() is not None:
            self._path.unlink(missing_ok=True)  # a new file would get the mode of an unreadable one
            write_durably(self._path, _slot(GuardValue(self._genesis_hash, self.generation)) * 2, mode=0o600)

    def write(self, generation: int) -> None:
        """Durably record the commit counter ``generation``, so that a rollback to an older store is detected.

        Raises:
            OSError: the write or sync failed.
        """
        if self._fd is None:
            self._fd = self._open()
            self._opened = OpenFiles((self._path,))
        written = os.pwrite(self._fd, _slot(GuardValue(self._genesis_hash, generation)), generation % 2 * _SLOT_BYTES)
        if written != _SLOT_BYTES:
            raise OSError(f"short write to {self._path}")
        os.fdatasync(self._fd)
        self.generation = generation

    def _open(self) -> int:
        fd = open_or_create(self._path, os.O_RDWR | os.O_CLOEXEC, 0o600)
        if os.fstat(fd).st_size != 2 * _SLOT_BYTES:
            os.ftruncate(fd, 0)
            os.pwrite(fd, bytes(2 * _SLOT_BYTES), 0)
            os.fsync(fd)
            sync_folder(self._path.parent)
        return fd

    def close(self) -> None:
        """Close the file."""
        if self._fd is not None:
            os.close(self._fd)
            self._fd = None
