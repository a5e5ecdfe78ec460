"""Record durably which attestations a publisher signed under which numbers, before they are sent (PB16).

Ed25519 signatures are deterministic, so a batch's statements and first number give the same envelopes every time.
"""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Generator
from contextlib import closing, contextmanager
from dataclasses import dataclass, fields
from pathlib import Path
from typing import Any

from glasslog_host.errors import OperatingError
from glasslog_host.file_io import cannot_write, hold_lock

_SCHEMA = """
PRAGMA synchronous = EXTRA;
CREATE TABLE IF NOT EXISTS batches (
    key TEXT PRIMARY KEY, signer BLOB, seq INTEGER, count INTEGER, digest BLOB, body BLOB, query TEXT, name TEXT,
    moved INTEGER, submission TEXT, outcome TEXT
);
CREATE INDEX IF NOT EXISTS by_number ON batches (signer, seq);
CREATE INDEX IF NOT EXISTS unsettled ON batches (signer, seq) WHERE outcome IS NULL;
CREATE TABLE IF NOT EXISTS counters (name TEXT PRIMARY KEY, value INTEGER);
"""
CANCELLED = "cancelled"


@dataclass(slots=True)
class Batch:
    """Attestations that one key signed under consecutive numbers.

    Attributes:
        key: The caller's idempotency key.
        signer: The public signing key.
        seq: The first number.
        count: The number of attestations.
        digest: The SHA-256 of the caller's submission.
        body: The attestations in CBOR; empty once they are verified in the log.
        query: The requests' waivers, as a query string.
        name: The name under which they were last signed.
        moved: Whether they were also signed under another name.
        submission: The IDs of the requests in which that name's sponsor accepted all of them, separated by spaces.
        outcome: From the verified log: the submission's final state in JSON, or ``CANCELLED``.
    """

    key: str
    signer: bytes
    seq: int
    count: int
    digest: bytes
    body: bytes
    query: str
    name: str
    moved: bool = False
    submission: str | None = None
    outcome: str | None = None

    @property
    def published(self) -> dict[str, Any] | None:
        """The submission's state, if it was verified in the log."""
        return None if self.outcome in (None, CANCELLED) else dict(json.loads(self.outcome or ""))


class Journal:
    """An open journal. Every change is durable when the method returns."""

    def __init__(self, database: sqlite3.Connection) -> None:
        self._database = database

    def find(self, key: str) -> Batch | None:
        """Return the batch with an idempotency key; None if there is none, or it was cancelled."""
        row = self._database.execute("SELECT * FROM batches WHERE key = ?", (key,)).fetchone()
        return None if row is None or row[-1] == CANCELLED else Batch(*row)

    def list_unsettled(self) -> list[Batch]:
        """Return the batches that are neither verified in the log nor cancelled, in each key's order."""
        rows = self._database.execute("SELECT * FROM batches WHERE outcome IS NULL ORDER BY signer, seq")
        return [Batch(*row) for row in rows]

    def list_due(self, signer: bytes, expected: int) -> list[Batch]:
        """Return a key's batches to send to a sponsor that expects the number ``expected``, in order."""
        rows = self._database.execute(
            "SELECT * FROM batches WHERE outcome IS NULL AND signer = ? AND (seq + count > ? OR submission IS NULL) "
            "ORDER BY seq",
            (signer, expected),
        )
        return [Batch(*row) for row in rows]

    def next_seq(self, signer: bytes) -> int:
        """Return a key's first number that is neither signed here nor known to be in the log."""
        query = "SELECT seq + count FROM batches WHERE signer = ? ORDER BY seq DESC LIMIT 1"
        (signed,) = self._database.execute(query, (signer,)).fetchone() or (0,)
        return max(int(signed), self.count(signer.hex()))

    def save(self, batch: Batch) -> None:
        """Add or update a batch."""
        row = [getattr(batch, column.name) for column in fields(batch)]
        self._database.execute("REPLACE INTO batches VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)", row)

    def remove(self, batch: Batch) -> None:
        """Forget a rejected batch, which frees its numbers."""
        self._database.execute("DELETE FROM batches WHERE key = ?", (batch.key,))

    def count(self, name: str, at_least: int = 0) -> int:
        """Return a counter that never decreases, after raising it to ``at_least``."""
        (value,) = self._database.execute("SELECT value FROM counters WHERE name = ?", (name,)).fetchone() or (0,)
        if at_least > value:
            self._database.execute("REPLACE INTO counters VALUES (?, ?)", (name, at_least))
        return max(int(value), at_least)

    @contextmanager
    def transaction(self) -> Generator[None]:
        """Make the block's changes durable together, at its end."""
        with self._database:
            self._database.execute("BEGIN")
            yield


@contextmanager
def open_journal(folder: Path) -> Generator[Journal]:
    """Open a publisher's journal, waiting until no other process has it open.

    Raises:
        OperatingError: FILE-08 it cannot be written; PUBLISHER-01 it is damaged.
    """
    path = folder / "journal.sqlite"
    try:
        with hold_lock(folder / "lock", wait=True), closing(sqlite3.connect(path, isolation_level=None)) as database:
            database.executescript(_SCHEMA)
            yield Journal(database)
    except OSError as error:
        raise cannot_write(path, error) from error
    except sqlite3.OperationalError as error:
        raise OperatingError("FILE-08", f"cannot write {path}: {error}") from error
    except sqlite3.DatabaseError as error:
        raise OperatingError("PUBLISHER-01", f"{path} is damaged: {error}") from error
