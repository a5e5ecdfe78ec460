"""Sorting more keys than fit in memory, in tasks that any processor can do (D12).

An entry is a key of 32 bytes and how often it came, 8 bytes. Keys are sorted in runs, which lie in a file that has no
name. What all runs hold of some first bytes is a shard, and is merged by itself. Too large a shard is cut by the next
byte in the same way. So nothing is assumed about how keys are distributed: whoever contributes records to a data set
can choose digests that begin alike.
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

from glasslog.records.tree import KEY_BYTES
from glasslog_host.executors import Executor, in_order
from glasslog_host.files import cannot_read, cannot_write
from glasslog_lab.datasets.kernel import has_kernel
from glasslog_lab.datasets.sources import MAKE_ROOM

ENTRY_BYTES = 40
RUN_KEYS = 1 << 17  # whole tiles of the order tree; also the most entries of a shard
_SHARDS_A_RUN = 4  # small shards are put together up to this part of a run: all processors then end at about one time
_ONCE = (1).to_bytes(8, "big")


def cut(packed: bytes, size: int) -> list[bytes]:
    """Return the keys, entries or hashes of ``size`` bytes that stand one after another."""
    return [*map(itemgetter(0), iter_unpack(f"{size}s", packed))]


def sort_keys(keys: bytes) -> bytes:
    """Return the entries of keys: each key once, in ascending order, with its count."""
    if has_kernel():
        from glasslog_kernel import sorting

        return sorting.sort_keys(keys)
    by_first = [list[bytes]() for _ in range(256)]  # each is then sorted within the processor's cache
    for (key,) in iter_unpack("32s", keys):
        by_first[key[0]].append(key)
    found = [*chain.from_iterable(map(sorted, by_first))]
    if any(map(eq, found, islice(found, 1, None))):
        return _pack(Counter(found))
    return _ONCE.join([*found, b""])


def merge_entries(entries: bytes) -> bytes:
    """Return entries in ascending order, those of one key as one."""
    if has_kernel():
        from glasslog_kernel import sorting

        return sorting.merge_entries(entries)
    found = sorted(cut(entries, ENTRY_BYTES))  # which finds the runs and merges them
    merged = b"".join(found)
    beginnings = memoryview(merged).cast("Q")[:: ENTRY_BYTES // 8]
    if not any(map(eq, beginnings, beginnings[1:])):
        return merged
    counts = Counter[bytes]()
    for key, count in iter_unpack(">32sQ", merged):
        counts[key] += count
    return _pack(counts)


def _pack(counts: Counter[bytes]) -> bytes:
    return b"".join([key + count.to_bytes(8, "big") for key, count in counts.items()])


class Shard(NamedTuple):
    """All entries whose keys begin with some values of ``bits`` bits, yet to be merged."""

    entries: bytes
    bits: int


class Runs:
    """Sorted runs whose keys agree in their first ``depth`` bytes. One alone stays in memory."""

    def __init__(self, tmp: Path | None, depth: int = 0) -> None:
        self._tmp, self._depth = tmp, depth
        self._first = b""
        self._file: BinaryIO | None = None
        self._runs = list[tuple[int, "array[int]"]]()  # where each begins, and its entries before each next byte
        self._sizes = [0] * 256
        self._end = 0

    def add(self, entries: bytes) -> None:
        """Take a run; raises OperatingError FILE-08 where there is no room for it."""
        column = entries[self._depth :: ENTRY_BYTES]
        fences = array("I", [bisect_left(column, byte) for byte in range(257)])
        self._sizes = [*map(sum, zip(self._sizes, map(sub, fences[1:], fences), strict=True))]
        if not self._runs:
            self._first = entries
        else:
            with _writing():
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
        """Give the file back."""
        if self._file is not None:
            with suppress(OSError):  # a full disk says so here again
                self._file.close()

    def _cut_further(self, parts: Iterable[bytes], workers: Executor) -> Iterator[Shard]:
        deeper = Runs(self._tmp, self._depth + 1)
        try:
            for run in in_order(
                (workers.start(merge_entries, some) for some in _gather(parts)), lambda: workers.prefetch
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


def _gather(parts: Iterable[bytes]) -> Iterator[bytes]:
    """Yield entries about a run at a time."""
    held, size = list[bytes](), 0
    for part in parts:
        held.append(part)
        size += len(part)
        if size >= RUN_KEYS * ENTRY_BYTES:
            yield b"".join(held)
            held, size = [], 0
    if size:
        yield b"".join(held)


@contextmanager
def _writing() -> Generator[None]:
    try:
        yield
    except OSError as error:
        raise cannot_write("a temporary file", error, MAKE_ROOM) from error
