"""Open a store's LMDB environment and translate LMDB's errors (specs/protocol/storage.md, S1, S2).

An environment may be open only once per process and must never cross a fork, so spawn child processes. Keep read
transactions short: an open one prevents the reuse of every page freed after it began.
"""

from __future__ import annotations

import os
import struct
from collections.abc import Generator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field, fields
from pathlib import Path
from typing import BinaryIO

import lmdb
from lmdb import _Database as Handle

from glasslog.errors import ProtocolError
from glasslog_host.errors import StoreError
from glasslog_host.files.file_io import PLAIN, sync_folder
from glasslog_host.files.locks import is_held, lock_file
from glasslog_host.files.node_owner import give_to_node_owner, make_folder, share_owner
from glasslog_store import schema
from glasslog_store.map_size import choose_map_bytes, read_address_space_limit
from glasslog_store.rollback_guard import default_guard_path

READERS_MAX = 510
type Database = Handle
type ReadTxn = lmdb.Transaction[memoryview]
type WriteTxn = lmdb.Transaction[bytes]

DATA_FILE = "data.mdb"
OWNER_FILE = "owner.lock"
LOCK_FILE = "lock.mdb"

LOW_BYTES = 1 << 30  # free space at which to warn: weeks at typical load
FULL_BYTES = 16 << 20  # free space below which the largest submission may not fit
_START_BYTES = 64 << 10


@dataclass(frozen=True, slots=True)
class LedgerDatabases:
    """The tables of the log itself, which every store has. A replica copy contains only these (S9)."""

    meta: Database  # text -> see schema.META_*
    blocks: Database  # block key -> body
    spans: Database  # first leaf index -> a block by its key, or leaves themselves
    heights: Database  # height -> first leaf index, digest, proposal
    indices: Database  # first leaf index -> height
    certificates: Database  # epoch, view, kind -> certificate
    tiles: Database  # level, index -> 256 hashes; full tiles only
    tips: Database  # author -> tip
    chains: Database  # author, first entry number -> location of that final block
    evidence: Database  # running number -> evidence
    notes: Database | None  # day -> its first published checkpoint; None if a read-only store lacks it (S28)
    epochs: Database | None  # ended epoch -> height, decision; with signing epoch -> checkpoint; None as ``notes``


@dataclass(frozen=True, slots=True)
class Databases(LedgerDatabases):
    """The log's tables plus the node's private ones: its votes, proposals, pending blocks and submission queue."""

    votes: Database  # epoch, view, kind -> own vote
    proposals: Database  # epoch, view, digest -> signed proposal
    pending: Database  # block key -> whether the pending record wrote the body
    spool: Database  # position of the first item -> batch
    submissions: Database  # idempotency key -> submission
    sealed: Database  # block number -> own closed block, not yet final
    eras: Database  # spool position -> entry number; the offset is constant from here
    copies: Database | None  # table, key -> the second copy of an own row (S21); None as ``notes``
    checks: Database | None  # items' checks, submissions' copies (S22); None as ``notes``


ALL_NAMES = tuple(field.name for field in fields(Databases))
_ADDED = ("notes", "epochs", "copies", "checks")  # a store before version 8 may lack these


PAGE_DAMAGE = (
    lmdb.InvalidError,
    lmdb.VersionMismatchError,
    lmdb.CorruptedError,
    lmdb.PageNotFoundError,
    lmdb.IncompatibleError,
    lmdb.CursorFullError,
    lmdb.BadTxnError,  # an earlier call of the transaction has met a damaged page
    lmdb.NotFoundError,  # of a table
)


@contextmanager
def store_errors(doing: str, path: Path) -> Generator[None]:
    """Convert LMDB and operating system errors into a ``StoreError`` that names the store.

    A stored value that fails to decode counts as corruption, because values are validated before they are stored.
    """
    try:
        yield
    except (*PAGE_DAMAGE, ProtocolError, struct.error, UnicodeDecodeError) as e:
        raise StoreError("STORE-03", f"{path} is corrupt ({e})") from e
    except (lmdb.MemoryError, lmdb.MapFullError, lmdb.MapResizedError) as e:
        raise _explain_small_map(f"{doing} {path} failed", e) from e
    except (lmdb.ReadonlyError, PermissionError) as e:  # py-lmdb's name for EACCES
        step = "run the command as the user who owns the node's keys, and give that user any file there that root owns"
        raise StoreError("STORE-05", f"{doing} {path} failed: {e}", step) from e
    except (lmdb.Error, OSError) as e:
        raise StoreError(
            "STORE-05", f"{doing} {path} failed: {e}", "check free space, permissions and the disk's health"
        ) from e


