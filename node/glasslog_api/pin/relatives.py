"""Compare a new pin's fingerprint with those in the log, and with what the model cards declare (PN1)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from glasslog.claims.pinned_sources import digest_base
from glasslog.claims.typed_attestation import digest_of
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.fingerprint import WeightFingerprint
from glasslog.predicates.pin import Pin, digest_source
from glasslog_api.pin.result import Declared, Relative
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_lab._detection.fingerprint.attestations import decode_fingerprint, read_logged
from glasslog_lab._detection.fingerprint.extraction import MatrixSigns
from glasslog_lab._detection.fingerprint.watched_fingerprint import WatchedFingerprint
from glasslog_reader._entry_claims import make_claims
from glasslog_reader._lookup import Lookup
from glasslog_reader._searching.log_entry import Entry
from glasslog_reader._searching.query import Query

FINGERPRINTS_MAX = 1_000  # the newest ones
BUNDLES_MAX = 64  # entry bundles that are read for them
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

    def __init__(self, own: OwnEntries, lookup: Lookup) -> None:
        self._candidates = list[_Candidate]()
        self._bases = dict[bytes, set[bytes]]()  # by source
        entries, self.is_complete = _read_newest(own, lookup)
        claims = make_claims([*entries, *lookup.find_withdrawals(entries)]).with_publishers
        for entry in entries:
            if (claim := claims.at(entry.index)) is None or claims.is_retracted(claim):
                continue
            if isinstance(entry.predicate, Pin):
                self.add(entry.predicate, entry.index)
            elif (found := read_logged(entry.statement, entry.index, entry.author)) and found.first is None:
                self._candidates.append(_Candidate(found.name, None, found.root, found.matrices, entry.index))

    def add(self, pin: Pin, index: int | None) -> None:
        """Compare later models with this pin too."""
        self._bases.setdefault(digest_source(pin.source), set()).update(_list_bases(pin))
        root = digest_of(pin.content_root, TENSORS)
        matrices = None if pin.fingerprint is None else decode_fingerprint(pin.fingerprint)
        if root is not None and matrices is not None:
            self._candidates.append(_Candidate(pin.name, pin.source, root, matrices, index))

    def find(self, pin: Pin) -> list[Relative]:
        """Return the models from other sources that match a pin, best first. The order of the log plays no part."""
        decoded = None if pin.fingerprint is None else decode_fingerprint(pin.fingerprint)
        if decoded is None:
            return []
        matrices, own_source = list(decoded), digest_source(pin.source)
        watched, found = WatchedFingerprint(matrices), dict[str, Relative]()
        for other in self._candidates:
            key = other.source or f"{other.name} {other.root.hex()}"
            if key in found or (other.source is not None and digest_source(other.source) == own_source):
                continue
            if not watched.compare(other.matrices).is_linked:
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
                    declared=self._relate(pin, other.source),
                )
        return sorted(found.values(), key=lambda each: (-each.matching / each.compared, each.name, each.content_root))

    def _relate(self, pin: Pin, source: str | None) -> Declared:
        if source is None:
            return "no"
        one, other, bases = digest_source(pin.source), digest_source(source), set(_list_bases(pin))
        if other in bases or one in self._bases[other]:
            return "directly"
        return "no" if self._follow([one, *bases]).isdisjoint(self._follow([other])) else "indirectly"

    def _follow(self, sources: Iterable[bytes]) -> set[bytes]:
        """Return these sources, and all that their cards lead to."""
        reached, waiting = set[bytes](), list(sources)
        while waiting:
            if (source := waiting.pop()) not in reached:
                reached.add(source)
                waiting += self._bases.get(source, ())
        return reached


def _list_bases(pin: Pin) -> Iterator[bytes]:
    return (key for base in pin.card_base_models for key in digest_base(base))


def _read_newest(own: OwnEntries, lookup: Lookup) -> tuple[list[Entry], bool]:
    """Return the newest pins and fingerprint attestations in log order, and whether those are all."""
    members = Query(types=_TYPES, members_only=True)
    queries = [members] if own.publisher is None else [members, replace(members, members_only=False, author=own.key)]
    entries, is_complete = list[Entry](), True
    for query in queries:
        named, unindexed = lookup.plan(query)
        waiting, found = sorted(named | unindexed), list[Entry]()
        for _ in range(BUNDLES_MAX):
            if waiting and len(found) <= FINGERPRINTS_MAX:
                found += lookup.read(query, [waiting.pop()])
        entries += found
        is_complete = is_complete and not waiting
    entries.sort(key=lambda entry: entry.index)
    return entries[-FINGERPRINTS_MAX:], is_complete and len(entries) <= FINGERPRINTS_MAX
