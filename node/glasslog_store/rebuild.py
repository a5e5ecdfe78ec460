"""Give a store a new file if its LMDB pages are damaged (storage.md, S25), or its file is gone (S31).

The new file gets every row that can still be read. If the own rows are complete, the node has lost nothing that it
signed, and goes on at once; a scrub then fills the holes in its log. Otherwise it starts again from the genesis.
"""

from __future__ import annotations

import os
import shutil
import time
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path

from glasslog_host.errors import StoreError
from glasslog_host.files.file_io import sync_folder
from glasslog_host.files.node_owner import make_folder
from glasslog_host.files.temporary_files import temporary_file
from glasslog_store import migration, opening_checks, own_rows, schema, spool
from glasslog_store.leaf_reader import CHUNK_BYTES
from glasslog_store.lmdb_environment import (
    ALL_NAMES,
    DATA_FILE,
    FULL_BYTES,
    Environment,
    free_bytes,
    open_environment,
    replace_data_file,
    store_errors,
    store_exists,
)
from glasslog_store.open_files import identify_file
from glasslog_store.own_rows import OWN_TABLES, Rows
from glasslog_store.page_reader import PageReader, Snapshot
from glasslog_store.store import own_store, write_genesis

_STAGING = ".rebuilding"
_KEY_BYTES = {"spans": 8, "heights": 8, "indices": 8, "certificates": 17, "tiles": 9, "spool": 8}


@dataclass(frozen=True, slots=True)
class Rebuilt:
    """The result of a rebuild: where the old store is now, and whether the new one has its own rows and its log."""

    set_aside: Path
    has_kept_state: bool


def rebuild_store(data: Path, genesis: Sequence[bytes], *, may_start_over: bool) -> Rebuilt:
    """Rebuild the store of a stopped node. An interrupted run changes nothing.

    A node that has no peers to download the log from must not ``may_start_over``.

    Raises:
        StoreError: STORE-03 it would have to start over; STORE-05 there is no room for both files, or another
            operating system error; STORE-08 a node has the store open.
    """
    staging = data / _STAGING
    with ExitStack() as stack:
        stack.callback(os.close, own_store(data, create=False))
        shutil.rmtree(staging, ignore_errors=True)  # left by an interrupted run
        stack.callback(shutil.rmtree, staging, ignore_errors=True)
        _require_room(data)

        has_kept_state = _salvage(data, staging)
        if not has_kept_state:
            if not may_start_over:
                raise StoreError("STORE-03", f"{data} is damaged, and too little of it can be read to rebuild it")
            shutil.rmtree(staging, ignore_errors=True)
            with closing(open_environment(staging, create=True)) as new, store_errors("writing", staging):
                write_genesis(new, genesis)  # the rollback guard shows that this store is lost (S7)

        with store_errors("writing", data):
            set_aside = _set_aside(data)
            replace_data_file(data, staging / DATA_FILE)
        return Rebuilt(set_aside, has_kept_state)


def is_file_gone(environment: Environment) -> bool:
    """Return whether the file that an owner has open is no longer the store's."""
    assert environment.data_lock is not None, "the owner has the file open"
    status = os.fstat(environment.data_lock.fileno())
    return identify_file(environment.path / DATA_FILE) != (status.st_dev, status.st_ino)


def put_file_back(environment: Environment) -> None:
    """Copy the open file of a store to its path, after it was deleted or replaced. Nothing may write it meanwhile.

    A file that has taken its place is set aside.

    Raises:
        StoreError: STORE-05.
    """
    assert environment.data_lock is not None, "the owner has the file open"
    data = environment.path
    with store_errors("writing", data):
        make_folder(data, 0o700)
        sync_folder(data.parent)
        with temporary_file(data) as (partial, descriptor):
            with open(descriptor, "wb") as copy:  # noqa: PTH123 - opens a descriptor
                environment.data_lock.seek(0)
                shutil.copyfileobj(environment.data_lock, copy)
                copy.flush()
                os.fsync(descriptor)
            if store_exists(data):
                _set_aside(data)
            replace_data_file(data, partial)


def _require_room(data: Path) -> None:
    with store_errors("reading", data):
        needed = (data / DATA_FILE).stat().st_size + FULL_BYTES
    free = free_bytes(data)
    if free is not None and free < needed:
        fact = f"{data} is damaged, and a rebuild needs {needed >> 20:,} MiB beside it, but {free >> 20:,} MiB are free"
        raise StoreError("STORE-05", fact, "free that much space on its disk, then start the node again")


