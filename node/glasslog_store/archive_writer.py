"""Archive old entries: write their tiles to a folder, then rewrite the store without them (S15).

The store's file is never modified. A smaller file is written next to it and renamed over it when complete, so an
interrupted run leaves one of the two. The commit count is unchanged, so the rollback guard stays valid (S6).
The new file always has the current version (S28).
"""

from __future__ import annotations

import errno
import os
import shutil
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path

from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.tiles import TILE_WIDTH, entries_path, join_entries, split_entries
from glasslog.ledger.entry import Genesis, decode_leaf
from glasslog.ledger.timestamps import read_clock_declaration
from glasslog_host.errors import StoreError
from glasslog_host.files.file_io import cannot_write, sync_folder
from glasslog_host.files.node_owner import share_owner
from glasslog_host.files.static_log_files import LogFolder
from glasslog_store import opening_checks, schema
from glasslog_store.archive_reader import Archive
from glasslog_store.bundle_files import name_bundle_file, replace_bundle
from glasslog_store.finalized_log_reader import Ledger, find_final
from glasslog_store.lmdb_environment import (
    DATA_FILE,
    FULL_BYTES,
    Environment,
    ReadTxn,
    WriteTxn,
    check_room,
    free_bytes,
    lock_unopened,
    open_environment,
    store_errors,
)
from glasslog_store.store import own_store
from glasslog_store.store_rewrite import list_databases, rewrite_store
from glasslog_store.verified_reader import VerifiedLedger

_STAGING = ".archiving"


@dataclass(frozen=True, slots=True)
class ArchiveResult:
    """The result of archiving: leaves below ``size`` are in ``folder``; ``before`` is the previous archive setting."""

    folder: Path
    size: int
    published: int
    before: schema.ArchiveValue | None
    written: int  # tiles written; the others already existed
    bytes_before: int  # size of the store's file
    bytes_after: int


def archive_store(
    data: Path, folder: Path, below: int | None = None, progress: Callable[[int, int], None] = lambda _done, _all: None
) -> ArchiveResult:
    """Move the published full tiles below ``below`` to ``folder``, including any that were archived elsewhere.

    ``progress`` receives the number of leaves archived so far and the total.

    Raises:
        OperatingError: STORE-08 the node or another process has the store open; ARCHIVE-nn; MIRROR-nn or FILE-08 the
            folder cannot be written; STORE-nn. The store is unchanged.
    """
    folder, staging = Path(os.path.abspath(folder)), data / _STAGING  # noqa: PTH100 - keeps symbolic links
    share_owner(folder, like=data)
    with ExitStack() as stack:
        stack.callback(os.close, own_store(data, create=False))
        shutil.rmtree(staging, ignore_errors=True)  # left by an interrupted run
        stack.callback(shutil.rmtree, staging, ignore_errors=True)
        with lock_unopened(data):
            check_room(data)  # reports open readers now rather than after hours of work
        bytes_before = (data / DATA_FILE).stat().st_size
        with closing(open_environment(data, readonly=True)) as environment:
            opening_checks.require_intact(environment)  # the new file gets new checksums
            store = VerifiedLedger(environment)
            before, published = store.archived, min(store.published_size, store.size)
            limit = published if below is None else min(below, published)
            size = max(limit - limit % TILE_WIDTH, store.archived_size)
            is_new = size > 0 and (before is None or (before.folder, before.size) != (folder, size))
            _require_outside_store(data, folder)
            if is_new:
                _require_room(store, size)
            written = _write_tiles(store, folder, size, progress) if size else 0
            if is_new:
                _rewrite(store, staging, folder, size)
        if is_new:
            _put_in_place(staging, data)
        return ArchiveResult(folder, size, published, before, written, bytes_before, (data / DATA_FILE).stat().st_size)


# --- the folder -------------------------------------------------------------------------------------


def _require_outside_store(data: Path, folder: Path) -> None:
    if folder.resolve().is_relative_to(data.resolve()):
        raise StoreError("ARCHIVE-04", f"{folder} is inside the store's folder")
    if not folder.parent.is_dir():
        raise StoreError("ARCHIVE-04", f"there is no folder {folder.parent}", "mount or create it first")


def _require_same_log(store: Ledger, files: LogFolder) -> None:
    """Reject an archive folder that mirrors another log, whose next sync would replace our tiles (P4)."""
    note = files.note("checkpoint")
    if note is None:
        return
    theirs, genesis = Checkpoint.parse(note.text), decode_leaf(store.entry(0) or b"")
    is_ours = isinstance(genesis, Genesis) and genesis.origin == theirs.origin
    if not is_ours or (theirs.size <= store.size and store.hash_reader(theirs.size).root() != theirs.root):
        raise StoreError("MIRROR-03", f"{files.path} is a mirror of {theirs.origin}, but not of this node's log")


