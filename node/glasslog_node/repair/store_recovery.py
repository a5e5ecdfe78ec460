"""Make a node's files usable again after damage has ended its runtime (specs/protocol/storage.md, S26).

The store is closed meanwhile. Its pages are validated before anything writes to it, because a write to a damaged tree
spreads the damage.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import cast

import lmdb
import structlog

from glasslog_host.errors import OperatingError, StoreError
from glasslog_node.config import NodeConfig
from glasslog_node.repair.derived_files import (
    MAPPED_SUFFIXES,
    DerivedDamageError,
    discard,
    discard_all,
    locate_derived,
)
from glasslog_node.repair.file_checks import find_page_damage
from glasslog_node.repair.file_watch import ChangedFileError
from glasslog_node.repair.scrub_record import ScrubRecord
from glasslog_store.damage import UnreadableLogError
from glasslog_store.lmdb_environment import (
    DATA_FILE,
    FULL_BYTES,
    LOCK_FILE,
    READERS_MAX,
    free_bytes,
    store_errors,
    store_exists,
)
from glasslog_store.rebuild import rebuild_store
from glasslog_store.rollback_guard import has_used_guard
from glasslog_store.schema import SCHEMA_VERSION
from glasslog_store.spool_journal import JournalDamageError
from glasslog_store.store import Store

DAMAGE_CODES = ("STORE-03", "STORE-17")
RESTARTS_MAX = 6  # in quick succession; then the node exits, because its disk is failing
_RESTARTS_BEFORE_REBUILD = 3  # for damage that returns although no check finds it
_QUICK_SECONDS = 600.0
_READER_SLOT_BYTES = 64  # in LMDB's lock file


class StoreRecovery:
    """The repairs of a node's closed files. Its methods block."""

    def __init__(self, config: NodeConfig, genesis: Sequence[bytes], record: ScrubRecord) -> None:
        self._data = config.data
        self._has_peers = bool(config.network.peers or config.network.keys)
        self._genesis = genesis
        self._record = record
        self._log: structlog.typing.FilteringBoundLogger = structlog.get_logger("repair")

    def recover(self, failure: Exception) -> bool:
        """Repair the damage that made a runtime fail. Return False if the failure has another cause.

        Raises:
            StoreError: the damage cannot be repaired, or it keeps returning.
        """
        errors = list(_flatten(failure))
        of_store = next((error for error in errors if _is_store_damage(error)), None)
        derived = [error for error in errors if isinstance(error, DerivedDamageError)]
        changed = [error for error in errors if isinstance(error, ChangedFileError | JournalDamageError)]
        try:
            if of_store is not None:
                self._recover_store(cast("StoreError", of_store))
            elif derived:
                self._count_restart(derived[0].fact)
                self._discard(derived[0])
            elif changed:
                self._count_restart(changed[0].fact)
                self._recover_file(changed[0])
            elif any(map(self._may_be_damage, errors)) and self._repair_files():
                self._count_restart(str(errors[0]))
            else:
                return False
        finally:
            if of_store is not None or derived or changed:
                self._record.save()
        return True

    def recover_from_signal(self, name: str) -> bool:
        """Repair the files after a fatal signal; return whether any was damaged. Raises as ``recover``."""
        has_short_lock = self._remove_short_locks()
        if not self._repair_files() and not has_short_lock:
            return False
        self._count_restart(f"the node received {name}")
        return True

    def _recover_store(self, error: StoreError) -> None:
        self._count_restart(error.fact)
        if self._repair_files():
            return
        if self._record.state.restarts == _RESTARTS_BEFORE_REBUILD:
            self._rebuild(error.fact)
        elif isinstance(error, UnreadableLogError) or self._record.state.restarts > 1:
            self._record.begin(is_urgent=True)

    def _recover_file(self, error: StoreError) -> None:
        """Report a changed file, and delete a damaged journal. Opening the files again does the rest (S31)."""
        self._log.warning("opening the node's files again", code=error.code, fact=error.fact)
        self._record.note_damage(error.fact)
        if isinstance(error, JournalDamageError):
            self._log.warning("deleting the spool's journal, to write it again", path=str(error.path))
            with store_errors("removing", error.path):
                error.path.unlink(missing_ok=True)

    def _may_be_damage(self, error: Exception) -> bool:
        """Return whether damaged pages could have caused an error. They can make LMDB return almost anything."""
        if not isinstance(error, OperatingError):
            return True
        free = free_bytes(self._data)
        if free is not None and free < FULL_BYTES:
            return False
        return error.code in ("STORE-06", "STORE-07") or isinstance(error.__cause__, lmdb.Error)

    def _count_restart(self, fact: str) -> None:
        state = self._record.state
        if abs(time.time() - state.restarted) > _QUICK_SECONDS:
            state.restarts = 0
        state.restarts += 1
        state.restarted = time.time()
        if state.restarts > RESTARTS_MAX:
            state.restarts = 0  # the operator's next start may try again
            self._record.save()
            fact = f"damage returned after {RESTARTS_MAX} repairs in a row: {fact}"
            raise StoreError("STORE-03", fact, "replace the disk, and follow the runbook on a lost disk")
        self._record.save()

    def _repair_files(self) -> bool:
        """Check the files that the node maps, and repair them. Return whether any was damaged."""
        before = self._record.state.damage
        for folder in (locate_derived(self._data, suffix) for suffix in MAPPED_SUFFIXES):
            if (fact := "it is empty" if _is_empty(folder) else find_page_damage(folder)) is not None:
                self._discard(DerivedDamageError(folder, fact))
        if _is_empty(self._data) and has_used_guard(self._data):  # otherwise its creation was interrupted
            self._rebuild(f"{self._data} was emptied")
        elif (fact := find_page_damage(self._data)) is not None:
            self._rebuild(f"{self._data} is damaged: {fact}")
        elif store_exists(self._data):
            self._reopen()
        return self._record.state.damage > before

    def _reopen(self) -> None:
        """Open the store for writing, which repairs its own rows (S21), and rebuild it if that is not enough."""
        try:
            with Store.open(self._data, create=True, genesis=self._genesis) as store:
                self.note_opened(store)
                store.load()
        except StoreError as error:
            if not _is_store_damage(error):
                raise
            self._rebuild(error.fact)

    def note_opened(self, store: Store) -> None:
        """Report what opening the store has migrated and repaired.

        A repaired store is also scrubbed: a disk seldom damages only one place.
        """
        if store.migrated_from is not None:
            self._log.info("migrated the store", from_version=store.migrated_from, to_version=SCHEMA_VERSION)
        if store.was_journal_behind:
            self._log.warning("wrote the spool's journal again, because it lacked the last commits", code="DISK-06")
        for what in store.repaired:
            fact = f"{self._data} was damaged: {what}"
            self._record.note_damage(fact)
            self._log.warning("repaired damage", code="STORE-03", fact=fact)
        if store.repaired:
            self._record.begin(is_urgent=True)

    def _rebuild(self, fact: str) -> None:
        self._log.error("rebuilding the store", code="STORE-03", fact=fact)
        state = self._record.state
        self._record.note_damage(fact)
        self._record.begin(is_urgent=True)
        self._record.save()  # first, so that the holes are filled even if the node is killed just after the rebuild
        rebuilt = rebuild_store(self._data, self._genesis, may_start_over=self._has_peers)
        state.rebuilds += 1
        state.unrepaired.clear()
        self._record.save()
        if not rebuilt.has_kept_state:
            discard_all(self._data)
            self._log.error("too little of the store could be read, so the node fetches the log again")
        self._log.warning("rebuilt the store", old_store=str(rebuilt.set_aside), kept_state=rebuilt.has_kept_state)

    def _discard(self, error: DerivedDamageError) -> None:
        self._log.warning("rebuilding a derived folder", code=error.code, fact=error.fact)
        self._record.note_damage(error.fact)
        discard(error.folder)

    def _remove_short_locks(self) -> bool:
        """Remove LMDB's lock files that were truncated, because they are mapped too. Return whether there was one."""
        folders = [self._data, *(locate_derived(self._data, suffix) for suffix in MAPPED_SUFFIXES)]
        locks = [folder / LOCK_FILE for folder in folders if (folder / LOCK_FILE).is_file()]
        short = [lock for lock in locks if lock.stat().st_size < READERS_MAX * _READER_SLOT_BYTES]
        for lock in short:
            self._record.note_damage(f"{lock} was truncated")
            lock.unlink()
        return bool(short)


def _is_empty(folder: Path) -> bool:
    return (folder / DATA_FILE).is_file() and not (folder / DATA_FILE).stat().st_size


def _flatten(error: Exception) -> Iterator[Exception]:
    if isinstance(error, ExceptionGroup):
        for part in cast("ExceptionGroup[Exception]", error).exceptions:
            yield from _flatten(part)
    else:
        yield error


def _is_store_damage(error: BaseException | None) -> bool:
    if not isinstance(error, StoreError):
        return False
    if error.code == "STORE-06":  # a write after the one that failed
        return _is_store_damage(error.__cause__)
    return error.code in DAMAGE_CODES
