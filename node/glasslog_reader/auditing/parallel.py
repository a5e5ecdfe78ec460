"""Audit ranges of a log in parallel, in local processes or on a Dask cluster (specs/protocol/auditing.md, Large logs).

A range's result includes its attestations, so only a few ranges are in flight at a time to bound memory.
"""

from __future__ import annotations

import os
import pickle
import zlib
from collections import Counter, deque
from collections.abc import Generator, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from threading import Lock
from typing import Any, NamedTuple
from uuid import UUID, uuid4

from glasslog.audit import RangeResult, RangeTask, Source, audit_range
from glasslog.audit.listeners import AuditedBlock, ClosedHeight
from glasslog.claims.index.attestation_index import ClaimsReader
from glasslog.claims.index.claim_store import Batch
from glasslog_host.errors import OperatingError
from glasslog_host.task_executors import Executor, Task
from glasslog_reader.auditing.copy_identity import LogCopy, identify_copy
from glasslog_reader.sources import open_source

RANGE_LEAVES = 1 << 16  # leaves per range, or one whole height if that is longer
_SHORTEST = 1 << 13  # starting a range costs as much as auditing 1,500 leaves
_AHEAD_LEAVES = 2 * RANGE_LEAVES  # leaves in flight per worker; finished results wait in memory for their turn
PARALLEL_LEAVES_MIN = 1 << 17  # a smaller log is audited faster than a process is spawned


_UNPACKED = 2_048  # rows kept as objects before packing, which makes them ten times smaller
_COMPRESSED_ROW_BYTES_MAX = 4_096  # larger entries, such as fingerprints, are mostly noise, which compresses slowly


def pack(value: object, *, compresses: bool = True) -> bytes:
    """Pickle a value for another process of the same audit, and by default compress it."""
    return zlib.compress(pickle.dumps(value), level=zlib.Z_BEST_SPEED if compresses else zlib.Z_NO_COMPRESSION)


def unpack(packed: bytes) -> object:
    """Unpickle a packed value. Use this only for data from the audit's own workers."""
    return pickle.loads(zlib.decompress(packed))  # noqa: S301 - executors pickle their messages anyway


class PackingReader(ClaimsReader):
    """A collector of attestations during an audit, which packs its batches to save memory."""

    def __init__(self, up_to: int | None = None, genesis_hash: bytes | None = None) -> None:
        super().__init__(up_to, genesis_hash)
        self._packed: list[bytes] = []

    def take_block(self, block: AuditedBlock) -> None:
        """Collect the attestations of the next block."""
        super().take_block(block)
        self._pack()

    def close_height(self, closed: ClosedHeight) -> None:
        """Record a height's log size, time and root."""
        super().close_height(closed)
        self._pack()

    def batches(self) -> Iterator[Batch]:
        """Yield the collected batches in log order."""
        for packed in self._packed:
            batch = unpack(packed)
            assert isinstance(batch, Batch), "packed here"
            yield batch
        yield self.batch

    def _pack(self) -> None:
        if len(self.batch) >= _UNPACKED:
            size = sum(len(stored.leaf) for stored in self.batch.statements)
            self._packed.append(pack(self.batch, compresses=size <= _COMPRESSED_ROW_BYTES_MAX * len(self.batch)))
            self.batch = Batch()


class _Reading(NamedTuple):
    """The copy that one audit reads."""

    copy: LogCopy
    audit: UUID


