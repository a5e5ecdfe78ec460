"""Where the claims of a ledger are kept and found again: what the shell gives, for memory has no room for them all.

Everything is known by its log index, so that stretches of a log can be added as they come.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol, TypeAlias

Digest: TypeAlias = tuple[str, bytes]  # algorithm, value


class Shelved(NamedTuple):
    """One statement of ours: its log index, its leaf, and everything it is found by."""

    at: int
    leaf: bytes
    type: str
    id: bytes
    subjects: tuple[Digest, ...]
    mentions: tuple[Digest, ...]


class Sealed(NamedTuple):
    """One sealed entry, or an opening of one: ``at`` is the log index of the entry, or of who opens it."""

    at: int
    author: str
    commitment: bytes


class Height(NamedTuple):
    """The end of a height: log size, time in milliseconds since 1970, and the log's root there."""

    size: int
    time: int
    root: bytes


@dataclass(slots=True)
class Batch:
    """What some leaves add to a shelf, in the order of the log. ``others`` counts statements of unknown types."""

    statements: list[Shelved] = field(default_factory=list[Shelved])
    sealed: list[Sealed] = field(default_factory=list[Sealed])
    opened: list[Sealed] = field(default_factory=list[Sealed])
    unreadable: list[tuple[int, str]] = field(default_factory=list[tuple[int, str]])
    heights: list[Height] = field(default_factory=list[Height])
    others: int = 0

    def __len__(self) -> int:
        """Return how many things are in it."""
        listed = len(self.statements) + len(self.sealed) + len(self.opened) + len(self.unreadable) + len(self.heights)
        return listed + (self.others > 0)


@dataclass(frozen=True, slots=True)
class ShelfCounts:
    """How much a shelf holds."""

    statements: int
    sealed: int
    unreadable: int
    others: int


class Shelf(Protocol):
    """Claims by what they are found by. Batches come in the order of the log; whatever is listed is in it too."""

    def add(self, batch: Batch) -> None:
        """Take what the next leaves add."""
        ...

    def counts(self) -> ShelfCounts:
        """Return how much there is."""
        ...

    def has(self, index: int) -> bool:
        """Return whether the leaf at a log index is a statement that is here."""
        ...

    def leaf(self, index: int) -> bytes:
        """Return the leaf of a statement that is here."""
        ...

    def every(self, type_uri: str | None = None) -> Iterator[int]:
        """Yield the statements, or those of one type."""
        ...

    def named(self, statement: bytes) -> Sequence[int]:
        """Return the entries of a statement, by its id."""
        ...

    def about(self, digest: Digest, type_uri: str | None = None) -> Sequence[int]:
        """Return the statements, or those of one type, that have a subject of this digest."""
        ...

    def mentioning(self, digest: Digest, type_uri: str | None = None) -> Sequence[int]:
        """Return the statements, or those of one type, that refer to this digest."""
        ...

    def unknown(self) -> Iterator[bytes]:
        """Yield the ids of statements that are referred to, are not here, and were not looked for elsewhere."""
        ...

    def add_foreign(self, ids: Mapping[bytes, bool]) -> None:
        """Know of statements that are not here whether the log has them, of another type."""
        ...

    def is_foreign(self, statement: bytes) -> bool | None:
        """Say whether the log has a statement of another type with this id; None: it was not looked for."""
        ...

    def sealed(self, author: str, commitment: bytes) -> int | None:
        """Return an author's first sealed entry with this commitment."""
        ...

    def seals(self) -> Iterator[tuple[str, int, bool]]:
        """Yield each sealed commitment once: author, first index, whether a statement of that author opens it."""
        ...

    def unreadable(self) -> Iterator[tuple[int, str]]:
        """Yield the statements that are not as their type declares, with the reason."""
        ...

    def last_height(self) -> Height | None:
        """Return the end of the last height."""
        ...

    def height_of(self, index: int) -> Height | None:
        """Return the end of the height that a leaf is in, None where it is not there."""
        ...

    def height_with(self, root: bytes) -> Height | None:
        """Return the height that ended with this root."""
        ...
