"""Find the author and name of a model or dataset, and the sources that it declares (disputes.md, DS1 and DS2)."""

from __future__ import annotations

from collections.abc import Collection, Container, Iterable
from dataclasses import dataclass, replace

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.root_commitments import group_commitments, only_dates
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.weights_attribution import is_searchable
from glasslog.claims.lineage.lineage_parts import Link, list_links, passes_on_contents, passes_on_weights
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import RECORDS, TENSORS, Resource
from glasslog.predicates.fingerprint import WeightFingerprint
from glasslog.predicates.model import Model, PinnedBase, read_pin
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun
from glasslog.text.quoting import truncate


@dataclass(frozen=True, slots=True)
class LoggedWork:
    """A model or dataset with its display name.

    ``entry`` is the attestation that names it, if there is one. ``author`` is None unless that attestation claims it.
    ``url`` is that of a source which is known by nothing else. Its digest is then the hash of that URL.
    """

    digest: bytes
    name: str
    entry: Claim[Predicate] | None = None
    hub: PinnedBase | None = None
    author: str | None = None
    version: str | None = None
    is_dataset: bool = False
    url: str | None = None

    @property
    def attested_digest(self) -> bytes:
        """The digest under which its author declares sources. A model's attestation may omit its content root."""
        entry = self.entry
        if entry is None or not isinstance(entry.predicate, Model) or self.digest in entry.identities(TENSORS):
            return self.digest
        return entry.weights or self.digest

    @classmethod
    def of(cls, digest: bytes, entry: Claim[Predicate] | None, called: str | None = None) -> LoggedWork:
        """Return a work under its logged name. ``called`` is somebody else's name, for a work that is not logged."""
        if entry is not None:
            called = getattr(entry.predicate, "name", None) or entry.subjects[0].name
        name = truncate(called or "") or f"{digest.hex()[:16]}…"
        if entry is None or isinstance(entry.predicate, Pin):
            return cls(digest, name, entry)
        version, is_dataset = getattr(entry.predicate, "version", None), isinstance(entry.predicate, Dataset)
        return cls(digest, name, entry, None, entry.author, version, is_dataset)

    @classmethod
    def of_base(cls, link: Link) -> LoggedWork:
        """Return the base model or dataset that a reference in a lineage names."""
        reference = link.reference if isinstance(link.reference, Resource) else Resource()
        if (hub := read_pin(reference)) is not None:
            return cls(link.source.digest, truncate(hub.repository), hub=hub)
        work = cls.of(link.source.digest, next(iter(link.source.attestations), None), reference.name)
        return replace(work, is_dataset=link.source.kind is Dataset)


def name_entry(claims: Claims, digest: bytes, entry: Claim[Predicate]) -> LoggedWork:
    """Return the work of an attestation's author, as that author first attested and released it."""
    if isinstance(entry.predicate, Pin):
        return LoggedWork.of(digest, entry)
    own = claims.everyone.by(entry.author).logged
    first = own.of(Dataset, RECORDS, digest) if isinstance(entry.predicate, Dataset) else own.of(Model, TENSORS, digest)
    work = LoggedWork.of(digest, first[0] if first else entry)
    if only_dates(claims, entry, digest):
        return replace(work, author=None)
    releases = [] if work.version or work.is_dataset else own.of(Release, TENSORS, digest)
    return replace(work, version=releases[0].predicate.version) if releases else work


def find_work(claims: Claims, digest: bytes, author: str | None = None, called: str | None = None) -> LoggedWork:
    """Return the work with a root, as this author logged it, or else the first author who claims it."""
    unclaimed = list[LoggedWork]()
    for each, entries in group_commitments(claims, digest).items():
        if each == author or (author is None and is_searchable(digest, entries[0])):
            # An author can attest a dataset with the root of its model, which must not hide that model's runs.
            entry = next((entry for entry in entries if not isinstance(entry.predicate, Pin | Dataset)), entries[0])
            if (work := name_entry(claims, digest, entry)).author is not None:
                return work
            unclaimed.append(work)
    return unclaimed[0] if unclaimed else LoggedWork.of(digest, None, called)


def list_attesting(claims: Claims, digest: bytes, before: int | None = None) -> list[Claim[Predicate]]:
    """Return every author's model, fingerprint and dataset attestations of a root, in log order.

    Retracted ones are included, so that a correction does not cost an author its priority.
    """
    logged = claims.everyone.with_publishers.logged.by(None, before)
    found: list[Claim[Predicate]] = [
        *(model for model in logged.of(Model, TENSORS, digest) if digest in model.digests(TENSORS)),
        *logged.of(WeightFingerprint, TENSORS, digest),
        *logged.of(Dataset, RECORDS, digest),
    ]
    return sorted(found, key=lambda claim: claim.index)


def are_related(claims: Claims, one: str, other: str) -> bool:
    """Return whether two authors are the same, or one has ever sponsored the other (PB11)."""
    return one == other or one in claims.sponsors(other) or other in claims.sponsors(one)


def list_weight_links(own: Claims, root: bytes, stop_at: Container[bytes] = ()) -> list[Link]:
    """Return the references to the runs and base models from which one author says that its weights descend.

    The runs' datasets are among them, but nothing behind those. A teacher passes on no weights, and is left out.
    """

    def follows(link: Link) -> bool:
        return passes_on_weights(link) and link.source.digest not in stop_at

    links = filter(passes_on_contents, list_links(own, Model, root, follows))
    return [link for link in links if link.source.digest not in (b"", root)]


def list_sources(
    claims: Claims, work: LoggedWork, before: int | None, stop_at: Collection[bytes], *, only_bases: bool
) -> dict[bytes, LoggedWork]:
    """Return the models and datasets that a work's author had declared before a log index, nearest first, by root.

    Teachers, generators and their lineage are not among them, or a copier could name its victim as a teacher.
    """
    if work.author is None:
        return {}
    own, digest = claims.effective().everyone.by(work.author, before), work.attested_digest
    if only_bases:
        links = [link for link in list_weight_links(own, digest, stop_at) if link.source.kind is Model]
        return _index_sources(work, links)

    def follows(link: Link) -> bool:
        return passes_on_contents(link) and link.source.digest not in stop_at

    links = list_links(own, Dataset if work.is_dataset else Model, digest, follows)
    return _index_sources(work, filter(passes_on_contents, links))


def list_teachers(claims: Claims, work: LoggedWork, before: int | None) -> dict[bytes, LoggedWork]:
    """Return the teachers and generators anywhere in the lineage that a work's author had declared, by root."""
    if work.author is None:
        return {}
    own = claims.effective().everyone.by(work.author, before)
    links = list_links(own, Dataset if work.is_dataset else Model, work.attested_digest)
    return _index_sources(work, (link for link in links if link.is_to_teacher))


def _index_sources(work: LoggedWork, links: Iterable[Link]) -> dict[bytes, LoggedWork]:
    sources = dict[bytes, LoggedWork]()
    for link in links:
        if link.source.kind is not TrainingRun and link.source.digest not in (b"", work.digest):
            sources.setdefault(link.source.digest, LoggedWork.of_base(link))
    return sources
