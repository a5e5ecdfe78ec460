"""Skip reading a dataset that has not changed since its index was written (D27), under the cache's rules (K9).

The cache record holds no secret and no digest of a file or record. It holds a digest of everything the index depends
on, a digest of the index, and the file totals.
"""

from __future__ import annotations

import marshal
import os
import time
from collections.abc import Sequence
from contextlib import suppress
from functools import cached_property, partial
from pathlib import Path
from typing import NamedTuple

from blake3 import blake3

from glasslog_host.errors import OperatingError
from glasslog_lab.cache import Cache, flush_writes, is_reusable
from glasslog_lab.datasets.chunks import Job, digest_job
from glasslog_lab.datasets.index.index_file import DatasetFile, FileTotals, IndexMetadata, RecordsIndex
from glasslog_lab.datasets.index.keys import RecordRoots
from glasslog_lab.datasets.options import ReadPlan
from glasslog_lab.file_listing import (
    Listing,
    PlainKey,
    list_trusted_devices,
    lstat_all,
    stat_all_readable,
    stat_readable,
)

KEPT_BYTES_MIN = 4 << 20  # a smaller dataset is read faster than the software can be identified
_FILE_BYTES = 4 << 10  # the cost of opening a file
_CHUNK_BYTES = 1 << 20
_BY_VALUE = 2  # the `marshal` version that writes equal values identically, regardless of object identity


class IndexContents(NamedTuple):
    """The result of a dataset run: the contents of its index, its file totals and its notes."""

    about: IndexMetadata
    files: Sequence[DatasetFile]
    totals: FileTotals
    exact: RecordRoots
    normal: RecordRoots | None
    notes: tuple[str, ...] = ()


class IndexCache:
    """The cache record for one index. Create it before any file is read.

    ``inputs`` is everything else that the run depends on; its ``repr`` must show all of it.
    """

    def __init__(self, cache: Cache, index: Path, files: Listing, job: Job, inputs: object) -> None:
        self._cache, self._index, self._files = cache, index, files
        self._name = blake3(os.fsencode(index.resolve())).hexdigest(16) + ".index"
        self._started_ns, self._record = time.time_ns(), cache.load(self._name)
        self._keys = list[PlainKey | None]()
        self._trusted = list_trusted_devices()
        look = lstat_all if self._record is None else partial(stat_all_readable, local=self._trusted)
        state = blake3()
        for names, places in files.in_batches():
            self._keys += (keys := look(places))
            state.update(marshal.dumps((keys, "\0".join(names)), _BY_VALUE))
        is_worth_keeping, self._is_flushed = self._is_worth_keeping, False
        self._about = (
            blake3(digest_job(job) + f"{inputs!a}\n".encode() + state.digest()).digest() if is_worth_keeping else b""
        )

    def list_sizes(self, planned: ReadPlan) -> list[int]:
        """Return the sizes of the planned files, without another ``stat``."""
        keys = dict(zip((name for names, _ in self._files.in_batches() for name in names), self._keys, strict=True))
        return [0 if (key := keys[source.name]) is None else key[2] for source, _ in planned]

    def prepare(self) -> None:
        """Make any later write to a file change its key. Call this before the files are read."""
        places = (place for _, batch in self._files.in_batches() for place in batch)
        self._is_flushed = self._is_worth_keeping and flush_writes(places)

    def find(self) -> IndexContents | None:
        """Return the cached result if the files, the options and the index are unchanged; otherwise None."""
        with suppress(OperatingError, OSError, KeyError, TypeError):
            if self._record is None or self._record["about"] != self._about:
                return None
            before = stat_readable(self._index)
            if before is None or _digest(self._index) != self._record["index"]:
                return None
            totals = FileTotals(*self._record["totals"])
            with RecordsIndex(self._index) as opened:
                about, files, exact = opened.about, opened.own_files(totals.files), opened.exact.roots
                normal = None if opened.normal is None else opened.normal.roots
            if about is not None and stat_readable(self._index) == before:
                return IndexContents(about, files, totals, exact, normal, tuple(self._record["notes"]))
        return None

    def keep(self, found: IndexContents) -> None:
        """Record the index that was just written. Call this while the work folder is still locked."""
        if self._is_flushed:
            record = {"about": self._about, "totals": found.totals, "notes": found.notes}
            with suppress(OSError, UnicodeEncodeError):
                self._cache.store(self._name, record | {"index": _digest(self._index)})

    @cached_property
    def _is_worth_keeping(self) -> bool:
        """Whether every file's ``stat`` key can be trusted, and the dataset is large enough to be worth caching."""
        keys = [key for key in self._keys if key and is_reusable(key, self._started_ns, self._trusted)]
        work = sum([size for _, _, size, _, _ in keys]) + _FILE_BYTES * len(keys)
        return len(keys) == len(self._keys) and work >= KEPT_BYTES_MIN


def _digest(path: Path) -> bytes:
    state = blake3()
    with path.open("rb") as file:
        while chunk := file.read(_CHUNK_BYTES):
            state.update(chunk)
    return state.digest()
