"""Keep the result of one wide search in a temporary database, so that many narrow searches need not read the log."""

from __future__ import annotations

import sqlite3
import weakref
from collections.abc import Callable, Iterable

import cbor2

from glasslog.publishers.registry import Credit
from glasslog_host.errors import OperatingError
from glasslog_reader.searching.log_entry import Entry
from glasslog_reader.searching.query import Query

_TABLES = """
PRAGMA journal_mode = OFF;
CREATE TABLE entry (idx INTEGER PRIMARY KEY, leaf BLOB, credit BLOB);
CREATE TABLE term (value, type INTEGER, idx INTEGER);
"""
_ANY = 0  # the term of every entry


class EntryTable:
    """Attestations by their digests and by the words of their names. ``parse`` is a cached ``Entry.parse``."""

    def __init__(self, entries: Iterable[Entry], parse: Callable[[int, bytes], Entry | None]) -> None:
        """Raise OperatingError STATE-01 if the database cannot be written."""
        self._parse, self._types = parse, dict[str, int]()
        self._db = sqlite3.connect("", check_same_thread=False)  # any thread may run the finalizer
        weakref.finalize(self, self._db.close)
        try:
            self._db.executescript(_TABLES)
            for entry in entries:
                self._add(entry)
            self._db.execute("CREATE INDEX by_value ON term (value, type, idx)")
            self._db.commit()
        except sqlite3.Error as error:
            raise OperatingError("STATE-01", f"a temporary database: {error}") from error

    def _add(self, entry: Entry) -> None:
        credit = None if entry.credit is None else cbor2.dumps([entry.credit, entry.disowned_at])
        self._db.execute("INSERT INTO entry VALUES (?, ?, ?)", (entry.index, entry.leaf, credit))
        kind = self._types.setdefault(entry.type, len(self._types))
        terms = {_ANY, *entry.words, *(value for _, value in entry.searchable if isinstance(value, bytes))}
        self._db.executemany("INSERT INTO term VALUES (?, ?, ?)", [(term, kind, entry.index) for term in terms])

    def select(self, query: Query) -> list[Entry]:
        """Return the attestations that ``query.matches``, in log order."""
        uris = [uri for uri in query.types or self._types if uri in self._types and uri.startswith(query.type_prefix)]
        types = ",".join(str(self._types[uri]) for uri in uris)
        statement = f"SELECT idx FROM term WHERE value = ? AND type IN ({types}) LIMIT ?"  # noqa: S608 - only integers

        def find(term: object, limit: int = -1) -> list[int]:
            return [index for (index,) in self._db.execute(statement, (term, limit))]

        rarest = min(query.words, key=lambda word: len(find(word, limit=64)), default=_ANY)
        indices = {index for term in query.digests or [rarest] for index in find(term)}
        return list(filter(query.matches, map(self._read, sorted(indices))))

    def _read(self, index: int) -> Entry:
        leaf, credited = self._db.execute("SELECT leaf, credit FROM entry WHERE idx = ?", (index,)).fetchone()
        entry = self._parse(index, leaf)
        assert entry is not None, "only attestations are stored"
        if credited is None:
            return entry
        credit, disowned_at = cbor2.loads(credited)
        return entry.credited(Credit(*credit), disowned_at)
