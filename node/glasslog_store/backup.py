"""Back up a running node's store, restore a backup, and open untrusted copies (specs/protocol/storage.md, S7 and S9).

A *replica copy*, for auditors, has only the log. It is written row by row because LMDB's own copy would include the
node's votes and spooled submissions, even deleted ones. A *full copy* moves a node to another disk. Both are marked as
copies: the node may have signed more since, and must recover before it signs again (A10).

A replica copy includes archived entries (S15); a full copy only refers to the archive. A copy has the version of its
source, so that it gets no checksums for rows that only a migration verifies (S28).
"""

from __future__ import annotations

import shutil
from collections.abc import Callable, Generator, Iterable, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from itertools import islice
from pathlib import Path

from glasslog.consensus.effects import CosignIntent, Record, StateRecovered
from glasslog.consensus.wire import decode_proposal
from glasslog.crypto.tiles import join_entries, split_entries
from glasslog.ledger.block import Ref
from glasslog.ledger.ledger import Tip
from glasslog_host.errors import StoreError
from glasslog_host.files.file_io import sync_folder
from glasslog_host.files.locks import hold_lock
from glasslog_host.files.node_owner import give_to_node_owner, make_folder
from glasslog_host.files.temporary_files import temporary_folder
from glasslog_store import opening_checks, own_rows, schema
from glasslog_store.budget_rows import put_budgets, read_budgets
from glasslog_store.consensus_records import apply_records
from glasslog_store.damage import OwnRowsDamageError
from glasslog_store.epoch_history import read_epochs
from glasslog_store.finalized_log_reader import Ledger
from glasslog_store.leaf_reader import CHUNK_BYTES
from glasslog_store.lmdb_environment import (
    DATA_FILE,
    LOCK_FILE,
    OWNER_FILE,
    Database,
    Environment,
    ReadTxn,
    WriteTxn,
    is_current_version,
    open_environment,
    store_errors,
    store_exists,
)
from glasslog_store.rollback_guard import default_guard_path
from glasslog_store.row_verification import verify_own_rows
from glasslog_store.scrub import require_intact_log
from glasslog_store.spool import AdoptTip, read_counters, read_own_chain
from glasslog_store.store import Store, write_genesis

_META_COPIED = (
    schema.META_SCHEMA,
    schema.META_GENESIS,
    schema.META_GENERATION,
    schema.META_EDGE,
    schema.META_FLOOR,
    schema.META_FINALIZE,
    schema.META_PUBLISHED,
)
_STAGING = ".restored"
_RECORDS_PER_COMMIT = 128  # at most 128 MiB of blocks


@dataclass(frozen=True, slots=True)
class _Snapshot:
    """A consistent view of the source: its mutable rows, and the extent of its append-only ones."""

    meta: dict[bytes, bytes]
    tips: dict[bytes, bytes]
    paid_until: dict[str, int]
    size: int
    view: bytes  # of the last finalized height; later certificates are omitted
    ended: bytes  # the last epoch that had ended

    @property
    def is_migrated(self) -> bool:
        return self.meta.get(schema.META_SCHEMA) == schema.u64(schema.SCHEMA_VERSION)


def backup_replica(store: Ledger, target: Path, *, is_audited: bool = False) -> int:
    """Write a replica copy of ``store``, even while its node runs; return the number of leaves copied.

    After the initial snapshot only immutable rows are read, so every read transaction is short.
    The copy is verified before it gets its name, unless it ``is_audited`` afterwards (S20).

    Raises:
        StoreError: STORE-10 ``target`` exists, STORE-05 it cannot be written, ARCHIVE-nn the archive is unreadable,
            STORE-03 or STORE-17 the store is damaged.
    """
    with _new_folder(target) as partial:
        copy = open_environment(partial, create=True)
        try:
            with store_errors("writing", partial):
                snapshot = _copy(store, copy)
                copy.env.sync(force=True)
            if not is_audited:
                _verify_copy(copy, store, has_new_checksums=snapshot.is_migrated)
        finally:
            copy.close()
    return snapshot.size


