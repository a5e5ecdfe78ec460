"""Moving old entries out of a store: first their tiles into a folder, then the store anew without them (S15).

The store's file is only ever read. A smaller one is written beside it, and takes its name when it is whole: so
whatever ends a run leaves one of the two. It has the same commits, so the mark stays right (S6).
"""

from __future__ import annotations

import errno
import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path

from glasslog.checkpoint import Checkpoint
from glasslog.dating import read_said
from glasslog.entry import Genesis, decode_leaf
from glasslog.tiles import TILE_WIDTH, entries_path, split_entries
from glasslog_host.errors import StoreError
from glasslog_host.files import cannot_write, sync_folder
from glasslog_host.log_folder import LogFolder
from glasslog_store import schema
from glasslog_store.archive_reader import Archive, match_tile
from glasslog_store.environment import (
    ALL_NAMES,
    DATA_FILE,
    FULL_BYTES,
    Database,
    Environment,
    ReadTxn,
    check_room,
    free_bytes,
    hold_unopened,
    open_environment,
    store_errors,
)
from glasslog_store.ledger import CHUNK_BYTES, Ledger, find_final
from glasslog_store.store import own_store

_STAGING = ".archiving"


@dataclass(frozen=True, slots=True)
class Archived:
    """What a run came to. The leaves below ``size`` lie in ``folder``; ``before`` is what the store said until then."""

    folder: Path
    size: int
    published: int
    before: schema.ArchiveValue | None
    written: int  # tiles; the others were there
    bytes_before: int  # of the store's file
    bytes_after: int


def archive_store(
    data: Path, folder: Path, below: int | None = None, progress: Callable[[int, int], None] = lambda _done, _all: None
) -> Archived:
    """Move the published full tiles below a size to *folder*, with all that was moved before, to whichever folder.

    ``progress`` is told how many leaves are in the folder, and of how many.

    Raises:
        OperatingError: STORE-08 the node runs, or something else has the store open; ARCHIVE-nn; MIRROR-nn or FILE-08
            the folder cannot be written; STORE-nn. The store is as it was.
    """
    folder, staging = Path(os.path.abspath(folder)), data / _STAGING  # noqa: PTH100 - a link stays one
    with ExitStack() as stack:
        stack.callback(os.close, own_store(data, create=False))
        shutil.rmtree(staging, ignore_errors=True)  # of a run that was cut off
        stack.callback(shutil.rmtree, staging, ignore_errors=True)
        with hold_unopened(data):
            check_room(data)  # and whoever reads the store is named now, not after hours
        bytes_before = (data / DATA_FILE).stat().st_size
        with closing(open_environment(data, readonly=True)) as environment:
            store = Ledger(environment)
            before, published = store.archived, min(store.published_size, store.size)
            wanted = published if below is None else min(below, published)
            size = max(wanted - wanted % TILE_WIDTH, store.archived_size)
            is_new = size > 0 and (before is None or (before.folder, before.size) != (folder, size))
            _require_apart(data, folder)
            if is_new:
                _require_room(store, size)
            written = _fill(store, folder, size, progress) if size else 0
            if is_new:
                _rewrite(store, staging, folder, size)
        if is_new:
            _put_in_place(staging, data)
        return Archived(folder, size, published, before, written, bytes_before, (data / DATA_FILE).stat().st_size)


# --- the folder -------------------------------------------------------------------------------------


def _require_apart(data: Path, folder: Path) -> None:
    if folder.resolve().is_relative_to(data.resolve()):
        raise StoreError("ARCHIVE-04", f"{folder} lies in the store's own folder")
    if not folder.parent.is_dir():
        raise StoreError("ARCHIVE-04", f"there is no folder {folder.parent}", "mount it, or make it first")


def _require_same_log(store: Ledger, files: LogFolder) -> None:
    """Keep out of another log's mirror: its next run would take our tiles for leftovers, and replace them (P4)."""
    note = files.note("checkpoint")
    if note is None:
        return
    theirs, genesis = Checkpoint.parse(note.text), decode_leaf(store.entry(0) or b"")
    is_ours = isinstance(genesis, Genesis) and genesis.origin == theirs.origin
    if not is_ours or (theirs.size <= store.size and store.hash_reader(theirs.size).root() != theirs.root):
        raise StoreError("MIRROR-03", f"{files.path} mirrors a log of {theirs.origin} that is not this node's")


