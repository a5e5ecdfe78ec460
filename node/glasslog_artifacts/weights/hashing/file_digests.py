"""Compute all digests of a file in one pass: SHA-256 and BLAKE3 of the file, and BLAKE3 of each tensor (K7).

Every byte is read once, so all digests cover the same bytes. If cores are idle, reading and the digests run at the
same time, and a pass takes as long as the slowest of them. Memory use is a few buffers per file.
"""

from __future__ import annotations

import mmap
import sys
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import partial
from hashlib import sha256
from threading import Event, Lock
from typing import Any, Literal, NamedTuple

from blake3 import blake3

from glasslog_artifacts.files.file_listing import FileKey, Place, read_small_file
from glasslog_artifacts.files.placeholder_files import recognise, recognise_pointer
from glasslog_artifacts.weights.model_file_grouping import is_index
from glasslog_artifacts.weights.model_files import HashedFile, OpenFile, Progress, is_archive
from glasslog_artifacts.weights.readers.dispatch import HEAD_BYTES, Formats
from glasslog_artifacts.weights.readers.random_access import MemoryWindow
from glasslog_artifacts.weights.readers.tensor_layout import ByteRun
from glasslog_host.processor_count import count_processors

BATCH_FILES = 256  # a model with fewer files gains nothing from batching
type Digest = Literal["sha256", "blake3", "tensors"]
DIGESTS: frozenset[Digest] = frozenset({"sha256", "blake3", "tensors"})

WINDOW_BYTES = 512 << 10  # stays in one core's cache while all digests read it
_THREADS_MAX = 4  # of one BLAKE3 digest, which is then faster than reading
_SHARED_WINDOWS = 8  # less data is not worth another thread
type Sink = Callable[[memoryview], object]  # receives a file's bytes in order


def hash_small_files(
    places: Mapping[str, Place],
    digests: Collection[str],
    known: Sequence[Formats],
    on_read: Progress,
    *,
    as_files: bool,
    workers: int,
) -> dict[str, HashedFile]:
    """Digest the small, ordinary files of a large model, each with a single read; return them by name (K7).

    Files that may hold tensors in one of the ``known`` formats, archives and anything unusual are left to the caller.
    While files come from the page cache, threads would only contend for the GIL, so ``workers`` threads start once a
    batch has waited for I/O.
    """
    listed = list(places.items())
    batches = (listed[at : at + BATCH_FILES] for at in range(0, len(listed), BATCH_FILES))
    work = partial(_hash_batch, digests, known, on_read, as_files=as_files)
    found = dict[str, HashedFile]()
    for batch in batches:
        waits = _count_waits()
        found |= work(batch)
        if workers > 1 and 2 * (_count_waits() - waits) > len(batch):
            from concurrent.futures import ThreadPoolExecutor

            with ThreadPoolExecutor(workers) as pool:
                for more in pool.map(work, batches):
                    found |= more
    return found


def _hash_batch(
    digests: Collection[str],
    known: Sequence[Formats],
    on_read: Progress,
    batch: Sequence[tuple[str, Place]],
    *,
    as_files: bool,
) -> dict[str, HashedFile]:
    wants_sha256, wants_blake3, wants_tensors = (algorithm in digests for algorithm in ("sha256", "blake3", "tensors"))
    found = dict[str, HashedFile]()
    for name, place in batch:
        if wants_tensors and (is_index(name) or any(formats.is_looked_into(name) for formats in known)):
            continue
        if (read := read_small_file(place)) is None:
            continue
        key, data = read
        if recognise_pointer(data) if as_files else recognise(name, MemoryWindow(data)):
            continue
        if wants_tensors and _needs_reader(name, data[:HEAD_BYTES], known):
            continue
        found[name] = HashedFile(
            name,
            FileKey(*key),
            sha256(data).digest() if wants_sha256 else None,
            blake3(data).digest() if wants_blake3 else None,
        )
    on_read(sum(file.key.size for file in found.values()))
    return found


def _needs_reader(name: str, head: bytes, known: Sequence[Formats]) -> bool:
    if not head:  # an empty weights file is refused
        return any(formats.is_weights(name) for formats in known)
    return is_archive(head) or any(formats.recognise_format(name, head) for formats in known)


def _count_waits() -> int:
    """Return this process's number of voluntary context switches; 0 on Windows."""
    if sys.platform == "win32":
        return 0
    import resource

    return resource.getrusage(resource.RUSAGE_SELF).ru_nvcsw


class Digests(NamedTuple):
    """The digests of a file, None where not requested, and the BLAKE3 of each byte range."""

    sha256: bytes | None
    blake3: bytes | None
    runs: dict[ByteRun, bytes]


