"""Schedule the digesting of a dataset on many processors, with the same result and first error as on one (D24).

Small files go to workers in batches. A large file is read here, because its SHA-256 is sequential, and the workers
digest its chunks.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import NamedTuple, TypeAlias

from glasslog_host.executors import Executor, InlineExecutor, Task, ThreadExecutor, in_order
from glasslog_host.processors import count_processors
from glasslog_lab.datasets.chunks import Chunk, Job, ParsedChunk, RecordDigests, key_records
from glasslog_lab.datasets.execution.tasks import (
    FilePosition,
    PlainReadPlan,
    TaskResult,
    digest_chunk,
    digest_files,
    read_listed,
    split_file,
)
from glasslog_lab.datasets.options import ReadPlan, RecordFormat
from glasslog_lab.datasets.readers.source_files import OnRead, SourceFile, split_compression
from glasslog_lab.datasets.record import Record
from glasslog_lab.datasets.software import has_native_extension
from glasslog_lab.walking import find_size

OnRecords: TypeAlias = Callable[[Sequence[Record]], None]

# Work is measured in bytes of plain text.
WORTH_BYTES = 4 << 20  # less than this is done before workers could start
BATCH_BYTES = 2 << 20
_FILE_BYTES = 4 << 10  # the cost of opening a file
_PACKED_TIMES = 4
WHOLE_BYTES_MAX = 2 << 30  # of a file that one worker reads whole: a kill loses all work on it
_FED = 4  # roughly the number of workers that one decompressor can keep busy
_TEXT = {"json", "lines", "csv", "tsv"}


class Batch(NamedTuple):
    """Consecutive files that one worker reads ``whole``, or else a file to split into chunks."""

    files: ReadPlan
    whole: bool
    work: int


def is_plain_text(source: SourceFile, form: RecordFormat | None) -> bool:
    """Return whether a file is uncompressed text, which is nearly free to split."""
    return form in _TEXT and not split_compression(source.name)[1] and not source.name.lower().endswith(".zip")


def find_sizes(planned: ReadPlan) -> list[int]:
    """Return each file's size; 0 for an unreadable file, which its reader will report."""
    sizes = list[int]()
    for source, _ in planned:
        try:
            sizes.append(find_size(source.place))
        except OSError:
            sizes.append(0)
    return sizes


def make_batches(planned: ReadPlan, sizes: Sequence[int], batch_bytes: int, whole_bytes: int) -> list[Batch]:
    """Group files into batches. A large file is split, unless splitting is costly and it fits ``whole_bytes``."""
    batches, first, batch_work = list[Batch](), 0, 0
    for at, ((source, form), size) in enumerate(zip(planned, sizes, strict=True)):
        is_packed = form not in {None, "files"} and not is_plain_text(source, form)
        work = _FILE_BYTES + (size * _PACKED_TIMES if is_packed else size)
        if batch_work and batch_work + work > batch_bytes:
            batches.append(Batch(planned[first:at], whole=True, work=batch_work))
            first, batch_work = at, 0
        if work > batch_bytes:
            batches.append(Batch([(source, form)], size <= whole_bytes and not is_plain_text(source, form), work))
            first = at + 1
        else:
            batch_work += work
    return [*batches, Batch(planned[first:], whole=True, work=batch_work)] if batch_work else batches


class LocalExecutors(NamedTuple):
    """The local executors: ``threads`` for tasks that release the GIL, ``processes`` for tasks that hold it.

    ``keying`` is whichever of the two digests records and sorts keys.
    """

    threads: Executor
    processes: Executor
    keying: Executor


