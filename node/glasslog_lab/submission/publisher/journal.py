"""Record durably which attestations a publisher signed under which numbers, before they are sent (PB16).

Ed25519 signatures are deterministic, so a batch's statements and first number give the same envelopes every time.
"""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Generator, Mapping
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, fields
from hashlib import sha256
from pathlib import Path
from typing import Any

from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import cannot_write
from glasslog_host.files.locks import hold_lock
from glasslog_lab.spool import MEDIA_TYPES, cut_items

_SCHEMA = """
PRAGMA synchronous = EXTRA;
CREATE TABLE IF NOT EXISTS batches (
    key TEXT PRIMARY KEY, signer BLOB, seq INTEGER, count INTEGER, digest BLOB, body BLOB, query TEXT, name TEXT,
    moved INTEGER, submission TEXT, outcome TEXT
);
CREATE INDEX IF NOT EXISTS by_number ON batches (signer, seq);
CREATE INDEX IF NOT EXISTS unsettled ON batches (signer, seq) WHERE outcome IS NULL;
CREATE TABLE IF NOT EXISTS rejected (
    key TEXT, signer BLOB, seq INTEGER, count INTEGER, digest BLOB, body BLOB, query TEXT, name TEXT,
    moved INTEGER, submission TEXT, outcome TEXT, PRIMARY KEY (signer, seq, digest)
);
CREATE TABLE IF NOT EXISTS counters (name TEXT PRIMARY KEY, value INTEGER);
"""
CANCELLED = "cancelled"
COUNTER_MAX = (1 << 63) - 1  # SQLite's largest integer
_FOLLOWED, _FOLLOWED_KEY = "followed", "followed key "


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
        submission: The IDs of the requests in which that name's sponsor says that it accepted all of them, separated
            by spaces. They only tell the client when to read the log again.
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

    def list_ids(self) -> dict[int, bytes]:
        """Return the attestations' IDs by their numbers."""
        items = cut_items(self.body, MEDIA_TYPES[".cbor"])
        return {seq: sha256(item).digest() for seq, item in enumerate(items, self.seq)}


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
        return max(self._find_end(signer), self.count(signer.hex()))

    def is_last(self, batch: Batch) -> bool:
        """Return whether no batch of the same key follows this one."""
        return batch.seq + batch.count >= self._find_end(batch.signer)

    def _find_end(self, signer: bytes) -> int:
        query = "SELECT seq + count FROM batches WHERE signer = ? ORDER BY seq DESC LIMIT 1"
        (end,) = self._database.execute(query, (signer,)).fetchone() or (0,)
        return int(end)

    def save(self, batch: Batch) -> None:
        """Add or update a batch."""
        self._database.execute("REPLACE INTO batches VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)", _to_row(batch))

    def reject(self, batch: Batch) -> None:
        """Free the numbers of a batch that the sponsor rejected. It is remembered, because the sponsor can log it."""
        with self.transaction():
            self._database.execute("REPLACE INTO rejected VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)", _to_row(batch))
            self._database.execute("DELETE FROM batches WHERE key = ?", (batch.key,))

    def list_rejected(self) -> list[Batch]:
        """Return the rejected batches of which a sponsor could still log a part."""
        return [Batch(*row) for row in self._database.execute("SELECT * FROM rejected ORDER BY signer, seq")]

    def forget_rejected(self, batch: Batch) -> None:
        """Forget a rejected batch whose envelopes can no longer count."""
        query = "DELETE FROM rejected WHERE signer = ? AND seq = ? AND digest = ?"
        self._database.execute(query, (batch.signer, batch.seq, batch.digest))

    def read_progress(self) -> tuple[int, dict[bytes, int]]:
        """Return the log size below which no envelope needs reading again, and each key's next number at that size."""
        rows = self._database.execute("SELECT name, value FROM counters WHERE name LIKE ?", (f"{_FOLLOWED_KEY}%",))
        numbers = {bytes.fromhex(name.removeprefix(_FOLLOWED_KEY)): int(value) for name, value in rows}
        return self.count(_FOLLOWED), numbers

    def save_progress(self, size: int, numbers: Mapping[bytes, int]) -> None:
        """Store what ``read_progress`` returns. Call it in a transaction, because the two must match."""
        self.count(_FOLLOWED, size)
        for key, number in numbers.items():
            self.count(_FOLLOWED_KEY + key.hex(), number)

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


def _to_row(batch: Batch) -> list[Any]:
    return [getattr(batch, column.name) for column in fields(batch)]


@contextmanager
def open_journal(folder: Path) -> Generator[Journal]:
    """Open a publisher's journal, waiting until no other process has it open.

    Raises:
        OperatingError: FILE-08 it cannot be written; PUBLISHER-01 it is damaged.
    """
    path = folder / "journal.sqlite"
    try:
        with ExitStack() as stack:
            try:
                stack.enter_context(hold_lock(folder / "lock", wait=True))
            except OSError as error:  # only here: an OSError from the caller's block is about another file
                raise cannot_write(folder / "lock", error) from error
            database = stack.enter_context(closing(sqlite3.connect(path, isolation_level=None)))
            database.execute("PRAGMA fullfsync = ON")  # on macOS, a plain fsync can lose a number that was signed
            database.executescript(_SCHEMA)
            yield Journal(database)
    except sqlite3.OperationalError as error:
        raise OperatingError("FILE-08", f"cannot write {path}: {error}") from error
    except sqlite3.DatabaseError as error:
        raise OperatingError("PUBLISHER-01", f"{path} is damaged: {error}") from error
