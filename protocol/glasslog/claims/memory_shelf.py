"""A shelf of claims in dictionaries, for small logs and for parts of large ones."""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

from glasslog.claims.shelf import Batch, Digest, Height, ShelfCounts
from glasslog.predicates.values import STATEMENT


class MemoryShelf:
    """A claim store in dictionaries, for small logs and for parts of large ones."""

    def __init__(self) -> None:
        self._leaves: dict[int, bytes] = {}
        self._types: dict[int, str] = {}
        self._by_type: dict[str, list[int]] = defaultdict(list)
        self._ids: dict[bytes, list[int]] = defaultdict(list)
        self._subjects: dict[Digest, list[int]] = defaultdict(list)
        self._mentions: dict[Digest, list[int]] = defaultdict(list)
        self._foreign: dict[bytes, bool] = {}
        self._sealed: dict[tuple[str, bytes], int] = {}
        self._opened: set[tuple[str, bytes]] = set()
        self._unreadable: list[tuple[int, str]] = []
        self._heights: list[Height] = []
        self._roots: dict[bytes, Height] = {}
        self._others = 0

    def add(self, batch: Batch) -> None:
        """See ``Shelf``."""
        for stored in batch.statements:
            self._leaves[stored.at] = stored.leaf
            self._types[stored.at] = stored.type
            self._by_type[stored.type].append(stored.at)
            self._ids[stored.id].append(stored.at)
            for digest in stored.subjects:
                self._subjects[digest].append(stored.at)
            for digest in stored.mentions:
                self._mentions[digest].append(stored.at)
        for sealed in batch.sealed:
            self._sealed.setdefault((sealed.author, sealed.commitment), sealed.at)
        self._opened.update((opening.author, opening.commitment) for opening in batch.opened)
        self._unreadable += batch.unreadable
        self._heights += batch.heights
        self._roots.update({height.root: height for height in batch.heights})
        self._others += batch.others

    def counts(self) -> ShelfCounts:
        """See ``Shelf``."""
        return ShelfCounts(len(self._leaves), len(self._sealed), len(self._unreadable), self._others)

    def has(self, index: int) -> bool:
        """See ``Shelf``."""
        return index in self._leaves

    def leaf(self, index: int) -> bytes:
        """See ``Shelf``."""
        return self._leaves[index]

    def every(self, type_uri: str | None = None) -> Iterator[int]:
        """See ``Shelf``."""
        yield from self._leaves if type_uri is None else self._by_type.get(type_uri, ())

    def named(self, statement: bytes) -> Sequence[int]:
        """See ``Shelf``."""
        return self._ids.get(statement, ())

    def about(self, digest: Digest, type_uri: str | None = None) -> Sequence[int]:
        """See ``Shelf``."""
        return self._of_type(self._subjects.get(digest, ()), type_uri)

    def mentioning(self, digest: Digest, type_uri: str | None = None) -> Sequence[int]:
        """See ``Shelf``."""
        return self._of_type(self._mentions.get(digest, ()), type_uri)

    def unknown(self) -> Iterator[bytes]:
        """See ``Shelf``."""
        known = self._ids.keys() | self._foreign.keys()
        yield from sorted(digest for name, digest in self._mentions if name == STATEMENT and digest not in known)

    def add_foreign(self, ids: Mapping[bytes, bool]) -> None:
        """See ``Shelf``."""
        self._foreign.update(ids)

    def is_foreign(self, statement: bytes) -> bool | None:
        """See ``Shelf``."""
        return self._foreign.get(statement)

    def sealed(self, author: str, commitment: bytes) -> int | None:
        """See ``Shelf``."""
        return self._sealed.get((author, commitment))

    def seals(self) -> Iterator[tuple[str, int, bool]]:
        """See ``Shelf``."""
        for key, index in self._sealed.items():
            yield key[0], index, key in self._opened

    def unreadable(self) -> Iterator[tuple[int, str]]:
        """See ``Shelf``."""
        yield from self._unreadable

    def last_height(self) -> Height | None:
        """See ``Shelf``."""
        return self._heights[-1] if self._heights else None

    def height_of(self, index: int) -> Height | None:
        """See ``Shelf``."""
        at = bisect_right(self._heights, index, key=lambda height: height.size)
        return self._heights[at] if at < len(self._heights) else None

    def height_with(self, root: bytes) -> Height | None:
        """See ``Shelf``."""
        return self._roots.get(root)

    def _of_type(self, indices: Sequence[int], type_uri: str | None) -> Sequence[int]:
        return indices if type_uri is None else [at for at in indices if self._types[at] == type_uri]
