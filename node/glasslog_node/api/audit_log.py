"""The audit log: JSON lines in three files that rotate separately, so that a flood in one cannot evict the others.

Records are buffered and written in a thread once a second. ``commit`` makes one durable before an action is taken.
"""

from __future__ import annotations

import json
import os
import time
from collections import Counter
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Literal

import structlog
import trio

from glasslog_host.errors import RequestError
from glasslog_host.files.file_io import describe_os_error, sync_folder
from glasslog_host.files.node_owner import make_folder, open_or_create

type Stream = Literal["admin", "denials", "requests"]
type Record = dict[str, object]

FLUSH_SECONDS = 1.0
COMMIT_SECONDS = 10.0
BUFFERED_MAX = 50_000  # records per file that wait for the disk; further ones are counted as lost
OLDER_FILES = 4
WINDOW_SECONDS = 10.0
DENIALS_ALIKE_MAX = 5  # per window; further ones become one record with their count
DENIAL_KINDS_MAX = 100  # per window; further peers are counted together
_KIND = ("token", "peer", "route", "status", "code")


class AuditLog:
    """A node's audit log. ``problem`` says why it cannot be written, and is None while it can.

    It creates its folder unless the ``node_folder`` is gone. A new one would keep a moved one from being put back.
    """

    def __init__(self, folder: Path, bytes_max: int, node_folder: Path | None = None) -> None:
        self.problem: str | None = None
        self._folder = folder
        self._node_folder = node_folder
        self._bytes_max = bytes_max
        self._buffers: dict[Stream, list[tuple[float, Record]]] = {"admin": [], "denials": [], "requests": []}
        self._lost = Counter[Stream]()
        self._denials = Counter[tuple[object, ...]]()
        self._window_ends = 0.0
        self._thread = trio.CapacityLimiter(1)

    def add(self, stream: Stream, record: Record) -> bool:
        """Buffer a record. Return False if the buffer is full; the log then says later how many were lost."""
        buffer = self._buffers[stream]
        if len(buffer) >= BUFFERED_MAX:
            self._lost[stream] += 1
            return False
        buffer.append((time.time(), record))
        return True

    def is_repeated_denial(self, record: Record) -> bool:
        """Count a denial, and return whether it belongs in the window's summary rather than in its own record."""
        if not self._denials:
            self._window_ends = time.monotonic() + WINDOW_SECONDS
        kind = tuple(record.get(name) for name in _KIND)
        if kind not in self._denials and len(self._denials) >= DENIAL_KINDS_MAX:
            kind = (kind[0], "others", *kind[2:])
        self._denials[kind] += 1
        return self._denials[kind] > DENIALS_ALIKE_MAX

    async def commit(self, record: Record) -> None:
        """Make an administrative record durable.

        Raises:
            RequestError: ACCESS-07 (503), it is not durable.
        """
        if self.add("admin", record):
            await self._flush(COMMIT_SECONDS)
            if all(waiting is not record for _, waiting in self._buffers["admin"][:]):
                return
        raise RequestError("ACCESS-07", f"nothing was done: {self.problem or 'the audit log is full'}", status=503)

    async def run(self) -> None:
        """Write the buffered records once a second until cancelled, and once more at the end."""
        try:
            while True:
                await trio.sleep(FLUSH_SECONDS)
                if time.monotonic() >= self._window_ends:
                    self._summarize()
                await self._flush(COMMIT_SECONDS)
        finally:
            with trio.CancelScope(shield=True):
                self._summarize()
                await self._flush(FLUSH_SECONDS)

    def _summarize(self) -> None:
        for kind, count in self._denials.items():
            if count > DENIALS_ALIKE_MAX:
                summary: Record = dict(zip(_KIND, kind, strict=True))
                self.add("denials", summary | {"result": "denied", "count": count - DENIALS_ALIKE_MAX})
        self._denials.clear()
        for stream, count in list(self._lost.items()):
            if len(self._buffers[stream]) < BUFFERED_MAX:
                self.add(stream, {"event": "records lost", "count": count})
                del self._lost[stream]

    async def _flush(self, seconds: float) -> None:
        if not any(self._buffers.values()):
            return
        problem: str | None = f"the audit log in {self._folder} was not written within {seconds:g} s"
        with trio.move_on_after(seconds):
            problem = await trio.to_thread.run_sync(self._write_all, abandon_on_cancel=True, limiter=self._thread)
        if problem is not None and self.problem is None:
            structlog.get_logger("access").error("the audit log failed", code="ACCESS-07", fact=problem)
        self.problem = problem

    def _write_all(self) -> str | None:
        """Write every buffer, and return the last failure. Records that were not written stay buffered."""
        problem = None
        for stream, buffer in self._buffers.items():
            if batch := buffer[:]:
                path = self._folder / f"{stream}.jsonl"
                try:
                    self._append(path, batch)
                except OSError as error:
                    problem = f"cannot write the audit log {path}: {describe_os_error(error)}"
                else:
                    del buffer[: len(batch)]
        return problem

    def _append(self, path: Path, batch: Sequence[tuple[float, Record]]) -> None:
        if not self._folder.is_dir():
            if self._node_folder is not None:
                self._node_folder.stat()
            make_folder(self._folder, 0o700)
            sync_folder(self._folder.parent)
        if path.exists() and path.stat().st_size >= self._bytes_max:
            names = [path, *(path.with_name(f"{path.name}.{age + 1}") for age in range(OLDER_FILES))]
            for age in reversed(range(OLDER_FILES)):
                if names[age].exists():
                    names[age].replace(names[age + 1])
        descriptor = open_or_create(path, os.O_RDWR | os.O_APPEND, 0o640)
        try:
            size = os.fstat(descriptor).st_size
            is_torn = size > 0 and os.pread(descriptor, 1, size - 1) != b"\n"  # by a crash
            data = b"\n" * is_torn + "".join(_format(*item) for item in batch).encode()
            try:
                while data:
                    data = data[os.write(descriptor, data) :]
                os.fsync(descriptor)
            except OSError:
                os.ftruncate(descriptor, size)  # the whole batch is written again
                raise
        finally:
            os.close(descriptor)
        if not size:
            sync_folder(self._folder)


def _format(moment: float, record: Record) -> str:
    stamp = datetime.fromtimestamp(moment, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    return json.dumps({"time": stamp, **record}) + "\n"
