"""Save an audit's progress and attestations in a SQLite file, so that it can resume after a crash or later.

The file is trusted like the auditor's own memory, so never use somebody else's. Each range is committed together with
its attestations, so the file is consistent whenever the process dies.
"""

from __future__ import annotations

import sqlite3
import time
from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from itertools import chain
from pathlib import Path

from glasslog.audit import RangeResult, RangeTask, Source, audit
from glasslog.audit.parallel_ranges import decode_range, encode_range, is_prefix_of
from glasslog.claims import Claims
from glasslog.errors import DecodeError
from glasslog_host.errors import StoreError
from glasslog_reader.auditing.copy_identity import LogCopy
from glasslog_reader.auditing.parallel import RANGE_LEAVES, ParallelRanges
from glasslog_reader.auditing.saved_results import CheckEach, SavedResults
from glasslog_reader.auditing.sqlite_attestation_store import SqliteClaimStore

_APPLICATION_ID = 0x676C6173  # "glas": identifies glasslog's state files to `file` and to the check below


@dataclass(slots=True)
class AuditState:
    """A source of audited ranges that resumes from a state file, then continues with parallel ``workers``, if any.

    A state saved under another ``maker`` (software digest and mode) is discarded. ``claims`` collects the attestations,
    if wanted. ``resumed`` is the log size that is not read again, and when it was audited, in seconds since 1970.
    With the state of another ``copy``, all leaves are read again, and only the attestations and results are reused.
    """

    source: Source
    copy: LogCopy
    maker: str
    database: sqlite3.Connection
    store: SqliteClaimStore
    results: SavedResults
    check_each: CheckEach | None
    claims: Claims | None = None
    workers: ParallelRanges | None = None
    progress: Callable[[int], None] | None = None
    resumed: tuple[int, int] | None = None
    _known: RangeResult | None = field(init=False, default=None)
    _published: int = field(init=False, default=0)

    def __post_init__(self) -> None:
        self.database.execute("CREATE TABLE IF NOT EXISTS walked (maker TEXT, time INTEGER, stretch BLOB)")
        self.database.execute("CREATE TABLE IF NOT EXISTS audited_copy (identity TEXT)")
        self._known = self._load()
        if self._known is None:
            self.store.clear()  # before the audit adds any attestation
            self.results.clear()

    def audit_ranges(self, task: RangeTask) -> Iterator[tuple[int, RangeResult | None]]:
        """Yield the end index of each range to audit, with its result if that was saved or a worker computed it."""
        known, self._published = self._known, task.marked
        first = len(task.founding) if known is None else known.end.edge.size
        here = [] if known is None else [(first, known)]
        return chain(here, self._ends(first) if self.workers is None else self.workers.from_leaf(first, task))

    def _ends(self, first: int) -> Iterator[tuple[int, None]]:
        size = self.source.size
        ends = sorted({*range(first, size, RANGE_LEAVES), self._published, size})
        return ((last, None) for last in ends if first < last <= size)

    def keep(self, result: RangeResult) -> None:
        """Commit the progress and the attestations collected so far; at the published size, their results too."""
        if self.claims is not None:
            self.claims.flush()
        self.database.execute("DELETE FROM walked")
        row = (self.maker, int(time.time()), encode_range(result))
        self.database.execute("INSERT INTO walked VALUES (?, ?, ?)", row)
        self.database.execute("DELETE FROM audited_copy")
        self.database.execute("INSERT INTO audited_copy VALUES (?)", (ascii(self.copy),))
        self._commit()
        if self.claims is not None and self.check_each is not None and result.end.edge.size == self._published:
            self.results.update(self.claims, self.check_each)
            self._commit()

    def _commit(self) -> None:
        self.database.execute("COMMIT")
        self.database.execute("BEGIN IMMEDIATE")

    def _load(self) -> RangeResult | None:
        row = self.database.execute("SELECT maker, time, stretch FROM walked").fetchone()
        if row is None or row[0] != self.maker:
            return None  # another version may apply different checks
        try:
            walked = decode_range(row[2])
        except DecodeError:
            return None
        if not is_prefix_of(self.source, walked):
            return None
        if self.database.execute("SELECT identity FROM audited_copy").fetchone() != (ascii(self.copy),):
            return self._audit_again(walked)
        self.resumed = (walked.end.edge.size, row[1])
        return walked

    def _audit_again(self, saved: RangeResult) -> RangeResult | None:
        """Audit a saved range in this copy. Return None if it has a finding, or other leaves than were saved."""
        prefix = _PrefixAudit(saved.end.edge.size, self.workers)
        with suppress(_PrefixEndedError):
            audit(self.source, progress=self.progress, ahead=prefix)
        return prefix.result if prefix.result is not None and prefix.result.end.edge == saved.end.edge else None


