"""Keep a sponsor's registry of publishers on disk (specs/protocol/publishers.md, PB14).

Like the search index, the table is a separate LMDB environment that is derived only from the log and can be rebuilt.
The sponsor signs what it relays, so each value begins with a checksum (specs/protocol/storage.md, S27).
"""

from __future__ import annotations

import zlib
from collections.abc import Generator
from contextlib import contextmanager
from hashlib import sha256
from pathlib import Path

import lmdb

from glasslog_host.files.node_owner import make_folder
from glasslog_store import schema
from glasslog_store.lmdb_environment import DATA_FILE, LOCK_FILE, open_lmdb, store_errors
from glasslog_store.open_files import OpenFiles
from glasslog_store.verified_reader import VerifiedLedger

_VERSION = b"2"
_COVERED = b"\0"
_CHECKSUM_BYTES = 4


class _DamagedRowError(Exception):
    """A row does not match its checksum."""


def _add_checksum(key: bytes, value: bytes) -> bytes:
    return zlib.crc32(key + value).to_bytes(_CHECKSUM_BYTES) + value


class Rows:
    """A snapshot of the table, which covers ``size`` leaves, with changes in memory on top of it."""

    def __init__(self, txn: lmdb.Transaction[bytes] | None, size: int) -> None:
        self.size = size
        self.changes: dict[bytes, bytes] = {}
        self._txn = txn

    def get(self, key: bytes, /) -> bytes | None:
        """Return a key's value; None if it has none."""
        if key in self.changes or self._txn is None:
            return self.changes.get(key)
        stored = self._txn.get(key)
        if stored is None:
            return None
        value = stored[_CHECKSUM_BYTES:]
        if stored != _add_checksum(key, value):
            raise _DamagedRowError
        return value

    def hash_stored(self) -> bytes:
        """Return a digest of the snapshot's rows, without the changes in memory."""
        state = sha256()
        for key, value in () if self._txn is None else self._txn.cursor():
            state.update(schema.u64(len(key)) + key + schema.u64(len(value)) + value)
        return state.digest()

    def __setitem__(self, key: bytes, value: bytes, /) -> None:
        self.changes[key] = value


class PublisherTable:
    """The table of the member ``sponsor``. One process writes it, and others may open it ``readonly``."""

    def __init__(self, path: Path, log: VerifiedLedger, sponsor: str, *, readonly: bool = False) -> None:
        self._path, self._log, self._sponsor, self._readonly = path, log, sponsor, readonly
        self._env: lmdb.Environment | None = None
        self._last_tag = b""
        self._opened = OpenFiles(())

    def find_changed_file(self) -> str | None:
        """Return which of the table's open files was deleted, replaced or made unreadable by somebody else."""
        opened = self._opened
        fact = opened.find_change()
        return fact if opened is self._opened else None

    def _open(self) -> lmdb.Environment:
        if self._env is None:
            if not self._readonly:
                make_folder(self._path, 0o700)
            self._env = open_lmdb(self._path, readonly=self._readonly, is_derived=True)
            self._opened = OpenFiles(self._path / name for name in (DATA_FILE, LOCK_FILE))
        return self._env

    def close(self) -> None:
        """Close the environment. The next use opens it again."""
        self._opened = OpenFiles(())
        if self._env is not None:
            self._env.close()
            self._env = None

    @contextmanager
    def read(self) -> Generator[Rows]:
        """Yield a snapshot. It is empty if the table was built from another log, or a longer one.

        Raises:
            StoreError: the table cannot be read; DISK-04, the caller has read a damaged row.
        """
        with store_errors("reading", self._path):
            txn = self._open().begin()
        try:
            with txn:
                tag = txn.get(_COVERED, b"")
                size = int.from_bytes(tag[:8])
                yield Rows(txn, size) if 0 < size <= self._log.size and tag == self._tag(size) else Rows(None, 0)
        except _DamagedRowError:
            raise self._log.damage.add_derived(self._path) from None
        except lmdb.Error:  # only these: ``store_errors`` would take the caller's own errors for damage
            with store_errors("reading", self._path):
                raise

    def write(self, rows: Rows, size: int) -> None:
        """Store a snapshot's changes, with which the table covers ``size`` leaves.

        Raises:
            StoreError: the table cannot be written.
        """
        tag = self._tag(size)
        with store_errors("writing", self._path), self._open().begin(write=True) as txn:
            if not rows.size:
                txn.drop(self._open().open_db(txn=txn), delete=False)
            for key, value in sorted(rows.changes.items()):
                txn.put(key, _add_checksum(key, value))
            txn.put(_COVERED, tag)

    def _tag(self, size: int) -> bytes:
        """Identify the log at ``size`` by its Merkle root."""
        if int.from_bytes(self._last_tag[:8]) != size:
            self._last_tag = schema.u64(size) + _VERSION + self._log.hash_reader(size).root() + self._sponsor.encode()
        return self._last_tag
