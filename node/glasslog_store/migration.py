"""Migrate a store of version 1 to 7 to version 8, in which everything has its checksum (storage.md, S28).

The versions have one layout. An earlier store may have no checksums, or stale ones if a release without them continued
it. The migration takes several transactions, so that its memory does not grow with the store. Each leaves a valid store
of the earlier version, and only the last one writes version 8. An interrupted migration therefore loses nothing, and
the next one finishes it. The generation does not advance, so the rollback guard stays valid (S6).
"""

from __future__ import annotations

import struct
from collections.abc import Generator
from contextlib import contextmanager
from typing import cast

from glasslog_host.errors import StoreError
from glasslog_store import opening_checks, own_rows, schema, spool, spool_checks
from glasslog_store.lmdb_environment import FULL_BYTES, Databases, Environment, WriteTxn, free_bytes, store_errors
from glasslog_store.row_verification import SignedRecords, read_whole_row, verify_own_rows

_SUBMISSIONS_PER_COMMIT = 20_000  # about 3 MB of copies
_RECORD_NAMES = {
    "meta": "the published checkpoint",
    "notes": "a retained checkpoint",
    "epochs": "an epoch transition proof",
    "evidence": "a piece of evidence",
}


def read_version(environment: Environment) -> int:
    """Return a store's version."""
    return schema.read_u64(environment.meta(schema.META_SCHEMA) or schema.u64(0))


@contextmanager
def _write(environment: Environment) -> Generator[WriteTxn]:
    """Yield one transaction of the migration, and explain a failure to write it."""
    path = environment.path
    try:
        with store_errors("migrating", path), environment.env.begin(write=True) as txn:
            yield txn
    except StoreError as error:
        if error.code != "STORE-05":
            raise
        free = free_bytes(path)
        if free is None or free >= FULL_BYTES:
            raise StoreError(error.code, f"{error.fact}; nothing is lost", error.next_step) from error.__cause__
        fact = f"migrating {path} to version {schema.SCHEMA_VERSION} failed, because the disk is full; nothing is lost"
        raise StoreError(error.code, fact, "free disk space, then start again, which finishes the migration") from error


@contextmanager
def _write_checked(environment: Environment) -> Generator[WriteTxn]:
    """As ``_write``, for a store that has checksums already."""
    with _write(environment) as plain:
        checked = own_rows.CheckedWrite(plain, environment)
        yield cast("WriteTxn", checked)
        checked.finish()


# --- the own rows and the queue -------------------------------------------------------------------


def add_checksums(environment: Environment) -> list[str]:
    """Verify the own rows and the queue, and give them checksums, unless the last commit wrote those.

    Return what was damaged, as noun phrases. The store keeps its version.

    Raises:
        StoreError: STORE-03 the store must be rebuilt, STORE-05 it cannot be written.
    """
    db = environment.db
    with environment.read() as txn:
        if own_rows.read_checksums(txn, environment) is not None:
            return []
    verify_own_rows(environment)
    replacements = _find_damaged_records(environment)
    with _write(environment) as writing:
        for (name, key), value in replacements.items():
            if value is None:
                writing.delete(key, db=getattr(db, name))
            else:
                writing.put(key, value, db=getattr(db, name))
        _add_item_checks(writing, db)
        opening_checks.protect(writing, db)
    return sorted({_RECORD_NAMES[name] for name, _ in replacements})


def _find_damaged_records(environment: Environment) -> dict[tuple[str, bytes], bytes | None]:
    """Return the invalid signed records by table and key, each with its stale copy if that one is valid."""
    records = SignedRecords(environment)
    replacements: dict[tuple[str, bytes], bytes | None] = {}
    for name, key in records.list_rows():
        with environment.read() as txn:
            value = bytes(txn.get(key, b"", db=getattr(environment.db, name)))
            copy = own_rows.read_copy(txn, environment.db, name, key)
        if not records.is_valid(name, value):
            replacements[name, key] = copy if copy is not None and records.is_valid(name, copy) else None
    return replacements


def _add_item_checks(txn: WriteTxn, db: Databases) -> None:
    """Give checks to the queue's rows that have none, and drop the checks of rows that are gone.

    A row never changes, so its existing checks still hold, and show any damage since they were written.
    """
    unused = set(spool_checks.list_checked_keys(txn, db))
    with txn.cursor(db.spool) as cursor:
        for key, value in cursor:
            # A malformed row gets no checks, and so counts as damaged.
            if key not in unused and (items := read_whole_row(value)) is not None:
                spool_checks.put_item_checks(txn, db, schema.read_u64(key), items)
            unused.discard(key)
    for key in unused:
        spool_checks.delete_item_checks(txn, db, key)


# --- the submissions and the version --------------------------------------------------------------


def finish(environment: Environment) -> list[str]:
    """Copy each submission's row that has no copy, and write the current version, unless the store has it.

    The store's own rows must match their checksums. Return what was damaged, as noun phrases.

    Raises:
        StoreError: STORE-03 the store must be rebuilt, STORE-05 it cannot be written.
    """
    if read_version(environment) == schema.SCHEMA_VERSION:
        return []
    db = environment.db
    has_damage = False
    after = b""
    while rows := _read_uncopied_submissions(environment, after):
        with _write_checked(environment) as txn:
            end = spool.read_counters(txn, db).next
            for key, value in rows.items():
                if _is_possible_submission(key, value, end):
                    spool_checks.put_submission_copy(txn, db, key, value)
                else:
                    txn.delete(key, db=db.submissions)
                    has_damage = True
        after = max(rows)
    with _write_checked(environment) as txn:
        txn.put(schema.META_SCHEMA, schema.u64(schema.SCHEMA_VERSION), db=db.meta)
    return ["the record of a submission"] if has_damage else []


def _read_uncopied_submissions(environment: Environment, after: bytes) -> dict[bytes, bytes]:
    """Return the next rows after an idempotency key that have no copy, as many as one transaction takes."""
    db = environment.db
    rows: dict[bytes, bytes] = {}
    with environment.read() as txn, txn.cursor(db.submissions) as cursor:
        more = cursor.set_range(after + b"\0")
        while more and len(rows) < _SUBMISSIONS_PER_COMMIT:
            key = bytes(cursor.key())
            # A damaged key can be out of order, and must not make the migration go in circles.
            if key > after and not spool_checks.has_submission_copy(txn, db, key):
                rows[key] = bytes(cursor.value())
            more = cursor.next()
    return rows


def _is_possible_submission(key: bytes, value: bytes, end: int) -> bool:
    """Return whether a submission's row is well-formed, and has only positions before the queue's ``end``."""
    try:
        submission = spool.read_submission(key, value)
    except struct.error:
        return False
    return submission.count > 0 and submission.position + submission.count <= end