@dataclass
class Scheduler:
    """A scheduler of one dataset run on local processors. With ``on_records``, all parsing stays in this thread."""

    job: Job
    planned: ReadPlan
    sizes: Sequence[int]
    batches: Sequence[Batch]
    machine: LocalExecutors
    on_records: OnRecords | None = None

    @property
    def prefetch(self) -> int:
        """The number of tasks to keep in flight."""
        return self.machine.threads.prefetch

    @property
    def sorters(self) -> Executor:
        """The executor that sorts keys and hashes trees."""
        return self.machine.keying

    def read(self, done: int, behind: FilePosition | None, on_read: OnRead) -> Generator[TaskResult]:
        """Yield task results in order, skipping the first ``done`` files and resuming after position ``behind``.

        Raises:
            OperatingError: DATA-nn, FILE-01, EXTRA-01.
        """
        return self._read(_slice(self.batches, done, len(self.planned)), behind, on_read)

    def digest(self, count: int, on_read: OnRead) -> Iterator[bytes | None]:
        """Yield the SHA-256 of the first ``count`` files; None for an unreadable file."""
        threads = self.machine.threads

        def start(batch: Batch, size: int) -> Task[tuple[list[bytes | None], int]]:
            if not batch.whole:  # in this thread, so that Ctrl-C can interrupt what may take hours
                return lambda: (digest_files(batch.files, on_read), 0)
            task = threads.start(digest_files, batch.files)
            return lambda: (task(), size)

        sizes = iter(self.sizes)
        tasks = (start(batch, sum(islice(sizes, len(batch.files)))) for batch in _slice(self.batches, 0, count))
        for digests, size in in_order(tasks, lambda: threads.prefetch):
            on_read(size)
            yield from digests

    def start_batch(self, files: ReadPlan) -> Task[TaskResult]:
        """Start a task that reads whole files."""
        listed: PlainReadPlan = [(name, place, form) for (name, place), form in files]
        return self.machine.processes.start(read_listed, self.job, listed)

    def start_pieces(
        self, source: SourceFile, form: RecordFormat | None, pieces: Iterable[tuple[Chunk | None, TaskResult]]
    ) -> Iterator[Task[TaskResult]]:
        """Start tasks that digest a file's chunks."""
        del form
        return (self._start_piece(source, piece, stretch) for piece, stretch in pieces)

    def _start_piece(self, source: SourceFile, piece: Chunk | None, stretch: TaskResult) -> Task[TaskResult]:
        if piece is None:
            return lambda: stretch
        if self.on_records is not None:
            return partial(_complete, stretch, partial(self._show, source.name, piece, self.on_records))
        if isinstance(piece, ParsedChunk):  # sending parsed records, which may be large, costs more than digesting them
            keyed = piece.keys(self.job.keying)
            return partial(_complete, stretch, lambda: keyed)
        return partial(_complete, stretch, self.machine.keying.start(digest_chunk, self.job, piece))

    def _show(self, name: str, piece: Chunk, on_records: OnRecords) -> RecordDigests:
        records = piece.records()
        keyed = key_records(name, records, self.job.keying)
        on_records(records)
        return keyed

    def _read(self, batches: Iterable[Batch], behind: FilePosition | None, on_read: OnRead) -> Generator[TaskResult]:
        with closing(self._start_all(batches, behind, on_read)) as tasks:
            for stretch, left in in_order(tasks, lambda: self.prefetch):
                yield stretch
                if left:
                    yield from self._read([Batch(left, whole=False, work=0)], stretch.mark, on_read)

    def _start_all(
        self, batches: Iterable[Batch], behind: FilePosition | None, on_read: OnRead
    ) -> Generator[Task[tuple[TaskResult, ReadPlan]]]:
        """Yield tasks that each return a result and the files of their batch that remain to be split."""
        for files, whole, _ in batches:
            if whole and behind is None and self.on_records is None:
                yield partial(_take_batch, files, self.start_batch(files), on_read)
                continue
            for source, form in files:
                with closing(split_file(self.job, source, form, behind, on_read)) as pieces:
                    yield from (partial(_leave_none, task) for task in self.start_pieces(source, form, pieces))
                behind = None


@contextmanager
def open_local_executors(
    job: Job, batches: Sequence[Batch], jobs: int | None, report: Callable[[str], object]
) -> Generator[LocalExecutors]:
    """Start as many of ``jobs`` workers as the batches are worth. With the native extension, threads digest chunks."""
    bytes(1 << 24)  # raises glibc's trim threshold, so that memory is not returned to the system after each task
    width = 1 if sum(batch.work for batch in batches) < WORTH_BYTES else jobs or count_processors()
    processes: Executor = InlineExecutor()
    if width == 1:
        yield LocalExecutors(processes, processes, processes)
        return
    is_native = has_native_extension()
    work = sum(batch.work for batch in batches if batch.whole or not is_native)
    with ExitStack() as stack:
        if work >= WORTH_BYTES:  # before any thread starts, so that the workers can be forked
            from glasslog_host.process_pool import open_process_pool

            pool = open_process_pool(min(width, 2 * work // WORTH_BYTES), shared=job, report=report)
            processes = stack.enter_context(pool) or processes
        threads = stack.enter_context(closing(ThreadExecutor(width)))
        yield LocalExecutors(threads, processes, threads if is_native else processes)


@contextmanager
def open_scheduler(
    job: Job,
    planned: ReadPlan,
    jobs: int | None,
    on_records: OnRecords | None,
    sizes: Sequence[int] | None,
    report: Callable[[str], object],
) -> Generator[Scheduler]:
    """Open a scheduler with ``jobs`` processors. Files stay whole if there are enough to keep all workers busy."""
    sizes, width = sizes or find_sizes(planned), 1 if on_records is not None else jobs or count_processors()
    share = min(WHOLE_BYTES_MAX, 3 * sum(sizes) // (2 * min(width, _FED))) if width > 1 else 0
    batches = make_batches(planned, sizes, BATCH_BYTES, share)
    with open_local_executors(job, batches, width, report) as machine:
        yield Scheduler(job, planned, sizes, batches, machine, on_records)


def _slice(batches: Iterable[Batch], first: int, end: int) -> Iterator[Batch]:
    """Yield the batches restricted to the files from index ``first`` up to ``end``."""
    at = 0
    for batch in batches:
        if files := batch.files[max(0, first - at) : max(0, end - at)]:
            yield batch._replace(files=files)
        at += len(batch.files)


def _take_batch(files: ReadPlan, task: Task[TaskResult], on_read: OnRead) -> tuple[TaskResult, ReadPlan]:
    stretch = task()
    if stretch.fault is not None:
        raise stretch.fault
    on_read(sum([size for _, size, _, _ in stretch.ends]))
    return stretch, files[len(stretch.ends) :]


def _complete(stretch: TaskResult, task: Task[RecordDigests]) -> TaskResult:
    stretch.add(task())
    return stretch


def _leave_none(task: Task[TaskResult]) -> tuple[TaskResult, ReadPlan]:
    return task(), []