class _PrefixEndedError(Exception):
    """Stops an audit at the end of the wanted leaves."""


@dataclass(slots=True)
class _PrefixAudit:
    """A source of ranges that stops an audit once its first ``size`` leaves have passed, and keeps their result."""

    size: int
    workers: ParallelRanges | None
    result: RangeResult | None = None

    def audit_ranges(self, task: RangeTask) -> Iterator[tuple[int, RangeResult | None]]:
        if self.workers is None:
            return iter([(self.size, None)])
        return self.workers.up_to(self.size).audit_ranges(task)

    def keep(self, result: RangeResult) -> None:
        if result.end.edge.size >= self.size:
            self.result = result
            raise _PrefixEndedError


@contextmanager
def open_database(path: Path | None) -> Generator[sqlite3.Connection]:
    """Open a state file, or without a path a temporary database that spills to disk when it grows.

    Changes that ``AuditState.keep`` has not committed are discarded on close.

    Raises:
        StoreError: STATE-01 I/O error; STATE-02 not a state file; STATE-03 in use by another audit.
    """
    with _translate_errors(path):
        database = sqlite3.connect("" if path is None else path, isolation_level=None, timeout=1)
        try:
            found = database.execute("PRAGMA application_id").fetchone()[0]
            tables = database.execute("SELECT count(*) FROM sqlite_master").fetchone()[0]
            if found != _APPLICATION_ID and tables:
                raise StoreError("STATE-02", f"{path} is not an audit state file")
            database.execute("PRAGMA locking_mode = EXCLUSIVE")
            database.execute(f"PRAGMA journal_mode = {'OFF' if path is None else 'WAL'}")
            database.execute("PRAGMA synchronous = NORMAL")
            database.execute(f"PRAGMA application_id = {_APPLICATION_ID}")
            database.execute("BEGIN IMMEDIATE")
            yield database
        finally:
            database.close()


@contextmanager
def _translate_errors(path: Path | None) -> Generator[None]:
    try:
        yield
    except sqlite3.DatabaseError as e:
        name = "the audit's temporary database" if path is None else path
        if e.sqlite_errorcode in (sqlite3.SQLITE_BUSY, sqlite3.SQLITE_LOCKED):
            fact, step = f"{name} is in use by another audit", "wait for that audit to finish, or name another file"
            raise StoreError("STATE-03", fact, step) from e
        if e.sqlite_errorcode == sqlite3.SQLITE_NOTADB:
            raise StoreError("STATE-02", f"{name} is not an audit state file") from e
        step = "check the permissions and the disk, then run the audit again to resume it"
        if e.sqlite_errorcode == sqlite3.SQLITE_CORRUPT and path is not None:
            step = "delete the file, and run the audit again from the start"
        elif e.sqlite_errorcode == sqlite3.SQLITE_ERROR and sqlite3.sqlite_version_info < (3, 26):
            step = f"use a Python with SQLite 3.26 or later; this one has {sqlite3.sqlite_version}"
        raise StoreError("STATE-01", f"{name}: {e}", step) from e
