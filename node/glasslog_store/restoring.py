from __future__ import annotations

import os
import shutil
from collections.abc import Generator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from glasslog_host.errors import StoreError
from glasslog_host.files import hold_lock, sync_folder
from glasslog_store.backup import backup_full, backup_replica, open_replica
from glasslog_store.closing import read_counters, read_own_chain
from glasslog_store.environment import DATA_FILE, store_errors, store_exists
from glasslog_store.ledger import Ledger
from glasslog_store.store import OWNER_FILE

_STAGING = ".restored"


@dataclass(frozen=True, slots=True)
class StagedCopy:
    """A complete copy awaiting installation. It has ``waiting`` unfinalized entries; ``left_out`` were dropped."""

    folder: Path
    size: int
    height: int
    waiting: int
    left_out: int

    def put_in_place(self) -> None:
        """Install the copy as the node's store. Run as root, it gives the files to the parent folder's owner.

        Raises:
            StoreError: STORE-05.
        """
        data = self.folder.parent
        with store_errors("writing", data):
            if os.geteuid() == 0:
                around = data.parent.stat()
                for path in (data, data / OWNER_FILE, self.folder / DATA_FILE):
                    os.chown(path, around.st_uid, around.st_gid)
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
    if store_exists(data):
        raise StoreError("STORE-10", f"{data} already contains a store")
    is_new = not data.exists()
    with store_errors("making", data):
        data.mkdir(mode=0o700, parents=True, exist_ok=True)
    staging = data / _STAGING
    try:
        with _lock_store(data):
            for leftover in data.glob(f"*{_STAGING}*"):  # left by interrupted runs
                shutil.rmtree(leftover, ignore_errors=True)
            try:
                yield _write_staged(copy, staging, owner, ledger_only=ledger_only)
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


def _write_staged(copy: Path, staging: Path, owner: str, *, ledger_only: bool) -> StagedCopy:
    with closing(open_replica(copy).environment) as environment:
        source = Ledger(environment)
        with environment.read() as txn:
            own, counters = read_own_chain(txn, environment.db), read_counters(txn, environment.db)
        waiting = counters.next - counters.final
        if ledger_only or own is None or own.author != owner:
            return StagedCopy(staging, backup_replica(source, staging), source.height, 0, waiting)
        return StagedCopy(staging, backup_full(source, staging), source.height, waiting, 0)