def _set_aside(data: Path) -> Path:
    """Give the old file a second name, in a new folder within the store's, which may be a mount point."""
    old = data / DATA_FILE
    for folder in data.glob("damaged-*"):
        if (folder / DATA_FILE).exists() and (folder / DATA_FILE).samefile(old):
            return folder  # an interrupted run got this far
    stamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    folder = data / f"damaged-{stamp}"
    number = 1
    while folder.exists():
        number += 1
        folder = data / f"damaged-{stamp}-{number}"
    make_folder(folder, 0o700)
    os.link(old, folder / DATA_FILE)
    sync_folder(folder)
    sync_folder(data)
    return folder


# --- salvage --------------------------------------------------------------------------------------


def _salvage(data: Path, staging: Path) -> bool:
    """Write the readable rows to a new store, and return whether a node can go on from them.

    The older of the file's two snapshots lacks the last commit, which the rollback guard then shows (S7).
    """
    with store_errors("reading", data):
        file = (data / DATA_FILE).open("rb", buffering=0)
    with file:
        reader = PageReader(file)
        for snapshot in reader.list_snapshots():
            shutil.rmtree(staging, ignore_errors=True)
            if _salvage_snapshot(reader, snapshot, staging):
                return True
    return False


def _salvage_snapshot(reader: PageReader, snapshot: Snapshot, staging: Path) -> bool:
    tables = reader.list_tables(snapshot)

    def list_rows(name: str) -> Iterable[tuple[bytes, bytes]]:
        return reader.list_rows(snapshot, tables[name][0]) if name in tables else ()

    own = {name: dict(list_rows(name)) for name in OWN_TABLES}
    copies = dict(list_rows("copies"))
    checksums = own_rows.select_checksums(snapshot.commit, own["meta"].get, copies.get)
    right: Mapping[str, Rows] | None = None
    if checksums is not None:
        comparison = own_rows.compare(checksums, own, copies)
        if not comparison.is_repairable:
            return False
        right = comparison.right
    elif copies.get(schema.SCHEMA_COPY) == schema.u64(schema.SCHEMA_VERSION) or not _are_complete(own, tables):
        return False

    with closing(open_environment(staging, create=True)) as new:
        for name in ALL_NAMES:
            if name not in (*OWN_TABLES, "copies"):
                _write_rows(new, name, list_rows(name))
        if right is None:  # it is not migrated yet, so its rows are verified below before they get checksums
            for name in OWN_TABLES:
                _write_rows(new, name, own[name].items())
        else:
            with store_errors("writing", staging), new.env.begin(write=True) as txn:
                own_rows.write_tables(txn, new.db, right)
        try:
            migration.add_checksums(new)
            opening_checks.repair(new)
        except StoreError as error:
            if error.code != "STORE-03":
                raise
            return False
        with store_errors("writing", staging), new.env.begin(write=True) as txn:
            # Unreadable pages may have had keys. The journal's copy replaces the spool and this record (S29).
            spool.note_loss(txn, new.db, range(spool.count_final_entries(txn, new.db)))
            txn.delete(schema.META_JOURNALED, db=new.db.meta)
            own_rows.protect(txn, new.db)
    return True


def _are_complete(own: Mapping[str, Rows], tables: Mapping[str, tuple[int, int]]) -> bool:
    """Return whether each own table has as many rows as LMDB counted. The first release had two tables fewer."""
    if "meta" not in tables or "votes" not in tables:
        return False
    return all(len(rows) == tables.get(name, (0, 0))[1] for name, rows in own.items())


def _write_rows(new: Environment, name: str, rows: Iterable[tuple[bytes, bytes]]) -> None:
    """Write rows, a few megabytes in each transaction. Those whose keys cannot belong to the table are left out."""
    table = getattr(new.db, name)
    remaining = iter(rows)
    taken = CHUNK_BYTES
    while taken >= CHUNK_BYTES:
        taken = 0
        with store_errors("writing", new.path), new.env.begin(write=True) as txn:
            for key, value in remaining:
                if len(key) <= schema.KEY_BYTES_MAX and len(key) == _KEY_BYTES.get(name, len(key)):
                    # Appending fills the pages, and fails only for a key that is out of order.
                    if not txn.put(key, value, append=True, db=table):
                        txn.put(key, value, overwrite=False, db=table)
                    taken += len(key) + len(value)
                if taken >= CHUNK_BYTES:
                    break
