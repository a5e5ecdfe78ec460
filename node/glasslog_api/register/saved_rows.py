"""Keep each entry's rows in the audit's state, and describe again only what new entries can change (RG3).

Rows are computed from queries to the claim store and the publishers' registry. They stand for as long as those queries
have the same answers, so each entry is saved with the digests that were asked about, and the kinds of question.
"""

from __future__ import annotations

import heapq
import sqlite3
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from functools import cache
from hashlib import sha256
from typing import cast
from zlib import crc32

import cbor2

from glasslog.audit import Report
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.claim_store import WHOLE_LOG, ClaimStore, StoreQuery
from glasslog.claims.index.result_cache import ResultCache
from glasslog.claims.index.typed_attestation import TITLE_KEY
from glasslog.claims.rules.check_dependencies import RecordingStore, list_changes
from glasslog.publishers.registry import DISOWNED_PREFIX, Table
from glasslog_api.register.entry_rows import LISTED_TYPES, EntryRows, describe_entry
from glasslog_api.register.tables import TABLES
from glasslog_host.version import read_version
from glasslog_reader.auditing.auditor import Auditor

_TABLES = {
    "listed": "(size INTEGER, root BLOB, context TEXT)",
    "listed_entry": "(idx INTEGER PRIMARY KEY, data BLOB)",
    "listed_dependency": "(digest INTEGER, idx INTEGER, kinds INTEGER, PRIMARY KEY (digest, idx)) WITHOUT ROWID",
    "listed_registry": "(key BLOB PRIMARY KEY, value BLOB) WITHOUT ROWID",
}
_EVERY, _REGISTRY = "every", "registry"
_ROW_TYPES = list(TABLES.values())
_PROGRESS_ENTRIES = 64
_CACHED_RESULTS = 16_384  # descendants ask the same about their common ancestors


class _RecordingRegistry:
    """The table of the publishers' registry, which notes each key that is read."""

    def __init__(self, table: Table, results: ResultCache) -> None:
        self._table = table
        self._results = results

    def get(self, key: bytes, /) -> bytes | None:
        self._results.queries.add((_REGISTRY, "", key, None))
        return self._table.get(key)


class _FineRecordingStore(RecordingStore):
    """A recording store that also knows the queries of a verdict, so that few rows depend on the whole log."""

    def __init__(self, store: ClaimStore, results: ResultCache) -> None:
        super().__init__(store, results, None)
        self.has = store.has  # a query has found the index, and entries never go away
        self.registry = _RecordingRegistry(store.registry, results)
        self._list_every = cache(lambda type_uri, publisher: list(store.every(type_uri, publisher)))

    def every(self, type_uri: str | None = None, publisher: str | None = None) -> Iterator[int]:
        self._cache.queries.add(WHOLE_LOG if type_uri is None else (_EVERY, "", b"", type_uri))
        return iter(self._list_every(type_uri, publisher))


