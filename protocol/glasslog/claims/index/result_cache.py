"""Cache the results that take many attestations to compute, so that a flood of them is not read again for each one."""

from __future__ import annotations

from collections import Counter, OrderedDict, defaultdict
from collections.abc import Callable, Hashable
from typing import NamedTuple, cast

from glasslog.claims.index.claim_store import WHOLE_LOG, StoreQuery

COSTLY_READS = 16  # a cheaper result is computed again, or kept only briefly
CHEAP_RESULTS_MAX = 64  # in an audit, whose rules ask the same about neighbours, such as the segments of a run
_RECENT_MAX = 64  # of each kind, so that many results of one kind do not displace those of another
_REPEATS_MAX = 4  # then a result is kept for good, because interleaved floods would defeat a cache of any fixed size
_COUNTED_MAX = 1 << 18
_QUERIES_MAX = 256  # of one result; every check that uses the result would have to save them all


class Overflow(NamedTuple):
    """The log index of the first attestation of some work that exceeds its author's allowance."""

    at: int
    author: str


class _Cached(NamedTuple):
    value: object
    reads: int
    queries: set[StoreQuery]
    overflows: set[Overflow]
    sources: set[tuple[str, str]]


class ResultCache:
    """The cache that all views of a log's attestations share.

    ``reads`` counts the attestations read, and ``queries`` are those that a ``RecordingStore`` has answered.
    ``overflows`` are those that ``LimitedClaims`` has met. ``sources`` pairs each author with the authors that its
    references have resolved to. A cached result adds to all four what its computation added, so a caller can tell what
    its own result depends on. Up to ``cheap_max`` cheap results are kept too, apart from the costly ones.
    """

    def __init__(self, cheap_max: int = 0) -> None:
        self.reads = 0
        self.queries: set[StoreQuery] = set()
        self.overflows: set[Overflow] = set()
        self.sources: set[tuple[str, str]] = set()
        self._recent = defaultdict[Hashable, OrderedDict[Hashable, _Cached]](OrderedDict)
        self._lasting = dict[Hashable, _Cached]()
        self._cheap = dict[Hashable, _Cached]()
        self._cheap_max = cheap_max
        self._computed = Counter[int]()

    def clear(self) -> None:
        """Forget all results."""
        for table in (self._recent, self._lasting, self._cheap, self._computed):
            table.clear()

    def get[T](self, key: tuple[Hashable, ...], compute: Callable[..., T], *arguments: object) -> T:
        """Return the result with this key, computing it if necessary. A key begins with the kind of result."""
        if key in (recent := self._recent[key[0]]):
            recent.move_to_end(key)
        if (cached := recent.get(key) or self._lasting.get(key) or self._cheap.get(key)) is not None:
            self.reads += cached.reads
            self.queries |= cached.queries
            self.overflows |= cached.overflows
            self.sources |= cached.sources
            return cast("T", cached.value)
        earlier_reads, outer = self.reads, (self.queries, self.overflows, self.sources)
        self.queries, self.overflows, self.sources = set(), set(), set()
        try:
            value = compute(*arguments)
        finally:
            queries, overflows, sources = self.queries, self.overflows, self.sources
            self.queries, self.overflows, self.sources = outer
            self.queries |= queries
            self.overflows |= overflows
            self.sources |= sources
        if (reads := self.reads - earlier_reads) >= COSTLY_READS:
            kept = queries if len(queries) <= _QUERIES_MAX else {WHOLE_LOG}
            self._keep(self._recent[key[0]], key, _Cached(value, reads, kept, overflows, sources))
        elif self._cheap_max:
            if len(self._cheap) >= self._cheap_max:
                self._cheap.clear()
            self._cheap[key] = _Cached(value, reads, queries, overflows, sources)
        return value

    def _keep(self, recent: OrderedDict[Hashable, _Cached], key: Hashable, cached: _Cached) -> None:
        if len(self._computed) >= _COUNTED_MAX:
            self._computed.clear()
        self._computed[hash(key)] += 1
        (self._lasting if self._computed[hash(key)] > _REPEATS_MAX else recent)[key] = cached
        if len(recent) > _RECENT_MAX:
            recent.popitem(last=False)
