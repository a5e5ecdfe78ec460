"""A pass over a data set with the workers of a Dask cluster, which read the files where they lie (D26).

Names of files and places in them go out; digests of records come back. The secret stays here, and so does blinding.
This machine hashes every file too, and takes nothing from a worker that has read other bytes.
"""

from __future__ import annotations

import pickle
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from concurrent import futures
from concurrent.futures import Executor, Future
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Any, NamedTuple, NoReturn, TypeVar, TypeVarTuple

from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files import cannot_read, open_plain
from glasslog_host.processors import open_cluster
from glasslog_host.texts import quote
from glasslog_lab.datasets.job import Job
from glasslog_lab.datasets.kernel import has_kernel
from glasslog_lab.datasets.options import Planned, RecordFormat
from glasslog_lab.datasets.pieces import Keyed, Piece, join_keyed
from glasslog_lab.datasets.rows import Lines
from glasslog_lab.datasets.software import KERNEL, describe_software
from glasslog_lab.datasets.sorting import cut
from glasslog_lab.datasets.sources import FoundFile
from glasslog_lab.datasets.spreading import (
    WHOLE_BYTES_MAX,
    Pass,
    find_sizes,
    is_plain_text,
    make_batches,
    open_machine_for,
)
from glasslog_lab.datasets.stretches import Stretch, digest_files, read_batch
from glasslog_lab.datasets.table_pieces import RegularRows
from glasslog_lab.datasets.workers import Started, Workers

_T = TypeVar("_T")
_Arguments = TypeVarTuple("_Arguments")

TASK_BYTES = 8 << 20  # a task costs the scheduler milliseconds
DESERTED_SECONDS = 60.0  # without any worker: a cluster may be about to replace its last
AGAIN_SECONDS = 600.0  # then a task is given out once more: a worker may hang, and Dask may lose an answer
ASK_SECONDS = 5.0  # between two questions how many there are
_AHEAD_MAX = 512
_BEHIND_BYTES = 4 << 20  # a reader is not further ahead of its piece
_BLIND_BYTES = 32 << 13


class Cluster:
    """Implements ``Workers``. Each task first holds its worker's software against ours: workers come and go."""

    def __init__(self, executor: Executor, count_threads: Callable[[], int], software: dict[str, str]) -> None:
        self._executor, self._count_threads, self._software = executor, count_threads, software
        self._threads, self._asked_at = count_threads(), time.monotonic()

    @property
    def ahead(self) -> int:
        """Two tasks for each thread of the workers that are there by now."""
        if time.monotonic() - self._asked_at > ASK_SECONDS:
            self._ask()
        return min(_AHEAD_MAX, 2 * self._threads + 2)

    def start(self, function: Callable[[*_Arguments], _T], *arguments: *_Arguments) -> Started[_T]:
        """Begin a task. It raises OperatingError CLUSTER-02 nobody is left, CLUSTER-03 a worker cannot do it."""
        task = pickle.dumps((function, arguments), pickle.HIGHEST_PROTOCOL)
        return partial(self._wait, task, self._submit(task))

    def _submit(self, task: bytes) -> Future[bytes | str]:
        try:
            return self._executor.submit(_do_task, self._software, task)
        except Exception:  # noqa: BLE001  Dask has many ways to say that it is no more
            _refuse_deserted()

    def _ask(self) -> None:
        try:
            self._threads = self._count_threads()
        except Exception:  # noqa: BLE001  who cannot even be asked is not there
            self._threads = 0
        self._asked_at = time.monotonic()

    def _wait(self, task: bytes, first: Future[bytes | str]) -> Any:  # noqa: ANN401  what the task returns
        tries, began = [first], time.monotonic()
        seen_at = began
        while not (done := futures.wait(tries, ASK_SECONDS, futures.FIRST_COMPLETED).done):
            self._ask()
            seen_at = self._asked_at if self._threads else seen_at
            if self._asked_at - seen_at > DESERTED_SECONDS:
                _refuse_deserted()
            if self._asked_at - began > AGAIN_SECONDS * 2 ** (len(tries) - 1):
                tries.append(self._submit(task))
        if (future := done.pop()).cancelled():
            _refuse_deserted()
        error = future.exception()
        if error is not None:
            refuse("CLUSTER-03", f"a task failed on the cluster: {type(error).__name__}: {str(error)[:300]}")
        if isinstance(answer := future.result(), str):
            refuse("CLUSTER-03", answer)
        return pickle.loads(answer)  # noqa: S301  as all of Dask's messages are


