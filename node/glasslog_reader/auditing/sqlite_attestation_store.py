"""Store a log's attestations in SQLite, so that large logs need little memory (specs/protocol/auditing.md, Large logs).

SQLite is in the standard library and sorts on disk. Indexes are built once, at the first query, because a bulk build is
several times faster than updating them on every insert.
"""

from __future__ import annotations

import re
import sqlite3
from collections.abc import Iterator, Mapping, Sequence
from functools import lru_cache
from typing import Any

import cbor2

from glasslog.claims.index.claim_store import Batch, Digest, Height, StoreCounts
from glasslog.claims.index.typed_attestation import Attribution
from glasslog.predicates.base import TYPE_PREFIX
from glasslog.predicates.field_types import STATEMENT
from glasslog.publishers.registry import Credit

_TABLES = """
CREATE TABLE IF NOT EXISTS statement (idx INTEGER PRIMARY KEY, type TEXT, id BLOB, leaf BLOB);
CREATE TABLE IF NOT EXISTS subject (digest BLOB, algorithm TEXT, type TEXT, idx INTEGER);
CREATE TABLE IF NOT EXISTS mention (digest BLOB, algorithm TEXT, type TEXT, idx INTEGER);
CREATE TABLE IF NOT EXISTS foreign_statement (id BLOB PRIMARY KEY, found INTEGER) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS sealed (commitment BLOB, author TEXT, idx INTEGER);
CREATE TABLE IF NOT EXISTS opened (commitment BLOB, author TEXT, idx INTEGER);
CREATE TABLE IF NOT EXISTS unreadable (idx INTEGER PRIMARY KEY, fact TEXT);
CREATE TABLE IF NOT EXISTS height (size INTEGER PRIMARY KEY, time BLOB, root BLOB);
CREATE TABLE IF NOT EXISTS others (count INTEGER);
CREATE TABLE IF NOT EXISTS attribution (idx INTEGER PRIMARY KEY, author TEXT, type TEXT, envelope BLOB, record BLOB);
CREATE TABLE IF NOT EXISTS has_retractions (value INTEGER);
CREATE TABLE IF NOT EXISTS rejected (idx INTEGER PRIMARY KEY, fact TEXT);
CREATE TABLE IF NOT EXISTS registry (key BLOB PRIMARY KEY, value BLOB) WITHOUT ROWID;
"""
_INDEXES = (
    "type ON statement (type, idx)",
    "id ON statement (id, idx)",
    "subject_digest ON subject (digest, algorithm, type, idx)",
    "mention_digest ON mention (digest, algorithm, type, idx)",
    "sealed_commitment ON sealed (commitment, author, idx)",
    "opened_commitment ON opened (commitment, author, idx)",
    "height_root ON height (root)",
    "publisher ON attribution (author, type, idx)",
    "envelope ON attribution (envelope)",
)
CACHE_KIB = 32 << 10
_CACHED_QUERIES = 256  # the rules ask the same about an attestation and its neighbours, one after the other
_TIME_BYTES = 8  # stored as bytes: a height's time is an unsigned 64-bit number, and SQLite's integers are signed


class _RegistryTable:
    """The publisher registry's table. It is committed with the attestations, so that an audit can resume."""

    def __init__(self, database: sqlite3.Connection) -> None:
        self._db = database

    def get(self, key: bytes, /) -> bytes | None:
        row = self._db.execute("SELECT value FROM registry WHERE key = ?", (key,)).fetchone()
        return None if row is None else bytes(row[0])

    def __setitem__(self, key: bytes, value: bytes, /) -> None:
        self._db.execute("INSERT OR REPLACE INTO registry VALUES (?, ?)", (key, value))