class SavedRows:
    """The rows of all listed entries, in the database of an auditor that has read the log up to its checkpoint."""

    def __init__(self, auditor: Auditor, claims: Claims, report: Report) -> None:
        self._db: sqlite3.Connection = auditor.database
        self._auditor = auditor
        self._claims = claims.unguarded
        self._report = report

    def update(self, on_progress: Callable[[int, int], None]) -> int:
        """Describe the new entries and those that they affect, and return their number."""
        context = self._describe_context()
        outdated = self._find_outdated(context)
        results = ResultCache(_CACHED_RESULTS)
        recording = Claims(cast("ClaimStore", _FineRecordingStore(self._claims.store, results)), cache=results)
        recording.epoch_history = self._claims.epoch_history
        recording.records_registry = True
        recording.guard(self._claims.withheld)

        self._db.execute("CREATE TEMPORARY TABLE new_listed_dependency (digest INTEGER, idx INTEGER, kinds INTEGER)")
        for done, index in enumerate(outdated):
            if done % _PROGRESS_ENTRIES == 0:
                on_progress(done, len(outdated))
            results.queries = set()
            described = describe_entry(recording.unguarded, self._report, index)
            data = _encode(described, self._claims.time_of(index))
            self._db.execute("INSERT OR REPLACE INTO listed_entry VALUES (?, ?)", (index, data))
            rows = [(digest, index, kinds) for digest, kinds in _summarise(results.queries).items()]
            self._db.executemany("INSERT INTO new_listed_dependency VALUES (?, ?, ?)", rows)

        # Sorted once, because random inserts into a large tree are slow. An obsolete row costs one more description.
        self._db.execute("INSERT OR REPLACE INTO listed_dependency SELECT * FROM new_listed_dependency ORDER BY 1, 2")
        self._db.execute("DELETE FROM listed")
        report = self._report
        self._db.execute("INSERT INTO listed VALUES (?, ?, ?)", (report.published, report.published_root, context))
        self._db.execute("DELETE FROM listed_registry")
        self._db.execute("INSERT INTO listed_registry SELECT key, value FROM registry")
        self._db.execute("COMMIT")
        return len(outdated)

    def __iter__(self) -> Iterator[tuple[EntryRows, int]]:
        """Yield each entry's rows in log order, with the time of its height in milliseconds."""
        return (_decode(data) for (data,) in self._db.execute("SELECT data FROM listed_entry ORDER BY idx"))

    def _describe_context(self) -> str:
        """Return what must be unchanged for any row to be reused. A disowned key can change any result."""
        query = "SELECT key, value FROM registry WHERE substr(key, 1, 1) = ? ORDER BY key"
        disowned = sha256(cbor2.dumps(self._db.execute(query, (DISOWNED_PREFIX,)).fetchall())).hexdigest()
        store = self._claims.store
        withheld = [entry.index for entry in self._report.withheld], [entry.index for entry in self._claims.withheld]
        facts = (len(self._claims.epoch_history), store.has_publishers, store.has_retractions, disowned, withheld)
        return f"{read_version()} {self._auditor.state_key} {facts}"

    def _find_outdated(self, context: str) -> list[int]:
        size = self._find_saved_size(context)
        store = self._claims.store
        listed = heapq.merge(*(store.every(uri) for kind in LISTED_TYPES for uri in kind.type_uris()))
        if size is None:
            for name, columns in _TABLES.items():
                self._db.execute(f"DROP TABLE IF EXISTS {name}")
                self._db.execute(f"CREATE TABLE {name} {columns}")
            return list(listed)
        if size == self._report.published:
            return []

        affected: set[int] = set()
        changed = {WHOLE_LOG}
        for index, queries in list_changes(self._claims, self._auditor.store.attestations_from(size)):
            affected.add(index)
            changed.update(queries)
            changed.add((_EVERY, "", b"", self._claims.read(index).predicate.type_uri()))
        new_keys = self._db.execute("SELECT key, value FROM registry EXCEPT SELECT key, value FROM listed_registry")
        changed.update((_REGISTRY, "", key, None) for key, _ in new_keys)
        for digest, kinds in _summarise(changed).items():
            found = self._db.execute(
                "SELECT idx FROM listed_dependency WHERE digest = ? AND kinds & ?", (digest, kinds)
            )
            affected.update(index for (index,) in found)
        return [index for index in listed if index in affected]

    def _find_saved_size(self, context: str) -> int | None:
        """Return the size of the log whose rows are saved, if this log extends it and they can be reused."""
        self._db.execute(f"CREATE TABLE IF NOT EXISTS listed {_TABLES['listed']}")
        saved = self._db.execute("SELECT size, root FROM listed WHERE context = ?", (context,)).fetchone()
        if saved is None or self._claims.size_at(saved[1]) != saved[0]:
            return None
        return int(saved[0])


def _summarise(queries: Iterable[StoreQuery]) -> dict[int, int]:
    """Return a short key for each digest, with a bit for each kind of query. A collision only causes needless work."""
    kinds = defaultdict[int, int](int)
    for role, algorithm, digest, type_uri in queries:
        # Such a query only counts, to choose between equivalent searches. Every release of a version "1" makes it.
        if algorithm == TITLE_KEY and type_uri is None:
            continue
        kinds[crc32(digest)] |= _find_bit(role, type_uri)
    return kinds


@cache
def _find_bit(role: str, type_uri: str | None) -> int:
    return 1 << crc32(f"{role} {type_uri}".encode()) % 63


def _encode(described: EntryRows, time: int) -> bytes:
    rows = [(_ROW_TYPES.index(type(row)), tuple(row)) for row in dict.fromkeys(described.rows)]
    return cbor2.dumps([rows, described.judged, time])


def _decode(data: bytes) -> tuple[EntryRows, int]:
    rows, judged, time = cbor2.loads(data)
    return EntryRows([_ROW_TYPES[table](*values) for table, values in rows], judged), time
