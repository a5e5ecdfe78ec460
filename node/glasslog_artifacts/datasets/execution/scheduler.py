"""Schedule the digesting of a dataset on many processors, with the same result and first error as on one (D24).

Small files go to workers in batches. A large file is read here, because its SHA-256 is sequential, and the workers
digest its chunks.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from functools import partial
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from glasslog_artifacts.datasets.chunks import FILE_OPENING_BYTES, Chunk, Job, ParsedChunk, RecordDigests, key_columns
from glasslog_artifacts.datasets.options import ReaderNotes, ReadPlan, RecordFormat
from glasslog_artifacts.datasets.readers.dispatch import read_chunks
from glasslog_artifacts.datasets.readers.source_files import (
    OnRead,
    SourceFile,
    open_source,
    preload_objects,
    read_source,
    split_compression,
)
from glasslog_artifacts.datasets.readers.whole_files import FilesChunk, describe_small_files, read_small_record
from glasslog_artifacts.datasets.record_digests import Record, gather_records
from glasslog_artifacts.datasets.record_schema import ShapeCollector
from glasslog_artifacts.files.file_listing import Place, find_size
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.processor_count import count_processors
from glasslog_host.task_executors import Executor, InlineExecutor, Task, ThreadExecutor, in_order
from glasslog_host.text_files import quote

BATCH_KEYS_BYTES_MAX = 128 << 20  # per task: a small file can expand to very many records


type PlainReadPlan = list[
    tuple[str, Place, RecordFormat | None]
]  # name, location and format as plain tuples, which pickle fast
type FileEnd = tuple[int, int, bytes, bytes | None]
"""A finished file: the task's running record count after it, its size, its SHA-256, and its MD5 if needed.

A named tuple would take six times as long to send between processes.
"""
type OnRecords = Callable[[Sequence[Record]], None]

# Work is measured in bytes of plain text.
WORTH_BYTES = 4 << 20  # less than this is done before workers could start
BATCH_BYTES = 2 << 20
_PACKED_TIMES = 4
WHOLE_BYTES_MAX = 2 << 30  # of a file that one worker reads whole: a kill loses all work on it
_FED = 4  # roughly the number of workers that one decompressor can keep busy
_TEXT = {"json", "lines"}


class FilePosition(NamedTuple):
    """A position in a file: after ``chunks`` chunks, split from its first ``size`` bytes, which hash to ``sha256``.

    ``size`` is 0 if a library seeks in the file. ``state`` is the file's ``HashingReader.state``.
    """

    chunks: int
    size: int
    sha256: bytes
    state: tuple[int, int]


@dataclass(slots=True)
class TaskResult:
    """The result for a range of consecutive records, which ends at ``mark`` or else at the end of a file.

    ``keys`` holds the keys of the records, of their normal forms and of their n-grams, each in order.
    """

    keys: tuple[list[bytes], list[bytes], list[bytes]] = field(default_factory=lambda: ([], [], []))
    records: int = 0
    sequences: int = 0
    without_text: int = 0
    urls: int = 0
    shapes: ShapeCollector = field(default_factory=ShapeCollector)
    notes: ReaderNotes = field(default_factory=ReaderNotes)
    ends: list[FileEnd] = field(default_factory=list[FileEnd])
    mark: FilePosition | None = None
    fault: OperatingError | None = None  # in the file after the last finished one

    def add(self, keyed: RecordDigests) -> int:
        """Append a chunk's digests, and return the size of its keys in bytes."""
        self.keys[0].append(keyed.exact)
        self.keys[1].append(keyed.normal)
        self.records += len(keyed.exact) // 32
        self.shapes.merge(keyed.shapes)
        if keyed.sequences is None:
            return len(keyed.exact) + len(keyed.normal)
        self.keys[2].append(keyed.sequences.keys)
        self.sequences += keyed.sequences.seen
        self.without_text += keyed.sequences.without_text
        self.urls += keyed.sequences.urls
        return len(keyed.exact) + len(keyed.normal) + len(keyed.sequences.keys)


