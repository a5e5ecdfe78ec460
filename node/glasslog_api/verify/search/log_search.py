"""Collect the evidence on an author's releases or pins from the log. Subclasses say which ones are meant."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Sequence
from copy import copy
from typing import Self

from glasslog.bundle.model_proof import ModelProof
from glasslog.claims.index.file_listing import NO_DOWNLOAD, LocalFiles
from glasslog.claims.index.logged_pins import LoggedPin
from glasslog.claims.index.logged_releases import LoggedRelease, list_releases
from glasslog.predicates.pin import Pin
from glasslog.reconfiguration.epoch_history import epoch_at
from glasslog.reconfiguration.former_authors import note_former_authors
from glasslog_api.verify.rules.publishers import list_authors, list_examiners
from glasslog_api.verify.rules.requirements import Requirements
from glasslog_api.verify.search.evidence import Attested, Evidence, Wanted
from glasslog_host.on_demand_node import is_own_current_store
from glasslog_reader._lookup import Lookup
from glasslog_reader._searching.log_entry import Entry
from glasslog_reader._seen_log import SeenLog
from glasslog_reader._status_search import StatusEvidence, search_pin_status, search_status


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

    @property
    def _local(self) -> LocalFiles:
        """What is known about the model's files."""
        return NO_DOWNLOAD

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
        key = (wanted, demands.accepted, demands.releasers, demands.trust, demands.needs_run)
        if key not in self._found:
            self._found[key] = (self._find_pins if wanted.is_pinner else self._find_releases)(wanted.author, demands)
        return self._found[key]

    def _find_pins(self, pinner: str, demands: Requirements) -> Evidence:
        entries = self._list_pins(pinner, demands)
        found = search_pin_status(
            self._lookup,
            entries,
            pinner,
            accepted=demands.accepted,
            releasers=demands.releasers,
            local=self._local,
            trust=demands.trust,
        )
        by_index = {pin.index: pin for pin in found.claims.by(entries[0].author).every(Pin)}
        return self._make_evidence(found, [LoggedPin(by_index[entry.index]) for entry in entries], pinner, demands, [])

    def _find_releases(self, publisher: str, demands: Requirements) -> Evidence:
        entries, candidates = self._list_releases(publisher, demands)
        indices = {claim.index for released in candidates for claim in (released.release, released.model)}
        works = [entry for entry in entries if entry.index in indices]
        found = search_status(
            self._lookup,
            works,
            publisher,
            segments=demands.needs_run,
            accepted=demands.accepted,
            local=self._local,
            trust=demands.trust,
        )

        # The withdrawals that were found decide which copy of a model attestation a release rests on.
        paired = {released.release.index: released for released in list_releases(found.claims.by(candidates[0].author))}
        return self._make_evidence(
            found, [paired[each.release.index] for each in candidates], publisher, demands, works
        )

    def _make_evidence(
        self,
        found: StatusEvidence,
        candidates: Sequence[Attested],
        author: str,
        demands: Requirements,
        works: Sequence[Entry],
    ) -> Evidence:
        lookup, indices = self._lookup, [candidate.attestation.index for candidate in candidates]
        head = None if lookup.trusted is None else lookup.trusted.head
        caution = [head.caution] if head is not None and head.caution else []
        notes = [*self._notes, *lookup.witnessed.verdict_notes, *caution]
        notes += [f"{sentence[0].upper()}{sentence[1:]}." for sentence in lookup.omitted]
        signed = [candidate.attestation for candidate in candidates]
        names = [each.author if each.credit is None else each.credit.name for each in signed]
        notes += note_former_authors(lookup.epochs, lookup.size, names)
        return Evidence(
            claims=found.claims.with_examiners(list_examiners(found.claims, demands.trust)),
            candidates=candidates,
            author=author,
            accepted=list_authors(found.claims, demands.accepted),
            releasers=list_authors(found.claims, demands.releasers),
            lineage=list({entry.index: entry for entry in (*found.lineage, *works)}.values()),
            origin=lookup.origin,
            size=lookup.size,
            independence={index: epoch_at(lookup.epochs, index).members.independence for index in indices},
            time_ms=lookup.time_ms,
            proof=self._proof,
            is_complete=found.is_complete,
            is_current=is_own_current_store(lookup.source.label) and not lookup.witnessed.unread,
            notes=notes,
        )
