"""Sort more keys than fit in memory: a parallel external merge sort (D12).

An entry is a 32-byte key and its 8-byte count. Keys are sorted in runs, which are stored in an anonymous temporary
file. The entries of all runs that share a key prefix form a shard, which is merged independently. An oversized shard is
split by the next byte. Keys are not assumed to be uniform: anyone who contributes records can choose digests with a
common prefix.
"""

from __future__ import annotations

import tempfile
from array import array
from bisect import bisect_left
from collections import Counter
from collections.abc import Generator, Iterable, Iterator
from contextlib import contextmanager, suppress
from itertools import chain, islice
from operator import eq, itemgetter, sub
from pathlib import Path
from struct import iter_unpack
from typing import BinaryIO, NamedTuple

from glasslog.records.proof import KEY_BYTES
from glasslog_artifacts.datasets.readers.source_files import cannot_write_temporary
from glasslog_host.files.file_io import cannot_read
from glasslog_host.native_extension import has_native_extension
from glasslog_host.task_executors import Executor, in_order

ENTRY_BYTES = 40
RUN_KEYS = 1 << 17  # whole tiles of the order tree; also the most entries in a shard
_SHARDS_A_RUN = 4  # small shards are combined up to this fraction of a run, so that all workers finish together
_ONCE = (1).to_bytes(8, "big")


def cut(packed: bytes, size: int) -> list[bytes]:
    """Split concatenated keys, entries or hashes into items of ``size`` bytes."""
    return [*map(itemgetter(0), iter_unpack(f"{size}s", packed))]


def read_prefix(key: bytes, bits: int) -> int:
    """Return the number that the first ``bits`` bits of a key or an entry spell, at most 64."""
    return int.from_bytes(key[:8], "big") >> (64 - bits)


def sort_keys(keys: bytes) -> bytes:
    """Return sorted entries for keys: each distinct key with its count."""
    if has_native_extension():
        from glasslog_kernel import key_sorting_and_merkle

        return key_sorting_and_merkle.sort_keys(keys)
    by_first = [list[bytes]() for _ in range(256)]  # each bucket is then sorted within the CPU cache
    for (key,) in iter_unpack("32s", keys):
        by_first[key[0]].append(key)
    found = [*chain.from_iterable(map(sorted, by_first))]
    if any(map(eq, found, islice(found, 1, None), strict=False)):
        return _pack(Counter(found))
    return _ONCE.join([*found, b""])


def merge_entries(entries: bytes) -> bytes:
    """Sort entries, and merge those with the same key."""
    if has_native_extension():
        from glasslog_kernel import key_sorting_and_merkle

        return key_sorting_and_merkle.merge_entries(entries)
    found = sorted(cut(entries, ENTRY_BYTES))  # Timsort finds the runs and merges them
    merged = b"".join(found)
    beginnings = memoryview(merged).cast("Q")[:: ENTRY_BYTES // 8]
    if not any(map(eq, beginnings, beginnings[1:], strict=False)):
        return merged
    counts = Counter[bytes]()
    for key, count in iter_unpack(">32sQ", merged):
        counts[key] += count
    return _pack(counts)


def _pack(counts: Counter[bytes]) -> bytes:
    return b"".join([key + count.to_bytes(8, "big") for key, count in counts.items()])


class Shard(NamedTuple):
    """A shard of the merge sort: the unmerged entries for a range of ``bits``-bit key prefixes."""

    entries: bytes
    bits: int


class Runs:
    """Sorted runs whose keys share their first ``depth`` bytes. A single run stays in memory."""

    def __init__(self, tmp: Path | None, depth: int = 0) -> None:
        self._tmp, self._depth = tmp, depth
        self._first = b""
        self._file: BinaryIO | None = None
        self._runs = list[tuple[int, "array[int]"]]()  # each run's offset, and its entry count below each byte value
        self._sizes = [0] * 256
        self._end = 0

    def add(self, entries: bytes) -> None:
        """Add a run; raises OperatingError FILE-08 if there is no room for it."""
        column = entries[self._depth :: ENTRY_BYTES]
        fences = array("I", [bisect_left(column, byte) for byte in range(257)])
        self._sizes = [*map(sum, zip(self._sizes, map(sub, fences[1:], fences, strict=False), strict=True))]
        if not self._runs:
            self._first = entries
        else:
            with _writing(self._tmp):
                self._file = self._file or tempfile.TemporaryFile(dir=self._tmp)  # noqa: SIM115  until ``close``
                self._file.writelines((self._first, entries))
                self._file.flush()
            self._first = b""
        self._runs.append((self._end, fences))
        self._end += len(entries)

    def shards(self, workers: Executor) -> Iterator[Shard]:
        """Yield all shards in ascending order; raises OperatingError FILE-01 or FILE-08 for a temporary file."""
        if self._file is None:
            yield Shard(self._first, 8 * self._depth)
            return
        low = 0
        while low < 256:
            high, size = low + 1, self._sizes[low]
            while high < 256 and (size + self._sizes[high]) * _SHARDS_A_RUN <= RUN_KEYS:
                high, size = high + 1, size + self._sizes[high]
            if size > RUN_KEYS and self._depth + 1 < KEY_BYTES:
                yield from self._cut_further(self._read(self._file, low, high), workers)
            elif size:
                yield Shard(b"".join(self._read(self._file, low, high)), 8 * (self._depth + 1))
            low = high

    def close(self) -> None:
        """Delete the temporary file."""
        if self._file is not None:
            with suppress(OSError):  # a full disk fails here again
                self._file.close()

    def _cut_further(self, parts: Iterable[bytes], workers: Executor) -> Iterator[Shard]:
        deeper = Runs(self._tmp, self._depth + 1)
        try:
            for run in in_order(
                (workers.start(merge_entries, batch) for batch in join_to_runs(parts)), lambda: workers.prefetch
            ):
                deeper.add(run)
            yield from deeper.shards(workers)
        finally:
            deeper.close()

    def _read(self, file: BinaryIO, low: int, high: int) -> Iterator[bytes]:
        try:
            for start, fences in self._runs:
                file.seek(start + fences[low] * ENTRY_BYTES)
                yield file.read((fences[high] - fences[low]) * ENTRY_BYTES)
        except OSError as error:
            raise cannot_read("a temporary file", error) from error


def join_to_runs(parts: Iterable[bytes]) -> Iterator[bytes]:
    """Concatenate parts into batches of about the size of one sorted run."""
    pending, size = list[bytes](), 0
    for part in parts:
        pending.append(part)
        size += len(part)
        if size >= RUN_KEYS * ENTRY_BYTES:
            yield b"".join(pending)
            pending, size = [], 0
    if size:
        yield b"".join(pending)


@contextmanager
def _writing(tmp: Path | None) -> Generator[None]:
    try:
        yield
    except OSError as error:
        raise cannot_write_temporary(tmp, error) from error
