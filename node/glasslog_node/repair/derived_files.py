"""Discard the files that a node derives from its log, so that it builds them again (storage.md, S26)."""

from __future__ import annotations

import shutil
import struct
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

import lmdb

from glasslog_host.errors import StoreError
from glasslog_store.damage import DamageReports, OwnRowsDamageError
from glasslog_store.leaf_reader import LeafReader
from glasslog_store.lmdb_environment import DATA_FILE, LOCK_FILE, store_errors
from glasslog_store.search_index import INDEX_SUFFIX, Row, SearchIndex

PUBLISHERS_SUFFIX = ".publishers"
SITE_SUFFIX = ".site"
MAPPED_SUFFIXES = (INDEX_SUFFIX, PUBLISHERS_SUFFIX)  # the folders of LMDB files


class DerivedDamageError(StoreError):
    """A folder that is derived from the log is damaged. The node discards it, and builds it again."""

    def __init__(self, folder: Path, fact: str) -> None:
        super().__init__("DISK-04", f"{folder} is damaged: {fact}")
        self.folder = folder


def locate_derived(data: Path, suffix: str) -> Path:
    """Return the path of a derived folder beside a store."""
    return data.with_name(data.name + suffix)


def discard(folder: Path) -> None:
    """Delete the derived content of a folder that no process writes.

    Raises:
        StoreError: STORE-05.
    """
    with store_errors("removing", folder):
        if folder.name.endswith(SITE_SUFFIX):
            # In one step, so that a partly deleted index is never taken as complete.
            discarded = folder / ".discarded"
            shutil.rmtree(discarded, ignore_errors=True)
            if (folder / "index").exists():
                (folder / "index").rename(discarded)
            shutil.rmtree(discarded, ignore_errors=True)
            return
        for name in (LOCK_FILE, DATA_FILE):  # the publishers' folder also has a token
            (folder / name).unlink(missing_ok=True)


def discard_all(data: Path) -> None:
    """Discard everything that is derived from a store. Raises as ``discard``."""
    for suffix in (*MAPPED_SUFFIXES, SITE_SUFFIX):
        discard(locate_derived(data, suffix))


class NodeIndex(SearchIndex):
    """A node's own search index. It reports its damage to ``reports`` and raises ``DerivedDamageError``."""

    def __init__(self, path: Path, reports: DamageReports) -> None:
        self.path = path
        self._reports = reports
        with self._reporting():
            super().__init__(path)

    @contextmanager
    def _reporting(self) -> Generator[None]:
        try:
            yield
        except (lmdb.Error, struct.error) as error:
            raise self._report(str(error)) from error
        except StoreError as error:
            if error.code != "STORE-03" or isinstance(error, OwnRowsDamageError):
                raise
            raise self._report(str(error.__cause__)) from error

    def _report(self, fact: str) -> DerivedDamageError:
        error = DerivedDamageError(self.path, fact)
        self._reports.add(error)
        return error

    @property
    def size(self) -> int:
        """See ``SearchIndex``."""
        with self._reporting():
            return super().size

    def _belongs_to(self, store: LeafReader) -> bool:
        with self._reporting():
            return super()._belongs_to(store)

    def _write(self, rows: list[Row], reached: int, store: LeafReader) -> None:
        with self._reporting():
            super()._write(rows, reached, store)

    def _search(self, kind: int, prefix: bytes, start: int, limit: int) -> list[int]:
        with self._reporting():
            return super()._search(kind, prefix, start, limit)