class SqliteClaimStore:
    """A claim store in a SQLite database, which the caller opens with ``isolation_level=None`` and commits."""

    searches_index = False

    def __init__(self, database: sqlite3.Connection) -> None:
        self._db = database
        self.registry = _RegistryTable(database)
        self._indexed = False
        self._all = lru_cache(_CACHED_QUERIES)(self._query)
        self._with = lru_cache(_CACHED_QUERIES)(self._query_digest)
        self._attribution = lru_cache(_CACHED_QUERIES)(self._query_attribution)
        database.execute(f"PRAGMA cache_size = -{CACHE_KIB}")
        database.execute("PRAGMA temp_store = FILE")  # an index is sorted on disk, not in memory
        self._create()

    def _create(self) -> None:
        for table in filter(str.strip, _TABLES.split(";")):
            self._db.execute(table)
        self.has_publishers = self._db.execute("SELECT 1 FROM attribution LIMIT 1").fetchone() is not None
        self.has_retractions = self._db.execute("SELECT 1 FROM has_retractions").fetchone() is not None

    def add(self, batch: Batch) -> None:
        """See ``ClaimStore``."""
        self._forget_answers()
        many = self._db.executemany
        many("INSERT INTO statement VALUES (?, ?, ?, ?)", ((s.at, s.type, s.id, s.leaf) for s in batch.statements))
        typed = [(stored, _shorten(stored.type)) for stored in batch.statements]
        subjects = ((value, algorithm, kind, s.at) for s, kind in typed for algorithm, value in s.subjects)
        many("INSERT INTO subject VALUES (?, ?, ?, ?)", subjects)
        mentions = ((value, algorithm, kind, s.at) for s, kind in typed for algorithm, value in s.mentions)
        many("INSERT INTO mention VALUES (?, ?, ?, ?)", mentions)
        if not self.has_retractions and batch.has_retractions:
            self._db.execute("INSERT INTO has_retractions VALUES (1)")
            self.has_retractions = True
        many("INSERT INTO sealed VALUES (?, ?, ?)", ((s.commitment, s.author, s.at) for s in batch.sealed))
        many("INSERT INTO opened VALUES (?, ?, ?)", ((s.commitment, s.author, s.at) for s in batch.opened))
        many("INSERT INTO unreadable VALUES (?, ?)", batch.unreadable)
        credited = [
            (s.at, by.author, s.type, by.envelope, cbor2.dumps(by)) for s in batch.statements if (by := s.attribution)
        ]
        many("INSERT INTO attribution VALUES (?, ?, ?, ?, ?)", credited)
        self.has_publishers |= bool(credited)
        many("INSERT INTO rejected VALUES (?, ?)", batch.rejected)
        self.add_foreign(dict.fromkeys(batch.foreign, True))
        heights = ((size, time.to_bytes(_TIME_BYTES), root) for size, time, root in batch.heights)
        many("INSERT INTO height VALUES (?, ?, ?)", heights)
        if batch.others:
            self._db.execute("INSERT INTO others VALUES (?)", (batch.others,))

    def clear(self) -> None:
        """Drop and recreate all tables, since another glasslog version may have used a different schema."""
        for table in re.findall(r"EXISTS (\w+)", _TABLES):
            self._db.execute(f"DROP TABLE IF EXISTS {table}")
        self._create()
        self._indexed = False
        self._forget_answers()

    def counts(self) -> StoreCounts:
        """See ``ClaimStore``."""
        queries = ("count(*) FROM statement", "count(*) FROM unreadable", "coalesce(sum(count), 0) FROM others")
        statements, unreadable, others = (self._first_row(f"SELECT {query}")[0] for query in queries)
        sealed = self._first_row("SELECT count(*) FROM (SELECT DISTINCT commitment, author FROM sealed)")[0]
        return StoreCounts(statements, sealed, unreadable, others)

    def has(self, index: int) -> bool:
        """See ``ClaimStore``."""
        return bool(self._all("SELECT idx FROM statement WHERE idx = ?", index))

    def leaf(self, index: int) -> bytes:
        """See ``ClaimStore``."""
        return bytes(self._db.execute("SELECT leaf FROM statement WHERE idx = ?", (index,)).fetchone()[0])

    def attribution(self, index: int) -> Attribution | None:
        """See ``ClaimStore``."""
        return self._attribution(index) if self.has_publishers else None

    def count_publishers(self) -> tuple[int, int]:
        """See ``ClaimStore``."""
        publishers, attestations = self._first_row("SELECT count(DISTINCT author), count(*) FROM attribution")
        return publishers, attestations

    def rejected(self) -> Iterator[tuple[int, str]]:
        """See ``ClaimStore``."""
        yield from self._db.execute("SELECT idx, fact FROM rejected ORDER BY idx")

    def every(self, type_uri: str | None = None, publisher: str | None = None) -> Iterator[int]:
        """See ``ClaimStore``."""
        self._index()
        table, conditions = "statement", ["1" if type_uri is None else "type = :type"]
        if publisher:
            table, conditions = "attribution", [*conditions, "author = :author"]
        elif publisher is not None and self.has_publishers:
            conditions.append("idx NOT IN (SELECT idx FROM attribution)")
        query = f"SELECT idx FROM {table} WHERE {' AND '.join(conditions)} ORDER BY idx"  # noqa: S608 - our tables
        yield from (index for (index,) in self._db.execute(query, {"type": type_uri, "author": publisher}))

    def attestations_from(self, start: int) -> Iterator[int]:
        """Yield the log indices of the attestations from a log index on."""
        self._index()
        return (
            index for (index,) in self._db.execute("SELECT idx FROM statement WHERE idx >= ? ORDER BY idx", (start,))
        )

    def named(self, statement: bytes) -> Sequence[int]:
        """See ``ClaimStore``."""
        found = self._all("SELECT idx FROM statement WHERE id = ? ORDER BY idx", statement)
        if not found and self.has_publishers:
            found = self._all("SELECT idx FROM attribution WHERE envelope = ? ORDER BY idx", statement)
        return [index for (index,) in found]

    def about(self, digest: Digest, type_uri: str | None = None) -> Sequence[int]:
        """See ``ClaimStore``."""
        return self._with("subject", digest, type_uri)

    def mentioning(self, digest: Digest, type_uri: str | None = None) -> Sequence[int]:
        """See ``ClaimStore``."""
        return self._with("mention", digest, type_uri)

    def unknown(self) -> Iterator[bytes]:
        """See ``ClaimStore``."""
        self._index()
        rows = self._db.execute(
            """
            SELECT digest FROM mention m
            WHERE algorithm = ? AND NOT EXISTS (SELECT 1 FROM statement WHERE id = m.digest)
            AND NOT EXISTS (SELECT 1 FROM foreign_statement WHERE id = m.digest)
            AND NOT EXISTS (SELECT 1 FROM attribution WHERE envelope = m.digest)
            GROUP BY digest ORDER BY min(idx IN (SELECT idx FROM attribution)), digest
            """,
            (STATEMENT,),
        )
        yield from (digest for (digest,) in rows)

    def add_foreign(self, ids: Mapping[bytes, bool]) -> None:
        """See ``ClaimStore``."""
        self._db.executemany("INSERT OR REPLACE INTO foreign_statement VALUES (?, ?)", ids.items())
        self._forget_answers()

    def is_foreign(self, statement: bytes) -> bool | None:
        """See ``ClaimStore``."""
        found = self._all("SELECT found FROM foreign_statement WHERE id = ?", statement)
        return bool(found[0][0]) if found else None

    def sealed(self, author: str, commitment: bytes) -> int | None:
        """See ``ClaimStore``."""
        return self._first_row("SELECT min(idx) FROM sealed WHERE commitment = ? AND author = ?", commitment, author)[0]

    def seals(self) -> Iterator[tuple[str, int, bool]]:
        """See ``ClaimStore``."""
        self._index()
        rows = self._db.execute(
            """
            SELECT s.author, min(s.idx) AS first,
                   EXISTS (SELECT 1 FROM opened o WHERE o.commitment = s.commitment AND o.author = s.author)
            FROM sealed s GROUP BY s.commitment, s.author ORDER BY first
            """
        )
        for author, index, is_open in rows:
            yield author, index, bool(is_open)

    def unreadable(self) -> Iterator[tuple[int, str]]:
        """See ``ClaimStore``."""
        yield from self._db.execute("SELECT idx, fact FROM unreadable ORDER BY idx")

    def last_height(self) -> Height | None:
        """See ``ClaimStore``."""
        # A monitor asks while it fills the store. Indexes that were built now would be rewritten at each commit.
        return _height(self._db.execute("SELECT size, time, root FROM height ORDER BY size DESC LIMIT 1").fetchall())

    def height_of(self, index: int) -> Height | None:
        """See ``ClaimStore``."""
        return _height(self._all("SELECT size, time, root FROM height WHERE size > ? ORDER BY size LIMIT 1", index))

    def height_with(self, root: bytes) -> Height | None:
        """See ``ClaimStore``."""
        return _height(self._all("SELECT size, time, root FROM height WHERE root = ? ORDER BY size LIMIT 1", root))

    def _query_digest(self, table: str, digest: Digest, type_uri: str | None) -> Sequence[int]:
        query = f"SELECT idx FROM {table} WHERE digest = ? AND algorithm = ?"  # noqa: S608 - our tables
        algorithm, value = digest
        if type_uri is None:
            return sorted(index for (index,) in self._query(query, value, algorithm))
        rows = self._query(f"{query} AND type = ? ORDER BY idx", value, algorithm, _shorten(type_uri))
        return [index for (index,) in rows]

    def _query_attribution(self, index: int) -> Attribution | None:
        if (row := self._db.execute("SELECT record FROM attribution WHERE idx = ?", (index,)).fetchone()) is None:
            return None
        author, credit, *rest = cbor2.loads(row[0])
        return Attribution(author, credit and Credit(*credit), *rest)

    def _forget_answers(self) -> None:
        self._all.cache_clear()
        self._with.cache_clear()
        self._attribution.cache_clear()

    def _index(self) -> None:
        if not self._indexed:
            for definition in _INDEXES:
                self._db.execute(f"CREATE INDEX IF NOT EXISTS by_{definition}")
            self._indexed = True

    def _query(self, query: str, *values: object) -> Sequence[tuple[int, ...]]:
        self._index()
        return self._db.execute(query, values).fetchall()

    def _first_row(self, query: str, *values: object) -> tuple[int, ...]:
        return self._all(query, *values)[0]


def _shorten(type_uri: str) -> str:
    return type_uri.removeprefix(TYPE_PREFIX)


def _height(found: Sequence[tuple[Any, ...]]) -> Height | None:
    for size, time, root in found:
        return Height(size, int.from_bytes(time), root)
    return None
