"""Find the digests by which a waiting withdrawal may concern other waiting items (storage.md, S12).

A withdrawal usually has only its target's ID. It also reaches the other attestations of the same weights or data
(VD2), so its reach is read from the target, which may wait or be logged.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from hashlib import sha256
from itertools import chain, islice
from typing import NamedTuple, cast

import cbor2

from glasslog.crypto.tiles import split_entries
from glasslog.encoding.statement import Statement
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import STATEMENT_START, StatementEntry, decode_leaf
from glasslog.predicates.base import read_subjects
from glasslog.predicates.field_types import HEAD, RECORDS, STATEMENT, TENSORS
from glasslog.predicates.protective_entries import may_be_work
from glasslog.predicates.schema import load_record
from glasslog.predicates.withdrawal import Key, Withdrawal, list_targets
from glasslog_store.damage import UnreadableLogError
from glasslog_store.search_index import SearchIndex
from glasslog_store.store import Store
lazy from glasslog.claims.index.weights_identity import Weights
lazy from glasslog.predicates.dataset import Dataset
lazy from glasslog.predicates.model import Model
lazy from glasslog.predicates.pin import Pin
lazy from glasslog.predicates.release import Release
lazy from glasslog.predicates.training import TrainingRun

UNINDEXED_MAX = 1_000_000  # of the author's newest entries, which are read without the index
WORKS_MAX = 100_000  # of each type, by any author, that are searched for an ID
_SHARING_MAX = 10_000  # entries about one digest
_PAGE = 1_000


class LoggedWorks:
    """An author's works that have left the queue: those in its closed blocks, and in the log.

    ``is_complete`` becomes false once a search has reached a limit or met a damaged entry.
    """

    def __init__(self, store: Store, index: SearchIndex | None, author: str) -> None:
        self.is_complete = True
        self._store = store
        self._index = index
        self._author = author
        self._indexed = 0
        self._unindexed: list[bytes] = []

    def refresh(self) -> None:
        """Begin a search of the present state."""
        self.is_complete = True
        # In this order, an entry that advances meanwhile is found twice, and is not missed.
        leaves = [leaf for block in self._store.unfinal_blocks() for leaf in split_entries(block.entries)]
        self._indexed = 0 if self._index is None else self._index.size
        self._unindexed = list(self._select_own(chain(leaves, self._limit(self._read_unindexed(), UNINDEXED_MAX))))

    def list_newest_first(self) -> Iterator[bytes]:
        """Yield the works of each type, releases first. The index has no IDs, so this is how one is found."""
        yield from self._unindexed
        for kind in (Release, Model, Pin, Dataset, TrainingRun):
            for uri in kind.type_uris():
                yield from self._select_own(map(self._read, self._limit(self._list_of_type(uri), WORKS_MAX)))

    def list_about(self, digests: Collection[bytes]) -> Iterator[bytes]:
        """Yield at least the works that have one of these digests as a subject."""
        yield from self._unindexed
        if self._index is not None:
            indices = {index for digest in digests for index in self._index.by_subject(digest, limit=_SHARING_MAX)}
            yield from self._select_own(map(self._read, indices))

    def _limit[T](self, found: Iterator[T], most: int) -> Iterator[T]:
        yield from islice(found, most)
        if next(found, None) is not None:
            self.is_complete = False

    def _list_of_type(self, uri: str) -> Iterator[int]:
        before = self._indexed
        while self._index is not None and (page := self._index.newest_by_predicate(uri, before, limit=_PAGE)):
            yield from page
            before = page[-1]

    def _read_unindexed(self) -> Iterator[bytes]:
        try:
            for block in self._store.blocks_of(self._author):
                if block.stop <= self._indexed:
                    return
                try:
                    yield from list(self._store.leaves(block.start, block.stop))
                except UnreadableLogError:
                    yield from map(self._read, block)
        except UnreadableLogError:
            self.is_complete = False

    def _read(self, index: int) -> bytes:
        try:
            return self._store.entry(index) or b""
        except UnreadableLogError:  # an unrelated entry must not stop a withdrawal
            self.is_complete = False
            return b""

    def _select_own(self, leaves: Iterable[bytes]) -> Iterator[bytes]:
        for leaf in leaves:
            if leaf.startswith(STATEMENT_START) and may_be_work(leaf):
                entry = cast("StatementEntry", decode_leaf(leaf))
                if entry.author == self._author:
                    yield entry.statement


class _Work(NamedTuple):
    """The digests that identify a work's content, and for a release the ID of its model attestation."""

    keys: frozenset[bytes]
    model: bytes | None = None


