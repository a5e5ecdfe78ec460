from __future__ import annotations

import sys
from collections.abc import Collection, Mapping, Sequence
from functools import partial
from hashlib import sha256

from blake3 import blake3

from glasslog_lab.unfetched import recognise, recognise_pointer
from glasslog_lab.walking import FileKey, Place, read_small_file
from glasslog_lab.weights.archives import is_archive
from glasslog_lab.weights.containers import HEAD_BYTES, is_looked_into, is_weights, recognise_format
from glasslog_lab.weights.files import HashedFile, Progress
from glasslog_lab.weights.joining import is_index
from glasslog_lab.weights.windows import MemoryWindow

BATCH_FILES = 256  # a model with fewer files gains nothing from batching


def hash_small_files(
    places: Mapping[str, Place], digests: Collection[str], on_read: Progress, *, as_files: bool, workers: int
) -> dict[str, HashedFile]:
    """Digest the small, ordinary files of a large model, each with a single read; return them by name (K7).

    Files that may hold tensors, archives and anything unusual are left to the caller. While files come from the page
    cache, threads would only contend for the GIL, so ``workers`` threads start once a batch has waited for I/O.
    """
    listed = list(places.items())
    batches = (listed[at : at + BATCH_FILES] for at in range(0, len(listed), BATCH_FILES))
    work = partial(_hash_batch, digests, on_read, as_files=as_files)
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
    digests: Collection[str], on_read: Progress, batch: Sequence[tuple[str, Place]], *, as_files: bool
) -> dict[str, HashedFile]:
    wants_sha256, wants_blake3, wants_tensors = (algorithm in digests for algorithm in ("sha256", "blake3", "tensors"))
    found = dict[str, HashedFile]()
    for name, place in batch:
        if wants_tensors and (is_looked_into(name) or is_index(name)):
            continue
        if (read := read_small_file(place)) is None:
            continue
        key, data = read
        if recognise_pointer(data) if as_files else recognise(name, MemoryWindow(data)):
            continue
        if wants_tensors and (
            is_archive(data) or recognise_format(name, data[:HEAD_BYTES]) if data else is_weights(name)
        ):
            continue
        found[name] = HashedFile(
            name,
            FileKey(*key),
            sha256(data).digest() if wants_sha256 else None,
            blake3(data).digest() if wants_blake3 else None,
        )
    on_read(sum(file.key.size for file in found.values()))
    return found


def _count_waits() -> int:
    """Return this process's number of voluntary context switches; 0 on Windows."""
    if sys.platform == "win32":
        return 0
    import resource

    return resource.getrusage(resource.RUSAGE_SELF).ru_nvcsw