def _write_tiles(store: VerifiedLedger, folder: Path, size: int, progress: Callable[[int, int], None]) -> int:
    """Write the missing tiles, sync them all and verify each from disk; return the number written."""
    files, archive = LogFolder(folder), Archive(folder, size, store.leaf_hashes)
    _require_same_log(store, files)
    folders, is_locked = {folder.parent}, False
    withheld = {index // TILE_WIDTH for index in store.orders.read()}
    with ExitStack() as stack:
        for index in range(size // TILE_WIDTH):
            name = entries_path(index)
            if index in withheld or not os.path.lexists(folder / name):
                leaves = store.orders.apply(index * TILE_WIDTH, split_entries(store.entry_bundle(index) or b""))
                has_bytes = os.path.lexists(folder / name)  # a mirror of another node has what this one withholds
                name = name_bundle_file(index, leaves)
                if has_bytes or not os.path.lexists(folder / name):
                    if not is_locked:  # lock only to write: a complete mirror may be read-only
                        stack.enter_context(files.locked())
                        is_locked = True
                    if has_bytes:
                        replace_bundle(files, index, leaves)
                    else:
                        files.write(name, join_entries(leaves))
            _flush(folder / name)
            archive.read(index)
            folders.update(folder / parent for parent in Path(name).parents)
            progress((index + 1) * TILE_WIDTH, size)
    for directory in folders:
        _flush(directory)
    return files.written


def _flush(path: Path) -> None:
    """Sync a file or folder and evict it from the page cache, so that the next read comes from disk."""
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    except PermissionError, FileNotFoundError:
        return  # a folder that this user can only traverse; a bad tile is reported when it is read
    try:
        os.fsync(descriptor)
        os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)
    except OSError as error:
        if error.errno not in (errno.EROFS, errno.EINVAL):  # a read-only file system has nothing to sync
            raise cannot_write(path, error) from error
    finally:
        os.close(descriptor)


# --- the store --------------------------------------------------------------------------------------


def _require_room(store: Ledger, size: int) -> None:
    """Check that there is disk space to rewrite the store, allowing one partly empty page per block that it keeps."""
    source = store.environment
    needed, page = FULL_BYTES, source.env.stat()["psize"]
    with source.read() as txn, txn.cursor(source.db.blocks) as bodies:
        for name, database in list_databases(source):
            if name != "blocks":
                pages = txn.stat(database)
                needed += (pages["branch_pages"] + pages["leaf_pages"] + pages["overflow_pages"]) * page
        for key, body in bodies:
            kept = len(schema.body_header(body) if _is_below(txn, source, bytes(key), body, size) else body)
            needed += kept + min(kept, page)
    free = free_bytes(source.path)
    if free is not None and free < needed:
        fact = f"{free >> 20} MiB are free for {source.path}, but rewriting it may need {needed >> 20} MiB"
        raise StoreError("ARCHIVE-05", fact)


def _is_below(txn: ReadTxn, source: Environment, key: bytes, body: memoryview, size: int) -> bool:
    """Return whether a block is final and all its leaves are below ``size``."""
    chain = find_final(txn, source.db, key, schema.body_header(body))
    return chain is not None and chain.first_index + chain.entries < size


def _rewrite(store: Ledger, staging: Path, folder: Path, size: int) -> None:
    """Copy every row except the entries of blocks below ``size``."""
    source = store.environment
    moved = 0 if store.archived is None else store.archived.moved_bytes
    founding = store.locate(0)
    behind = None if founding is None else store.locate(founding.leaves)
    first = None if behind is None or behind.ref is None else schema.block_key(behind.ref)

    def strip_entries(txn: ReadTxn, key: bytes, body: memoryview) -> bytes | memoryview:
        nonlocal moved
        if not _is_below(txn, source, key, body, size):
            return body
        header, entries = schema.read_body(body)
        # Keep blocks that proofs of new entries need: the one after the founding members, and rule declarations (O5).
        if key == first or any(map(read_clock_declaration, split_entries(entries))):
            return body
        moved += len(entries)
        return schema.body_value(header, b"")

    def name_archive(txn: WriteTxn, copy: Environment) -> None:
        txn.put(schema.META_ARCHIVE, schema.ArchiveValue(size, moved, folder).encode(), db=copy.db.meta)

    rewrite_store(source, staging, strip_entries, name_archive)


def _put_in_place(staging: Path, data: Path) -> None:
    """Replace the old file with the new, already synced one, keeping its mode and owner."""
    with lock_unopened(data), store_errors("writing", data):
        old = (data / DATA_FILE).stat()
        shutil.copymode(data / DATA_FILE, staging / DATA_FILE)
        if os.geteuid() == 0:
            os.chown(staging / DATA_FILE, old.st_uid, old.st_gid)
        _flush(staging / DATA_FILE)
        (staging / DATA_FILE).rename(data / DATA_FILE)
        sync_folder(data)