def find_reaches(
    withdrawals: Mapping[int, bytes], find_waiting: Callable[[Iterable[bytes]], list[bytes]], logged: LoggedWorks
) -> dict[int, frozenset[bytes]]:
    """Return the reach of each withdrawal by its position. One whose reach cannot be determined is left out.

    ``find_waiting`` returns the waiting items that have or mention one of some digests.
    """
    logged.refresh()
    named = {position: targets for position, item in withdrawals.items() if (targets := _list_targets(item))}
    ids = {digest for targets in named.values() for algorithm, digest in targets if algorithm == STATEMENT}
    works = _find_by_id(ids, find_waiting, logged)
    works |= _find_by_id({work.model for work in works.values() if work.model is not None}, find_waiting, logged)

    reaches = {position: {digest for _, digest in targets} for position, targets in named.items()}
    for reach in reaches.values():
        reach.update([model for digest in reach if digest in works and (model := works[digest].model) is not None])
        if not logged.is_complete and not reach <= works.keys():
            reach.clear()
        reach.update(*[works[digest].keys for digest in reach if digest in works])
    sharing = _find_sharing(set[bytes]().union(*reaches.values()), find_waiting, logged)

    found: dict[int, frozenset[bytes]] = {}
    for position, reach in reaches.items():
        algorithms = {algorithm for algorithm, _ in named[position]}
        related = [each for digest in reach for each in sharing.get(digest, ())]
        # The digest of a model's files is in no entry, so no item can be ruled out (VD1).
        may_be_files_digest = not related and not algorithms.isdisjoint((TENSORS, "sha256"))
        if reach and not may_be_files_digest:
            contents = [] if STATEMENT in algorithms else [work.keys for _, work in related]
            found[position] = frozenset(reach.union(*contents, (identifier for identifier, _ in related)))
    return found


def _list_targets(item: bytes) -> set[Key]:
    with suppress(ProtocolError):
        statement = cast("Statement", cbor2.loads(item))
        return list_targets(Withdrawal.read(statement), read_subjects(statement))
    return set()


def _find_by_id(
    ids: set[bytes], find_waiting: Callable[[Iterable[bytes]], list[bytes]], logged: LoggedWorks
) -> dict[bytes, _Work]:
    found: dict[bytes, _Work] = {}
    for item in chain(find_waiting(ids), logged.list_newest_first()) if ids else ():
        if (identifier := sha256(item).digest()) in ids:
            found[identifier] = _read_work(item)
            if len(found) == len(ids):
                break
    return found


def _find_sharing(
    keys: set[bytes], find_waiting: Callable[[Iterable[bytes]], list[bytes]], logged: LoggedWorks
) -> dict[bytes, list[tuple[bytes, _Work]]]:
    """Return the works that have one of these keys, with their IDs, by which a waiting item may cite them."""
    sharing = defaultdict[bytes, list[tuple[bytes, _Work]]](list)
    for item in chain(find_waiting(keys), logged.list_about(keys)):
        if len(keys) > _PAGE or any(key in item for key in keys):  # a few searches cost less than decoding
            work = _read_work(item)
            for key in work.keys & keys:
                sharing[key].append((sha256(item).digest(), work))
    return sharing


def _read_work(item: bytes) -> _Work:
    if not may_be_work(item):
        return _Work(frozenset())
    statement = cast("Statement", cbor2.loads(item))
    subjects = read_subjects(statement)
    digests = [(name, value) for each in subjects for name, value in each.digest.items() if isinstance(value, bytes)]
    contents = frozenset(value for name, value in digests if name in (TENSORS, RECORDS, HEAD))
    uri, predicate = statement["predicateType"], statement.get("predicate", {})
    try:
        if uri in Model.type_uris():
            return _Work(Weights.of(load_record(Model, predicate, "predicate"), subjects).keys)
        if uri in Pin.type_uris():
            return _Work(Weights.of(load_record(Pin, predicate, "predicate"), subjects).keys)
        if uri in Release.type_uris():
            model = (load_record(Release, predicate, "predicate").model.digest or {}).get(STATEMENT)
            return _Work(contents, model if isinstance(model, bytes) else None)
    except ProtocolError:  # readers may understand it nevertheless, so all of its subjects count
        return _Work(frozenset(value for _, value in digests))
    return _Work(contents)
