"""Check and repair what a node's signatures rest on, before the node uses a store (storage.md, S21, S22).

The work does not grow with the log. It covers the own rows, the queue, the blocks and certificates that are not final
yet, and the ends of the log's tables.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import cast

from glasslog.consensus.messages import VoteKind
from glasslog.consensus.wire import decode_proposal
from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.ledger.block import Ref
from glasslog_host.errors import StoreError
from glasslog_store import epoch_history, own_rows, schema, spool, spool_repair
from glasslog_store.damage import LogDamageError, OwnRowsDamageError
from glasslog_store.lmdb_environment import DATA_FILE, Database, Databases, Environment, ReadTxn, WriteTxn, store_errors
from glasslog_store.row_verification import verify_own_rows
from glasslog_store.verified_reader import VerifiedLedger, is_stored_block

_TILE_LEVELS = 8  # of a log of 2^64 leaves


@dataclass(slots=True)
class _Faults:
    """What is wrong with a store whose own rows are intact.

    Attributes:
        starts: The first indices of the epochs whose first rows differ from their copies.
        has_wrong_end: Whether the last height's row differs from its copy.
        strays: The rows beyond the end of the log, and the invalid certificates of views that are not final.
        blocks: The keys of the blocks that are not final, and are wrong or missing.
        has_own_block: Whether one of those is the node's own.
        has_damaged_queue: Whether a queued item or a row of the queue is damaged.
    """

    starts: list[bytes] = field(default_factory=list[bytes])
    has_wrong_end: bool = False
    strays: list[tuple[Database, bytes]] = field(default_factory=list[tuple[Database, bytes]])
    blocks: list[bytes] = field(default_factory=list[bytes])
    has_own_block: bool = False
    has_damaged_queue: bool = False

    def describe(self) -> list[str]:
        """Return what is damaged, as noun phrases."""
        kinds = {
            "the members of an epoch": bool(self.starts),
            "the last height": self.has_wrong_end,
            "a certificate, or a row beyond the end of the log": bool(self.strays),
            "a block that is not final": bool(self.blocks),
            "the queue of submissions": self.has_damaged_queue,
        }
        return [kind for kind, is_damaged in kinds.items() if is_damaged]


def require_intact(environment: Environment) -> None:
    """Run the checks without repairing anything. Any thread or process may call this, also beside the writer.

    Raises:
        StoreError: STORE-03, something is damaged that ``repair`` deals with.
    """
    with environment.read() as txn:
        is_protected = own_rows.read_checksums(txn, environment) is not None
        own_rows.require_intact(txn, environment)
    if not is_protected:
        verify_own_rows(environment)
    elif damaged := _find_faults(environment).describe():
        raise OwnRowsDamageError(environment.path, f"something is wrong with {damaged[0]}")


def repair(environment: Environment) -> list[str]:
    """Check and repair a store that has checksums, and no other writer. Return what was damaged, as noun phrases.

    The generation does not advance, because nothing that the node has signed changes.

    Raises:
        StoreError: STORE-03 the store must be rebuilt, STORE-05 it cannot be written.
    """
    db = environment.db
    with environment.read() as txn:
        comparison = own_rows.compare_stored(txn, environment)
    assert comparison is not None, "the migration adds missing checksums first"
    damaged: list[str] = []
    if not comparison.is_repairable:
        lost = [name for name in own_rows.OWN_TABLES if name not in comparison.right]
        raise OwnRowsDamageError(environment.path, f"both copies of its table {lost[0]} are wrong")
    if comparison.damaged:
        _require_intact_pages(environment)
        damaged += [f"the table {name}" for name in comparison.damaged]
        with store_errors("writing", environment.path), environment.env.begin(write=True) as writing:
            own_rows.write_tables(writing, db, comparison.right)

    # Verifying a certificate needs the members, so those come first.
    for find in (_find_damaged_copies, _find_faults):
        faults = find(environment)
        if faults.describe():
            _require_intact_pages(environment)
            damaged += faults.describe()
            _write_checked(environment, faults)
    return damaged


def _require_intact_pages(environment: Environment) -> None:
    """Refuse to repair rows in a file whose structure is damaged, because a write could spread the damage."""
    from glasslog_store.page_validation import find_damage

    with store_errors("reading", environment.path):
        damage = find_damage(environment.path / DATA_FILE)
    if damage is not None:
        raise StoreError("STORE-03", f"{environment.path} is corrupt ({damage.fact})")


def protect(txn: WriteTxn, db: Databases) -> None:
    """Write the copies and checksums of own rows that are new or verified, including each epoch's first rows."""
    epoch_history.copy_starts(txn, db)
    own_rows.protect(txn, db)


# --- finding faults -------------------------------------------------------------------------------


def _find_damaged_copies(environment: Environment) -> _Faults:
    """Compare the rows of the log that have a copy among the own rows."""
    db = environment.db
    faults = _Faults()
    with environment.read() as txn:
        faults.starts = epoch_history.find_damaged_starts(txn, db)
        floor = txn.get(schema.META_FLOOR, db=db.meta)
        if floor is not None:
            faults.has_wrong_end = txn.get(epoch_history.find_height_key(bytes(floor)), db=db.heights) != floor
    return faults