def _fill(store: Ledger, folder: Path, size: int, progress: Callable[[int, int], None]) -> int:
    """Write the tiles that are missing, make all durable, and read each back; return how many were written."""
    files, archive = LogFolder(folder), Archive(folder, size, store.leaf_hashes)
    _require_same_log(store, files)
    folders = {folder.parent}
    with ExitStack() as stack:
        for index in range(size // TILE_WIDTH):
            name = entries_path(index)
            if not os.path.lexists(folder / name):
                bundle = store.entry_bundle(index) or b""
                if match_tile(bundle, store.leaf_hashes(index)) is None:
                    raise StoreError("STORE-03", f"{store.environment.path}: {name} has not the store's own hashes")
                if not files.written:  # a mirror that has everything may be read-only
                    stack.enter_context(files.locked())
                files.write(name, bundle)
            _flush(folder / name)
            archive.read(index)
            folders.update(folder / parent for parent in Path(name).parents)
            progress((index + 1) * TILE_WIDTH, size)
    for each in folders:
        _flush(each)
    return files.written


def _flush(path: Path) -> None:
    """Make a file or folder durable, whoever wrote it, and drop it from memory: what is read next is the disk's."""
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    except (PermissionError, FileNotFoundError):
        return  # a folder that this user only passes through; of a tile, reading it says what is wrong
    try:
        os.fsync(descriptor)
        os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)
    except OSError as error:
        if error.errno not in (errno.EROFS, errno.EINVAL):  # nothing is ever written there
            raise cannot_write(path, error) from error
    finally:
        os.close(descriptor)


# --- the store --------------------------------------------------------------------------------------


def _require_room(store: Ledger, size: int) -> None:
    """Refuse before anything is written. Of each block that stays, a page may be half empty."""
    source = store.environment
    needed, page = FULL_BYTES, source.env.stat()["psize"]
    with source.read() as txn, txn.cursor(source.db.blocks) as bodies:
        for name, database in _list_databases(source):
            if name != "blocks":
                pages = txn.stat(database)
                needed += (pages["branch_pages"] + pages["leaf_pages"] + pages["overflow_pages"]) * page
        for key, body in bodies:
            kept = len(schema.body_header(body) if _is_below(txn, source, bytes(key), body, size) else body)
            needed += kept + min(kept, page)
    free = free_bytes(source.path)
    if free is not None and free < needed:
        fact = f"{free >> 20} MiB are free for {source.path}, and its smaller file may take {needed >> 20} MiB"
        raise StoreError("ARCHIVE-05", fact)


def _is_below(txn: ReadTxn, source: Environment, key: bytes, body: memoryview, size: int) -> bool:
    """Say whether a block is final, and all its leaves lie below ``size``."""
    chain = find_final(txn, source.db, key, schema.body_header(body))
    return chain is not None and chain.first_index + chain.entries < size


def _rewrite(store: Ledger, staging: Path, folder: Path, size: int) -> None:
    """Write every row anew, without the entries of the blocks below ``size``. LMDB's own copy leaves pages sparse."""
    source = store.environment
    moved = 0 if store.archived is None else store.archived.moved_bytes
    founding = store.locate(0)
    behind = None if founding is None else store.locate(founding.leaves)
    first = None if behind is None or behind.ref is None else schema.block_key(behind.ref)

    def thin(txn: ReadTxn, key: bytes, body: memoryview) -> bytes | memoryview:
        nonlocal moved
        if not _is_below(txn, source, key, body, size):
            return body
        header, entries = schema.read_body(body)
        # What proofs of new entries read too: the leaf that ends the founders' list, and what dates rest on (O5).
        if key == first or any(map(read_said, split_entries(entries))):
            return body
        moved += len(entries)
        return schema.body_value(header, b"")

    with closing(open_environment(staging, create=True)) as copy, source.read() as txn:
        for name, database in _list_databases(source):
            with txn.cursor(database) as cursor:
                rows = ((bytes(key), thin(txn, bytes(key), row) if name == "blocks" else row) for key, row in cursor)
                count = _append(copy, getattr(copy.db, name), rows)
            if count != txn.stat(database)["entries"]:
                raise StoreError("STORE-03", f"{source.path}: not all rows of {name} could be read in their order")
        with store_errors("writing", staging), copy.env.begin(write=True) as writing:
            writing.put(schema.META_SCHEMA, schema.u64(schema.SCHEMA_ARCHIVED), db=copy.db.meta)
            writing.put(schema.META_ARCHIVE, schema.ArchiveValue(size, moved, folder).encode(), db=copy.db.meta)


def _list_databases(source: Environment) -> Iterator[tuple[str, Database]]:
    """Yield what a store has. One with more than this software knows is not written anew."""
    with store_errors("reading", source.path), source.env.begin() as txn, txn.cursor() as cursor:
        names = [key.decode(errors="replace") for key, _ in cursor]
    for name in names:
        if name not in ALL_NAMES:
            raise StoreError("STORE-01", f"{source.path} has a database {name!r}, which this program does not know")
        yield name, getattr(source.db, name)


def _append(copy: Environment, database: Database, rows: Iterator[tuple[bytes, bytes | memoryview]]) -> int:
    """Write rows that come in their order, a few megabytes in one transaction; return how many were taken."""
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


def _put_in_place(staging: Path, data: Path) -> None:
    """Give the new file the old one's name, mode and owner. Each of its transactions was synced."""
    with hold_unopened(data), store_errors("writing", data):
        old = (data / DATA_FILE).stat()
        shutil.copymode(data / DATA_FILE, staging / DATA_FILE)
        if os.geteuid() == 0:
            os.chown(staging / DATA_FILE, old.st_uid, old.st_gid)
        _flush(staging / DATA_FILE)
        (staging / DATA_FILE).rename(data / DATA_FILE)
        sync_folder(data)
