"""Choose the journal that a starting run resumes or creates (specs/protocol/custody.md, C5)."""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache, partial
from pathlib import Path

from glasslog.custody import Chain, RunStart
from glasslog_host.errors import OperatingError
from glasslog_host.files.locks import is_held
from glasslog_lab.recorder._journal_cache import JournalCache
from glasslog_lab.recorder._resume_record import FOREIGN_WEIGHTS, commits_to_saves
from glasslog_lab.recorder._start_origin import find_earlier_run
from glasslog_lab.recorder.environment import DATASETS, WEIGHTS, is_same_model
from glasslog_lab.recorder.journal import Journal, JournalFile, read_start

type _WeightsTest = Callable[[Path, Chain], bool]
# Given a journal, whether the job loaded weights that are neither a base model nor what that run began with.
type OriginTest = Callable[[Path], bool]
# The chains of the journals that were passed over, each with its file's size and time of change.
# Each run of a sweep inspects all earlier journals.
_passed_over: dict[Path, tuple[tuple[int, int], Chain]] = {}


def open_journal(
    folder: Path,
    start: RunStart,
    first_step: int | None,
    apart_from: Collection[str],
    on_damage: Callable[[OperatingError], None],
    has_loaded_foreign: OriginTest | None = None,
) -> tuple[JournalFile, JournalCache, Chain, Journal | None]:
    """Open the journal to resume, or a new one under the first name that no other process claims.

    Returns:
        The file, its cache, its chain, and the journal's earlier state if it is resumed.
    """
    root = start.initial_params
    find = partial(_find, folder, start, apart_from, on_damage)
    while True:
        path, cache, resumed = find(partial(_has_weights, root))
        # Resuming would leave the run that trained these weights, and its data, out of the lineage.
        is_trained_elsewhere = not resumed and root and find_earlier_run(folder.glob("*.journal"), root, start.rank)
        if not resumed and not is_trained_elsewhere:
            says_it_resumes = first_step is not None and first_step > 1
            test = None if says_it_resumes else partial(_may_continue, root, has_loaded_foreign)
            path, cache, resumed = find(test)
        file = JournalFile(path, resumed.size if resumed else 0)
        chain = resumed.chain if resumed else Chain(replace(start, name=path.stem))
        with suppress(BlockingIOError, FileExistsError):
            file.open(chain.start)
            return file, cache, chain, resumed


def _find(
    folder: Path,
    start: RunStart,
    apart_from: Collection[str],
    on_damage: Callable[[OperatingError], None],
    accepts: _WeightsTest | None,
) -> tuple[Path, JournalCache, Journal | None]:
    """Return the first journal that can be resumed from weights that a test ``accepts``, or the first unused path."""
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
            if _is_same(start, path) and (journal := _load(path, cache, accepts)) is not None:
                return path, cache, journal
        except OperatingError as error:
            if not is_held(path):  # otherwise another process is creating it
                on_damage(error)


def _is_same(start: RunStart, path: Path) -> bool:
    """Return whether a journal has the model and the datasets of the run that is starting."""
    found = path.stat()
    begun = _read_start(path, found.st_size, found.st_mtime_ns)
    if not is_same_model(start.environment.get(WEIGHTS), begun.environment.get(WEIGHTS)):
        return False
    datasets = _list_datasets(start)
    return not datasets or datasets == _list_datasets(begun)


def _load(path: Path, cache: JournalCache, accepts: _WeightsTest | None) -> Journal | None:
    """Return a journal to resume; None if the test fails or another process writes it."""
    if accepts is None:
        return None if is_held(path) else cache.load(is_resumed=True)
    found = path.stat()
    version = found.st_size, found.st_mtime_ns
    known_version, chain = _passed_over.get(path, (None, None))
    if chain is not None and known_version == version and (not accepts(path, chain) or is_held(path)):
        return None
    journal = cache.load(is_resumed=False)
    if accepts(path, journal.chain) and not is_held(path):
        return cache.prepare_resuming(journal)
    _passed_over[path] = version, journal.chain
    return None


def _has_weights(root: bytes | None, path: Path, chain: Chain) -> bool:
    """Return whether a chain has committed to the parameters ``root``, and may be continued from them."""
    known = None if root is None else chain.known.find(root)
    if known and chain.coverage.gaps and FOREIGN_WEIGHTS.encode() in path.read_bytes():
        return False  # readers count that gap even if a resume discards it, so a new run takes these weights over
    return bool(known) if _is_finished(chain) else known is not None  # after a finish, step 0 begins a new run


def _may_continue(root: bytes | None, has_loaded_foreign: OriginTest | None, path: Path, chain: Chain) -> bool:
    """Return whether a job whose parameters ``root`` match no commitment belongs to an unfinished chain anyway."""
    if _is_finished(chain):
        return False
    if root is None:
        return True
    if not commits_to_saves(chain):
        return chain.params is None or chain.step == 0  # its last parameters cannot be compared
    if chain.step == 0:
        return False
    # The job then declares a gap. A new run would look like training from scratch.
    return chain.params is None if has_loaded_foreign is None else has_loaded_foreign(path)


def _is_finished(chain: Chain) -> bool:
    return chain.closed and not chain.aborted


def _list_datasets(start: RunStart) -> set[str]:
    return {*start.environment.get(DATASETS, "").split(), *([start.dataset.hex()] if start.dataset else [])}


@lru_cache(10_000)
def _read_start(path: Path, _size: int, _changed: int) -> RunStart:
    return read_start(path)