def _explain_small_map(failure: str, error: lmdb.Error) -> StoreError:
    """Return the error for a store that could not be mapped, or that has outgrown its map."""
    limit = read_address_space_limit()
    if limit is None:
        step = "use a 64-bit system that gives a process several terabytes of address space"
        return StoreError("STORE-05", f"{failure}: there is not enough address space or memory ({error})", step)
    fact = f"{failure}: the store does not fit into this process's address space, limited to {limit >> 20:,} MiB"
    step = "lift the limit with `ulimit -v unlimited` (in systemd, LimitAS=infinity), and start again"
    return StoreError("STORE-05", fact, step)


@dataclass(frozen=True, slots=True)
class Environment:
    """An open LMDB environment and its tables."""

    path: Path
    env: lmdb.Environment
    db: Databases
    data_lock: BinaryIO | None = field(default=None, repr=False)  # see ``_lock_data``
    is_checked: bool = False  # whether this process is the only writer, and every commit has checksums (S21)

    def read(self) -> _ReadTransaction:
        """Begin a short read transaction. Values are views into the memory map, valid only until it ends (S8).

        Raises:
            StoreError: the store cannot be read.
        """
        return _ReadTransaction(self)

    def meta(self, key: bytes) -> bytes | None:
        """Return a value from the ``meta`` table."""
        with self.read() as txn:
            value = txn.get(key, db=self.db.meta)
            return None if value is None else bytes(value)

    def has_new_tables(self) -> bool:
        """Return whether a migration has added tables since this reader opened the store. It must then reopen it."""
        if all(getattr(self.db, name) is not None for name in _ADDED):
            return False
        return self.meta(schema.META_SCHEMA) == schema.u64(schema.SCHEMA_VERSION)

    def close(self) -> None:
        """Close the environment. All reads must have finished."""
        self.env.close()
        if self.data_lock is not None:
            self.data_lock.close()


class _ReadTransaction:
    """A read transaction's context manager, written as a class because generators cost more than the read."""

    __slots__ = ("_environment", "_txn")

    def __init__(self, environment: Environment) -> None:
        self._environment = environment

    def __enter__(self) -> lmdb.Transaction[memoryview]:
        try:
            self._txn = self._environment.env.begin(buffers=True)
        except lmdb.Error, OSError:
            with store_errors("reading", self._environment.path):
                raise
        return self._txn

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        self._txn.abort()
        if isinstance(error, Exception):
            with store_errors("reading", self._environment.path):
                raise error


def is_current_version(txn: ReadTxn | WriteTxn, db: Databases) -> bool:
    """Return whether a snapshot has the current version, in which a missing checksum is damage (S28).

    Either copy of the version's row is enough, so that damage to one of them cannot turn the checks off.
    """
    if db.copies is None or db.checks is None:
        return False
    stored = txn.get(schema.META_SCHEMA, db=db.meta), txn.get(schema.SCHEMA_COPY, db=db.copies)
    return schema.u64(schema.SCHEMA_VERSION) in stored


def store_exists(path: Path) -> bool:
    """Return whether ``path`` is an LMDB folder. An empty file is no store: LMDB would make a new one in it."""
    file = path / DATA_FILE
    with suppress(OSError):
        return file.is_file() and file.stat().st_size > 0
    return False


def open_environment(
    path: Path, *, create: bool = False, readonly: bool = False, follows: bool = False, is_untrusted: bool = False
) -> Environment:
    """Open the environment at ``path``, or create an empty one.

    A reader that ``follows`` a node's commits always takes a reader slot. The pages of a store that ``is_untrusted``
    are validated first.

    Raises:
        StoreError: STORE-01 a newer schema, STORE-02 missing, STORE-03 corrupt, STORE-05 an operating system error,
            STORE-08 it is being read as a copy, STORE-16 a node writes it and no reader slot can be taken.
    """
    if not create and not store_exists(path):
        raise StoreError("STORE-02", f"there is no store at {path}")
    with store_errors("opening", path), ExitStack() as on_failure:
        if create:
            make_folder(path, 0o700)
        with ExitStack() as stack:
            with suppress(OSError):  # without folder locks, archiving cannot replace the file either
                stack.enter_context(_lock_folder(path, is_shared=True))
            data_lock = None if not readonly or follows else _lock_copy(path, on_failure)
            is_suspect = is_untrusted and _check_before_mapping(path)
            env = open_lmdb(path, tables=len(ALL_NAMES), readonly=readonly, is_copy=data_lock is not None)
            on_failure.callback(env.close)
        if not readonly:
            if (data_lock := _lock_data(path, on_failure, is_writer=True)) is None:
                step = "wait until the audit, backup or other command that reads it has ended"
                raise StoreError("STORE-08", f"another process is reading {path}, and no writer may change it", step)
            env.reader_check()
        _check_pages(path, env, is_suspect=is_suspect)
        _check_schema(path, env, allow_empty=create)
        db = _open_databases(env, readonly=readonly)
        on_failure.pop_all()
    return Environment(path, env, db, data_lock)


