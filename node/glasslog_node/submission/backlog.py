"""Keep track of the items that wait for an author's budget: their sizes, and which must go first (storage.md, S12).

An author has a backlog only while it waits for its budget, so that no item is examined while the quota is sufficient.
"""

from __future__ import annotations

from array import array
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from math import ceil

import trio

from glasslog.predicates.protective_entries import DependencyIndex, Protection
from glasslog_node.submission.withdrawal_reach import LoggedWorks, find_reaches
from glasslog_store.store import Store

_READ_BYTES = 4 << 20  # in one transaction (S8)
_PLANS_MAX = 4  # of each kind of protective item


@dataclass(frozen=True, slots=True)
class BlockShape:
    """How many entries and bytes of entries fit in an author's block, and the most that an entry adds to its item."""

    entries_max: int
    bytes_max: int
    prefix_bytes: int


@dataclass(frozen=True, slots=True)
class Forecast:
    """The number of blocks that some waiting items need, and the average bytes of entries in each."""

    blocks: int
    entry_bytes: int
    is_protective: bool


@dataclass(slots=True)
class _Plan:
    """Some protective items and all that they take along, in the order of the queue."""

    protection: Protection
    positions: list[int]


class Backlog:
    """The waiting items of a store. It is valid only as long as none of the author's blocks is reopened."""

    def __init__(self, store: Store, shape: BlockShape, works: LoggedWorks) -> None:
        self._store = store
        self._shape = shape
        self._works = works
        self._index = DependencyIndex()
        self._start = 0  # the position of the first size
        self._sizes = array("I")  # of the entries; 0 for an item that does not wait
        self._total = 0
        self._plans: list[_Plan] = []
        self._unplanned = {protection: list[int]() for protection in Protection}
        self._turns = list(Protection)  # the kind whose block was closed last comes last, so that none starves
        self._row: dict[int, bytes] = {}  # the items that were read last, by position

    async def update(self) -> None:
        """Forget the items that are in blocks, read the new ones, and plan which go first."""
        waiting = self._store.spool_waiting_range()
        self._forget_before(waiting.start)
        known = len(self._unplanned[Protection.WITHDRAWAL])
        while (end := self._start + len(self._sizes)) < waiting.stop:
            sizes = await trio.to_thread.run_sync(self._examine, end)
            self._sizes += sizes
            self._total += sum(sizes)
        if withdrawals := self._unplanned[Protection.WITHDRAWAL][known:]:
            self._index.reaches |= await trio.to_thread.run_sync(self._find_reaches, withdrawals)
        for protection in Protection:
            for group in self._take_groups(protection):
                selected = await trio.to_thread.run_sync(self._index.select, group, self._read)
                self._plans.append(_Plan(protection, selected))
        self._drop_from_plans()

    def _take_groups(self, protection: Protection) -> list[list[int]]:
        """Return the unplanned items of a kind in groups. Each gets a plan, and does not wait for a longer one.

        A plan costs a pass over the whole backlog. So the items of a flood share one, or wait until a plan is done.
        """
        room = _PLANS_MAX - sum(plan.protection is protection for plan in self._plans)
        if not room:
            return []
        positions = list(filter(self._size_of, self._unplanned[protection]))
        self._unplanned[protection] = []
        shared = max(0, len(positions) - room + 1)
        groups = [positions[:shared], *([position] for position in positions[shared:])]
        return [group for group in groups if group]

    def _find_reaches(self, withdrawals: Sequence[int]) -> dict[int, frozenset[bytes]]:
        def find_waiting(digests: Iterable[bytes]) -> list[bytes]:
            return [item for position in self._index.find(digests) for item in self._read(position)]

        items = {position: item for position in withdrawals for item in self._read(position)}
        return find_reaches(items, find_waiting, self._works)

    def _forget_before(self, position: int) -> None:
        count = position - self._start
        if count:
            self._total -= sum(self._sizes[:count])
            del self._sizes[:count]
            self._start = position
            self._index.forget_before(position)
            self._drop_from_plans()

    def _drop_from_plans(self) -> None:
        for plan in self._plans:
            plan.positions = list(filter(self._size_of, plan.positions))
        self._plans = [plan for plan in self._plans if plan.positions]

    def _examine(self, start: int) -> array[int]:
        """Index some items from a position on, and return their sizes."""
        end, items = self._store.spool_waiting(start, _READ_BYTES)
        sizes = array("I", [0]) * (end - start)
        for position, item in items.items():
            if position >= start:
                sizes[position - start] = len(item) + self._shape.prefix_bytes
                if (protection := self._index.add(position, item)) is not None:
                    self._unplanned[protection].append(position)
        return sizes

    def _size_of(self, position: int) -> int:
        return self._sizes[position - self._start] if position >= self._start else 0

    def _read(self, position: int) -> Iterable[bytes]:
        """Return the item at a position if it still waits."""
        if not self._size_of(position):
            return ()
        if position not in self._row:
            _, self._row = self._store.spool_waiting(position, 0)
        return (self._row[position],) if position in self._row else ()

    def plan_block(self) -> tuple[list[int], int]:
        """Return the positions for a block that passes the other items, which may be none, and their bytes."""
        positions: list[int] = []
        size = 0
        for position in self._list_next()[: self._shape.entries_max]:
            if size + self._size_of(position) > self._shape.bytes_max:
                break
            positions.append(position)
            size += self._size_of(position)
        return positions, size

    def _find_next_kind(self) -> Protection | None:
        kinds = {plan.protection for plan in self._plans}
        return next((kind for kind in self._turns if kind in kinds), None)

    def _list_next(self) -> list[int]:
        """Return the positions of the shortest plan of the kind whose turn it is."""
        kind = self._find_next_kind()
        return min((plan.positions for plan in self._plans if plan.protection is kind), key=self._measure, default=[])

    def _measure(self, positions: Iterable[int]) -> int:
        return sum(map(self._size_of, positions))

    def take(self, positions: Sequence[int]) -> list[bytes]:
        """Return the items of a planned block, which no longer wait."""
        kind = self._find_next_kind()
        self._turns.sort(key=lambda each: each is kind)
        items = [item for position in positions for item in self._read(position)]
        for position in positions:
            self._total -= self._size_of(position)
            self._sizes[position - self._start] = 0
        self._drop_from_plans()
        return items

    def forecast(self, ranges: Sequence[range] | None = None) -> Forecast | None:
        """Return the blocks up to the last of these positions, by default of all. None if none is known to wait."""
        if ranges is None:
            return self._fill(len(self._sizes), self._total, self._total, is_protective=False)
        count = max((part.stop for part in ranges), default=0) - self._start
        if not 0 < count <= len(self._sizes):
            return None
        planned = set[int]()
        plans = sorted((plan.positions for plan in self._plans), key=self._measure)  # about the order of their blocks
        for plan in (*plans, *self._unplanned.values()):
            planned.update(plan)
            if all(planned.issuperset(part) for part in ranges):
                size = self._measure(planned)
                return self._fill(len(planned), size, size, is_protective=True)
        return self._fill(count, sum(self._sizes[:count]), self._total, is_protective=False)

    def _fill(self, count: int, size: int, size_max: int, *, is_protective: bool) -> Forecast | None:
        """Return the blocks for so many entries. The last one is filled up with later entries, up to ``size_max``."""
        if not size:
            return None
        needed = max(size / self._shape.bytes_max, count / self._shape.entries_max)
        blocks = ceil(needed)
        filled = min(size * blocks / needed, size_max)
        return Forecast(blocks, ceil(filled / blocks), is_protective)
