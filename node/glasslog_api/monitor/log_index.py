"""The monitor's index of a log: all attestations, and the other entries that alerts can be about (MN2).

The index does not depend on what is watched, so a new watch is applied to it without reading the log again.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from enum import StrEnum
from typing import NamedTuple

from glasslog.audit.listeners import AuditedBlock
from glasslog.audit.parallel_ranges import decode_range
from glasslog.audit.reconfigurations import describe_epoch
from glasslog.claims import Claims
from glasslog.claims.index.attestation_reader import credit_relayed
from glasslog.claims.index.claim_store import Batch, Relayed
from glasslog.crypto.tiles import split_entries
from glasslog.ledger.entry import Genesis
from glasslog.ledger.membership import Membership, read_genesis
from glasslog.ledger.stub import find_stubs
from glasslog.publishers.statements import ParsedAdmission, VerifiedKeySet
from glasslog.publishers.withheld_envelope import WithheldEnvelope
from glasslog.reconfiguration.epoch_history import EpochHistory, EpochMembership
from glasslog_reader.auditing.sqlite_attestation_store import SqliteClaimStore

_TABLES = (
    "TABLE IF NOT EXISTS setting (name TEXT PRIMARY KEY, value)",
    "TABLE IF NOT EXISTS event (idx INTEGER, kind TEXT, author TEXT, name TEXT, publisher BLOB, text TEXT, size INT)",
    "INDEX IF NOT EXISTS event_index ON event (idx)",
    "TABLE IF NOT EXISTS link (relation TEXT, key BLOB, value, PRIMARY KEY (relation, key, value)) WITHOUT ROWID",
)


class EventKind(StrEnum):
    """The kinds of entries, and of groups of entries, that are not indexed as attestations."""

    BLOCK = "block"
    ENVELOPE = "envelope"
    REJECTED = "rejected"  # an admission, key set or envelope that does not count
    ADMISSION = "admission"
    KEY_SET = "key set"
    EPOCH = "epoch"
    MEMBER = "member"
    STUB = "stub"


class Event(NamedTuple):
    """``size`` leaves from log index ``at``, logged by the member ``author``, about a name or publisher ID."""

    at: int
    kind: str
    author: str = ""
    name: str = ""
    publisher: bytes | None = None
    text: str = ""
    size: int = 1


class LogIndex(SqliteClaimStore):
    """A claim store with events, settings and named relations. A change lasts only once it is committed.

    An index that other software built is emptied, because that may have skipped types that this one knows.
    """

    def __init__(self, database: sqlite3.Connection, software: str) -> None:
        super().__init__(database)
        self._create_own()
        if self.get("software") != software:
            self.clear()
            self.set("software", software)
        self.commit()

    def _create_own(self) -> None:
        for definition in _TABLES:
            self._db.execute(f"CREATE {definition}")

    def clear(self) -> None:
        """Forget the log."""
        super().clear()
        for table in ("event", "link"):
            self._db.execute(f"DROP TABLE {table}")
        self._db.execute("DELETE FROM setting WHERE name != 'software'")
        self._create_own()

    def commit(self) -> None:
        """Keep the changes since the last commit."""
        self._db.execute("COMMIT")
        self._db.execute("BEGIN IMMEDIATE")

    def roll_back(self) -> None:
        """Discard the changes since the last commit."""
        self._db.rollback()
        self._db.execute("BEGIN IMMEDIATE")
        self._indexed = False  # the rollback may have dropped the indexes
        self._create()
        self._forget_answers()

    def get(self, name: str) -> object:
        """Return a setting; None if it was never set."""
        row = self._db.execute("SELECT value FROM setting WHERE name = ?", (name,)).fetchone()
        return None if row is None else row[0]

    def set(self, name: str, value: int | str | bytes) -> None:
        """Change a setting."""
        self._db.execute("INSERT OR REPLACE INTO setting VALUES (?, ?)", (name, value))

    def read_epochs(self) -> EpochHistory:
        """Return the members of each epoch, as far as the log was scanned."""
        founding, saved = self.get("founding"), self.get("scan")
        if not isinstance(founding, bytes) or not isinstance(saved, bytes):
            return ()
        _, founders = read_genesis(split_entries(founding))
        return (EpochMembership(founders), *decode_range(saved).epoch_history)  # the scan has only the later epochs

    def link(self, relation: str, key: bytes, value: int | str) -> bool:
        """Add a pair to a relation, and return whether it is new."""
        return self._db.execute("INSERT OR IGNORE INTO link VALUES (?, ?, ?)", (relation, key, value)).rowcount > 0

    def linked(self, relation: str, key: bytes, most: int = -1) -> list[str]:
        """Return a key's values in a relation, as text."""
        query = "SELECT value FROM link WHERE relation = ? AND key = ? LIMIT ?"
        return [str(value) for (value,) in self._db.execute(query, (relation, key, most))]

    def list_linked(self, relation: str) -> list[str]:
        """Return the distinct values of all keys in a relation, as text."""
        query = "SELECT DISTINCT value FROM link WHERE relation = ? ORDER BY value"
        return [str(value) for (value,) in self._db.execute(query, (relation,))]

    def clear_links(self) -> None:
        """Empty all relations."""
        self._db.execute("DELETE FROM link")

    def record(self, event: Event) -> None:
        """Add an event."""
        self._db.execute("INSERT INTO event VALUES (?, ?, ?, ?, ?, ?, ?)", event)

    def find_origin(self, index: int) -> Event | None:
        """Return the envelope at a log index, or else the block that has it."""
        query = (
            "SELECT * FROM event WHERE idx <= ? AND (kind = ? OR (kind = ? AND idx = ?)) ORDER BY idx DESC, kind DESC"
        )
        row = self._db.execute(query, (index, EventKind.BLOCK, EventKind.ENVELOPE, index)).fetchone()
        return None if row is None else Event._make(row)

    def events_from(self, start: int) -> Iterator[Event]:
        """Yield the events from a log index on."""
        return map(Event._make, self._db.execute("SELECT * FROM event WHERE idx >= ? ORDER BY idx", (start,)))


