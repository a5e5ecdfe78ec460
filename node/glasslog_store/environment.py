"""Opening a replica's LMDB environment; LMDB's errors as a fact and what to do (specs/storage.md, S1, S2).

An environment may be open only once in a process and must never cross a fork: start child processes by
spawning. Read transactions are short; a forgotten one would keep every page freed since from being reused.
"""

from __future__ import annotations

import os
import struct
from collections.abc import Generator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, fields
from pathlib import Path
from typing import TypeAlias

import lmdb
from lmdb import _Database as Handle  # pyright: ignore[reportPrivateUsage] - the stubs have no other name for it

from glasslog.errors import ProtocolError
from glasslog_host.errors import StoreError
from glasslog_store import schema

MAP_BYTES = 1 << 40  # address space, not disk: the file grows as it is filled
READERS_MAX = 510
Database: TypeAlias = Handle
ReadTxn: TypeAlias = "lmdb.Transaction[memoryview]"
WriteTxn: TypeAlias = "lmdb.Transaction[bytes]"

DATA_FILE = "data.mdb"
LOCK_FILE = "lock.mdb"

LOW_BYTES = 1 << 30  # free on the disk: time to act, weeks at a usual load
FULL_BYTES = 16 << 20  # one submission of the largest size may no longer fit
_START_BYTES = 64 << 10


@dataclass(frozen=True, slots=True)
class LedgerDatabases:
    """What every replica holds. A backup copies these and nothing else (S9)."""

    meta: Database  # text -> see schema.META_*
    blocks: Database  # block key -> body
    spans: Database  # first leaf index -> a block by its key, or leaves themselves
    heights: Database  # height -> first leaf index, digest, proposal
    indices: Database  # first leaf index -> height
    certificates: Database  # epoch, view, kind -> certificate
    tiles: Database  # level, index -> 256 hashes; full tiles only
    tips: Database  # author -> tip
    chains: Database  # author, first entry number -> where that final block lies
    evidence: Database  # running number -> evidence
    notes: Database | None  # day -> its first published note; None where older software wrote the store, and reads only
    epochs: Database | None  # ended epoch -> change height, decision; and signing epoch -> note; None as for ``notes``


@dataclass(frozen=True, slots=True)
class Databases(LedgerDatabases):
    """Beside the ledger, what only the node that wrote it may have: its own words and its own spool."""

    votes: Database  # epoch, view, kind -> own vote
    proposals: Database  # epoch, view, digest -> signed proposal
    pending: Database  # block key -> did the held record write the body?
    spool: Database  # position of the first item -> batch
    submissions: Database  # idempotency key -> where the batch went
    sealed: Database  # block number -> own closed block, not yet final
    eras: Database  # position -> entry number; both run in step from here


ALL_NAMES = tuple(field.name for field in fields(Databases))
_ADDED = ("notes", "epochs")  # since the first release


_DAMAGE = (lmdb.InvalidError, lmdb.VersionMismatchError, lmdb.CorruptedError, lmdb.PageNotFoundError)


@contextmanager
def store_errors(doing: str, path: Path) -> Generator[None]:
    """Turn what LMDB and the operating system raise into a ``StoreError`` that names the store.

    A stored value that does not decode is damage too: nothing is stored that was not decoded first.
    """
    try:
        yield
    except (*_DAMAGE, ProtocolError, struct.error) as e:
        raise StoreError("STORE-03", f"{path} is not an intact store ({e})") from e
    except (lmdb.Error, OSError) as e:
        raise StoreError("STORE-05", f"{doing} {path} failed: {e}", "check disk space, permissions and disk") from e


@dataclass(frozen=True, slots=True)
class Environment:
    """An open environment and its databases."""

    path: Path
    env: lmdb.Environment
    db: Databases

    def read(self) -> _Reading:
        """A short read transaction: values are views into the map and die with it (S8).

        Raises:
            StoreError: the store cannot be read.
        """
        return _Reading(self)

    def meta(self, key: bytes) -> bytes | None:
        """Return one value of ``meta``."""
        with self.read() as txn:
            value = txn.get(key, db=self.db.meta)
            return None if value is None else bytes(value)

    def close(self) -> None:
        """Close it. Nothing may be reading."""
        self.env.close()


class _Reading:
    """A class, for two generators would cost more than the transaction: a node reads many times for each request."""

    __slots__ = ("_environment", "_txn")

    def __init__(self, environment: Environment) -> None:
        self._environment = environment

    def __enter__(self) -> lmdb.Transaction[memoryview]:
        try:
            self._txn = self._environment.env.begin(buffers=True)
        except (lmdb.Error, OSError):
            with store_errors("reading", self._environment.path):
                raise
        return self._txn

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        self._txn.abort()
        if isinstance(error, Exception):
            with store_errors("reading", self._environment.path):
                raise error


def store_exists(path: Path) -> bool:
    """Say whether *path* is an LMDB folder."""
    return (path / DATA_FILE).is_file()


