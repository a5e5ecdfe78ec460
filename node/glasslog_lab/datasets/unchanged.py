"""A data set that has not changed since its index was written is not read again (D27), by the cache's rules (K9).

The record holds no digest of a file or of a record, and no secret: the index has what was found. It holds one digest of
all that the index depends on, one of the index itself, and what a statement says of all files together.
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
from glasslog_lab.datasets.index import DatasetFile, MeasuredAs, RecordsIndex
from glasslog_lab.datasets.keys import RecordRoots
from glasslog_lab.datasets.manifest import FileTotals
from glasslog_lab.datasets.options import Planned
from glasslog_lab.datasets.pieces import Job, identify
from glasslog_lab.walking import Listing, PlainKey, glance_at_all, list_trusted_devices, look_at, look_at_all

KEPT_BYTES_MIN = 4 << 20  # less is read anew in less time than it takes to tell the software apart
_FILE_BYTES = 4 << 10  # what it costs to open one
_CHUNK_BYTES = 1 << 20
_BY_VALUE = 2  # the version of `marshal` that writes equal values alike, whichever objects they are


class Indexed(NamedTuple):
    """What a pass found: all that its index says, and what it said beside that."""

    about: MeasuredAs
    files: Sequence[DatasetFile]
    totals: FileTotals
    exact: RecordRoots
    normal: RecordRoots | None
    notes: tuple[str, ...] = ()


class LastPass:
    """The cache's record of an index. It has to be made before any file is read.

    ``told`` is all else that a pass depends on, and has a ``repr`` that says all of it.
    """

    def __init__(self, cache: Cache, index: Path, files: Listing, job: Job, told: object) -> None:
        self._cache, self._index, self._files = cache, index, files
        self._name = blake3(os.fsencode(index.resolve())).hexdigest(16) + ".index"
        self._started_ns, self._record = time.time_ns(), cache.load(self._name)
        self._keys = list[PlainKey | None]()
        self._trusted = list_trusted_devices()
        look = glance_at_all if self._record is None else partial(look_at_all, local=self._trusted)
        state = blake3()
        for names, places in files.in_batches():
            self._keys += (keys := look(places))
            state.update(marshal.dumps((keys, "\0".join(names)), _BY_VALUE))
        is_wanted, self._is_flushed = self._is_worth_keeping, False
        self._about = blake3(identify(job) + f"{told!a}\n".encode() + state.digest()).digest() if is_wanted else b""

    def list_sizes(self, planned: Planned) -> list[int]:
        """Return about how large these of the files are, so that nobody has to look again."""
        keys = dict(zip((name for names, _ in self._files.in_batches() for name in names), self._keys, strict=True))
        return [0 if (key := keys[source.name]) is None else key[2] for source, _ in planned]

    def prepare(self) -> None:
        """Make any later write to a file change its key. Call this before the files are read."""
        places = (place for _, some in self._files.in_batches() for place in some)
        self._is_flushed = self._is_worth_keeping and flush_writes(places)

    def find(self) -> Indexed | None:
        """Return what was found, if the files, the options and the index are as they were; else None."""
        with suppress(OperatingError, OSError, KeyError, TypeError):
            if self._record is None or self._record["about"] != self._about:
                return None
            before = look_at(self._index)
            if before is None or _digest(self._index) != self._record["index"]:
                return None
            totals = FileTotals(*self._record["totals"])
            with RecordsIndex(self._index) as opened:
                about, files, exact = opened.about, opened.own_files(totals.files), opened.exact.roots
                normal = None if opened.normal is None else opened.normal.roots
            if about is not None and look_at(self._index) == before:
                return Indexed(about, files, totals, exact, normal, tuple(self._record["notes"]))
        return None

    def keep(self, found: Indexed) -> None:
        """Record the index that was just written, while no other pass can write it."""
        if self._is_flushed:
            record = {"about": self._about, "totals": found.totals, "notes": found.notes}
            with suppress(OSError, UnicodeEncodeError):
                self._cache.store(self._name, record | {"index": _digest(self._index)})

    @cached_property
    def _is_worth_keeping(self) -> bool:
        """Whether the key of every file can be trusted, and they are enough. Only then is a record made or used."""
        keys = [key for key in self._keys if key and is_reusable(key, self._started_ns, self._trusted)]
        work = sum([size for _, _, size, _, _ in keys]) + _FILE_BYTES * len(keys)
        return len(keys) == len(self._keys) and work >= KEPT_BYTES_MIN


def _digest(path: Path) -> bytes:
    state = blake3()
    with path.open("rb") as file:
        while chunk := file.read(_CHUNK_BYTES):
            state.update(chunk)
    return state.digest()