def open_lmdb(
    path: Path, *, tables: int = 0, readonly: bool, is_copy: bool = False, is_derived: bool = False
) -> lmdb.Environment:
    """Open the LMDB files of a store or, if ``is_derived``, of an index that can be rebuilt from it.

    Only a copy, which no process writes, is read without a reader slot in the lock file.

    Raises:
        StoreError: STORE-16, the lock file cannot be written.
    """
    # On a read-only mount LMDB would silently take no slot, and the writer would reuse the pages that we read.
    if readonly and not is_copy and store_exists(path) and not _can_take_slot(path):
        fact = f"{path} cannot be read safely while its node runs, because this process cannot write {LOCK_FILE} there"
        raise StoreError("STORE-16", fact)
    env = lmdb.open(
        str(path),
        map_size=choose_map_bytes(path / DATA_FILE),
        max_dbs=tables,
        max_readers=READERS_MAX,
        mode=0o600,
        create=False,
        readonly=readonly,
        lock=not is_copy,
        readahead=is_derived,
        metasync=not is_derived,  # a crash may then lose the last transaction, but never corrupts the file
        lib_version=0,
    )
    if not is_copy:
        share_owner(path, like=path)  # a reader may know nothing of the node
        give_to_node_owner(path / LOCK_FILE)
    if not readonly:
        give_to_node_owner(path / DATA_FILE)
    return env


def _can_take_slot(path: Path) -> bool:
    lock = path / LOCK_FILE  # never opened here: closing it would release this process's locks
    return os.access(lock if lock.exists() else path, os.W_OK, effective_ids=os.access in os.supports_effective_ids)


def _lock_copy(path: Path, stack: ExitStack) -> BinaryIO | None:
    """Keep writers away from a store that is read without a slot. Return None if the reader must take a slot (S1).

    A store with a rollback guard beside it is a node's, and that node must be able to start during the read.
    """
    has_guard = any(default_guard_path(name).exists() for name in (path.absolute(), path.resolve()) if name.name)
    if (has_guard and _can_take_slot(path)) or is_held(path / OWNER_FILE):
        return None
    return _lock_data(path, stack, is_writer=False)


def _lock_data(path: Path, stack: ExitStack, *, is_writer: bool) -> BinaryIO | None:
    """Lock the data file until the result is closed; return None if the lock is refused.

    A writer and the readers without a slot exclude each other by this lock, which works on a read-only mount too.
    """
    file = stack.enter_context((path / DATA_FILE).open("r+b" if is_writer else "rb"))
    with suppress(OSError):  # no node runs on a system or file system without locks
        if not lock_file(file, shared=not is_writer):
            file.close()
            return None
    return file


@contextmanager
def lock_unopened(path: Path) -> Generator[None]:
    """Lock a store that no process has open, so that its file can be replaced; openers wait meanwhile (S15).

    An open reader would keep the old file and LMDB's reader table, which would make the next writer misread the new
    file.

    Raises:
        StoreError: STORE-08 another process has it open, STORE-05 an operating system error.
    """
    import fcntl

    with ExitStack() as stack:
        with store_errors("locking", path):
            stack.enter_context(_lock_folder(path, is_shared=False))
            try:
                with suppress(FileNotFoundError), (path / LOCK_FILE).open("r+b") as file:
                    fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB, 1)  # LMDB's users hold a shared lock on this byte
            except BlockingIOError:
                step = "stop its readers: `glasslog node serve-public`, `glasslog log witness feed`, audits, backups"
                raise StoreError("STORE-08", f"another process has {path} open", step) from None
        yield


def replace_data_file(path: Path, new: Path) -> None:
    """Put a complete, synced data file in the place of a store's, although readers may have that open (S25).

    They keep the old file, and LMDB's old table of readers, so they must open the store again.
    """
    with _lock_folder(path, is_shared=False):
        (path / LOCK_FILE).unlink(missing_ok=True)
        give_to_node_owner(new, named=path / DATA_FILE)
        new.rename(path / DATA_FILE)
        sync_folder(path)


@contextmanager
def _lock_folder(path: Path, *, is_shared: bool) -> Generator[None]:
    descriptor = os.open(path, os.O_RDONLY | PLAIN)
    try:
        lock_file(descriptor, shared=is_shared, wait=True)
        yield
    finally:
        os.close(descriptor)


