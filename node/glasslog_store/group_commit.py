"""Group commit: one thread writes many callers' jobs in one transaction with one sync (storage.md, S4, S5).

The next group accumulates while the current one is synced, so groups grow with the load.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from concurrent.futures import Future
from queue import Empty, SimpleQueue
from threading import Thread
from typing import Any, cast

import lmdb

from glasslog_host.errors import RequestError, StoreError
from glasslog_store import schema
from glasslog_store.lmdb_environment import PAGE_DAMAGE, Environment, WriteTxn, free_bytes
from glasslog_store.rollback_guard import GuardFile
from glasslog_store.spool_journal import SpoolJournal
from glasslog_store.spool_recovery import compact_journal
from glasslog_store.spool_rows import RecordingWrite, has_new_items

type Job = tuple[Callable[[WriteTxn], Any], "Future[Any]"]

GROUP_JOBS_MAX = 256
_ROOM_BYTES = 1 << 20  # with less free space, an I/O error from LMDB means that the disk is full


class Writer:
    """The single writer of an LMDB environment. After any failure it rejects all jobs until it is reopened (S5)."""

    def __init__(self, environment: Environment, mark: GuardFile | None) -> None:
        self._environment = environment
        self._mark = mark
        self.journal: SpoolJournal | None = None  # set before the first job that may change the spool
        self._queue: SimpleQueue[Job | None] = SimpleQueue()
        self._failure: StoreError | None = None
        self._closed = False
        self._write_started_at: float | None = None
        self._pid = os.getpid()
        self._thread = Thread(target=self._run, name="store-writer", daemon=True)
        self._thread.start()

    @property
    def failure(self) -> StoreError | None:
        """The error that stopped all writes, if any."""
        return self._failure

    @property
    def write_seconds(self) -> float:
        """Seconds that the commit in progress has taken so far; 0 if there is none."""
        started_at = self._write_started_at
        return 0.0 if started_at is None else time.monotonic() - started_at

    def submit[T](self, work: Callable[[WriteTxn], T]) -> Future[T]:
        """Queue ``work``; the future completes when its transaction and the rollback guard are on stable storage.

        ``work`` may raise ``RequestError`` before writing anything, which fails only that job. Any other exception
        fails the whole group and stops the store.
        """
        if os.getpid() != self._pid:
            raise RuntimeError("the store cannot be written from a forked child of the process that opened it")
        future: Future[T] = Future()
        if self._closed:
            future.set_exception(StoreError("STORE-06", "the store is closed", "open it again"))
        else:
            self._queue.put((work, future))
        return future

    def close(self) -> None:
        """Write the queued jobs, then stop the thread."""
        if not self._closed:
            self._closed = True
            self._queue.put(None)
            self._thread.join()

    def _run(self) -> None:
        more = True
        while more:
            jobs: list[Job] = []
            more = self._gather(jobs)
            if jobs:
                self._commit(jobs)

    def _gather(self, jobs: list[Job]) -> bool:
        """Wait for a job, then add all queued ones to ``jobs``; return False once the writer is closed."""
        job = self._queue.get()
        while job is not None:
            jobs.append(job)
            if len(jobs) == GROUP_JOBS_MAX:
                return True
            try:
                job = self._queue.get_nowait()
            except Empty:
                return True
        return False

    def _commit(self, jobs: list[Job]) -> None:
        error: StoreError | None = None
        done: list[tuple[Future[Any], Any]] = []
        if self._failure is not None:
            earlier = self._failure
            error = StoreError("STORE-06", f"writes stopped after {earlier.code} {earlier.fact}", earlier.next_step)
            error.__cause__ = earlier
        else:
            self._write_started_at = time.monotonic()
            try:
                done = self._write(jobs)
            except BaseException as e:  # noqa: BLE001 - handed to every waiting caller, never swallowed
                error = self._failure = self._as_store_error(e)
            self._write_started_at = None
        if error is not None:
            for _, future in jobs:
                if not future.done():
                    future.set_exception(error)
        for future, result in done:
            future.set_result(result)

    def _as_store_error(self, e: BaseException) -> StoreError:
        if isinstance(e, StoreError):
            return e
        path = self._environment.path
        if isinstance(e, PAGE_DAMAGE):
            error = StoreError("STORE-03", f"{path} is corrupt ({e})")
        elif isinstance(e, lmdb.Error | OSError):
            free = free_bytes(path)
            reason = "the disk is full" if free is not None and free < _ROOM_BYTES else e
            fact = f"writing {path} failed, and the write was not acknowledged: {reason}"
            error = StoreError("STORE-05", fact, "free disk space or replace the disk, then restart the node")
        else:
            error = StoreError("STORE-07", f"a record contradicts {path}: {e!r}")
        error.__cause__ = e
        return error

    def _write(self, jobs: list[Job]) -> list[tuple[Future[Any], Any]]:
        """Write the journal, commit the jobs in one transaction, then write the guard (S4); return their results."""
        done: list[tuple[Future[Any], Any]] = []
        meta = self._environment.db.meta
        if self.journal is not None:
            compact_journal(self._environment, self.journal)
        with self._environment.env.begin(write=True) as plain:
            checked = RecordingWrite(plain, self._environment)
            txn = cast("WriteTxn", checked)
            for work, future in jobs:
                try:
                    done.append((future, work(txn)))
                except RequestError as e:
                    future.set_exception(e)
            generation = schema.read_u64(txn.get(schema.META_GENERATION, schema.u64(0), db=meta)) + 1
            txn.put(schema.META_GENERATION, schema.u64(generation), db=meta)
            lost = txn.get(schema.META_LOST, db=meta) is not None
            checked.finish()
            if self.journal is not None:
                changes = checked.list_changes()
                self.journal.append(generation, changes)
                if has_new_items(changes):  # any other frame can be lost, because the log shows what it has (S30)
                    self.journal.sync()
        if self._mark is not None and not lost:  # a store with lost state must not advance its guard (S7)
            self._mark.write(generation)
        return done
