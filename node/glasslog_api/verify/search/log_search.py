"""Find the releases or pins in the log that a model may be, and open the log for the verdict on them.

Subclasses say which ones are meant. What the log has against them is not collected here: the verdict's rules search
for it themselves, through ``Evidence.claims``.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Sequence
from copy import copy
from typing import Self, cast

from glasslog.bundle.model_proof import ModelProof
from glasslog.claims.index.logged_pins import LoggedPin
from glasslog.claims.index.logged_releases import LoggedRelease, pair_release
from glasslog.claims.index.typed_attestation import Claim
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import Release
from glasslog.reconfiguration.epoch_history import epoch_at
from glasslog.reconfiguration.former_authors import note_former_authors
from glasslog_api.verify.rules.requirements import Requirements
from glasslog_api.verify.search.evidence import Attested, Evidence, Wanted
from glasslog_host.on_demand_node import is_own_current_store
from glasslog_reader.lookup import Lookup
from glasslog_reader.searching.log_entry import Entry
from glasslog_reader.seen_log import SeenLog
from glasslog_reader.verdict_claims import VerdictStore


def is_current(lookup: Lookup) -> bool:
    """Return whether a lookup reads all of the operator's own store, which is current however old its checkpoint is."""
    return is_own_current_store(lookup.source.label) and not lookup.witnessed.unread


class LogSearch(ABC):
    """The search for one model. ``identity`` is the digest under which this machine remembers objections to it."""

    def __init__(self, lookup: Lookup, identity: bytes) -> None:
        self.identity = identity
        self._lookup, self._notes = lookup, list[str]()
        self._proof: ModelProof | None = None
        self._found: dict[object, Evidence] = {}

    @abstractmethod
    def _list_pins(self, pinner: str, demands: Requirements) -> Sequence[Entry]:
        """Return a pinner's pins of the model, the most likely one first. Raises VerificationError if it has none."""

    @abstractmethod
    def _list_releases(self, publisher: str, demands: Requirements) -> tuple[Sequence[Entry], Sequence[LoggedRelease]]:
        """Return a publisher's releases of the model in the same way, after entries that include theirs."""

    def measure_sha256(self, accepted: Attested, evidence: Evidence, seen: SeenLog) -> bool:
        """Read the files again if the verdict needs their SHA-256, and return whether it must then be repeated."""
        del accepted, evidence, seen
        return False

    @property
    def found(self) -> list[Evidence]:
        """All that ``find`` has returned."""
        return list(self._found.values())

    def move_to(self, lookup: Lookup) -> Self:
        """Return the search for the same model in another view of the log."""
        moved = copy(self)
        moved._lookup, moved._found = lookup, {}  # noqa: SLF001  a copy of this object
        return moved

    def find(self, wanted: Wanted, demands: Requirements) -> Evidence:
        """Return the evidence on an author's releases or pins of the model.

        Raises:
            VerificationError: It has none.
            OperatingError: as ``Lookup.find``.
        """
        # Many rules name the same authors.
        key = (wanted, demands.accepted, demands.vetoers, demands.releasers, demands.trust, demands.needs_run)
        if key not in self._found:
            self._found[key] = (self._find_pins if wanted.is_pinner else self._find_releases)(wanted.author, demands)
        return self._found[key]

    def _find_pins(self, pinner: str, demands: Requirements) -> Evidence:
        entries = self._list_pins(pinner, demands)
        store = self._open_store(entries, pinner, demands)
        pins = [LoggedPin(cast("Claim[Pin]", store.claims.read(entry.index))) for entry in entries]
        return self._make_evidence(store, pins, pinner, demands, entries)

    def _find_releases(self, publisher: str, demands: Requirements) -> Evidence:
        entries, candidates = self._list_releases(publisher, demands)
        indices = {claim.index for released in candidates for claim in (released.release, released.model)}
        works = [entry for entry in entries if entry.index in indices]
        store = self._open_store(works, publisher, demands)
        lineage = store.list_lineage(segments=demands.needs_run)

        # The author's withdrawals decide which copy of a model attestation a release rests on, so pair them again.
        releases = list[LoggedRelease]()
        for candidate in candidates:
            release = cast("Claim[Release]", store.claims.read(candidate.release.index))
            released = pair_release(store.claims, release)
            assert released is not None, "the store has the candidate's model attestation"
            releases.append(released)
        return self._make_evidence(store, releases, publisher, demands, [*lineage, *works])

    def _open_store(self, works: Sequence[Entry], author: str, demands: Requirements) -> VerdictStore:
        accepted = (*demands.accepted, *demands.vetoers)
        return VerdictStore(
            self._lookup, works, author, accepted=accepted, releasers=demands.releasers, trust=demands.trust
        )

    def _make_evidence(
        self,
        store: VerdictStore,
        candidates: Sequence[Attested],
        author: str,
        demands: Requirements,
        lineage: Sequence[Entry],
    ) -> Evidence:
        lookup = self._lookup
        signed = [candidate.attestation for candidate in candidates]
        notes = [*self._notes, *lookup.witnessed.verdict_notes]
        head = None if lookup.trusted is None else lookup.trusted.head
        if head is not None and head.caution:
            notes.append(head.caution)
        names = [each.author if each.credit is None else each.credit.name for each in signed]
        notes += note_former_authors(lookup.epochs, lookup.size, names)

        # Naming any examiner limits who may replay, even if that examiner has no entries.
        examiners = store.name_authors(demands.trust).union(demands.trust)
        return Evidence(
            claims=store.claims.with_examiners(examiners),
            candidates=candidates,
            author=author,
            accepted=store.name_authors(demands.accepted),
            vetoers=store.name_authors(demands.vetoers),
            releasers=store.name_authors(demands.releasers),
            lineage=list({entry.index: entry for entry in lineage}.values()),
            origin=lookup.origin,
            size=lookup.size,
            independence={each.index: epoch_at(lookup.epochs, each.index).members.independence for each in signed},
            time_ms=lookup.time_ms,
            proof=self._proof,
            store=store,
            has_all_segments=demands.needs_run,
            is_current=is_current(lookup),
            notes=notes,
        )
