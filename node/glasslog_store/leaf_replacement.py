"""Replace entries by their stubs, or stubs by their entries, in a store and its archive (withholding.md, WH10)."""

from __future__ import annotations

import os
import shutil
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress

from glasslog.crypto.tiles import TILE_WIDTH, join_entries, split_entries
from glasslog_host.errors import StoreError
from glasslog_host.files.static_log_files import LogFolder
from glasslog_store import opening_checks, schema
from glasslog_store.bundle_files import replace_bundle
from glasslog_store.damage import UnreadableLogError
from glasslog_store.lmdb_environment import (
    DATA_FILE,
    FULL_BYTES,
    ReadTxn,
    free_bytes,
    replace_data_file,
    store_errors,
    used_bytes,
)
from glasslog_store.store import Store
from glasslog_store.store_rewrite import rewrite_store
from glasslog_store.verified_reader import VerifiedLedger

STAGING = ".withholding"
_UNFINISHED = (STAGING, ".archiving", ".rebuilding", ".restored")  # the copies of a store that a kill can leave in it


def list_unerased(store: VerifiedLedger, indices: Iterable[int] | None = None) -> dict[int, bytes]:
    """Return the stubs of the withheld entries whose bytes a store still has, by log index; by default, of all."""
    stubs: dict[int, bytes] = {}
    for index in store.orders.read() if indices is None else indices:
        with suppress(UnreadableLogError):  # its repair applies the order
            leaf = store.entry(index) or b""
            if (applied := store.orders.apply(index, [leaf])[0]) != leaf:
                stubs[index] = applied
    return stubs


def check_replaceable(store: VerifiedLedger, indices: Collection[int]) -> None:
    """Raise StoreError WITHHOLD-03 if replacing these leaves would evidently fail."""
    data = store.environment.path
    with store_errors("reading", data):
        needed = (data / DATA_FILE).stat().st_size + FULL_BYTES
    needed -= sum(used_bytes(data / name) or 0 for name in _UNFINISHED)  # they are deleted first
    free = free_bytes(data)
    if free is not None and free < needed:
        fact = f"rewriting {data} may need {needed >> 20:,} MiB, but {free >> 20:,} MiB are free"
        raise StoreError("WITHHOLD-03", fact, "free that much space on its disk, and run the command again")
    archive = store.archived
    if archive is not None and min(indices) < archive.size and not os.access(archive.folder, os.W_OK):
        fact = f"the entry is in the archive {archive.folder}, which this user cannot write"
        raise StoreError("WITHHOLD-03", fact, "mount it writable, and run the command again")


def replace_leaves(store: Store, leaves: Mapping[int, bytes]) -> None:
    """Put these leaves in the place of a stopped node's with the same hashes. The caller then closes the store.

    Each step is atomic, and the entry's bytes stay readable until the last, so an interrupted run can be repeated.

    Raises:
        StoreError: STORE-nn, ARCHIVE-nn or MIRROR-nn.
    """
    data = store.environment.path
    staging = store.environment.path / STAGING
    for name in _UNFINISHED:
        shutil.rmtree(data / name, ignore_errors=True)
    store.rewrite_journal()  # it has the node's own entries until its next snapshot
    store.stop_writing()
    opening_checks.require_intact(store.environment)  # the new file gets new checksums
    bodies = _replace_in_blocks(store, leaves)

    def change_body(_txn: ReadTxn, key: bytes, body: memoryview) -> bytes | memoryview:
        return bodies.get(key, body)

    try:
        # Even if only the archive changes, because other processes drop what they have cached only for a new file.
        rewrite_store(store.environment, staging, change_body)
        _replace_archived(store, leaves)
        with store_errors("writing", data):
            shutil.copymode(data / DATA_FILE, staging / DATA_FILE)
            replace_data_file(data, staging / DATA_FILE)
    finally:
        shutil.rmtree(staging, ignore_errors=True)


def _replace_archived(store: Store, leaves: Mapping[int, bytes]) -> None:
    if store.archive is None:
        return
    for number in sorted({index // TILE_WIDTH for index in leaves if index < store.archive.size}):
        archived = enumerate(store.archive.read(number), number * TILE_WIDTH)
        replaced = [leaves.get(index, leaf) for index, leaf in archived]
        folder = LogFolder(store.archive.folder)
        with folder.locked():
            replace_bundle(folder, number, replaced)


def _replace_in_blocks(store: Store, leaves: Mapping[int, bytes]) -> dict[bytes, bytes]:
    """Return the new rows of the blocks that have these leaves, by key."""
    bodies: dict[bytes, bytes] = {}
    for index in leaves:
        if not store.is_archived(index):
            span = next(store.spans(index, index + 1))
            assert span.ref is not None, "an entry is in a block"
            *entries, header = split_entries(span.bundle)
            replaced = (leaves.get(at, entry) for at, entry in enumerate(entries, span.first_index))
            bodies[schema.block_key(span.ref)] = schema.body_value(header, join_entries(replaced))
    return bodies
