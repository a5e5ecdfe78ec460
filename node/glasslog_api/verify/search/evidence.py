"""The proved attestations about one publisher's releases of a model, from a proof file or a search of the log."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from glasslog.bundle.model_proof import ModelProof
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_pins import LoggedPin
from glasslog.claims.index.logged_releases import LoggedRelease
from glasslog.ledger.independence import Independence
from glasslog_reader.searching.log_entry import Entry

if TYPE_CHECKING:
    from glasslog_reader.verdict_claims import VerdictStore

type Attested = LoggedRelease | LoggedPin
"""A release or a pin, with which a download can be compared."""
type ListAbsent = Callable[[Sequence[str]], tuple[str, ...]]


class Wanted(NamedTuple):
    """An author, by the name or ID that the user gave, and whether its pins are wanted or its releases."""

    author: str
    is_pinner: bool


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Evidence:
    """Attestations that are proved against one checkpoint. It is compared by identity, so that it can be a cache key.

    Attributes:
        claims: The attestations. Those of a log are searched for when they are needed, so the log must still be open.
        candidates: The releases or pins among them that may match the model, the most likely one first.
        author: The name or ID under which the user asked for their author.
        accepted: The authors of the attestations whom the user relies on, as ``claims`` names them.
        vetoers: The further authors whose objections count, but who vouch for nothing, named in the same way.
        releasers: The further authors whose releases give a pin its sources, named in the same way.
        lineage: The entries of their lineage, as logged.
        origin: The log's name.
        size: The checkpoint's size.
        independence: The label of the epoch that logged each candidate, by its log index.
        time_ms: When the checkpoint was cosigned.
        proof: The model's proof file, whose attachments name differing files.
        store: The store behind ``claims``; None if they come from the proof file.
        has_all_segments: Whether ``lineage`` has all segments of its runs that ``claims`` could give.
        is_current: Whether the attestations come from the operator's own store, which has no newer ones.
        notes: Sentences about the proof file or the copy of the log.
        list_absent: For a verdict without files, returns those of a candidate's files that a download would lack.
    """

    claims: Claims
    candidates: Sequence[Attested]
    author: str
    accepted: frozenset[str]
    vetoers: frozenset[str] = frozenset()
    releasers: frozenset[str] = frozenset()
    lineage: Sequence[Entry]
    origin: str
    size: int
    independence: Mapping[int, Independence]
    time_ms: int
    proof: ModelProof | None
    store: VerdictStore | None = None
    has_all_segments: bool = True
    is_current: bool = False
    notes: Sequence[str] = ()
    list_absent: ListAbsent | None = None

    @property
    def is_offline(self) -> bool:
        """Whether the attestations come from the proof file, so that the log may have others."""
        return self.store is None

    @property
    def is_complete(self) -> bool:
        """False if a search limit may hide an objection from the rules that have run so far."""
        return self.store is None or self.store.is_complete

    def list_found(self) -> Claims:
        """Return the attestations that have been read so far, as a view that does not search for further ones."""
        return self.claims if self.store is None else self.store.list_found()

    def list_notes(self) -> list[str]:
        """Return ``notes``, and a sentence about each omission in the searches so far."""
        omitted = [] if self.store is None else self.store.omitted
        return [*self.notes, *(f"{sentence[0].upper()}{sentence[1:]}." for sentence in omitted)]
