"""A test's ledger as a replica's store."""

from __future__ import annotations

from contextlib import closing, contextmanager
from pathlib import Path

from glasslog_store import Store, create_guard, default_guard_path, schema
from glasslog_store.lmdb_environment import open_environment
from support.audit_ledger import World


def write_store(folder: Path, world: World) -> Path:
    create_guard(default_guard_path(folder), world.membership.genesis_hash)
    with Store.open(folder, create=True, genesis=world.genesis) as store:
        for records in world.records:
            store.commit(records)
    return folder


@contextmanager
def edit_rows(data):
    """Yield a transaction and the tables of a closed store. Its commit does not update the checksums."""
    with closing(open_environment(data)) as environment, environment.env.begin(write=True) as txn:
        yield txn, environment.db


def remove_checksums(txn, db, version=1):
    """Leave a store as the releases without checksums wrote it, except that the two tables for them exist."""
    txn.drop(db.copies, delete=False)
    txn.drop(db.checks, delete=False)
    for key in list(txn.cursor(db.meta).iternext(values=False)):
        if key.startswith((schema.META_CHECKSUMS, schema.META_EPOCH_START, schema.META_JOURNALED)):
            txn.delete(key, db=db.meta)
    txn.put(schema.META_SCHEMA, schema.u64(version), db=db.meta)