def open_environment(path: Path, *, create: bool = False, readonly: bool = False) -> Environment:
    """Open the environment at *path*, or make an empty one.

    Raises:
        StoreError: STORE-01 a newer schema, STORE-02 there is none, STORE-03 damaged, STORE-05 the system says no.
    """
    if not create and not store_exists(path):
        raise StoreError("STORE-02", f"there is no store at {path}")
    with store_errors("opening", path):
        if create:
            path.mkdir(mode=0o700, parents=True, exist_ok=True)
        with ExitStack() as stack:
            with suppress(OSError, ImportError):  # where folders cannot be locked, no store is written anew
                stack.enter_context(_hold_folder(path, is_shared=True))
            env = lmdb.open(
                str(path), map_size=MAP_BYTES, max_dbs=len(ALL_NAMES), max_readers=READERS_MAX, mode=0o600,
                create=create, readonly=readonly, lock=_needs_lock(path, readonly=readonly), readahead=False,
                lib_version=0,
            )  # fmt: skip
    try:
        with store_errors("opening", path):
            _check_whole(path, env)
            if not readonly:
                env.reader_check()
            _check_schema(path, env, unborn=create)
            db = _open_databases(env, readonly=readonly)
    except BaseException:
        env.close()
        raise
    return Environment(path, env, db)


@contextmanager
def hold_unopened(path: Path) -> Generator[None]:
    """Hold a store that no process has open, this one neither; who opens it meanwhile waits (S15).

    Its file may be replaced then. Under a reader it must not: that would keep the old file, and LMDB's table of
    transactions with it, by which the next writer would misread the new one.

    Raises:
        StoreError: STORE-08 another process has it open, STORE-05 the system says no.
    """
    import fcntl

    with ExitStack() as stack:
        with store_errors("locking", path):
            stack.enter_context(_hold_folder(path, is_shared=False))
            try:
                with suppress(FileNotFoundError), (path / LOCK_FILE).open("r+b") as file:
                    fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB, 1)  # whoever has it open shares this byte
            except BlockingIOError:
                step = "stop all that reads it: `glasslog node serve-public`, `glasslog witness feed`, audits, backups"
                raise StoreError("STORE-08", f"another process has {path} open", step) from None
        yield


@contextmanager
def _hold_folder(path: Path, *, is_shared: bool) -> Generator[None]:
    import fcntl  # nodes run on Unix alone; their stores are read anywhere

    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH if is_shared else fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def _open_databases(env: lmdb.Environment, *, readonly: bool) -> Databases:
    """All at once where they may have to be made: one commit for each would be one sync for each."""
    if readonly:
        found = {name: env.open_db(name.encode(), create=False) for name in ALL_NAMES if name not in _ADDED}
        return Databases(**found, notes=_find_database(env, "notes"), epochs=_find_database(env, "epochs"))
    with env.begin(write=True) as txn:
        return Databases(**{name: env.open_db(name.encode(), txn=txn) for name in ALL_NAMES})


def _find_database(env: lmdb.Environment, name: str) -> Database | None:
    try:
        return env.open_db(name.encode(), create=False)
    except lmdb.NotFoundError:
        return None


def _needs_lock(path: Path, *, readonly: bool) -> bool:
    """A replica on read-only media has no writer to be guarded against, and cannot hold a lock file."""
    return not readonly or (path / LOCK_FILE).exists() or os.access(path, os.W_OK)


def _check_whole(path: Path, env: lmdb.Environment) -> None:
    """Refuse a file shorter than it says: touching what is missing would end the process by a signal."""
    pages = env.info()["last_pgno"] + 1
    size = (path / DATA_FILE).stat().st_size
    if pages * env.stat()["psize"] > size:
        raise StoreError("STORE-03", f"{path} is cut short: {size} bytes, {pages} pages")


def _check_schema(path: Path, env: lmdb.Environment, *, unborn: bool) -> None:
    """Refuse what this program cannot read; ``unborn`` allows a folder in which nothing was ever begun."""
    found = 0
    try:
        meta = env.open_db(b"meta", create=False)
    except lmdb.NotFoundError:
        pass
    else:
        with env.begin() as txn:
            found = schema.read_u64(txn.get(schema.META_SCHEMA, schema.u64(0), db=meta))
    if found > schema.SCHEMA_VERSION:
        raise StoreError("STORE-01", f"{path} has schema {found}, this program knows up to {schema.SCHEMA_VERSION}")
    if not found and not unborn:
        raise StoreError("STORE-03", f"{path} is not a whole glasslog store", "check the path, or restore a backup")


def free_bytes(folder: Path) -> int | None:
    """Return what this process may still write beside this folder, None where the system does not say."""
    try:
        room = os.statvfs(folder if folder.exists() else folder.parent)
    except OSError:
        return None
    return room.f_bavail * room.f_frsize


def used_bytes(folder: Path) -> int | None:
    """Return what the files of a store occupy, None where the system does not say."""
    try:
        return sum(entry.stat().st_blocks * 512 for entry in os.scandir(folder))
    except OSError:
        return None


def check_room(folder: Path) -> None:
    """Refuse a full disk: opening a store there, LMDB's first write into its lock file would end the process.

    Raises:
        StoreError: STORE-05.
    """
    free = free_bytes(folder)
    if free is not None and free < _START_BYTES:
        raise StoreError("STORE-05", f"the disk of {folder} is full")