def _refuse_deserted() -> NoReturn:
    step = "start workers, and run the same command again; it also goes on without --scheduler"
    refuse("CLUSTER-02", "the cluster is gone, or has no worker left", step)


def _do_task(theirs: dict[str, str], task: bytes) -> bytes | str:
    """On a worker: return a task's result, packed; or how the software differs. Either may lack the kernel."""
    ours = describe_software(with_arrow="pyarrow" in theirs)
    for part, version in theirs.items():
        if ours.get(part) != version and (part != KERNEL or part in ours):
            return f"{part} is {ours.get(part)} on a worker, and {version} here"
    function, arguments = pickle.loads(task)  # noqa: S301  as all of Dask's messages are
    return pickle.dumps(function(*arguments), pickle.HIGHEST_PROTOCOL)


class _Range(NamedTuple):
    """A piece without its bytes, and where these stand in its file."""

    piece: Lines | RegularRows
    start: int
    size: int


def _key_ranges(job: Job, source: FoundFile, ranges: Sequence[_Range]) -> tuple[bytes | None, Keyed | OperatingError]:
    """On a worker: return the digest of the bytes that it finds, if any; and their keys, or the first fault."""
    try:
        found = [_read_range(source, one.start, one.size) for one in ranges]
    except OperatingError as error:
        return None, error
    pieces = (replace(one.piece, data=data) for one, data in zip(ranges, found, strict=True))
    try:
        return _digest(found), join_keyed([piece.keys(job.keying) for piece in pieces])
    except OperatingError as error:
        return _digest(found), error


def _read_range(source: FoundFile, start: int, size: int) -> bytes:
    try:
        with open_plain(Path(str(source.place)), follow=False) as file:
            file.seek(start)
            return file.read(size)
    except OSError as error:
        raise cannot_read(source.place, error) from error


def _digest(parts: Sequence[bytes]) -> bytes:
    state = sha256()
    for part in parts:
        state.update(part)
    return state.digest()


def _blind(job: Job, level: int, digests: bytes) -> bytes:
    keying = job.keying
    blinding = keying.sequences.blinding if level == 2 and keying.sequences is not None else keying.blinding
    if blinding is None:
        return digests
    if has_kernel():
        from glasslog_kernel.records import blind

        return blind(digests, blinding.secret)
    return blinding.blind_all(cut(digests, 32))


def _refuse_other(source: FoundFile, why: str | None = None) -> NoReturn:
    if why is None:
        refuse("CLUSTER-04", f"a worker finds other bytes in {source.place} than this machine")
    refuse("CLUSTER-04", f"this machine reads {quote(source.name)}, and a worker says: {why}")


