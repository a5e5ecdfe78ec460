"""Keep each attestation's results in an audit's state, and check again only what new entries can change."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterable, Iterator
from hashlib import blake2b

import cbor2

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.claim_store import WHOLE_LOG, StoreQuery
from glasslog.claims.rules.check_dependencies import RecordedCheck, list_changes
from glasslog.claims.rules.rule_engine import Outcome, RuleInstance
from glasslog.claims.rules.single_pass import Checked
from glasslog_reader.auditing.sqlite_attestation_store import SqliteClaimStore
from glasslog_reader.trusted_examiners import view_trusting

type CheckEach = Callable[[Iterable[int]], Iterable[RecordedCheck]]
"""A function that checks the members' attestations at some log indices."""

_TABLES = {
    "checked": "(size INTEGER, context TEXT)",
    "result": "(idx INTEGER PRIMARY KEY, data BLOB)",
    "dependency": "(query INTEGER, idx INTEGER, PRIMARY KEY (query, idx)) WITHOUT ROWID",
}
_TEMPORARY_TABLES = {
    "changed_query": "(query INTEGER PRIMARY KEY)",
    "outdated": "(idx INTEGER PRIMARY KEY)",
    "new_dependency": "(query INTEGER, idx INTEGER)",  # sorted once, because random inserts into a large tree are slow
}


class SavedResults:
    """The results for the attestations in a store, in the same database and transaction."""

    def __init__(self, database: sqlite3.Connection, store: SqliteClaimStore, trust: tuple[str, ...] = ()) -> None:
        self._db, self._store, self._trust = database, store, trust
        for name, columns in _TABLES.items():
            database.execute(f"CREATE TABLE IF NOT EXISTS {name} {columns}")
        for name, columns in _TEMPORARY_TABLES.items():
            database.execute(f"CREATE TEMPORARY TABLE IF NOT EXISTS {name} {columns}")

    def clear(self) -> None:
        """Drop and recreate the tables, since another glasslog version may have used a different schema."""
        for name, columns in _TABLES.items():
            self._db.execute(f"DROP TABLE {name}")
            self._db.execute(f"CREATE TABLE {name} {columns}")

    def update(self, claims: Claims, check_each: CheckEach) -> None:
        """Check the new attestations, and those whose queries have new answers."""
        claims = view_trusting(claims, self._trust)
        context = self._describe_context(claims)
        saved = self._db.execute("SELECT size FROM checked WHERE context = ?", (context,)).fetchone()
        if saved is None:
            self._empty(_TABLES)
        indices = claims.select(self._store.every()) if saved is None else self._forget_outdated(claims, saved[0])
        for checked, queries in check_each(indices):
            if checked.instances or checked.contested:
                self._db.execute("INSERT INTO result VALUES (?, ?)", (checked.at, _encode(checked)))
            rows = [(_hash_query(query), checked.at) for query in ([WHOLE_LOG] if WHOLE_LOG in queries else queries)]
            self._db.executemany("INSERT INTO new_dependency VALUES (?, ?)", rows)
        self._db.execute("INSERT OR IGNORE INTO dependency SELECT query, idx FROM new_dependency ORDER BY query, idx")
        self._empty([*_TEMPORARY_TABLES, "checked"])
        self._db.execute("INSERT INTO checked VALUES (?, ?)", (claims.size, self._describe_context(claims)))

    def _describe_context(self, claims: Claims) -> str:
        """Return what must be unchanged for any result to be reused: the facts that all rules read, and a checksum."""
        checksum = blake2b(digest_size=16)
        for row in self._db.execute("SELECT idx, data FROM result ORDER BY idx"):
            checksum.update(cbor2.dumps(row))
        authors = f"publishers: {claims.store.has_publishers}, examiners: {sorted(claims.examiners)}"
        return f"{len(claims.epoch_history)} epochs, {authors}, {checksum.hexdigest()}"

    def __iter__(self) -> Iterator[Checked]:
        """Yield the results in log order."""
        return (_decode(*row) for row in self._db.execute("SELECT idx, data FROM result ORDER BY idx"))

    def _forget_outdated(self, claims: Claims, size: int) -> Iterator[int]:
        """Delete the results that the entries from log index ``size`` on can change, and return what to check."""
        execute = self._db.execute
        execute("INSERT INTO changed_query VALUES (?)", (_hash_query(WHOLE_LOG),))
        for index, queries in list_changes(claims, self._store.attestations_from(size)):
            execute("INSERT OR IGNORE INTO outdated VALUES (?)", (index,))
            rows = [(_hash_query(query),) for query in queries]
            self._db.executemany("INSERT OR IGNORE INTO changed_query VALUES (?)", rows)
        execute("INSERT OR IGNORE INTO outdated SELECT idx FROM dependency WHERE query IN changed_query")
        execute("DELETE FROM dependency WHERE query IN changed_query")  # other old rows cost at most one more check
        execute("DELETE FROM result WHERE idx IN outdated")
        outdated = execute("SELECT idx FROM outdated ORDER BY idx")
        return claims.select(index for (index,) in outdated)

    def _empty(self, tables: Iterable[str]) -> None:
        for name in tables:
            self._db.execute(f"DELETE FROM {name}")  # noqa: S608 - our tables


def _hash_query(query: StoreQuery) -> int:
    """Return a query's short key. A collision only causes an unnecessary check."""
    role, algorithm, digest, type_uri = query
    return int.from_bytes(
        blake2b(f"{role} {algorithm} {type_uri} ".encode() + digest, digest_size=8).digest(), signed=True
    )


def _encode(checked: Checked) -> bytes:
    instances = [
        (part, each.outcome.value, each.indices, each.fact, each.charged, each.count)
        for part, each in checked.instances
    ]
    return cbor2.dumps([instances, checked.contested])


def _decode(index: int, data: bytes) -> Checked:
    rows, contested = cbor2.loads(data)
    instances = [
        (part, RuleInstance(Outcome(outcome), tuple(indices), fact, charged, count=count))
        for part, outcome, indices, fact, charged, count in rows
    ]
    return Checked(index, instances, None if contested is None else (contested[0], contested[1]))