def read_batch(job: Job, files: ReadPlan) -> TaskResult:
    """Digest whole files. Stop early at an error, or in the middle of a file once the keys take too much memory."""
    found, key_bytes = TaskResult(), 0
    options, keying, notes = job.options, job.keying, found.notes
    try:
        if len(files) > 1 and not isinstance(files[0][0].place, str | Path):
            sources = preload_objects([source for source, _ in files])
            files = [(source, form) for source, (_, form) in zip(sources, files, strict=True)]
        while len(found.ends) < len(files):
            if files[len(found.ends)][1] == "files" and _read_small(job, files, found):
                continue
            source, form = files[len(found.ends)]
            with read_source(source, with_md5=source.name in job.wants_md5) as reading:
                if form is not None:
                    for chunks, chunk in enumerate(read_chunks(source, form, reading, options, notes), 1):
                        key_bytes += found.add(chunk.keys(keying))
                        if key_bytes > BATCH_KEYS_BYTES_MAX:
                            found.mark = FilePosition(chunks, 0, b"", reading.state)
                            break
            digests = reading.digests()
            if found.mark is not None:
                found.mark = found.mark._replace(size=reading.size, sha256=digests["sha256"])
                break
            found.ends.append((found.records, reading.size, digests["sha256"], digests.get("md5")))
    except OperatingError as error:
        found.fault = error
    if len(files) > 1:
        found.keys = ([b"".join(found.keys[0])], [b"".join(found.keys[1])], [b"".join(found.keys[2])])
    return found


def read_listed(job: Job, files: PlainReadPlan) -> TaskResult:
    """Run ``read_batch`` on files given as plain tuples."""
    return read_batch(job, [(SourceFile(name, place), form) for name, place, form in files])


def _read_small(job: Job, files: ReadPlan, found: TaskResult) -> bool:
    """Digest the next small files that are one record each, as one chunk; return whether there were any."""
    names, contents = list[str](), list[bytes]()
    for (name, place), form in islice(files, len(found.ends), None):
        if form != "files" or name in job.wants_md5 or (data := read_small_record(place)) is None:
            break
        names.append(name)
        contents.append(data)
    if not contents:
        return False
    digests, first = describe_small_files(names, contents, job.options, found.notes), found.records + 1
    found.add(FilesChunk(names[0], contents, job.options.texts).keys(job.keying))
    found.ends += [(first + at, len(data), digests[at], None) for at, data in enumerate(contents)]
    return True


def split_file(
    job: Job, source: SourceFile, form: RecordFormat | None, behind: FilePosition | None, on_read: OnRead
) -> Generator[tuple[Chunk | None, TaskResult]]:
    """Yield a file's chunks, each with a task result still to be filled with keys, then a final result for the file.

    Chunks up to position ``behind`` are skipped, but their bytes are still read for the file's digest.

    Raises:
        OperatingError: as ``read_source`` and ``read_chunks``; DATA-12 the file changed since ``behind`` was recorded.
    """
    notes, is_same = ReaderNotes(), behind is None
    with read_source(source, on_read, with_md5=source.name in job.wants_md5) as reading:
        state = reading.state
        chunks: Iterable[Chunk] = () if form is None else read_chunks(source, form, reading, job.options, notes)
        for count, chunk in enumerate(chunks, 1):
            mark = FilePosition(count, reading.size, reading.digests()["sha256"], state)
            if behind is None or count > behind.chunks:
                yield chunk, TaskResult(notes=notes.take(), mark=mark)
            elif count == behind.chunks:
                is_same = mark[:3] == behind[:3]
    digests = reading.digests()
    if not is_same and behind is not None and digests["sha256"] != behind.sha256:
        refuse("DATA-12", f"{quote(source.name)} changed while it was read")
    yield None, TaskResult(notes=notes, ends=[(0, reading.size, digests["sha256"], digests.get("md5"))])


def digest_chunk(job: Job, chunk: Chunk) -> RecordDigests:
    """Return the keys (digests) of a chunk's records."""
    return chunk.keys(job.keying)


def digest_file(
    source: SourceFile, most: int | None = None, on_read: OnRead = lambda _count: None
) -> FilePosition | None:
    """Hash a file, or its first ``most`` bytes; return a position with zero chunks, or None if it is unreadable."""
    try:
        with open_source(source, on_read) as reading:
            while reading.size != most and reading.read(1 << 20 if most is None else min(1 << 20, most - reading.size)):
                pass
            return FilePosition(0, reading.size, reading.digests()["sha256"], reading.state)
    except OperatingError:
        return None


def digest_files(files: ReadPlan, on_read: OnRead = lambda _count: None) -> list[bytes | None]:
    """Return the SHA-256 of each file; None for an unreadable file."""
    return [None if (found := digest_file(source, None, on_read)) is None else found.sha256 for source, _ in files]


class Batch(NamedTuple):
    """Consecutive files that one worker reads ``whole``, or else a file to split into chunks."""

    files: ReadPlan
    whole: bool
    work: int


def is_plain_text(source: SourceFile, form: RecordFormat | None) -> bool:
    """Return whether a file is uncompressed lines, which are nearly free to split."""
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