@dataclass(kw_only=True)
class ClusterPass(Pass):
    """Has a cluster read batches of files, and ranges of those that are plain text. The rest is done here."""

    cluster: Cluster
    tell: Callable[[str], object]

    def __post_init__(self) -> None:
        keying = self.job.keying
        sequences = keying.sequences and replace(keying.sequences, blinding=None)
        keying, options = replace(keying, blinding=None, sequences=sequences), replace(self.job.options, tmp=None)
        self._sent = replace(self.job, options=options, keying=keying)  # all that workers are told of the job

    @property
    def ahead(self) -> int:
        """How many tasks are under way at most."""
        return max(self.cluster.ahead, self.machine.threads.ahead)

    @property
    def sorters(self) -> Workers:
        """Who sorts and folds keys: the kernel does that faster than they travel."""
        return self.machine.keying if has_kernel() else self.cluster

    def start_batch(self, files: Planned) -> Started[Stretch]:
        """Have whole files read, and hash them meanwhile."""
        task, digests = (
            self.cluster.start(read_batch, self._sent, files),
            self.machine.threads.start(digest_files, files),
        )

        def wait() -> Stretch:
            stretch = task()
            seen = [digest for _, _, digest, _ in stretch.ends] + (
                [] if stretch.mark is None else [stretch.mark.sha256]
            )
            for file, theirs, ours in zip(files, seen, digests(), strict=False):
                if theirs != ours:
                    self._find_fault(file, None)
            if stretch.fault is not None:
                self._find_fault(files[len(stretch.ends)], stretch.fault.fact)
            return self._blind(stretch)

        return wait

    def start_pieces(
        self, source: FoundFile, form: RecordFormat | None, pieces: Iterable[tuple[Piece | None, Stretch]]
    ) -> Iterator[Started[Stretch]]:
        """Have pieces keyed: by the cluster those that stand in the file as they are, some at a time."""
        held, end, sent, kept = list[tuple[_Range, bytes, Stretch]](), 0, 0, 0
        try:
            for piece, stretch in pieces:
                start = None
                if isinstance(piece, Lines | RegularRows) and stretch.mark is not None and is_plain_text(source, form):
                    start = _locate(source, piece.data, end, stretch.mark.size)
                    if start is not None:
                        held.append((_Range(replace(piece, data=b""), start, len(piece.data)), piece.data, stretch))
                        end, sent = start + len(piece.data), sent + 1
                if held and (start is None or end - held[0][0].start >= TASK_BYTES):
                    some, held = held, []
                    yield self._start_ranges(source, some)
                if start is None:
                    kept += piece is not None
                    yield from Pass.start_pieces(self, source, form, [(piece, stretch)])
        except OperatingError:
            if held:  # a fault in these comes first
                yield self._start_ranges(source, held)
            raise
        if kept > sent:
            self.tell(f"{quote(source.name)} was keyed on this machine: workers can read no range of it by itself")

    def _start_ranges(self, source: FoundFile, held: Sequence[tuple[_Range, bytes, Stretch]]) -> Started[Stretch]:
        task = self.cluster.start(_key_ranges, self._sent, source, [one for one, _, _ in held])
        digest = self.machine.threads.start(_digest, [data for _, data, _ in held])
        stretch = Stretch(mark=held[-1][2].mark)
        for _, _, one in held:
            stretch.notes.merge(one.notes)

        def wait() -> Stretch:
            seen, keyed = task()
            if seen != digest():
                _refuse_other(source, keyed.fact if seen is None and isinstance(keyed, OperatingError) else None)
            if isinstance(keyed, OperatingError):
                raise keyed
            stretch.add(keyed)
            return self._blind(stretch)

        return wait

    def _find_fault(self, file: tuple[FoundFile, RecordFormat | None], said: str | None) -> NoReturn:
        """Raise what this machine finds wrong with a file; where that is nothing, the fault is the worker's."""
        if (fault := read_batch(self.job, [file]).fault) is not None:
            raise fault
        _refuse_other(file[0], said)

    def _blind(self, stretch: Stretch) -> Stretch:
        if self.job.keying.blinding is not None:
            for level, parts in enumerate(stretch.keys):
                some = (part[at : at + _BLIND_BYTES] for part in parts for at in range(0, len(part), _BLIND_BYTES))
                tasks = [self.machine.keying.start(_blind, self.job, level, digests) for digests in some]
                parts[:] = [task() for task in tasks]
        return stretch


def _locate(source: FoundFile, data: bytes, low: int, high: int) -> int | None:
    """Return where bytes stand in a file between two places, most often at the first; None where they do not."""
    if _read_range(source, low, len(data)) == data:
        return low
    low = max(low, high - len(data) - _BEHIND_BYTES)
    found = _read_range(source, low, high - low).find(data)
    return None if found < 0 else low + found


@contextmanager
def open_cluster_pass(
    job: Job, planned: Planned, jobs: int | None, scheduler: str, tell: Callable[[str], object]
) -> Generator[Pass]:
    """Give a pass with a cluster and ``jobs`` processors of this machine; raises as ``open_cluster``."""
    sizes = find_sizes(planned)
    batches = make_batches(planned, sizes, TASK_BYTES, WHOLE_BYTES_MAX)
    software = describe_software(with_arrow=any(form in {"parquet", "arrow"} for _, form in planned))
    here = [batch._replace(whole=False) for batch in batches]  # this machine reads no batch
    with open_machine_for(job, here, jobs) as machine, open_cluster(scheduler) as (executor, count_threads):
        cluster = Cluster(executor, count_threads, software)
        yield ClusterPass(job, planned, sizes, batches, machine, cluster=cluster, tell=tell)
