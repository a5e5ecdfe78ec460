"""Make a store's spool and its journal agree when the store is opened, from whichever is right (storage.md, S29)."""

from __future__ import annotations

from collections.abc import Generator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import cast

from glasslog_host.errors import StoreError
from glasslog_store import own_rows, schema, spool, spool_repair, spool_rows
from glasslog_store.damage import OwnRowsDamageError
from glasslog_store.lmdb_environment import Environment, WriteTxn, store_errors
from glasslog_store.rollback_guard import GuardValue
from glasslog_store.spool_journal import JournalDamageError, JournalState, SpoolJournal


@dataclass(frozen=True, slots=True)
class JournalSurvey:
    """A journal's state at the store's generation, and its newest. ``damage`` says why it has neither."""

    at_store: JournalState | None = None
    newest: JournalState | None = None
    damage: str | None = None

    @property
    def generation(self) -> int:
        """The journal's newest generation; 0 if it is unusable."""
        return 0 if self.newest is None else self.newest.generation


def _read_generation(environment: Environment) -> int:
    return schema.read_u64(environment.meta(schema.META_GENERATION) or schema.u64(0))


def survey_journal(environment: Environment, journal: SpoolJournal) -> JournalSurvey:
    """Read the journal of a store that has no other writer.

    Raises:
        StoreError: STORE-01 a later release wrote it, STORE-05 it cannot be read.
    """
    try:
        with store_errors("reading the journal of", environment.path):
            return JournalSurvey(*journal.survey(_read_generation(environment)))
    except JournalDamageError as error:
        # A store that never had a journal, or is about to get its spool from one, has lost nothing by this.
        return JournalSurvey(damage=error.fact if environment.meta(schema.META_JOURNALED) is not None else None)


def verify_journal(environment: Environment, journal: SpoolJournal) -> None:
    """Read the whole journal of a stopped node, if its store has one.

    Raises:
        StoreError: DISK-06 it is damaged or lacks commits, STORE-05 it cannot be read.
    """
    if environment.meta(schema.META_JOURNALED) is None or environment.meta(schema.META_LOST) is not None:
        return
    survey = survey_journal(environment, journal)
    if survey.at_store is None:
        raise StoreError("DISK-06", survey.damage or f"the journal of {environment.path} lacks its last commits")
    with store_errors("reading the journal of", environment.path):
        for _ in journal.replay(survey.at_store):
            pass


def recover_spool(
    environment: Environment, journal: SpoolJournal, survey: JournalSurvey, guard: GuardValue | None, *, is_lost: bool
) -> bool:
    """Take the spool from the journal if the store's may be incomplete. Record a loss if both may be (S30).

    Return whether the store has changed. The generation does not advance. ``is_lost`` means as in S7.

    Raises:
        StoreError: STORE-05.
    """
    generation = _read_generation(environment)
    is_journaled = environment.meta(schema.META_JOURNALED) is not None
    # The journal is written before the commit. Unless the store is lost, a later frame's commit has failed.
    source = survey.newest if is_lost else survey.at_store
    known = generation if is_journaled else 0  # the generation up to which the store's spool is complete
    is_imported = False
    if source is not None and source.generation > known:
        with suppress(JournalDamageError):
            _import_rows(environment, journal, source)
            is_imported, known = True, source.generation

    may_lack_keys = is_lost and (guard is None or known < guard.generation)
    if not may_lack_keys and (is_journaled or is_imported):
        return is_imported
    with _write(environment) as txn:
        spool.note_ended_epochs(txn, environment.db, overwrite=False)
        if source is None and survey.newest is not None and survey.newest.generation < generation:
            # A power cut takes the journal's last frames, but none with a key. A rebuilt store may lack any key.
            with suppress(JournalDamageError):
                spool_rows.add_keys(txn, environment.db, journal.replay(survey.newest))
        if may_lack_keys:
            spool.note_loss(txn, environment.db)
    return True


@contextmanager
def _write(environment: Environment) -> Generator[WriteTxn]:
    with store_errors("writing", environment.path), environment.env.begin(write=True) as plain:
        checked = own_rows.CheckedWrite(plain, environment)
        yield cast("WriteTxn", checked)
        checked.finish()


def _import_rows(environment: Environment, journal: SpoolJournal, source: JournalState) -> None:
    db = environment.db
    with store_errors("writing", environment.path), environment.env.begin(write=True) as txn:
        spool_rows.replace_rows(txn, db, journal.replay(source))
        spool.follow_log(txn, db)
        txn.put(schema.META_JOURNALED, b"", db=db.meta)
        own_rows.protect(txn, db)


def rewrite_journal(environment: Environment, journal: SpoolJournal) -> None:
    """Write the whole journal from the store.

    Raises:
        StoreError: STORE-05.
    """
    db = environment.db
    generation = _read_generation(environment)
    with environment.read() as txn, store_errors("writing the journal of", environment.path):
        journal.rewrite(generation, spool_rows.list_rows(txn, db), spool_rows.list_keys(txn, db))
    if environment.meta(schema.META_JOURNALED) is None:  # only now, because from now on a missing journal is damage
        with _write(environment) as writing:
            writing.put(schema.META_JOURNALED, b"", db=db.meta)


def compact_journal(environment: Environment, journal: SpoolJournal) -> None:
    """Compact the journal between two commits, if that is due.

    Raises:
        OSError: it cannot be written.
        StoreError: STORE-03 the store's spool is damaged, so the journal is kept for its repair.
    """
    if not journal.needs_compaction(0):
        return
    with environment.read() as txn:
        if not journal.needs_compaction(spool.read_counters(txn, environment.db).held):
            return
        if spool_repair.is_damaged(txn, environment.db):
            raise OwnRowsDamageError(environment.path, "a queued item is wrong or missing")
        rows = spool_rows.list_rows(own_rows.check_reads(txn, environment), environment.db)
        journal.compact(_read_generation(environment), rows)
