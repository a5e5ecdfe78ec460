"""Store a log's attestations by log index and look them up by digest: the interface, and an in-memory store.

Large logs do not fit in memory, so the reader supplies an on-disk implementation.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import product
from typing import NamedTuple, Protocol

from glasslog.claims.index.typed_attestation import Attribution
from glasslog.predicates.field_types import STATEMENT
from glasslog.publishers.registry import Table
from glasslog.publishers.statements import PublisherEntry
lazy from glasslog.publishers.withheld_envelope import WithheldEnvelope

type Digest = tuple[str, bytes]  # algorithm, value
type StoreQuery = tuple[str, str, bytes, str | None]  # role, algorithm, digest, type
WHOLE_LOG: StoreQuery = ("", "", b"", None)
"""The query of a result that any new entry may change."""
RETRACTED_KEY = "retracted"
"""The kind of key under which a store finds withdrawals as an error, by the digests of their targets."""
ANYWHERE_KEY = "anywhere"
"""The kind of key under which a ``SearchingStore`` finds attestations by a digest in any of their fields."""


class StoredClaim(NamedTuple):
    """An attestation to store: its log index, its leaf, and its lookup keys."""

    at: int
    leaf: bytes
    type: str
    id: bytes
    subjects: tuple[Digest, ...]
    mentions: tuple[Digest, ...]
    attribution: Attribution | None = None


class SealedCommitment(NamedTuple):
    """A sealed entry, or an attestation that reveals one, at log index ``at``."""

    at: int
    author: str
    commitment: bytes


class Height(NamedTuple):
    """The end of a height: log size, time in milliseconds since 1970, and the log's root there."""

    size: int
    time: int
    root: bytes


class Relayed(NamedTuple):
    """An admission, key set or envelope that awaits the acceptance rule; ``entry`` is a text if it is invalid.

    ``rows`` are those that an admission or an envelope's attestation adds if it counts.
    """

    at: int
    sponsor: str
    id: bytes
    entry: PublisherEntry | WithheldEnvelope | str
    rows: Batch | None = None


@dataclass(slots=True)
class Batch:
    """The rows that a range of leaves adds to a claim store, in log order. ``others`` counts third-party types.

    ``Claims.add`` turns ``relayed`` into other rows, such as ``rejected``, before a store sees the batch. ``foreign``
    are the IDs of logged statements that are not stored.
    """

    statements: list[StoredClaim] = field(default_factory=list[StoredClaim])
    sealed: list[SealedCommitment] = field(default_factory=list[SealedCommitment])
    opened: list[SealedCommitment] = field(default_factory=list[SealedCommitment])
    unreadable: list[tuple[int, str]] = field(default_factory=list[tuple[int, str]])
    heights: list[Height] = field(default_factory=list[Height])
    others: int = 0
    relayed: list[Relayed] = field(default_factory=list[Relayed])
    rejected: list[tuple[int, str]] = field(default_factory=list[tuple[int, str]])
    foreign: list[bytes] = field(default_factory=list[bytes])

    @property
    def has_retractions(self) -> bool:
        """Whether any of the attestations withdraws another as an error."""
        return any(kind == RETRACTED_KEY for stored in self.statements for kind, _ in stored.subjects)

    def __len__(self) -> int:
        """Return the number of rows."""
        listed = len(self.statements) + len(self.sealed) + len(self.opened) + len(self.unreadable) + len(self.heights)
        return listed + len(self.relayed) + len(self.foreign) + (self.others > 0)


@dataclass(frozen=True, slots=True)
class StoreCounts:
    """The numbers of entries that a claim store has seen, by kind."""

    statements: int
    sealed: int
    unreadable: int
    others: int


class ClaimQueries(Protocol):
    """The queries that find attestations. Results are log indices in log order."""

    def every(self, type_uri: str | None = None, publisher: str | None = None) -> Iterator[int]:
        """Yield all attestations, or those of one type; with ``publisher`` only its own, or for "" the members'."""
        ...

    def named(self, statement: bytes) -> Sequence[int]:
        """Return the attestations with this statement id, or in the envelope with this id."""
        ...

    def about(self, digest: Digest, type_uri: str | None = None) -> Sequence[int]:
        """Return the attestations, optionally of one type, whose subject has this digest."""
        ...

    def mentioning(self, digest: Digest, type_uri: str | None = None) -> Sequence[int]:
        """Return the attestations, optionally of one type, that refer to this digest."""
        ...


