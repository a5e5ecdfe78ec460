"""Store a log's attestations by log index and look them up by digest: the interface, and an in-memory store.

Large logs do not fit in memory, so the reader supplies an on-disk implementation.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol, TypeAlias

Digest: TypeAlias = tuple[str, bytes]  # algorithm, value


class Shelved(NamedTuple):
    """An attestation to store: its log index, its leaf, and its lookup keys."""

    at: int
    leaf: bytes
    type: str
    id: bytes
    subjects: tuple[Digest, ...]
    mentions: tuple[Digest, ...]


class Sealed(NamedTuple):
    """A sealed entry, or an attestation that reveals one, at log index ``at``."""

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
    """The rows that a range of leaves adds to a claim store, in log order. ``others`` counts foreign attestations."""

    statements: list[Shelved] = field(default_factory=list[Shelved])
    sealed: list[Sealed] = field(default_factory=list[Sealed])
    opened: list[Sealed] = field(default_factory=list[Sealed])
    unreadable: list[tuple[int, str]] = field(default_factory=list[tuple[int, str]])
    heights: list[Height] = field(default_factory=list[Height])
    others: int = 0

    def __len__(self) -> int:
        """Return the number of rows."""
        listed = len(self.statements) + len(self.sealed) + len(self.opened) + len(self.unreadable) + len(self.heights)
        return listed + (self.others > 0)


@dataclass(frozen=True, slots=True)
class ShelfCounts:
    """The numbers of entries that a claim store has seen, by kind."""

    statements: int
    sealed: int
    unreadable: int
    others: int


class Shelf(Protocol):
    """A searchable store of attestations. Batches must be added in log order; results are log indices in log order."""

    def add(self, batch: Batch) -> None:
        """Append the next batch."""
        ...

    def counts(self) -> ShelfCounts:
        """Count the entries by kind."""
        ...

    def has(self, index: int) -> bool:
        """Return whether an attestation is stored at this log index."""
        ...

    def leaf(self, index: int) -> bytes:
        """Return the leaf of a stored attestation."""
        ...

    def every(self, type_uri: str | None = None) -> Iterator[int]:
        """Yield all attestations, or those of one type."""
        ...

    def named(self, statement: bytes) -> Sequence[int]:
        """Return the attestations with this statement id."""
        ...

    def about(self, digest: Digest, type_uri: str | None = None) -> Sequence[int]:
        """Return the attestations, optionally of one type, whose subject has this digest."""
        ...

    def mentioning(self, digest: Digest, type_uri: str | None = None) -> Sequence[int]:
        """Return the attestations, optionally of one type, that refer to this digest."""
        ...

    def unknown(self) -> Iterator[bytes]:
        """Yield the cited statement ids that are not stored and have not yet been searched for among foreign types."""
        ...

    def add_foreign(self, ids: Mapping[bytes, bool]) -> None:
        """Record for each statement id whether the log has it as an attestation of a foreign type."""
        ...

    def is_foreign(self, statement: bytes) -> bool | None:
        """Return whether the log has a foreign attestation with this id; None if it was not searched for."""
        ...

    def sealed(self, author: str, commitment: bytes) -> int | None:
        """Return an author's first sealed entry with this commitment."""
        ...

    def seals(self) -> Iterator[tuple[str, int, bool]]:
        """Yield each sealed commitment's author, first log index, and whether that author has revealed it."""
        ...

    def unreadable(self) -> Iterator[tuple[int, str]]:
        """Yield the log index and error of each attestation that does not match its type's schema."""
        ...

    def last_height(self) -> Height | None:
        """Return the end of the last height."""
        ...

    def height_of(self, index: int) -> Height | None:
        """Return the end of the height that contains a leaf; None if that height is not stored."""
        ...

    def height_with(self, root: bytes) -> Height | None:
        """Return the height that ended with this root."""
        ...
