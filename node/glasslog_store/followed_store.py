"""Read a node's store from another process for a long time, although a rebuild may replace its file (S25, S26)."""

from __future__ import annotations

from collections.abc import Generator, Sequence
from contextlib import contextmanager
from pathlib import Path
from threading import RLock

from glasslog_store.lmdb_environment import DATA_FILE
from glasslog_store.open_files import identify_file
from glasslog_store.store import Store


def identify_data_file(data: Path) -> tuple[int, int] | None:
    """Return what changes when a store's file is replaced; None if it has none. Call this before opening the store."""
    return identify_file(data / DATA_FILE)


class FollowedStore:
    """A read-only store that is opened again whenever its file was replaced or got new tables.

    It raises as ``Store.open``.
    """

    def __init__(self, data: Path, genesis: Sequence[bytes], *, follows: bool) -> None:
        self.data = data
        self._genesis = genesis
        self._follows = follows
        self._lock = RLock()
        self._file = identify_data_file(data)
        self._store: Store | None = self._open()

    def _open(self) -> Store:
        return Store.open(self.data, readonly=True, follows=self._follows, genesis=self._genesis)

    @contextmanager
    def read(self) -> Generator[Store]:
        """Yield the current store to one thread at a time, so that it is never closed during a read."""
        with self._lock:
            file = identify_data_file(self.data)
            if file != self._file or (self._store is not None and self._store.environment.has_new_tables()):
                self.close()
            if self._store is None:
                self._file = file
                self._store = self._open()
            yield self._store

    def close(self) -> None:
        """Close the store."""
        with self._lock:
            if self._store is not None:
                self._store.close()
                self._store = None