def backup_full(store: Ledger, target: Path, *, is_audited: bool = False) -> int:
    """Write a private copy of ``store`` with the node's votes and spool; return the number of leaves copied.

    The whole copy takes one read transaction. It is verified as in ``backup_replica``.

    Raises:
        StoreError: STORE-10 ``target`` exists, STORE-05 it cannot be written, STORE-03 or STORE-17 it is damaged.
    """
    with _new_folder(target) as partial:
        with store.environment.read() as txn:
            is_protected = own_rows.read_checksums(txn, store.environment) is not None
        with store_errors("writing", partial):
            store.environment.env.copy(str(partial), compact=True)
        copy = open_environment(partial)
        try:
            with copy.read() as reading:
                is_protected |= is_current_version(reading, copy.db)  # its node may have migrated it meanwhile
                if is_protected and own_rows.is_copy_damaged(reading, copy.db):
                    raise OwnRowsDamageError(store.environment.path, "its own rows do not match their checksums")
            with store_errors("writing", partial), copy.env.begin(write=True) as writing:
                writing.put(schema.META_LOST, b"restored from a backup", db=copy.db.meta)
                own_rows.renew_in_copy(writing, copy.db, is_verified=is_protected)
            if not is_audited:
                _verify_copy(copy, store)
            return Ledger(copy).size
        finally:
            copy.close()


def _verify_copy(copy: Environment, source: Ledger, *, has_new_checksums: bool = False) -> None:
    """Verify what was written, and report damage as the source's, from which it came."""
    try:
        opening_checks.require_intact(copy)
        if has_new_checksums:  # they say nothing about the source
            verify_own_rows(copy)
        require_intact_log(copy)
    except StoreError as error:
        if error.code not in ("STORE-03", "STORE-17"):
            raise
        fact = error.fact.replace(str(copy.path), str(source.environment.path))
        raise StoreError(error.code, f"no backup was written, because {fact}") from error


def open_replica(path: Path) -> Ledger:
    """Open an untrusted copy of a store for reading, after validating every LMDB page.

    LMDB trusts its file, so a corrupt or forged one could crash this process. Only the structure is checked here; an
    audit verifies the contents.

    Raises:
        StoreError: STORE-01, -02, -03 (corrupt or forged), -05 or -16.
    """
    if not store_exists(path):
        raise StoreError("STORE-02", f"there is no replica at {path}", "check the path")
    return Ledger(open_environment(path, readonly=True, is_untrusted=True))


@contextmanager
def _new_folder(target: Path) -> Generator[Path]:
    """Yield a temporary folder and rename it to ``target`` on success, so that no partial copy gets that name."""
    if target.exists():
        raise StoreError("STORE-10", f"{target} already exists")
    with ExitStack() as stack:
        with store_errors("making", target):
            make_folder(target.parent)
            partial = stack.enter_context(temporary_folder(target.parent))
        yield partial
        with store_errors("making", target):
            (partial / LOCK_FILE).unlink(missing_ok=True)
            give_to_node_owner(partial / DATA_FILE, named=target)
            give_to_node_owner(partial, named=target)
            partial.rename(target)
            sync_folder(target.parent)


def _copy(store: Ledger, copy: Environment) -> _Snapshot:
    source = store.environment
    with source.read() as txn:
        own_rows.require_intact(txn, source)
        snapshot = _take_snapshot(txn, source)
    with copy.env.begin(write=True) as txn:
        for key, value in snapshot.meta.items():
            txn.put(key, value, db=copy.db.meta)
        txn.put(schema.META_LOST, b"restored from a backup", db=copy.db.meta)
        for key, value in snapshot.tips.items():
            txn.put(key, value, db=copy.db.tips)
        put_budgets(txn, copy.db, snapshot.paid_until.items())
    before = schema.u64(snapshot.size)
    keep: dict[str, Callable[[bytes, memoryview], bool]] = {
        "spans": lambda key, _: key < before,
        "heights": lambda _, value: bytes(value[:8]) < before,
        "indices": lambda key, _: key < before,
        "chains": lambda _, value: bytes(value[:8]) < before,
        "certificates": lambda key, _: key[:16] <= snapshot.view,
        "tiles": lambda key, _: schema.tile_end(key) <= snapshot.size,
        "evidence": lambda _key, _value: True,
        "notes": lambda _, value: bytes(value[:8]) <= before,
        "epochs": lambda key, _: key[:8] <= snapshot.ended,
    }
    for name, should_copy in keep.items():
        after: bytes | None = b"" if getattr(source.db, name) is not None else None
        while after is not None:
            after = _copy_chunk(source, copy, name, after, should_copy)
    _restore_archived_entries(store, copy)
    if snapshot.is_migrated:
        with copy.env.begin(write=True) as txn:
            opening_checks.protect(txn, copy.db)
    return snapshot


