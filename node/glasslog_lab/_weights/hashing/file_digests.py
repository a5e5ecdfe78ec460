"""Compute all digests of a file in one pass: SHA-256 and BLAKE3 of the file, and BLAKE3 of each tensor (K7).

Every byte is read once, so all digests cover the same bytes. If a core is idle, the slowest digest runs there, and a
pass takes as long as that digest alone. Memory use is a few buffers per file.


"""

from __future__ import annotations

import mmap
import sys
from collections import deque
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import partial
from hashlib import sha256
from itertools import cycle
from typing import Any, Literal, NamedTuple, TypeAlias

from blake3 import blake3

from glasslog_lab._file_listing import FileKey, Place, read_small_file
from glasslog_lab._placeholder_files import recognise, recognise_pointer
from glasslog_lab._weights.model_file_grouping import is_index
from glasslog_lab._weights.model_files import HashedFile, OpenFile, Progress, is_archive
from glasslog_lab._weights.readers.dispatch import HEAD_BYTES, Formats
from glasslog_lab._weights.readers.random_access import MemoryWindow
from glasslog_lab._weights.readers.tensor_layout import ByteRun

BATCH_FILES = 256  # a model with fewer files gains nothing from batching
Digest: TypeAlias = Literal["sha256", "blake3", "tensors"]
DIGESTS: frozenset[Digest] = frozenset({"sha256", "blake3", "tensors"})

_WHOLE: dict[str, Callable[[], Any]] = {"sha256": sha256, "blake3": blake3}
WINDOW_BYTES = 256 << 10  # stays in one core's cache while all digests read it
SLOT_BYTES = 2 << 20  # larger for hand-overs between threads, each of which may wait for a busy core
_SLOTS = 4
Sink: TypeAlias = Callable[[memoryview], object]  # receives a file's bytes in order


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

    ``watchers`` also receive the bytes of their ranges.
    """

    def __init__(self, runs: Iterable[ByteRun], watchers: Mapping[ByteRun, Sink] | None = None) -> None:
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
            self._feed(run, blake3(), data[run[0] - begin : run[1] - begin], going)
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
    has_spare_core: Callable[[], bool] = lambda: True,
    watchers: Mapping[ByteRun, Sink] | None = None,
) -> Digests:
    """Read a file once and return its digests; if ``digests`` has ``tensors``, also those of the byte ranges ``runs``.

    Once ``has_spare_core`` is true, one digest moves to another thread; without a spare core, that would cost a fifth
    more. ``watchers`` also receive the bytes of their ranges.

    Raises:
        OSError: the file cannot be read. A truncated file is noticed only when it is closed.
    """
    whole: dict[str, Any] = {name: make() for name, make in _WHOLE.items() if name in digests}
    by_run = RunHasher(runs, watchers)
    sinks: list[Sink] = [state.update for state in whole.values()]
    if "tensors" in digests:
        sinks.append(by_run.update)
    if file.size > WINDOW_BYTES:
        file.expect_sequential()
    window, at = _make_window(min(WINDOW_BYTES, max(file.size, 1))), 0
    while not (sinks and file.size - at > SLOT_BYTES and has_spare_core()):
        if not (count := file.read_into(window, at)):
            break
        for sink in sinks:
            sink(window[:count])
        at += count
        on_read(count)
    else:
        _stream_beside(file, at, sinks, on_read)
    found = {name: state.digest() for name, state in whole.items()}
    return Digests(found.get("sha256"), found.get("blake3"), by_run.finish() if "tensors" in digests else {})


def _make_window(size: int) -> memoryview:
    """Return a page-aligned anonymous buffer; the operating system copies into it faster than into a bytearray."""
    return memoryview(mmap.mmap(-1, size, access=mmap.ACCESS_COPY))


def _stream_beside(file: OpenFile, at: int, sinks: Sequence[Sink], on_read: Progress) -> None:
    """Feed the rest of a file to the hashers; the first hasher runs in its own thread while reading continues."""
    from concurrent.futures import Future, ThreadPoolExecutor

    pending = deque[Future[object]]()
    with ThreadPoolExecutor(1) as thread:
        for window in cycle(_make_window(SLOT_BYTES) for _ in range(_SLOTS)):
            if len(pending) == _SLOTS:
                pending.popleft().result()  # the oldest task used this slot
            if not (count := file.read_into(window, at)):
                break
            pending.append(thread.submit(sinks[0], window[:count]))
            for sink in sinks[1:]:
                sink(window[:count])
            at += count
            on_read(count)
        for future in pending:
            future.result()
