"""Choose the journal that a starting run resumes or creates (specs/protocol/custody.md, C5)."""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache
from pathlib import Path

from glasslog.custody import Chain, RunStart
from glasslog_host.errors import OperatingError
from glasslog_lab.recorder._environment import DATASETS, WEIGHTS, is_same_model
from glasslog_lab.recorder._journal import Journal, JournalFile, read_start
from glasslog_lab.recorder._journal_cache import JournalCache


def open_journal(
    folder: Path,
    start: RunStart,
    first_step: int | None,
    apart_from: Collection[str],
    on_damage: Callable[[OperatingError], None],
) -> tuple[JournalFile, JournalCache, Chain, Journal | None]:
    """Open the journal to resume, or a new one under the first name that no other process claims.

    Returns:
        The file, its cache, its chain, and the journal's earlier state if it is resumed.
    """
    while True:
        path, cache, resumed = _find(folder, start, None, apart_from, on_damage)  # the journal with these weights
        is_known = resumed and start.initial_params and resumed.chain.known.find(start.initial_params)
        if first_step is not None and first_step > 1 and not is_known:
            path, cache, resumed = _find(folder, start, first_step, apart_from, on_damage)
        file = JournalFile(path, resumed.size if resumed else 0)
        chain = resumed.chain if resumed else Chain(replace(start, name=path.stem))
        with suppress(BlockingIOError, FileExistsError):
            file.open(chain.start)
            return file, cache, chain, resumed


def _find(
    folder: Path,
    start: RunStart,
    first_step: int | None,
    apart_from: Collection[str],
    on_damage: Callable[[OperatingError], None],
) -> tuple[Path, JournalCache, Journal | None]:
    """Return the first journal that can be resumed, or the first unused path."""
    number = 0
    while True:
        number += 1
        path = folder / (f"{start.name}.journal" if number == 1 else f"{start.name}-{number}.journal")
        if path.stem in apart_from:
            continue
        if not path.exists():
            return path, JournalCache(path), None
        cache = JournalCache(path)
        try:
            if _is_same(start, path, first_step):
                return path, cache, cache.load(is_resumed=True)
        except OperatingError as error:
            if not _is_locked(path):  # otherwise another process is creating it
                on_damage(error)


def _is_same(start: RunStart, path: Path, first_step: int | None) -> bool:
    """Return whether a journal belongs to the run that is starting, and no other process is writing it."""
    found = path.stat()
    begun = _read_start(path, found.st_size, found.st_mtime_ns)
    if not is_same_model(start.environment.get(WEIGHTS), begun.environment.get(WEIGHTS)):
        return False
    if (datasets := _list_datasets(start)) and datasets != _list_datasets(begun):
        return False  # that run did not commit to these datasets
    is_numbered = first_step is not None and first_step > 1
    if not is_numbered and not _has_weights(_read_chain(path, found.st_size, found.st_mtime_ns), start.initial_params):
        return False
    return not _is_locked(path)


def _has_weights(chain: Chain, root: bytes | None) -> bool:
    """Return whether a chain may be continued from the parameters ``root``."""
    known = None if root is None else chain.known.find(root)
    if chain.closed and not chain.aborted:
        return bool(known)  # restarting from step 0 is a new run
    return known is not None or root is None or chain.params is None or chain.step == 0


def _list_datasets(start: RunStart) -> set[str]:
    return {*start.environment.get(DATASETS, "").split(), *([start.dataset.hex()] if start.dataset else [])}


@lru_cache(10_000)
def _read_chain(path: Path, _size: int, _changed: int) -> Chain:
    """Return a journal's chain, cached because each run of a sweep inspects all earlier journals."""
    return JournalCache(path).load(is_resumed=False).chain


@lru_cache(10_000)
def _read_start(path: Path, _size: int, _changed: int) -> RunStart:
    return read_start(path)


def _is_locked(path: Path) -> bool:
    import fcntl

    try:
        with path.open("rb") as stream:
            fcntl.flock(stream, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError:
        return True
    return False