def _find_faults(environment: Environment) -> _Faults:
    db = environment.db
    faults = _find_damaged_copies(environment)
    if faults.describe():
        return faults
    with environment.read() as txn:
        faults.strays = list(_list_beyond_end(txn, db))
        faults.has_damaged_queue = spool_repair.is_damaged(txn, db)
        own = _list_own_blocks(txn, db)
        with txn.cursor(db.pending) as cursor:
            pending = [bytes(key) for key, _ in cursor]
        faults.blocks = [key for key in dict.fromkeys([*own, *pending]) if not _is_stored(txn, db, key)]
        faults.has_own_block = any(key in own for key in faults.blocks)
        certificates = _list_open_certificates(txn, db)
    log = VerifiedLedger(environment)
    faults.strays += [(db.certificates, key) for key in certificates if not _is_certificate(log, key)]
    return faults


def _list_keys_from(txn: ReadTxn, table: Database, start: bytes, prefix: bytes = b"") -> Iterator[bytes]:
    with txn.cursor(table) as cursor:
        more = cursor.set_range(start)
        while more and bytes(cursor.key()).startswith(prefix):
            yield bytes(cursor.key())
            more = cursor.next()


def _list_beyond_end(txn: ReadTxn, db: Databases) -> Iterator[tuple[Database, bytes]]:
    """Yield the rows that are in the place of future ones, because their keys have changed."""
    size = schema.read_u64(bytes(txn.get(schema.META_EDGE, b"", db=db.meta))[:8])
    floor = txn.get(schema.META_FLOOR, db=db.meta)
    height = 0 if floor is None else schema.read_u64(epoch_history.find_height_key(bytes(floor)))
    for table, end in ((db.spans, size), (db.indices, size), (db.heights, height + 1)):
        yield from ((table, key) for key in _list_keys_from(txn, table, schema.u64(end)))
    for level in range(_TILE_LEVELS):
        end_key = schema.tile_key(level, size // TILE_WIDTH ** (level + 1))
        yield from ((db.tiles, key) for key in _list_keys_from(txn, db.tiles, end_key, end_key[:1]))


def _list_own_blocks(txn: ReadTxn, db: Databases) -> list[bytes]:
    """Return the keys of the node's closed blocks. Those whose loss is already recorded are left out."""
    own = spool.read_own_chain(txn, db)
    if own is None:
        return []
    with txn.cursor(db.sealed) as cursor:
        blocks = [spool.ClosedBlock.decode(bytes(key), bytes(value)) for key, value in cursor]
    keys = [schema.block_key(Ref(own.author, block.seq, block.hash)) for block in blocks]
    if txn.get(schema.META_LOST, db=db.meta) is None:
        return keys
    return [key for key in keys if txn.get(key, db=db.blocks) is not None]


def _is_stored(txn: ReadTxn, db: Databases, key: bytes) -> bool:
    return is_stored_block(schema.read_block_key(key), bytes(txn.get(key, b"", db=db.blocks)))


def _list_open_certificates(txn: ReadTxn, db: Databases) -> list[bytes]:
    floor = txn.get(schema.META_FLOOR, db=db.meta)
    start = schema.view_key(0, 0)
    if floor is not None:
        proposal = decode_proposal(schema.read_height(bytes(floor))[2])
        start = schema.view_key(proposal.epoch, proposal.view + 1)
    return list(_list_keys_from(txn, db.certificates, start))


def _is_certificate(log: VerifiedLedger, key: bytes) -> bool:
    try:
        epoch, view, kind = schema.read_view_kind_key(key)
        log.certificate(epoch, view, VoteKind(kind))
    except struct.error, ValueError, LogDamageError:
        return False
    return True


# --- repairing them -------------------------------------------------------------------------------


def _write_checked(environment: Environment, faults: _Faults) -> None:
    with store_errors("writing", environment.path), environment.env.begin(write=True) as plain:
        checked = own_rows.CheckedWrite(plain, environment)
        _repair_faults(cast("WriteTxn", checked), environment.db, faults)
        checked.finish()


def _repair_faults(txn: WriteTxn, db: Databases, faults: _Faults) -> None:
    for first in faults.starts:
        epoch_history.restore_start(txn, db, first)
    if faults.has_wrong_end:
        floor = txn.get(schema.META_FLOOR, b"", db=db.meta)
        txn.put(epoch_history.find_height_key(floor), floor, db=db.heights)
    for table, key in faults.strays:
        txn.delete(key, db=table)

    # The replica fetches a block again if a height needs it.
    for key in faults.blocks:
        txn.delete(key, db=db.pending)
        txn.delete(key, db=db.blocks)
    if faults.has_own_block:
        # Only the validators know whether that block has left this node (A10).
        txn.put(schema.META_LOST, b"one of its own blocks was damaged", overwrite=False, db=db.meta)

    if faults.has_damaged_queue:
        spool_repair.repair(txn, db, len(epoch_history.read_epochs(txn, db)))
    if faults.has_damaged_queue or faults.has_own_block:
        txn.delete(schema.META_JOURNALED, db=db.meta)  # so that the journal's copy replaces the spool, if it is intact
