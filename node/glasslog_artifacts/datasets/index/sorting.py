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
from collections.abc import Generator, Iterable, Iterator
from contextlib import contextmanager, suppress
from operator import itemgetter, sub
from pathlib import Path
from struct import iter_unpack
from typing import TYPE_CHECKING, BinaryIO, NamedTuple

if TYPE_CHECKING:
    from numpy.typing import NDArray

lazy import numpy as np

from glasslog.records.proof import KEY_BYTES
from glasslog_artifacts.datasets.readers.source_files import cannot_write_temporary
from glasslog_host.files.file_io import cannot_read
from glasslog_host.task_executors import Executor, in_order

ENTRY_BYTES = 40
RUN_KEYS = 1 << 17  # whole tiles of the order tree; also the most entries in a shard
_SHARDS_A_RUN = 4  # small shards are combined up to this fraction of a run, so that all workers finish together
_LONG_PARTS_A_RUN = 4  # parts of runs are merged again unless they average this fraction of a run
_ENTRY = [("key", f"V{KEY_BYTES}"), ("count", ">u8")]


def cut(packed: bytes, size: int) -> list[bytes]:
    """Split concatenated keys, entries or hashes into items of ``size`` bytes."""
    return [*map(itemgetter(0), iter_unpack(f"{size}s", packed))]


def read_prefix(key: bytes, bits: int) -> int:
    """Return the number that the first ``bits`` bits of a key or an entry spell, at most 64."""
    return int.from_bytes(key[:8], "big") >> (64 - bits)


def sort_keys(keys: bytes) -> bytes:
    """Return sorted entries for keys: each distinct key with its count."""
    entries = np.empty(len(keys) // KEY_BYTES, _ENTRY)
    entries["key"] = np.frombuffer(keys, f"V{KEY_BYTES}")
    entries["count"] = 1
    return merge_entries(entries.tobytes())


def merge_entries(entries: bytes) -> bytes:
    """Sort entries, and merge those with the same key."""
    if not entries:
        return b""
    # Numbers sort several times faster than strings, and the first eight bytes put nearly every key in its place.
    # The second sort is Timsort: it takes one pass if they did, and orders the keys that share those bytes.
    beginnings = np.frombuffer(entries, ">u8")[:: ENTRY_BYTES // 8].astype(np.uint64)
    strings = np.frombuffer(entries, f"S{ENTRY_BYTES}").take(beginnings.argsort())
    strings.sort(kind="stable")

    found = strings.view(_ENTRY)
    is_new_key = found["key"][1:] != found["key"][:-1]
    firsts = np.flatnonzero(np.concatenate([[True], is_new_key]))
    merged: NDArray[np.void] = strings.take(firsts).view(_ENTRY)
    merged["count"] = np.add.reduceat(found["count"], firsts)
    return merged.tobytes()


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
        if not self._runs:
            self._first = entries
        else:
            with _writing(self._tmp):
                self._file = self._file or tempfile.TemporaryFile(dir=self._tmp)  # noqa: SIM115  until ``close``
                self._file.writelines((self._first, entries))
                self._file.flush()
            self._first = b""
        self._note_run(self._end, entries)
        self._end += len(entries)

    def shards(self, workers: Executor) -> Iterator[Shard]:
        """Yield all shards in ascending order; raises OperatingError FILE-01 or FILE-08 for a temporary file."""
        if self._file is None:
            yield Shard(self._first, 8 * self._depth)
        else:
            yield from self._list_shards(self._file, workers)

    def close(self) -> None:
        """Delete the temporary file."""
        if self._file is not None:
            with suppress(OSError):  # a full disk fails here again
                self._file.close()

    def _note_run(self, start: int, entries: bytes) -> None:
        column = entries[self._depth :: ENTRY_BYTES]
        fences = array("I", [bisect_left(column, byte) for byte in range(257)])
        self._sizes = [*map(sum, zip(self._sizes, map(sub, fences[1:], fences, strict=False), strict=True))]
        self._runs.append((start, fences))

    def _list_shards(self, file: BinaryIO, workers: Executor) -> Iterator[Shard]:
        low = 0
        while low < 256:
            high, size = low + 1, self._sizes[low]
            while high < 256 and (size + self._sizes[high]) * _SHARDS_A_RUN <= RUN_KEYS:
                high, size = high + 1, size + self._sizes[high]
            if size <= RUN_KEYS or self._depth + 1 == KEY_BYTES:
                if size:
                    yield Shard(b"".join(self._read(file, low, high)), 8 * (self._depth + 1))
            elif size * _LONG_PARTS_A_RUN >= RUN_KEYS * len(self._runs):
                yield from self._cut_in_place(file, low, workers)
            else:
                yield from self._cut_further(self._read(file, low, high), workers)
            low = high

    def _cut_in_place(self, file: BinaryIO, byte: int, workers: Executor) -> Iterator[Shard]:
        """Split the entries with this byte by the next one, where each run's part is long enough to be a run itself.

        Otherwise keys with a long common prefix would be merged and written again for each byte of it.
        """
        deeper = Runs(self._tmp, self._depth + 1)
        for (start, fences), part in zip(self._runs, self._read(file, byte, byte + 1), strict=True):
            deeper._note_run(start + fences[byte] * ENTRY_BYTES, part)
        return deeper._list_shards(file, workers)

    def _cut_further(self, parts: Iterable[bytes], workers: Executor) -> Iterator[Shard]:
        """Merge short parts into new runs, and split those by the next byte."""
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
