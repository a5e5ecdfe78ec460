"""Copy a store row by row to a new file, with other bodies for some of its blocks (specs/protocol/storage.md, S15).

LMDB keeps the content of freed pages, so only a new file is rid of an entry. The commit count is unchanged, so the
rollback guard stays valid (S6). The new file always has the current version (S28).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

from glasslog_host.errors import StoreError
from glasslog_store import migration, own_rows
from glasslog_store.leaf_reader import CHUNK_BYTES
from glasslog_store.lmdb_environment import (
    ALL_NAMES,
    Database,
    Environment,
    ReadTxn,
    WriteTxn,
    open_environment,
    store_errors,
)

type ChangeBody = Callable[[ReadTxn, bytes, memoryview], bytes | memoryview]
"""A function from a block's key and row to its row in the new file."""


def rewrite_store(
    source: Environment,
    staging: Path,
    change_body: ChangeBody,
    finish: Callable[[WriteTxn, Environment], object] = lambda _txn, _copy: None,
) -> None:
    """Write the new file in the folder ``staging``. LMDB's own copy would leave pages sparse.

    ``finish`` may change own rows before they get their checksums.

    Raises:
        StoreError: STORE-nn.
    """
    with closing(open_environment(staging, create=True)) as copy, source.read() as txn:
        for name, database in list_databases(source):
            with txn.cursor(database) as cursor:
                rows = (
                    (bytes(key), change_body(txn, bytes(key), row) if name == "blocks" else row) for key, row in cursor
                )
                count = _append(copy, getattr(copy.db, name), rows)
            if count != txn.stat(database)["entries"]:
                raise StoreError("STORE-03", f"{source.path}: some rows of {name} are unreadable or out of order")
        with store_errors("writing", staging), copy.env.begin(write=True) as writing:
            finish(writing, copy)
            own_rows.renew_in_copy(writing, copy.db, is_verified=own_rows.read_checksums(txn, source) is not None)
        if damaged := migration.add_checksums(copy) + migration.finish(copy):
            step = "start the node once, which repairs this, and then run the command again"
            raise StoreError("STORE-03", f"{source.path} is damaged: something is wrong with {damaged[0]}", step)


def list_databases(source: Environment) -> Iterator[tuple[str, Database]]:
    """Yield the store's databases. Fails on an unknown one, which a rewrite would lose."""
    with store_errors("reading", source.path), source.env.begin() as txn, txn.cursor() as cursor:
        names = [key.decode(errors="replace") for key, _ in cursor]
    for name in names:
        if name not in ALL_NAMES:
            raise StoreError("STORE-01", f"{source.path} has a database {name!r} that this version does not know")
        yield name, getattr(source.db, name)


def _append(copy: Environment, database: Database, rows: Iterator[tuple[bytes, bytes | memoryview]]) -> int:
    """Append sorted rows, a few megabytes per transaction; return the number written."""
    count, taken = 0, CHUNK_BYTES
    while taken >= CHUNK_BYTES:
        taken = 0
        with store_errors("writing", copy.path), copy.env.begin(write=True) as txn:
            for key, value in rows:
                count += txn.put(key, value, append=True, db=database)
                taken += len(key) + len(value)
                if taken >= CHUNK_BYTES:
                    break
    return count