def _open_databases(env: lmdb.Environment, *, readonly: bool) -> Databases:
    """Open all tables; if writable, in one transaction, so that creating them takes one sync.

    Only a new store, or one that never had checksums, may lack any. In another, an empty table would hide the loss.
    """
    if readonly or env.stat()["entries"]:
        found = {name: env.open_db(name.encode(), create=False) for name in ALL_NAMES if name not in _ADDED}
        with env.begin() as txn:
            is_current = txn.get(schema.META_SCHEMA, db=found["meta"]) == schema.u64(schema.SCHEMA_VERSION)
            has_all = is_current or txn.get(schema.META_CHECKSUMS, db=found["meta"]) is not None
        added = {name: _find_database(env, name) for name in _ADDED}
        if has_all and None in added.values():
            raise lmdb.NotFoundError("a table is missing")
        if readonly or has_all:
            return Databases(**found, **added)  # type: ignore[arg-type]  # only added tables can be None
    with env.begin(write=True) as txn:
        return Databases(**{name: env.open_db(name.encode(), txn=txn) for name in ALL_NAMES})


def _find_database(env: lmdb.Environment, name: str) -> Database | None:
    try:
        return env.open_db(name.encode(), create=False)
    except lmdb.NotFoundError:
        return None


def _check_before_mapping(path: Path) -> bool:
    """Validate the pages of a store that is not open yet. Return whether they must be validated again.

    Nothing protects these pages yet, so a fault counts only if no commit happened meanwhile.
    """
    from glasslog_store.page_validation import find_damage

    damage = find_damage(path / DATA_FILE)
    if damage is not None and not damage.has_raced:
        raise _corrupt_or_forged(path, damage.fact)
    return damage is not None


def _check_pages(path: Path, env: lmdb.Environment, *, is_suspect: bool) -> None:
    """Reject a truncated file, because reading a missing page would kill the process with a signal."""
    pages = env.info()["last_pgno"] + 1
    size = (path / DATA_FILE).stat().st_size  # afterwards, because a commit extends the file before it counts
    is_short = size < pages * env.stat()["psize"]
    if not is_short and not is_suspect:
        return
    from glasslog_store.page_validation import find_damage

    # LMDB does not write pages that a transaction allocated and freed again, so an intact file can be short too.
    with env.begin():  # keeps a running node from reusing the pages of this snapshot, and of every later one
        damage = find_damage(path / DATA_FILE)
    if damage is not None and is_short:
        raise StoreError("STORE-03", f"{path} is truncated: {size} bytes for {pages} pages")
    if damage is not None:
        raise _corrupt_or_forged(path, damage.fact)


def _corrupt_or_forged(path: Path, fact: str) -> StoreError:
    return StoreError("STORE-03", f"{path} is incomplete, corrupt or forged: {fact}", "take the backup again")


def _check_schema(path: Path, env: lmdb.Environment, *, allow_empty: bool) -> None:
    """Reject an unsupported schema; ``allow_empty`` accepts a store that was never initialised."""
    found = 0
    try:
        meta = env.open_db(b"meta", create=False)
    except lmdb.NotFoundError:
        pass
    else:
        with env.begin() as txn:
            found = schema.read_u64(txn.get(schema.META_SCHEMA, schema.u64(0), db=meta))
    if found > schema.SCHEMA_VERSION and _has_other_schema_copy(env, found):
        return  # the row is damaged, and its owner repairs it from that copy (S21)
    if found > schema.SCHEMA_VERSION:
        raise StoreError(
            "STORE-01", f"{path} has schema {found}, but this version supports up to {schema.SCHEMA_VERSION}"
        )
    if not found and not allow_empty and not _has_other_schema_copy(env, found):
        raise StoreError("STORE-03", f"{path} is not a complete glasslog store", "check the path, or restore a backup")


def _has_other_schema_copy(env: lmdb.Environment, found: int) -> bool:
    """Return whether the copy of the schema's row has another version, which this release supports."""
    copies = _find_database(env, "copies")
    if copies is None:
        return False
    with env.begin() as txn:
        copy = txn.get(schema.SCHEMA_COPY, db=copies)
        is_current = txn.get(schema.CHECKSUMS_COPY, b"", db=copies)[:8] == schema.u64(txn.id())
    return is_current and copy is not None and copy != schema.u64(found) and copy <= schema.u64(schema.SCHEMA_VERSION)


def free_bytes(folder: Path) -> int | None:
    """Return the free space on the folder's file system, or None if it is unknown."""
    try:
        room = os.statvfs(folder if folder.exists() else folder.parent)
    except OSError:
        return None
    return room.f_bavail * room.f_frsize


def used_bytes(folder: Path) -> int | None:
    """Return the disk space that a store's files use, or None if it is unknown."""
    try:
        return sum(entry.stat().st_blocks * 512 for entry in os.scandir(folder))
    except OSError:
        return None


def check_room(folder: Path) -> None:
    """Reject a full disk, on which LMDB's first write to its lock file would kill the process.

    Raises:
        StoreError: STORE-05.
    """
    free = free_bytes(folder)
    if free is not None and free < _START_BYTES:
        raise StoreError("STORE-05", f"the disk of {folder} is full")
