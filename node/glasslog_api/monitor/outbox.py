"""Alerts, and the durable queue in which they wait for each sink (specs/protocol/monitor.md, MN9 and MN10)."""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Generator, Iterable, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from hashlib import sha256
from pathlib import Path
from threading import Lock
from typing import Any, NamedTuple

from glasslog.claims.index.typed_attestation import Claim
from glasslog.encoding import codec
from glasslog.predicates.base import Predicate
from glasslog_host.errors import refuse
from glasslog_host.text_files import on_one_line

STATE_VERSION = 1
OPTIONAL_KINDS = (
    "own-entry",
    "withheld",
    "name",
    "weights",
    "fingerprint",
    "withdrawal",
    "finding",
    "pins",
    "keys",
    "members",
    "unmatched",
    "allowed",
    "refused",
)
"""The kinds of alert that a user can turn off. Those about the log's health are always raised."""
_ID_DOMAIN = "glasslog/alert/v1"
_TABLES = """
CREATE TABLE IF NOT EXISTS alert (number INTEGER PRIMARY KEY, id TEXT UNIQUE, line TEXT);
CREATE TABLE IF NOT EXISTS pending (sink TEXT, number INTEGER, failures INTEGER, PRIMARY KEY (sink, number));
CREATE INDEX IF NOT EXISTS queue ON pending (sink, failures, number);
CREATE TABLE IF NOT EXISTS condition (name TEXT PRIMARY KEY, value TEXT);
"""


@dataclass(frozen=True, slots=True)
class Alert:
    """Something that concerns the user. ``key`` tells it from all other alerts of its kind, whenever it is raised."""

    kind: str
    key: tuple[int | str | bytes, ...]
    text: str
    index: int | None = None
    author: str | None = None
    publisher: bytes | None = None
    details: Mapping[str, object] = field(default_factory=dict[str, object])

    @classmethod
    def about(
        cls, claim: Claim[Predicate], kind: str, key: tuple[int | str | bytes, ...], text: str, **details: object
    ) -> Alert:
        """Return an alert about an attestation."""
        return cls(kind, key, text, claim.index, claim.author, claim.credit and claim.credit.publisher, details)

    def to_value(self, origin: str, genesis_hash: bytes) -> dict[str, object]:
        """Return the alert as the JSON object that every sink gets."""
        identifier = _make_id(genesis_hash, self.kind, *self.key)
        return {
            "id": identifier,
            "kind": self.kind,
            "log": origin,
            "index": self.index,
            "author": self.author,
            "publisher": self.publisher and self.publisher.hex(),
            "text": on_one_line(self.text),
            "details": dict(self.details),
            "raised": datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
        }


def _make_id(*parts: int | str | bytes) -> str:
    return sha256(codec.encode([_ID_DOMAIN, *parts])).hexdigest()[:32]


def name_author(claim: Claim[Predicate]) -> str:
    """Return an attestation's author; a publisher with its ID, because its name is only its sponsor's claim."""
    return claim.author if claim.credit is None else f"{claim.author} (publisher {claim.credit.publisher.hex()})"


class Queued(NamedTuple):
    """An alert that waits for a sink, as one line of JSON."""

    number: int
    id: str
    line: str


class Outbox:
    """Every alert that was raised, the sinks that still lack it, and the log's ongoing conditions. Thread-safe."""

    def __init__(self, database: sqlite3.Connection, sinks: Sequence[str]) -> None:
        self._db, self._sinks, self._lock = database, sinks, Lock()

    def add(self, alerts: Iterable[Mapping[str, object]], conditions: Mapping[str, str] | None = None) -> None:
        """Queue the alerts that were never raised before, and set conditions, in one durable transaction."""
        with self._lock, self._db:
            for alert in map(self._renew_if_changed, alerts):
                added = self._db.execute(
                    "INSERT OR IGNORE INTO alert (id, line) VALUES (?, ?)", (alert["id"], json.dumps(alert))
                )
                rows = [(sink, added.lastrowid) for sink in self._sinks if added.rowcount]
                self._db.executemany("INSERT INTO pending VALUES (?, ?, 0)", rows)
            self._db.executemany("INSERT OR REPLACE INTO condition VALUES (?, ?)", (conditions or {}).items())

    def _renew_if_changed(self, alert: Mapping[str, Any]) -> Mapping[str, Any]:
        """Give an alert another ID if its cause has become an objection, a different one, or a result that counts."""
        objection = alert["details"].get("objection")
        row = objection and self._db.execute("SELECT line FROM alert WHERE id = ?", (alert["id"],)).fetchone()
        if not row:
            return alert
        details = json.loads(row[0])["details"]
        first = details.get("objection", objection)  # release 0.3.0 stored no objections
        if first is not None and first["code"] == objection["code"]:
            has_come_to_count = alert["details"].get("counts") and details.get("counts") is False  # a lead has one code
            return {**alert, "id": _make_id(alert["id"], "counts")} if has_come_to_count else alert
        return {**alert, "id": _make_id(alert["id"], objection["code"])}

    def condition(self, name: str) -> str:
        """Return a condition's value; empty if it does not hold."""
        with self._lock:
            row = self._db.execute("SELECT value FROM condition WHERE name = ?", (name,)).fetchone()
        return "" if row is None else str(row[0])

    def list_queued(self, sink: str, most: int) -> list[Queued]:
        """Return a sink's next alerts. Those that failed come last, so that a refused one holds up no other."""
        query = "SELECT number, id, line FROM pending JOIN alert USING (number) WHERE sink = ?"
        with self._lock:
            rows = self._db.execute(f"{query} ORDER BY failures, number LIMIT ?", (sink, most)).fetchall()
        return [Queued(*row) for row in rows]

    def settle(self, sink: str, alert: Queued, *, is_delivered: bool) -> None:
        """Record the result of a delivery."""
        change = "DELETE FROM pending" if is_delivered else "UPDATE pending SET failures = failures + 1"
        with self._lock, self._db:
            self._db.execute(f"{change} WHERE sink = ? AND number = ?", (sink, alert.number))

    def close(self) -> None:
        """Close the database, once no thread is using it."""
        with self._lock:
            self._db.close()

    def count_queued(self) -> dict[str, int]:
        """Count the undelivered alerts by sink, also for sinks of earlier runs."""
        with self._lock:
            return dict(self._db.execute("SELECT sink, count(*) FROM pending GROUP BY sink").fetchall())


@contextmanager
def open_outbox(path: Path, sinks: Sequence[str]) -> Generator[Outbox]:
    """Open or create the queue, whose version is that of the whole state folder.

    Raises:
        OperatingError: MONITOR-02, the state has a newer version.
    """
    database = sqlite3.connect(path, check_same_thread=False)
    with closing(Outbox(database, sinks)) as outbox:
        version = database.execute("PRAGMA user_version").fetchone()[0]
        if version > STATE_VERSION:
            refuse("MONITOR-02", f"{path.parent} has version {version}, but this glasslog reads only {STATE_VERSION}")
        settings = f"PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA user_version = {STATE_VERSION};"
        database.executescript(settings + _TABLES)
        yield outbox