def _restore_archived_entries(store: Ledger, copy: Environment) -> None:
    """Copy archived entries back into their blocks, in log order so that each tile is read once."""
    spans = store.spans(0, store.archived_size)
    taken = CHUNK_BYTES if store.archived_size else 0
    while taken >= CHUNK_BYTES:
        taken = 0
        with copy.env.begin(write=True) as txn:
            while taken < CHUNK_BYTES and (span := next(spans, None)) is not None:
                if span.ref is not None and store.is_archived(span.first_index):
                    *entries, header = split_entries(span.bundle)
                    body = schema.body_value(header, join_entries(entries))
                    txn.put(schema.block_key(span.ref), body, db=copy.db.blocks)
                    taken += len(body)


def _take_snapshot(txn: ReadTxn, source: Environment) -> _Snapshot:
    meta = {key: bytes(value) for key in _META_COPIED if (value := txn.get(key, db=source.db.meta)) is not None}
    with txn.cursor(source.db.tips) as cursor:
        tips = {bytes(key): bytes(value) for key, value in cursor}
    view = schema.view_key(0, 0)
    if schema.META_FLOOR in meta:
        proposal = decode_proposal(schema.read_height(meta[schema.META_FLOOR])[2])
        view = schema.view_key(proposal.epoch, proposal.view)
    ended = len(read_epochs(txn, source.db)) - 1
    size = schema.read_u64(meta[schema.META_EDGE][:8])
    return _Snapshot(meta, tips, read_budgets(txn, source.db), size, view, schema.u64(ended))


def _copy_chunk(
    source: Environment, copy: Environment, name: str, after: bytes, should_copy: Callable[[bytes, memoryview], bool]
) -> bytes | None:
    """Copy a few megabytes of rows after the key ``after``; return the key to resume from, or None at the end."""
    taken = 0
    database: Database = getattr(source.db, name)
    into: Database = getattr(copy.db, name)
    with source.read() as txn, copy.env.begin(write=True) as writing, txn.cursor(database) as cursor:
        more = cursor.set_range(after + b"\0") if after else cursor.first()
        while more and taken < CHUNK_BYTES:
            after, value = bytes(cursor.key()), cursor.value()
            if should_copy(after, value):
                writing.put(after, value, append=True, db=into)
                taken += len(value) + (_copy_body(txn, writing, source, copy, after, value) if name == "chains" else 0)
            more = cursor.next()
    return after if more else None


def _copy_body(
    txn: ReadTxn, writing: WriteTxn, source: Environment, copy: Environment, key: bytes, value: memoryview
) -> int:
    """Copy the block body that a ``chains`` row refers to; both tables are sorted by author, then number."""
    chain = schema.ChainValue.decode(bytes(value))
    block_key = schema.block_key(Ref(key[:-9].decode(), chain.seq, chain.hash))
    body = txn.get(block_key, db=source.db.blocks)
    if body is None:
        raise StoreError("STORE-03", f"{source.path}: a final block's body is missing")
    writing.put(block_key, body, append=True, db=copy.db.blocks)
    return len(body)