@dataclass(slots=True)
class ParallelRanges:
    """A scheduler that audits ranges of a log of ``size`` leaves in parallel, ahead of the main audit.

    ``main_pid`` is set for a local pool, whose tasks fall back to the main process if a worker dies.
    """

    target: str
    size: int
    executor: Executor
    main_pid: int | None = None
    _taken: int = 0  # the end of the last range whose result was consumed
    _first: int = 0  # the first leaf of the next range to submit
    _least: int = 0  # the length of the last height, if that exceeds a normal range
    _has_no_workers: bool = False
    _in_flight: deque[tuple[int, Task[bytes] | None]] = field(default_factory=deque[Any])
    _reading: _Reading = field(init=False)

    def __post_init__(self) -> None:
        self._reading = _Reading(identify_copy(self.target), uuid4())

    def up_to(self, size: int) -> ParallelRanges:
        """Return a scheduler for the first ``size`` leaves, with the same workers."""
        return ParallelRanges(self.target, size, self.executor, self.main_pid)

    def audit_ranges(self, task: RangeTask) -> Iterator[tuple[int, RangeResult | None]]:
        """Yield the end index and audit result of every range of leaves after the genesis."""
        return self.from_leaf(len(task.founding), task)

    def keep(self, result: RangeResult) -> None:
        """Do nothing: progress is not saved without a state file."""

    def from_leaf(self, first: int, task: RangeTask) -> Iterator[tuple[int, RangeResult | None]]:
        """Yield each range's end index and audit result (None if its worker failed), in order from leaf ``first``."""
        self._taken = self._first = first
        self._send(task)  # submit now, so that the workers run while the caller does other work
        return self._take(task)

    @property
    def _workers(self) -> int:
        return max(1, self.executor.prefetch // 2)

    def _send(self, task: RangeTask) -> None:
        while self._first < min(self.size, self._taken + _AHEAD_LEAVES * self._workers):
            # Ranges shrink towards the end, so that all workers finish together.
            length = min(RANGE_LEAVES, max(_SHORTEST, (self.size - self._first) // (2 * self._workers)))
            last, started = min(self._first + max(self._least, length), self.size), None
            if self._first < task.marked < last:
                last = task.marked  # a state file is saved up to the published size
            with self._tolerate_failure():
                if not self._has_no_workers:
                    started = self.executor.start(
                        audit_range_packed, self._reading, task, self._first, last, self.main_pid, self._workers
                    )
            self._in_flight.append((last, started))
            self._first = last

    def _take(self, task: RangeTask) -> Iterator[tuple[int, RangeResult | None]]:
        try:
            while self._in_flight:
                self._taken, started = self._in_flight.popleft()
                result = self._wait(started)
                if result is not None:
                    leaves = result.end.edge.size - result.start.edge.size
                    is_one_height = result.end.height == result.start.height + 1  # the next are probably as long
                    self._least = leaves if is_one_height and leaves > RANGE_LEAVES else 0
                self._send(task)
                yield self._taken, result
        finally:
            self._in_flight.clear()

    def _wait(self, started: Task[bytes] | None) -> RangeResult | None:
        packed = b""
        with self._tolerate_failure():
            if started is not None and not self._has_no_workers:
                packed = started()
        result = unpack(packed) if packed else None
        assert result is None or isinstance(result, RangeResult), "the worker packs a range result"
        return result

    @contextmanager
    def _tolerate_failure(self) -> Generator[None]:
        """Ignore a task's failure: the main audit then checks that range itself, and reports any real fault."""
        try:
            yield
        except Exception as error:  # noqa: BLE001 - a worker may be killed, cut off or out of memory
            self._has_no_workers |= isinstance(error, OperatingError) and error.code == "CLUSTER-02"


def audit_range_packed(
    reading: _Reading, task: RangeTask, first: int, last: int, main_pid: int | None, workers: int = 1
) -> bytes:
    """Audit one range of a log in a worker, and return the result packed to save memory."""
    if os.getpid() == main_pid:
        return b""  # LMDB must not be opened twice in one process, so leave the range to the main audit
    if identify_copy(reading.copy.location) != reading.copy:
        return b""  # this worker has another copy at that path
    with _SOURCES.open(reading, workers) as source:
        result = audit_range(source, task, first, last)
    # Compressing pays only over a network, because all batches of attestations but the last are packed already.
    return b"" if result is None else pack(result, compresses=main_pid is None)


class _SharedSources:
    """The logs that a worker's running tasks read. Its threads share them, because LMDB must not be opened twice."""

    def __init__(self) -> None:
        self._lock = Lock()
        self._opened = dict[_Reading, tuple[Source, ExitStack]]()
        self._users = Counter[_Reading]()

    @contextmanager
    def open(self, reading: _Reading, workers: int) -> Generator[Source]:
        """Open a log, whose store the main process has validated, and close it once no task reads it."""
        with self._lock:
            if reading not in self._opened:
                stack = ExitStack()
                opened = stack.enter_context(open_source(reading.copy.location, is_proven=True, readers=workers))
                self._opened[reading] = opened, stack
            self._users[reading] += 1
            source, stack = self._opened[reading]
        try:
            yield source
        finally:
            with self._lock:
                self._users[reading] -= 1
                if not self._users[reading]:
                    del self._users[reading], self._opened[reading]
                    stack.close()


_SOURCES = _SharedSources()
