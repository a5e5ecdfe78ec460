"""A data set that has not changed since its index was written is not read again (D27), by the cache's rules (K9).

The record holds no digest of a file or of a record, and no secret: the index has what was found. It holds one digest of
all that the index depends on, and one of the index itself.
"""

from __future__ import annotations

import marshal
import os
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from blake3 import blake3

from glasslog_host.errors import OperatingError
from glasslog_lab.cache import Cache, is_settled
from glasslog_lab.datasets.index import DatasetFile, MeasuredAs, RecordsIndex
from glasslog_lab.datasets.job import Job, identify
from glasslog_lab.datasets.keys import RecordRoots
from glasslog_lab.datasets.options import Planned
from glasslog_lab.datasets.sources import FoundFile
from glasslog_lab.walking import glance_at_all, list_local_devices, look_at, look_at_all

KEPT_BYTES_MIN = 4 << 20  # less is read anew in less time than it takes to tell the software apart
_FILE_BYTES = 4 << 10  # what it costs to open one
_CHUNK_BYTES = 1 << 20
_BY_VALUE = 2  # the version of `marshal` that writes equal values alike, whichever objects they are


class Indexed(NamedTuple):
    """What a pass found: all that its index says, and what it said beside that."""

    about: MeasuredAs
    files: Sequence[DatasetFile]
    exact: RecordRoots
    normal: RecordRoots | None
    notes: tuple[str, ...]


class LastPass:
    """The cache's record of an index. It has to be made before any file is read.

    ``told`` is all else that a pass depends on, and has a ``repr`` that says all of it.
    """

    def __init__(self, cache: Cache, index: Path, sources: Sequence[FoundFile], job: Job, told: object) -> None:
        self._cache, self._index, self._about = cache, index, b""
        self._name = blake3(os.fsencode(index.resolve())).hexdigest(16) + ".index"
        started_ns, self._record = time.time_ns(), cache.load(self._name)
        # A key that a network file system gives without asking may be an old one: it then fits no later run.
        self._sources, places = sources, [source.place for source in sources]
        self._keys = glance_at_all(places) if self._record is None else look_at_all(places, list_local_devices())
        keys = [key for key in self._keys if key and is_settled(key, started_ns)]
        work = sum([size for _, _, size, _, _ in keys]) + _FILE_BYTES * len(keys)
        if len(keys) == len(sources) and work >= KEPT_BYTES_MIN:
            listed = marshal.dumps((keys, "\0".join([source.name for source in sources])), _BY_VALUE)
            self._about = blake3(identify(job) + f"{told!a}\n".encode() + listed).digest()

    def list_sizes(self, planned: Planned) -> list[int]:
        """Return about how large these of the files are, so that nobody has to look again."""
        sizes = [0 if key is None else key[2] for key in self._keys]
        if len(planned) == len(sizes):
            return sizes
        by_source = dict(zip(self._sources, sizes, strict=True))
        return [by_source[source] for source, _ in planned]

    def find(self) -> Indexed | None:
        """Return what was found, if the files, the options and the index are as they were; else None."""
        with suppress(OperatingError, OSError, KeyError, TypeError):
            if not self._about or self._record is None or self._record["about"] != self._about:
                return None
            before = look_at(self._index)
            if before is None or _digest(self._index) != self._record["index"]:
                return None
            with RecordsIndex(self._index) as opened:
                about, files, exact = opened.about, opened.own_files(), opened.exact.roots
                normal = None if opened.normal is None else opened.normal.roots
            if about is not None and look_at(self._index) == before:
                return Indexed(about, files, exact, normal, tuple(self._record["notes"]))
        return None

    def keep(self, notes: Sequence[str]) -> None:
        """Record the index that was just written, while no other pass can write it."""
        if self._about:
            with suppress(OSError, UnicodeEncodeError):
                self._cache.store(self._name, {"about": self._about, "index": _digest(self._index), "notes": notes})


def _digest(path: Path) -> bytes:
    state = blake3()
    with path.open("rb") as file:
        while chunk := file.read(_CHUNK_BYTES):
            state.update(chunk)
    return state.digest()
