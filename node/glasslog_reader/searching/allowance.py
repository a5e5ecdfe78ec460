"""Decide whose entries one answer reads, so that work is charged to the author who caused it (search.md, J24).

Nothing here knows which keys a search follows. A leaf is charged by its bytes, before it is decoded.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass
from enum import Enum, auto

from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.encoding import codec
from glasslog.predicates.examiner_results import GradedFinding, Replay
from glasslog.predicates.network_members import CompromiseNotice
from glasslog.predicates.withdrawal import WITHDRAWAL_PREFIX, Withdrawal
from glasslog.reconfiguration.epoch_history import EpochHistory, epoch_at
from glasslog_reader.searching.query import Query

ENTRIES_MAX = 64
BYTES_MAX = 96 << 10
REFERENCES_MAX = 512  # each may cost further searches
RESULT_TYPES = frozenset([*Replay.type_uris(), *GradedFinding.type_uris()])
REVOCATION_TYPES = frozenset([Withdrawal.type_uri(), CompromiseNotice.type_uri()])
_DIGEST_FIELD = codec.encode("digest")


class Purpose(Enum):
    """What a search is for. An author has an allowance for each, so its many models cannot hide its one replay."""

    REVOCATIONS = auto()
    RESULTS = auto()
    WORKS = auto()
    LISTING = auto()

    @classmethod
    def of(cls, query: Query) -> Purpose:
        """Return the purpose of a query."""
        if query.type_prefix == WITHDRAWAL_PREFIX or (query.types and query.types <= REVOCATION_TYPES):
            return cls.REVOCATIONS
        if not query.digests:
            return cls.LISTING
        return cls.RESULTS if query.types and query.types <= RESULT_TYPES else cls.WORKS


@dataclass(slots=True)
class _Usage:
    entries: int = 0
    size: int = 0
    references: int = 0

    def charge(self, leaf: bytes) -> bool:
        """Add a leaf, and return whether the total is still within the allowance."""
        self.entries += 1
        self.size += len(leaf)
        self.references += leaf.count(_DIGEST_FIELD)
        return self.entries <= ENTRIES_MAX and self.size <= BYTES_MAX and self.references <= REFERENCES_MAX


def describe_omission(author: str) -> str:
    """Return the note that an answer lacks some of an author's attestations."""
    return f"the log has too many related attestations by {author}; some are left out"


class Allowances:
    """What each author has cost one answer. An author is a member's name or a publisher's hexadecimal ID.

    Attributes:
        relied_on: The authors without a limit, besides those who were validators when they logged an entry.
        validators: The validators of all epochs.
        exhausted: The authors of whom an entry was left out. None of their further entries is admitted.
        bundles: The entry bundles with an entry that was admitted within an allowance.
        settled: The log indices of such entries whose withdrawals have all been read.
    """

    def __init__(self, epochs: EpochHistory, notes: list[str]) -> None:
        """``notes`` receives a sentence for each exhausted author."""
        self.relied_on = set[str]()
        self.exhausted = defaultdict[Purpose, set[str]](set)
        self.bundles, self.settled = set[int](), set[int]()
        self._epochs, self._notes = epochs, notes
        self._by_epoch = {each.epoch: {member.name for member in each.members.validators} for each in epochs}
        self.validators = set[str]().union(*self._by_epoch.values())
        self._used = defaultdict[tuple[str, Purpose], _Usage](_Usage)
        self._admitted = set[int]()

    def rely_on(self, author: str) -> None:
        """Remove an author's limit. Searches that were made before may lack its entries."""
        self.relied_on.add(author)
        for authors in self.exhausted.values():
            authors.discard(author)
        if (note := describe_omission(author)) in self._notes:
            self._notes.remove(note)

    def is_unlimited(self, author: str, index: int) -> bool:
        """Return whether an author's entry at a log index is read without a charge."""
        if author in self.relied_on:
            return True
        return author in self.validators and author in self._by_epoch[epoch_at(self._epochs, index).epoch]

    def is_excluded(self, purpose: Purpose, author: str, index: int) -> bool:
        """Return whether ``admit`` would reject an entry whatever its size."""
        is_exhausted = author in self.exhausted[purpose]
        return is_exhausted and index not in self._admitted and not self.is_unlimited(author, index)

    def admit(self, purpose: Purpose, author: str, index: int, leaf: bytes) -> bool:
        """Return whether a leaf may be decoded. It is charged only the first time."""
        if index in self._admitted or self.is_unlimited(author, index):
            return True
        if purpose is Purpose.REVOCATIONS and author in self.validators:
            return True  # a former validator can withdraw a result that counts
        if self._used[author, purpose].charge(leaf):
            self._admitted.add(index)
            self.bundles.add(index // TILE_WIDTH)
            return True
        self.exhausted[purpose].add(author)
        if (note := describe_omission(author)) not in self._notes:
            self._notes.append(note)
        return False
