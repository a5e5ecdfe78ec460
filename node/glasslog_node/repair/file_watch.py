"""Notice that a running node's files are deleted, replaced or unreadable (specs/protocol/storage.md, S31).

The node still has the content of most of them, open or in memory, and puts it back. It never writes a key or its
configuration, so without those it stops acknowledging: it could not start again to log what it accepted.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from pathlib import Path

import structlog
import trio

from glasslog_host.errors import OperatingError, StoreError
from glasslog_node.repair.scrub_record import ScrubRecord
from glasslog_store.lmdb_environment import FULL_BYTES, free_bytes
from glasslog_store.operator_requests import OperatorRequests
from glasslog_store.rebuild import is_file_gone, put_file_back
from glasslog_store.store import Store

_POLL_SECONDS = 0.5


class ChangedFileError(StoreError):
    """A file that the node has open has changed. The node repairs that by closing its files and opening them again."""

    def __init__(self, fact: str) -> None:
        super().__init__("DISK-06", fact)


class FileWatch:
    """The watch over one runtime's files. ``problem`` is what it cannot repair, for as long as that lasts.

    ``derived`` are functions that return which socket, or which file of a derived folder, has changed.
    ``check_settings`` raises ``OperatingError`` unless the node could start, and is called when anything in
    ``settings`` has changed.
    """

    def __init__(
        self,
        store: Store,
        requests: OperatorRequests,
        record: ScrubRecord,
        settings: Sequence[Path],
        check_settings: Callable[[], object],
    ) -> None:
        self.problem: OperatingError | None = None
        self.derived: list[Callable[[], str | None]] = []
        self._store = store
        self._data = store.environment.path
        self._requests = requests
        self._record = record
        self._settings = settings
        self._check_settings = check_settings
        self._settings_status = self._read_settings_status()
        self._settings_problem: OperatingError | None = None
        self._log: structlog.typing.FilteringBoundLogger = structlog.get_logger("repair")

    async def run(self) -> None:
        """Watch until cancelled.

        Raises:
            StoreError: DISK-06 or STORE-03, the node must open its files again.
        """
        while True:
            await trio.sleep(_POLL_SECONDS)
            earlier = self.problem
            try:
                await trio.to_thread.run_sync(self._look)
            except ChangedFileError:
                raise
            except OperatingError as error:
                if error.code == "STORE-03":
                    raise
                self.problem = OperatingError("DISK-07", f"this node accepts no submissions: {error.fact}")
            else:
                self.problem = None
            if self.problem is not None and str(self.problem) != str(earlier):
                self._log.error("a file cannot be repaired", code=self.problem.code, fact=self.problem.fact)

    def _look(self) -> None:
        for path in self._requests.put_back():
            self._record.note_damage(f"{path} was deleted or changed")
            self._log.warning("put a file back", code="DISK-06", path=str(path))

        # A repair opens everything again, which a node without its keys could not do.
        status = self._read_settings_status()
        if status != self._settings_status:
            self._settings_status = status
            self._settings_problem = self._find_settings_problem()
        if self._settings_problem is not None:
            raise self._settings_problem.with_traceback(None)

        self._store.spool_depth()  # on an idle node, nothing else would read a file that was emptied or overwritten
        for find_change in (self._store.find_changed_file, *self.derived):
            if (fact := find_change()) is not None:
                self._require_room(fact)
                raise ChangedFileError(fact)

    def _read_settings_status(self) -> list[tuple[Path, int, int]]:
        found: list[tuple[Path, int, int]] = []
        for top in self._settings:
            for path in (top, *top.glob("**/*")):
                try:
                    status = path.stat()
                except OSError:
                    continue
                found.append((path, status.st_ino, status.st_ctime_ns))
        return found

    def _find_settings_problem(self) -> OperatingError | None:
        try:
            self._check_settings()
        except OperatingError as error:
            return error
        return None

    def _require_room(self, fact: str) -> None:
        """Keep a store open that could not be put back, because closing it would destroy it."""
        environment = self._store.environment
        if not is_file_gone(environment):
            return
        folder = self._data if self._data.exists() else self._data.parent
        if not os.access(folder, os.W_OK):
            raise OperatingError("DISK-07", f"{fact}, and {folder} is missing or cannot be written")
        needed = (environment.env.info()["last_pgno"] + 1) * environment.env.stat()["psize"] + FULL_BYTES
        free = free_bytes(folder)
        if free is not None and free < needed:
            raise OperatingError("DISK-07", f"{fact}, and putting it back needs {needed >> 20:,} MiB of free space")

    def close(self) -> None:
        """End the store's writes, and put back what would be lost with the open files.

        Raises:
            OperatingError: a file cannot be written.
        """
        if not self._data.parent.exists():  # the node's whole folder was moved or removed
            return
        self._requests.put_back()
        self._store.stop_writing()
        if is_file_gone(self._store.environment):
            put_file_back(self._store.environment)
            self._log.warning("put the store's file back", code="DISK-06", path=str(self._data))