class ClaimStore(ClaimQueries, Protocol):
    """A searchable store of attestations. Batches must be added in log order."""

    @property
    def registry(self) -> Table:
        """The table of the publisher registry."""
        ...

    @property
    def has_publishers(self) -> bool:
        """Whether any stored attestation is a publisher's."""
        ...

    @property
    def searches_index(self) -> bool:
        """Whether answers come from the search index, which lacks counts, versions, URIs and most log roots."""
        ...

    @property
    def has_retractions(self) -> bool:
        """Whether any stored attestation withdraws another as an error."""
        ...

    def add(self, batch: Batch) -> None:
        """Append the next batch."""
        ...

    def counts(self) -> StoreCounts:
        """Count the entries by kind."""
        ...

    def has(self, index: int) -> bool:
        """Return whether an attestation is stored at this log index."""
        ...

    def leaf(self, index: int) -> bytes:
        """Return the leaf of a stored attestation."""
        ...

    def attribution(self, index: int) -> Attribution | None:
        """Return the publisher of a stored attestation; None if it is a member's."""
        ...

    def count_publishers(self) -> tuple[int, int]:
        """Count the publishers that have stored attestations, and those attestations."""
        ...

    def rejected(self) -> Iterator[tuple[int, str]]:
        """Yield the log index of each admission, key set and envelope that does not count, and the reason."""
        ...

    def unknown(self) -> Iterator[bytes]:
        """Yield the cited statement ids that are neither stored nor yet searched for among third-party types.

        Those that members cite come first, so that publishers cannot displace them.
        """
        ...

    def add_foreign(self, ids: Mapping[bytes, bool]) -> None:
        """Record for each statement id whether the log has it as an attestation of a third-party type."""
        ...

    def is_foreign(self, statement: bytes) -> bool | None:
        """Return whether the log has an attestation of a third-party type with this id; None if not searched for."""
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


class Authors(NamedTuple):
    """The authors whose attestations a query needs: those with these ``names``, and all members if ``has_members``."""

    names: frozenset[str]
    has_members: bool = False


class SearchingStore(ClaimStore, Protocol):
    """A store whose ``searches_index`` is true. It does not hold the log, but searches it for each query (J23)."""

    def narrow(self, authors: Authors) -> ClaimQueries:
        """Return the queries that are complete only for some authors, and do not search for anybody else's entries."""
        ...


