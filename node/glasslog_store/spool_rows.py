"""Copy the spool's rows between a store and the spool's journal (specs/protocol/storage.md, S29).

The journal has rows and not operations, so no rule of the spool is implemented twice.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from glasslog.ledger.block import Ref
from glasslog_store import schema, spool, spool_checks
from glasslog_store.lmdb_environment import Database, Databases, Environment, ReadTxn, WriteTxn
from glasslog_store.own_rows import CheckedWrite
from glasslog_store.spool_journal import KEYS_TABLE, Change

_TABLES = ("meta", "spool", "sealed", "eras")
_META_PREFIXES = (
    schema.META_SPOOL,  # and the keys that begin with it
    schema.META_SEAL,
    schema.META_ACCEPTED,
    schema.META_DAILY_USE,
    schema.META_REJECTED,
)
# With a closed block's body, a node sends that block again after a loss, and does not sign another with its number.
_BODIES = "bodies"
_KEYS_AT_ONCE = 10_000


def _is_spool_row(table: str, key: bytes) -> bool:
    return table != "meta" or key.startswith(_META_PREFIXES)


class RecordingWrite(CheckedWrite):
    """A write transaction that also lists its changes to the spool."""

    def __init__(self, txn: WriteTxn, environment: Environment) -> None:
        super().__init__(txn, environment)
        self._tables = {id(getattr(environment.db, name)): name for name in (*_TABLES, KEYS_TABLE)}
        self._changes: list[Change] = []

    def put(self, key: bytes, value: bytes, *, db: Database, overwrite: bool = True, append: bool = False) -> bool:
        """See ``CheckedWrite``."""
        is_written = super().put(key, value, db=db, overwrite=overwrite, append=append)
        if is_written:
            self._record(db, key, value)
        return is_written

    def delete(self, key: bytes, *, db: Database) -> bool:
        """See ``CheckedWrite``."""
        is_deleted = super().delete(key, db=db)
        if is_deleted:
            self._record(db, key, None)
        return is_deleted

    def _record(self, db: Database, key: bytes, value: bytes | None) -> None:
        table = self._tables.get(id(db))
        if table is not None and _is_spool_row(table, key):
            self._changes.append((table, key, value))

    def list_changes(self) -> list[Change]:
        """Return the changes so far, and the bodies of the blocks that they have closed."""
        closed = [(key, value) for table, key, value in self._changes if table == "sealed" and value is not None]
        return [*self._changes, *_list_bodies(self._txn, self._db, closed)]


def has_new_items(changes: Iterable[Change]) -> bool:
    """Return whether a commit queues items, which a client is about to be told."""
    return any(table == "spool" and value is not None for table, _, value in changes)


def _list_bodies(txn: ReadTxn | WriteTxn, db: Databases, closed: list[tuple[bytes, bytes]]) -> Iterator[Change]:
    own = spool.read_own_chain(txn, db) if closed else None
    if own is None:
        return
    for key, value in closed:
        block = spool.ClosedBlock.decode(key, value)
        block_key = schema.block_key(Ref(own.author, block.seq, block.hash))
        if (body := txn.get(block_key, db=db.blocks)) is not None:
            yield _BODIES, key, bytes(body)


def _list_table(txn: ReadTxn | WriteTxn, db: Databases, table: str) -> Iterator[tuple[bytes, bytes]]:
    with txn.cursor(getattr(db, table)) as cursor:
        for key, value in cursor:
            if _is_spool_row(table, bytes(key)):
                yield bytes(key), bytes(value)


def list_rows(txn: ReadTxn, db: Databases) -> Iterator[Change]:
    """Yield a snapshot of the spool, without its keys."""
    for table in _TABLES:
        yield from ((table, key, value) for key, value in _list_table(txn, db, table))
    yield from _list_bodies(txn, db, list(_list_table(txn, db, "sealed")))


def list_keys(txn: ReadTxn, db: Databases) -> Iterator[Change]:
    """Yield the row of every submission."""
    after = b""
    while keys := [key for key in spool_checks.list_submission_keys(txn, db, after, _KEYS_AT_ONCE) if key > after]:
        for key in keys:
            if (value := spool_checks.read_submission_row(txn, db, key)) is not None:
                yield KEYS_TABLE, key, value
        after = keys[-1]


def add_keys(txn: WriteTxn, db: Databases, changes: Iterable[Change]) -> None:
    """Write only the submissions' rows among these changes."""
    for table, key, value in changes:
        if table == KEYS_TABLE and value is not None:
            spool_checks.put_submission(txn, db, key, value)


def replace_rows(txn: WriteTxn, db: Databases, changes: Iterable[Change]) -> None:
    """Replace a store's spool by the result of these changes. The caller writes the own rows' checksums."""
    assert db.checks is not None, "a writable store has all tables"
    for key, _ in list(_list_table(txn, db, "meta")):
        txn.delete(key, db=db.meta)
    for emptied in (db.spool, db.sealed, db.eras, db.submissions, db.checks):
        txn.drop(emptied, delete=False)

    rows = {table: dict[bytes, bytes]() for table in (*_TABLES, _BODIES)}
    for table, key, value in changes:
        if value is None:
            rows[table].pop(key, None)
        elif table == KEYS_TABLE:  # they may be too many for memory, and are never deleted
            spool_checks.put_submission(txn, db, key, value)
        else:
            rows[table][key] = value

    for table in ("meta", "sealed", "eras"):
        for key, value in rows[table].items():
            txn.put(key, value, db=getattr(db, table))
    for key, value in sorted(rows["spool"].items()):
        spool.put_row(txn, db, schema.read_u64(key), [item or None for item in spool.batch_items(value)])
    _put_bodies(txn, db, rows["sealed"], rows[_BODIES])


def _put_bodies(txn: WriteTxn, db: Databases, closed: dict[bytes, bytes], bodies: dict[bytes, bytes]) -> None:
    own = spool.read_own_chain(txn, db)
    if own is None:
        return
    for key in closed.keys() & bodies.keys():
        block = spool.ClosedBlock.decode(key, closed[key])
        txn.put(schema.block_key(Ref(own.author, block.seq, block.hash)), bodies[key], overwrite=False, db=db.blocks)
