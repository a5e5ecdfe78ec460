"""Compare a new pin's fingerprint with those in the log, and with what the model cards declare (PN1)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from math import inf

from glasslog.claims.index.typed_attestation import digest_of
from glasslog.claims.lineage.pinned_sources import digest_base
from glasslog.encoding import codec
from glasslog.predicates.base import read_subjects
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.fingerprint import WeightFingerprint
from glasslog.predicates.pin import Pin, digest_source
from glasslog_api.pin.result import Declared, Relative
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_lab.detection.fingerprint.attestations import decode_fingerprint, decode_logged
from glasslog_lab.detection.fingerprint.extraction import MatrixSigns
from glasslog_lab.detection.fingerprint.sign_table import list_lengths
from glasslog_lab.detection.fingerprint.watched_fingerprint import WatchedFingerprint
from glasslog_reader.lookup import BUNDLES_MAX, Lookup
from glasslog_reader.searching.indexed_claims import open_claims
from glasslog_reader.searching.log_entry import Entry
from glasslog_reader.searching.query import Query

FINGERPRINTS_MAX = 100_000  # the newest ones in each read of the log; each takes up to 20 KB of memory
_TYPES = frozenset([*Pin.type_uris(), *WeightFingerprint.type_uris()])


@dataclass(frozen=True, slots=True)
class _Candidate:
    name: str
    source: str | None
    root: bytes
    matrices: Sequence[MatrixSigns]
    index: int | None


class RelativeFinder:
    """The fingerprints and cards of all members and of the pinner. Other publishers can log anything, and are left out.

    Attributes:
        is_complete: False if the log has more fingerprints than the limits allow.
    """

    def __init__(self) -> None:
        self._candidates = list[_Candidate]()
        self._cards = defaultdict[bytes, list[tuple[int | None, set[bytes]]]](list)  # log indices and bases by source
        self._is_retracted: dict[int | None, bool] = {None: False}
        self._indices = set[int | None]()  # of the entries that were added
        self._searched: frozenset[bytes] | None = None  # the fragments that were searched for; empty means all entries
        self.is_complete = True

    def _read_log(self, matrices: Sequence[MatrixSigns], own: OwnEntries, lookup: Lookup) -> None:
        """Add the entries that can matter to a model with these matrices. Decoding the others would take most time.

        If a later model has other shapes, all entries are added, so that the log is read at most twice.
        """
        fragments = _list_fragments(matrices)
        if self._searched is not None:
            if not self._searched or fragments <= self._searched:
                return
            fragments = frozenset[bytes]()
        for entry in self._read_newest(Query(types=_TYPES, fragments=fragments), own, lookup):
            if entry.index in self._indices:
                continue
            self._indices.add(entry.index)
            if isinstance(entry.predicate, Pin):
                self.add(entry.predicate, entry.index)
            elif isinstance(entry.predicate, WeightFingerprint):
                found = decode_logged(entry.predicate, read_subjects(entry.statement), entry.index, entry.author)
                if found is not None and found.first is None:
                    self._candidates.append(_Candidate(found.name, None, found.root, found.matrices, entry.index))
        self._candidates.sort(key=lambda candidate: inf if candidate.index is None else candidate.index)
        self._searched = fragments

    def _read_newest(self, wanted: Query, own: OwnEntries, lookup: Lookup) -> Iterator[Entry]:
        """Yield the pins and fingerprint attestations, the newest entry bundles first, until a limit is reached."""
        members = replace(wanted, members_only=True)
        fingerprints = 0
        for query in [members] if own.publisher is None else [replace(wanted, author=own.key), members]:
            named, unindexed = lookup.plan(query)
            for count, bundle in enumerate(sorted(named | unindexed, reverse=True)):
                if count >= BUNDLES_MAX or fingerprints >= FINGERPRINTS_MAX:
                    self.is_complete = False
                    break
                for entry in lookup.read(query, [bundle]):
                    if not isinstance(entry.predicate, Pin) or entry.predicate.fingerprint is not None:
                        fingerprints += 1
                    yield entry

    def _counts(self, index: int | None, lookup: Lookup) -> bool:
        """Return False if an entry is retracted. That takes a search, so it is asked only of entries that matter."""
        if index is not None and index not in self._is_retracted:
            claims = open_claims(lookup).with_publishers
            self._is_retracted[index] = (claim := claims.at(index)) is None or claims.is_retracted(claim)
        return not self._is_retracted[index]

    def add(self, pin: Pin, index: int | None) -> None:
        """Compare later models with this pin too."""
        self._indices.add(index)
        self._cards[digest_source(pin.source)].append((index, set(_list_bases(pin))))
        root = digest_of(pin.content_root, TENSORS)
        matrices = None if pin.fingerprint is None else decode_fingerprint(pin.fingerprint)
        if root is not None and matrices is not None:
            self._candidates.append(_Candidate(pin.name, pin.source, root, matrices, index))

    def find(self, pin: Pin, own: OwnEntries, lookup: Lookup) -> list[Relative]:
        """Return the models from other sources that match a pin, best first. The order of the log plays no part."""
        decoded = None if pin.fingerprint is None else decode_fingerprint(pin.fingerprint)
        if decoded is None:
            return []
        matrices, own_source = list(decoded), digest_source(pin.source)
        self._read_log(matrices, own, lookup)
        watched, found = WatchedFingerprint(matrices), dict[str, Relative]()
        for position in watched.screen([other.matrices for other in self._candidates]):
            other = self._candidates[position]
            key = other.source or f"{other.name} {other.root.hex()}"
            if key in found or (other.source is not None and digest_source(other.source) == own_source):
                continue
            if not watched.compare(other.matrices).is_linked or not self._counts(other.index, lookup):
                continue
            # The link must hold both ways, so that it does not depend on which model is pinned first.
            if (resemblance := WatchedFingerprint(other.matrices).compare(matrices)).is_linked:
                found[key] = Relative(
                    name=other.name,
                    source=other.source,
                    content_root=other.root.hex(),
                    log_index=other.index,
                    matching=resemblance.matching,
                    compared=len(other.matrices),
                    declared=self._relate(pin, other.source, lookup),
                )
        return sorted(found.values(), key=lambda each: (-each.matching / each.compared, each.name, each.content_root))

    def _relate(self, pin: Pin, source: str | None, lookup: Lookup) -> Declared:
        if source is None:
            return "no"
        one, other, bases = digest_source(pin.source), digest_source(source), set(_list_bases(pin))
        if other in bases or one in self._list_declared(other, lookup):
            return "directly"
        return "no" if self._follow([one, *bases], lookup).isdisjoint(self._follow([other], lookup)) else "indirectly"

    def _list_declared(self, source: bytes, lookup: Lookup) -> list[bytes]:
        return [base for index, bases in self._cards.get(source, ()) for base in bases if self._counts(index, lookup)]

    def _follow(self, sources: Iterable[bytes], lookup: Lookup) -> set[bytes]:
        """Return these sources, and all that their cards lead to."""
        reached, waiting = set[bytes](), list(sources)
        while waiting:
            if (source := waiting.pop()) not in reached:
                reached.add(source)
                waiting += self._list_declared(source, lookup)
        return reached


def _list_fragments(matrices: Sequence[MatrixSigns]) -> frozenset[bytes]:
    """Return the encoded fields that mark an entry with a comparable matrix, or with a card that names a base."""
    lengths = list_lengths(matrices)
    sides = (codec.encode(side) + codec.encode(length) for side in ("rows", "columns") for length in lengths)
    return frozenset([codec.encode("cardBaseModels"), *sides])


def _list_bases(pin: Pin) -> Iterator[bytes]:
    return (key for base in pin.card_base_models for key in digest_base(base))