class MemoryClaimStore:
    """A claim store in dictionaries, for small logs and for parts of large ones."""

    searches_index = False

    def __init__(self) -> None:
        self.registry: dict[bytes, bytes] = {}
        self._attributions: dict[int, Attribution] = {}
        self.has_publishers = self.has_retractions = False
        self._rejected: list[tuple[int, str]] = []
        self._leaves: dict[int, bytes] = {}
        self._by_type: dict[str, list[int]] = defaultdict(list)
        self._ids: dict[bytes, list[int]] = defaultdict(list)
        self._subjects: dict[tuple[Digest, str | None], list[int]] = defaultdict(list)
        self._mentions: dict[tuple[Digest, str | None], list[int]] = defaultdict(list)
        self._foreign: dict[bytes, bool] = {}
        self._sealed: dict[tuple[str, bytes], int] = {}
        self._opened: set[tuple[str, bytes]] = set()
        self._unreadable: list[tuple[int, str]] = []
        self._heights: list[Height] = []
        self._roots: dict[bytes, Height] = {}
        self._others = 0

    def add(self, batch: Batch) -> None:
        """See ``ClaimStore``."""
        for stored in batch.statements:
            self._leaves[stored.at] = stored.leaf
            self._by_type[stored.type].append(stored.at)
            self._ids[stored.id].append(stored.at)
            if stored.attribution is not None:
                self._attributions[stored.at] = stored.attribution
                self.has_publishers = True
                if stored.attribution.envelope is not None:
                    self._ids[stored.attribution.envelope].append(stored.at)
            for table, digests in ((self._subjects, stored.subjects), (self._mentions, stored.mentions)):
                for key in product(digests, (None, stored.type)):
                    table[key].append(stored.at)
        self.has_retractions |= batch.has_retractions
        for sealed in batch.sealed:
            self._sealed.setdefault((sealed.author, sealed.commitment), sealed.at)
        self._opened.update((opening.author, opening.commitment) for opening in batch.opened)
        self._unreadable += batch.unreadable
        self._rejected += batch.rejected
        self._foreign.update(dict.fromkeys(batch.foreign, True))
        self._heights += batch.heights
        self._roots.update({height.root: height for height in batch.heights})
        self._others += batch.others

    def counts(self) -> StoreCounts:
        """See ``ClaimStore``."""
        return StoreCounts(len(self._leaves), len(self._sealed), len(self._unreadable), self._others)

    def has(self, index: int) -> bool:
        """See ``ClaimStore``."""
        return index in self._leaves

    def leaf(self, index: int) -> bytes:
        """See ``ClaimStore``."""
        return self._leaves[index]

    def attribution(self, index: int) -> Attribution | None:
        """See ``ClaimStore``."""
        return self._attributions.get(index)

    def count_publishers(self) -> tuple[int, int]:
        """See ``ClaimStore``."""
        return len({found.author for found in self._attributions.values()}), len(self._attributions)

    def rejected(self) -> Iterator[tuple[int, str]]:
        """See ``ClaimStore``."""
        yield from self._rejected

    def every(self, type_uri: str | None = None, publisher: str | None = None) -> Iterator[int]:
        """See ``ClaimStore``."""
        for index in self._leaves if type_uri is None else self._by_type.get(type_uri, ()):
            found = self._attributions.get(index)
            if publisher in (None, "" if found is None else found.author):
                yield index

    def named(self, statement: bytes) -> Sequence[int]:
        """See ``ClaimStore``."""
        return self._ids.get(statement, ())

    def about(self, digest: Digest, type_uri: str | None = None) -> Sequence[int]:
        """See ``ClaimStore``."""
        return self._subjects.get((digest, type_uri), ())

    def mentioning(self, digest: Digest, type_uri: str | None = None) -> Sequence[int]:
        """See ``ClaimStore``."""
        return self._mentions.get((digest, type_uri), ())

    def unknown(self) -> Iterator[bytes]:
        """See ``ClaimStore``."""
        known = self._ids.keys() | self._foreign.keys()
        cited = (
            (all(index in self._attributions for index in indices), digest)
            for ((name, digest), type_uri), indices in self._mentions.items()
            if name == STATEMENT and type_uri is None and digest not in known
        )
        yield from (digest for _, digest in sorted(cited))

    def add_foreign(self, ids: Mapping[bytes, bool]) -> None:
        """See ``ClaimStore``."""
        self._foreign.update(ids)

    def is_foreign(self, statement: bytes) -> bool | None:
        """See ``ClaimStore``."""
        return self._foreign.get(statement)

    def sealed(self, author: str, commitment: bytes) -> int | None:
        """See ``ClaimStore``."""
        return self._sealed.get((author, commitment))

    def seals(self) -> Iterator[tuple[str, int, bool]]:
        """See ``ClaimStore``."""
        for key, index in self._sealed.items():
            yield key[0], index, key in self._opened

    def unreadable(self) -> Iterator[tuple[int, str]]:
        """See ``ClaimStore``."""
        yield from self._unreadable

    def last_height(self) -> Height | None:
        """See ``ClaimStore``."""
        return self._heights[-1] if self._heights else None

    def height_of(self, index: int) -> Height | None:
        """See ``ClaimStore``."""
        at = bisect_right(self._heights, index, key=lambda height: height.size)
        return self._heights[at] if at < len(self._heights) else None

    def height_with(self, root: bytes) -> Height | None:
        """See ``ClaimStore``."""
        return self._roots.get(root)
