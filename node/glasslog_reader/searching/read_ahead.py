"""Let one search answer many queries of the rules, which ask about one digest at a time (search.md, J23)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable

SINGLE_SEARCHES = 4  # for the digests of one group; a usual model has no more, so nothing is read ahead for it
BATCH_MAX = 1_024


class ReadAhead:
    """Chooses the digests to search for together with the one that a rule asks about.

    Digests of one kind form a group, such as the IDs of one author's model attestations, or the files of one pin. A
    rule that has asked the same question about several of them will probably go on. Each further search therefore
    takes as many of the group as all searches before it. A loop over n digests costs about log n searches, and at most
    half of what they read is not needed.

    This only saves work. A digest that was not read ahead is searched for when a rule asks about it.
    """

    def __init__(self) -> None:
        self._groups = defaultdict[Hashable, list[bytes]](list)
        self._group_of = dict[bytes, Hashable]()

    def add(self, group: Hashable, digests: Iterable[bytes]) -> None:
        """Add digests to a group. A digest stays in the first group that it was added to."""
        for digest in digests:
            if digest not in self._group_of:
                self._group_of[digest] = group
                self._groups[group].append(digest)

    def extend(self, digest: bytes, searched: set[bytes]) -> list[bytes]:
        """Return a digest and those to search for with it. The same question was asked about ``searched`` before."""
        if digest not in self._group_of or len(searched) < SINGLE_SEARCHES:
            return [digest]
        group = self._groups[self._group_of[digest]]
        waiting = [each for each in group if each not in searched]
        count = len(group) - len(waiting)
        if count < SINGLE_SEARCHES:
            return [digest]
        start = waiting.index(digest)
        in_order = waiting[start:] + waiting[:start]
        return in_order[: min(count, BATCH_MAX)]
