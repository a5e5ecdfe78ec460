"""Cache the digests of a model's large files, keyed by reading version, file identity and timestamps (K9)."""

from __future__ import annotations

import re
import time
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, cast

from glasslog.predicates.model import DEFAULT_READING
from glasslog.weights.tensors import Tensor
from glasslog_artifacts.files.digest_cache import Cache, flush_writes, is_reusable
from glasslog_artifacts.files.file_listing import SMALL_BYTES, FileKey, Place, PlainKey, list_trusted_devices, lstat_all
from glasslog_artifacts.weights.model_files import HashedFile, HashedTensor
from glasslog_artifacts.weights.readers.tensor_layout import Hints, Owner

KEPT_BYTES_MIN = SMALL_BYTES  # hashing a smaller file is faster than loading a record
_NOT_OURS = (ValueError, KeyError, TypeError)  # a record with a valid checksum but a foreign structure


class DigestCache:
    """The digest cache during one measurement. A file is cached only if ``prepare`` flushed it before it was read."""

    def __init__(self, cache: Cache) -> None:
        self.cache, self.trusted = cache, list_trusted_devices()
        self._prepared = set[PlainKey]()

    def prepare(self, place: Place) -> None:
        """Flush a file's pending writes on a trusted file system, so that any later write changes its cache key."""
        if self.trusted and isinstance(place, str | Path):
            now_ns, [key] = time.time_ns(), lstat_all([place])
            if key and key not in self._prepared and is_reusable(key, now_ns, self.trusted) and flush_writes([place]):
                self._prepared.add(key)

    def may_keep(self, file: HashedFile) -> bool:
        """Return whether a file's digests can be cached under its own and its sibling files' cache keys."""
        keys = [file.key, *(key for _, key in file.beside)]
        return not file.hints.unread and (file.reused or self._prepared.issuperset(keys))

    def find(self, name: str, key: FileKey, digests: frozenset[str], reading: int) -> HashedFile | None:
        """Return the cached result for a file if it has all of ``digests``; otherwise None."""
        is_worth_asking = key.size >= KEPT_BYTES_MIN or name.endswith(".metadata")  # its record covers its shards
        is_trusted = key.device in self.trusted
        record = self.cache.load(_name_record(key, reading)) if is_worth_asking and is_trusted else None
        with suppress(*_NOT_OURS):
            if record and (record["name"], FileKey(*record["key"])) == (name, key) and digests <= {*record["digests"]}:
                return _load(name, key, record, digests)
        return None

    def keep(self, file: HashedFile, digests: Iterable[str], reading: int) -> None:
        """Cache a file's digests, if the file is large enough and ``prepare`` flushed it."""
        if reading > DEFAULT_READING and re.search(r"__\d+\.metadata$", file.name):
            return  # the result also depends on which further ranks' files do not exist
        size = file.size + sum(key.size for _, key in file.beside if file.name.endswith(".metadata"))
        if size >= KEPT_BYTES_MIN and self.may_keep(file):
            self.cache.store(_name_record(file.key, reading), _dump(file) | {"digests": sorted(digests)})


def _name_record(key: FileKey, reading: int) -> str:
    """Return a record's name. Versions 1 and 2 have the same readers, and so share their records."""
    name = f"{key.device:x}-{key.inode:x}"
    return name if reading <= DEFAULT_READING else f"{name}-{reading:x}"


def _dump(file: HashedFile) -> dict[str, object]:
    return {
        "name": file.name,
        "key": list(file.key),
        "sha256": file.sha256,
        "blake3": file.blake3,
        "format": file.format,
        "metadata": dict(file.metadata),
        "hints": list(file.hints),
        "beside": [[name, list(key)] for name, key in file.beside],
        "tensors": [
            [
                entry.tensor.name,
                entry.tensor.dtype,
                list(entry.tensor.shape),
                entry.tensor.content,
                entry.owner is Owner.MODEL,
            ]
            for entry in file.tensors
        ],
    }


def _load(name: str, key: FileKey, record: dict[str, Any], digests: frozenset[str]) -> HashedFile:
    sha256, blake3 = (
        cast("bytes | None", record[algorithm]) if algorithm in digests else None for algorithm in ("sha256", "blake3")
    )
    file = HashedFile(name, key, sha256, blake3, reused=True)
    if "tensors" not in digests:
        return file
    tensors = tuple(
        HashedTensor(Tensor(title, dtype, tuple(shape), content), Owner.MODEL if ours else Owner.OPTIMIZER)
        for title, dtype, shape, content, ours in record["tensors"]
    )
    beside = tuple((other, FileKey(*numbers)) for other, numbers in record["beside"])
    by_content, unread, model_key, bookkeeping, networks, arrays, state = record["hints"]
    hints = Hints(by_content, unread, model_key, tuple(bookkeeping), tuple(networks), tuple(arrays), tuple(state))
    metadata = record["metadata"]
    return replace(file, format=record["format"], tensors=tensors, metadata=metadata, beside=beside, hints=hints)