@dataclass(frozen=True, slots=True)
class StagedCopy:
    """A backup ready to be installed as a node's store.

    It has ``waiting`` unfinalized entries; ``left_out`` were dropped.
    """

    folder: Path
    size: int
    height: int
    waiting: int
    left_out: int

    def mark_complete(self, author: str, cosigned: CosignIntent | None = None) -> None:
        """Declare that the node has signed nothing beyond this copy, so that it starts without a recovery (S17).

        This advances the rollback guard. The node cosigns no earlier time than that of ``cosigned``.

        Raises:
            StoreError: STORE-05.
        """
        with Store.open(self.folder, mark=default_guard_path(self.folder.parent)) as store:
            own = store.load().intent
            is_newer = cosigned is not None and (
                own is None or (own.size <= cosigned.size and own.time < cosigned.time)
            )
            # The spool comes from its journal, and may know blocks that this copy lacks (S29).
            tip = store.tip(author) or Tip(0, store.genesis_hash, 0)
            records: list[Record | AdoptTip] = [AdoptTip(author, tip), StateRecovered(0)]
            if cosigned is not None and is_newer:
                records.append(cosigned)
            store.commit(records)

    def put_in_place(self) -> None:
        """Install the copy as the node's store.

        Raises:
            StoreError: STORE-03 one of its own rows is wrong, STORE-05.
        """
        # Whoever wrote the copy also wrote its checksums, and an audit does not read all of these rows.
        with closing(open_environment(self.folder, readonly=True)) as environment:
            verify_own_rows(environment)
        data = self.folder.parent
        with store_errors("writing", data):
            give_to_node_owner(data)  # root may have created it as a mount point
            (self.folder / DATA_FILE).rename(data / DATA_FILE)
            sync_folder(data)


@contextmanager
def stage_copy(copy: Path, data: Path, owner: str, *, ledger_only: bool = False) -> Generator[StagedCopy]:
    """Write a copy into the folder of a lost store, locked so that no node starts there meanwhile.

    If the copy is not a full copy from the member ``owner``, only its log is taken, without votes or submissions. The
    rollback guard is untouched. A copy that is not installed is deleted on exit.

    Raises:
        StoreError: STORE-10 a store exists, STORE-08 a node has it open; STORE-nn the copy cannot be read or written.
    """
    with _stage(data) as staging:
        yield _write_staged(copy, staging, owner, ledger_only=ledger_only)


@contextmanager
def stage_records(genesis: Sequence[bytes], records: Iterable[Record], data: Path) -> Generator[StagedCopy]:
    """As ``stage_copy``, but build the copy from a log's records. It is marked as lost, like a backup (S7)."""
    with _stage(data) as staging:
        with closing(open_environment(staging, create=True)) as copy:
            with store_errors("writing", staging):
                write_genesis(copy, genesis)
            remaining = iter(records)
            while batch := list(islice(remaining, _RECORDS_PER_COMMIT)):
                with store_errors("writing", staging), copy.env.begin(write=True) as txn:
                    txn.put(schema.META_LOST, b"restored from a node or mirror", db=copy.db.meta)
                    apply_records(txn, copy.db, batch)
            with store_errors("writing", staging), copy.env.begin(write=True) as txn:
                own_rows.protect(txn, copy.db)
            staged = StagedCopy(staging, Ledger(copy).size, Ledger(copy).height, 0, 0)
        yield staged


@contextmanager
def _stage(data: Path) -> Generator[Path]:
    if store_exists(data):
        raise StoreError("STORE-10", f"{data} already contains a store")
    is_new = not data.exists()
    with store_errors("making", data):
        make_folder(data, 0o700)
    staging = data / _STAGING
    try:
        with _lock_store(data):
            shutil.rmtree(staging, ignore_errors=True)  # left by an interrupted run
            try:
                yield staging
            finally:
                shutil.rmtree(staging, ignore_errors=True)
    finally:
        if is_new and not store_exists(data):
            shutil.rmtree(data, ignore_errors=True)


@contextmanager
def _lock_store(data: Path) -> Generator[None]:
    try:
        with hold_lock(data / OWNER_FILE, wait=False):
            yield
    except BlockingIOError:
        raise StoreError("STORE-08", f"another process owns {data}") from None


def count_waiting(copy: Path) -> int:
    """Return the number of unfinalized entries in a copy of a store. Raises as ``open_replica``."""
    with closing(open_replica(copy).environment) as environment, environment.read() as txn:
        counters = read_counters(txn, environment.db)
    return counters.next - counters.final


def _write_staged(copy: Path, staging: Path, owner: str, *, ledger_only: bool) -> StagedCopy:
    with closing(open_replica(copy).environment) as environment:
        source = Ledger(environment)
        with environment.read() as txn:
            own, counters = read_own_chain(txn, environment.db), read_counters(txn, environment.db)
        waiting = counters.next - counters.final
        if ledger_only or own is None or own.author != owner:
            return StagedCopy(staging, backup_replica(source, staging, is_audited=True), source.height, 0, waiting)
        return StagedCopy(staging, backup_full(source, staging, is_audited=True), source.height, waiting, 0)