def make_batches(
    planned: ReadPlan, sizes: Sequence[int], batch_bytes: int, whole_bytes: int, *, splits_text: bool = True
) -> list[Batch]:
    """Group files into batches. A large file is split if it exceeds ``whole_bytes``, or if that is cheap and wanted."""
    batches, first, batch_work = list[Batch](), 0, 0
    for at, ((source, form), size) in enumerate(zip(planned, sizes, strict=True)):
        is_packed = form not in {None, "files"} and not is_plain_text(source, form)
        work = FILE_OPENING_BYTES + (size * _PACKED_TIMES if is_packed else size)
        if batch_work and batch_work + work > batch_bytes:
            batches.append(Batch(planned[first:at], whole=True, work=batch_work))
            first, batch_work = at, 0
        if work > batch_bytes:
            is_split = size > whole_bytes or (splits_text and is_plain_text(source, form))
            batches.append(Batch([(source, form)], not is_split, work))
            first = at + 1
        else:
            batch_work += work
    return [*batches, Batch(planned[first:], whole=True, work=batch_work)] if batch_work else batches


class LocalExecutors(NamedTuple):
    """The local executors: ``threads`` for tasks that release the GIL, ``processes`` for tasks that hold it."""

    threads: Executor
    processes: Executor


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
        return self.machine.processes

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

    def start_chunks(
        self, source: SourceFile, chunks: Iterable[tuple[Chunk | None, TaskResult]]
    ) -> Iterator[Task[TaskResult]]:
        """Start tasks that digest a file's chunks."""
        return (self._start_chunk(source, chunk, result) for chunk, result in chunks)

    def _start_chunk(self, source: SourceFile, chunk: Chunk | None, result: TaskResult) -> Task[TaskResult]:
        if chunk is None:
            return lambda: result
        if self.on_records is not None:
            return partial(_complete, result, partial(self._show, source.name, chunk, self.on_records))
        if isinstance(chunk, ParsedChunk):  # sending parsed records, which may be large, costs more than digesting them
            keyed = chunk.keys(self.job.keying)
            return partial(_complete, result, lambda: keyed)
        return partial(_complete, result, self.machine.processes.start(digest_chunk, self.job, chunk))

    def _show(self, name: str, chunk: Chunk, on_records: OnRecords) -> RecordDigests:
        records = chunk.records()
        keyed = key_columns(name, [gather_records(records)], self.job.keying)
        on_records(records)
        return keyed

    def _read(self, batches: Iterable[Batch], behind: FilePosition | None, on_read: OnRead) -> Generator[TaskResult]:
        with closing(self._start_all(batches, behind, on_read)) as tasks:
            for result, left in in_order(tasks, lambda: self.prefetch):
                yield result
                if left:
                    yield from self._read([Batch(left, whole=False, work=0)], result.mark, on_read)

    def _start_all(
        self, batches: Iterable[Batch], behind: FilePosition | None, on_read: OnRead
    ) -> Generator[Task[tuple[TaskResult, ReadPlan]]]:
        """Yield tasks that each return a result, plus any files of their batch that must still be split into chunks."""
        for files, whole, _ in batches:
            if whole and behind is None and self.on_records is None:
                yield partial(_take_batch, files, self.start_batch(files), on_read)
                continue
            for source, form in files:
                with closing(split_file(self.job, source, form, behind, on_read)) as chunks:
                    yield from (partial(_leave_none, task) for task in self.start_chunks(source, chunks))
                behind = None


@contextmanager
def open_local_executors(
    job: Job, batches: Sequence[Batch], jobs: int | None, report: Callable[[str], object]
) -> Generator[LocalExecutors]:
    """Start up to ``jobs`` workers, or none for little work."""
    bytes(1 << 24)  # raises glibc's trim threshold, so that memory is not returned to the system after each task
    work = sum(batch.work for batch in batches)
    width = 1 if work < WORTH_BYTES else jobs or count_processors()
    processes: Executor = InlineExecutor()
    if width == 1:
        yield LocalExecutors(processes, processes)
        return
    from glasslog_host.process_pool import open_process_pool

    with ExitStack() as stack:
        # The pool comes before any thread, so that the workers can be forked.
        pool = open_process_pool(min(width, 2 * work // WORTH_BYTES), shared=job, report=report)
        processes = stack.enter_context(pool) or processes
        threads = stack.enter_context(closing(ThreadExecutor(width)))
        yield LocalExecutors(threads, processes)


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
    result = task()
    if result.fault is not None:
        raise result.fault
    on_read(sum([size for _, size, _, _ in result.ends]))
    return result, files[len(result.ends) :]


def _complete(result: TaskResult, task: Task[RecordDigests]) -> TaskResult:
    result.add(task())
    return result


def _leave_none(task: Task[TaskResult]) -> tuple[TaskResult, ReadPlan]:
    return task(), []