class IndexWriter(Claims):
    """An audit listener that fills a ``LogIndex``."""

    def __init__(self, index: LogIndex) -> None:
        super().__init__(index)
        self._log_index = index

    def founded(self, genesis: Genesis, membership: Membership) -> None:
        """Index the first members, unless an earlier scan has."""
        super().founded(genesis, membership)
        for at, member in enumerate(membership.members if self._log_index.last_height() is None else (), 1):
            self._log_index.record(Event(at, EventKind.MEMBER, member.name, member.name))

    def take_block(self, block: AuditedBlock) -> None:
        """Index a block and its attestations."""
        super().take_block(block)
        self._log_index.record(Event(block.first_index, EventKind.BLOCK, block.header.author, size=len(block.entries)))
        for index in find_stubs(block.entries, block.first_index):
            self._log_index.record(Event(index, EventKind.STUB, block.header.author))

    def enter_epoch(self, epoch_info: EpochMembership) -> None:
        """Index a reconfiguration, and the members that it admits."""
        epoch, at = describe_epoch(self.epoch_history[-1], epoch_info, None), epoch_info.begins - 1
        super().enter_epoch(epoch_info)
        if epoch_info.is_founding:
            return
        self._log_index.record(Event(at, EventKind.EPOCH, text=f"Epoch {epoch.epoch} begins: {epoch.describe()}."))
        for name in epoch.joined:
            self._log_index.record(Event(at, EventKind.MEMBER, name, name))

    def add(self, batch: Batch) -> None:
        """Store a batch, and index its admissions, key sets and envelopes."""
        credited = credit_relayed(batch, self._registry)
        rejected = dict(credited.rejected)
        for relayed in batch.relayed:
            if (event := _describe(relayed, rejected.get(relayed.at))) is not None:
                self._log_index.record(event)
        super().add(credited)


def _describe(relayed: Relayed, rejection: str | None) -> Event | None:
    at, sponsor, _, entry, _ = relayed
    if isinstance(entry, str | WithheldEnvelope):
        return None  # it is malformed, withheld or wrongly signed, so it names nobody
    name = entry.names[0] if isinstance(entry, VerifiedKeySet) else entry.name
    if rejection is not None:
        kind, text = EventKind.REJECTED, rejection
    elif isinstance(entry, VerifiedKeySet):
        kind = EventKind.KEY_SET
        text = f"serial {entry.serial}, signing keys: {len(entry.keys)}, disowned keys: {len(entry.disowned)}"
    elif isinstance(entry, ParsedAdmission):
        kind, text = EventKind.ADMISSION, entry.predicate.status
    else:
        kind, text = EventKind.ENVELOPE, ""
    return Event(at, kind, sponsor, name, entry.publisher, text)