class RunHasher:
    """A one-pass BLAKE3 hasher for byte ranges of a stream. Ranges may overlap, and equal ones are hashed once.

    ``watchers`` also receive the bytes of their ranges. A large range is hashed by several ``threads``.
    """

    def __init__(
        self, runs: Iterable[ByteRun], watchers: Mapping[ByteRun, Sink] | None = None, threads: int = 1
    ) -> None:
        self._threads = threads
        self._waiting = sorted(set(runs), reverse=True)
        self._watchers = watchers or {}
        self._open = list[tuple[ByteRun, blake3]]()
        self._at = 0
        self.digests = dict[ByteRun, bytes]()

    def update(self, data: memoryview, /) -> None:
        """Hash the next bytes of the stream."""
        begin, self._at = self._at, self._at + len(data)
        going = list[tuple[ByteRun, blake3]]()
        for run, state in self._open:
            self._feed(run, state, data[: run[1] - begin], going)
        waiting = self._waiting
        while waiting and waiting[-1][0] < self._at:
            run = waiting.pop()
            state = blake3(max_threads=self._threads if _is_worth_sharing(run[1] - run[0]) else 1)
            self._feed(run, state, data[run[0] - begin : run[1] - begin], going)
        self._open = going

    def finish(self) -> dict[ByteRun, bytes]:
        """Return the digests by range, without ranges beyond the end of the stream."""
        self.digests |= {run: blake3().digest() for run in self._waiting if run[0] == run[1]}
        return self.digests

    def _feed(self, run: ByteRun, state: blake3, data: memoryview, going: list[tuple[ByteRun, blake3]]) -> None:
        state.update(data)
        if run in self._watchers:
            self._watchers[run](data)
        if run[1] <= self._at:
            self.digests[run] = state.digest()
        else:
            going.append((run, state))


def hash_file(
    file: OpenFile,
    runs: Iterable[ByteRun],
    digests: Collection[Digest],
    on_read: Progress,
    *,
    count_cores: Callable[[], int] = count_processors,
    watchers: Mapping[ByteRun, Sink] | None = None,
) -> Digests:
    """Read a file once and return its digests; if ``digests`` has ``tensors``, also those of the byte ranges ``runs``.

    ``count_cores`` gives the cores that are free for this file, which become more as other files finish.
    ``watchers`` also receive the bytes of their ranges.

    Raises:
        OSError: the file cannot be read. A truncated file is noticed only when it is closed.
    """
    # The two BLAKE3 digests share the cores.
    threads = min(max(1, count_cores() // 2), _THREADS_MAX) if _is_worth_sharing(file.size) else 1
    hashers: dict[str, Callable[[], Any]] = {"sha256": sha256, "blake3": partial(blake3, max_threads=threads)}
    whole = {name: make() for name, make in hashers.items() if name in digests}
    by_run = RunHasher(runs, watchers, threads)
    sinks: list[Sink] = [state.update for state in whole.values()]
    if "tensors" in digests:
        sinks.append(by_run.update)
    if file.size > WINDOW_BYTES:
        file.expect_sequential()
    window, at = _make_window(min(WINDOW_BYTES, max(file.size, 1))), 0
    while not (sinks and _is_worth_sharing(file.size - at) and count_cores() > 1):
        if not (count := file.read_into(window, at)):
            break
        for sink in sinks:
            sink(window[:count])
        at += count
        on_read(count)
    else:
        _Pipeline(file, at, sinks, on_read).run(count_cores(), WINDOW_BYTES * threads)
    found = {name: state.digest() for name, state in whole.items()}
    return Digests(found.get("sha256"), found.get("blake3"), by_run.finish() if "tensors" in digests else {})


def _is_worth_sharing(size: int) -> bool:
    return size > _SHARED_WINDOWS * WINDOW_BYTES


def _make_window(size: int) -> memoryview:
    """Return a page-aligned anonymous buffer; the operating system copies into it faster than into a bytearray."""
    return memoryview(mmap.mmap(-1, size, access=mmap.ACCESS_COPY))


class _Pipeline:
    """Threads that take turns to read a block of a file, and then give it to each sink while it is in their cache.

    Reading and each sink have a lock. A thread takes the next lock before it releases the previous one, so that no
    block overtakes another.
    """

    def __init__(self, file: OpenFile, at: int, sinks: Sequence[Sink], on_read: Progress) -> None:
        self._file, self._at, self._sinks, self._on_read = file, at, sinks, on_read
        self._locks = [Lock() for _ in range(1 + len(sinks))]
        self._stop = Event()

    def run(self, cores: int, block_bytes: int) -> None:
        """Feed the rest of the file to the sinks. This thread only waits, so an interrupt cannot leave a lock held."""
        from concurrent.futures import ThreadPoolExecutor, as_completed

        workers = min(cores, len(self._locks))
        with ThreadPoolExecutor(workers) as pool:
            try:
                for done in as_completed([pool.submit(self._work, block_bytes) for _ in range(workers)]):
                    done.result()
            finally:
                self._stop.set()

    def _work(self, block_bytes: int) -> None:
        window = _make_window(block_bytes)
        while not self._stop.is_set():
            held = self._locks[0]
            held.acquire()
            try:
                if not (count := self._file.read_into(window, self._at)):
                    return
                self._at += count
                self._on_read(count)
                for sink, lock in zip(self._sinks, self._locks[1:], strict=True):
                    lock.acquire()
                    held.release()
                    held = lock
                    sink(window[:count])
            finally:
                held.release()
