"""Find the parts of a lineage that the verdict on a release checks (verdict.md, VD5).

``lineage.follow`` draws a graph for people, and so shows each author's digest once. A verdict must not depend on which
of several references came first, so this module follows every one of them.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from enum import Enum
from functools import partial
from typing import cast

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.weights_attribution import (
    ALGORITHMS,
    Basis,
    Resolution,
    find_continued_run,
    list_run_references,
    resolve,
)
from glasslog.claims.lineage.work_inputs import TEACHER_RELATIONS, list_inputs
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import HEAD, RECORDS, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun

type _Work = Model | Dataset | TrainingRun


@dataclass(frozen=True, slots=True)
class Part:
    """A model, dataset or run that a reference leads to.

    Attributes:
        kind: The type of its attestations.
        digest: Its content root or files digest, its records root, or its head.
        attestations: One author's attestations that the reference resolves to; none if it does not resolve.
        is_cited: Whether binding references (Q6) lead here all the way from the start.
    """

    kind: type[_Work]
    digest: bytes
    attestations: tuple[Claim[_Work], ...]
    is_cited: bool

    @property
    def algorithm(self) -> str:
        """The name of the digest's algorithm."""
        return ALGORITHMS[self.kind]


@dataclass(frozen=True, slots=True)
class Link:
    """One reference in a lineage.

    Attributes:
        target: The digest of the model, dataset or run whose input it names.
        by: The attestation that makes it.
        view: The attestations of its author, as far as they count for this lineage.
        relation: How the source was used, as in ``work_inputs``.
        reference: The resource or commitment, as attested.
        source: What it leads to. Its digest is empty if the reference names nothing that can be part of the lineage.
        binds: Whether the reference is binding (Q6).
        is_cited: Whether binding references lead to ``by`` all the way from the start.
    """

    target: bytes
    by: Claim[Predicate]
    view: Claims = field(compare=False, repr=False)
    relation: str
    reference: object
    source: Part
    binds: bool
    is_cited: bool

    @property
    def is_to_teacher(self) -> bool:
        """Whether the source is a teacher, a generator, or a loaded model that may be a teacher."""
        return self.relation in TEACHER_RELATIONS


def passes_on_contents(link: Link) -> bool:
    """Return whether the source's weights or records went into the target, and not only its outputs."""
    return not link.is_to_teacher


def passes_on_weights(link: Link) -> bool:
    """Return whether the source is a model or a run from which the target's weights descend."""
    return link.source.kind is not Dataset and not link.is_to_teacher


def list_parts(own: Claims, kind: type[_Work], digest: bytes) -> list[Part]:
    """Return what one author's claim on a model or dataset leads to, nearest first, without that claim itself."""
    return select_parts(list_links(own, kind, digest))


def select_parts(links: Iterable[Link]) -> list[Part]:
    """Return the distinct parts that these references lead to."""
    parts: dict[tuple[bytes, tuple[int, ...], bool], Part] = {}
    for source in (link.source for link in links if link.source.digest):
        indices = tuple(attestation.index for attestation in source.attestations)
        parts.setdefault((source.digest, indices, source.is_cited), source)
    return list(parts.values())


def list_links(
    own: Claims, kind: type[_Work], digest: bytes, follows: Callable[[Link], bool] = lambda _: True
) -> list[Link]:
    """Return the references in the lineage of one author's claim, nearest first, except those back to that claim.

    ``follows`` selects the references behind which the walk continues.
    """
    start = Part(kind, digest, (), is_cited=True)
    links: list[Link] = []
    waiting, followed = deque([(start, own)]), set[tuple[object, ...]]()
    while waiting:
        target, view = waiting.popleft()
        visit = (target.kind, target.digest, target.is_cited, view.author, view.before)
        if visit in followed:
            continue
        followed.add(visit)
        for link, source_view in _list_inputs(target, view, is_start=target is start):
            source = link.source
            author = source.attestations[0].author if source.attestations else None
            if (source.kind, source.digest, author) != (kind, digest, own.author):
                links.append(link)
            if source_view is not None and follows(link):
                # A citation fixes what counts of another author. The author's own attestations count whenever logged.
                waiting.append((source, own if own.counts(source.attestations[0]) else source_view))
    return links


def group_cited(parts: Iterable[Part]) -> dict[tuple[bytes, str], list[Claim[_Work]]]:
    """Return the cited sources by digest and author, each with its attestations in log order."""
    sources: dict[tuple[bytes, str], dict[int, Claim[_Work]]] = {}
    for part in parts:
        for attestation in part.attestations if part.is_cited else ():
            sources.setdefault((part.digest, attestation.author), {})[attestation.index] = attestation
    return {source: [by_index[index] for index in sorted(by_index)] for source, by_index in sources.items()}


def _list_inputs(target: Part, view: Claims, *, is_start: bool) -> Iterator[tuple[Link, Claims | None]]:
    """Yield a part's direct inputs, each with the view through which the lineage continues, if it does."""
    for by, relation, kind, reference in _list_references(target, view, is_start=is_start):
        resolved = resolve(view, by, kind, reference)
        link_to = partial(Link, target.digest, by, view, relation, reference, is_cited=target.is_cited)
        if _is_allowed(target, by, kind, resolved):
            source_view = None if resolved.attestation is None else resolved.candidates[0].view
            yield link_to(_make_part(target, kind, resolved), resolved.binds), source_view
        else:
            yield link_to(Part(kind, b"", (), is_cited=False), binds=False), None

        # Retracting a source does not hide its withdrawal, and neither does a third party's attestation of its digest.
        if not resolved.binds and view.has_errors:
            retracted = resolve(view.logged, by, kind, reference)
            if retracted.binds and _is_allowed(target, by, kind, retracted):
                yield link_to(_make_part(target, kind, retracted), retracted.binds), None


def _list_references(
    target: Part, view: Claims, *, is_start: bool
) -> Iterator[tuple[Claim[Predicate], str, type[_Work], object]]:
    """Yield the references that one author makes from a part, each with the attestation that makes it (Q5)."""
    works = view.of(target.kind, target.algorithm, target.digest)
    for work in works:
        for relation, kind, reference in list_inputs(work.predicate):
            yield work, relation, kind, reference
        if target.kind is TrainingRun and (earlier := find_continued_run(view, cast("Claim[TrainingRun]", work))):
            yield work, "continued-from", TrainingRun, earlier.segment.predicate.run
    if target.kind is Model:
        yield from ((by, "trained-by", TrainingRun, run) for run, by in list_run_references(view, target.digest))
        if is_start and not works:  # the author releases another author's model
            releases = view.of(Release, TENSORS, target.digest)
            yield from ((release, "base", Model, release.predicate.model) for release in releases)


def _is_allowed(target: Part, by: Claim[Predicate], kind: type[_Work], resolved: Resolution[_Work]) -> bool:
    """Return whether a reference names something that its attestation can make a part of the lineage."""
    if kind is TrainingRun:  # only a release can name another author's run
        run = resolved.attestation
        return run is not None and (isinstance(by.predicate, Release) or run.author == by.author)
    if isinstance(by.predicate, Release):
        return resolved.basis is Basis.ID and resolved.digest == target.digest
    return resolved.digest is not None


def _make_part(target: Part, kind: type[_Work], resolved: Resolution[_Work]) -> Part:
    attestations = () if resolved.attestation is None else resolved.candidates[0].attestations
    # A run can also be named by the head of one of its segments.
    digest = attestations[0].digest(HEAD) if attestations and kind is TrainingRun else resolved.digest
    return Part(kind, digest or b"", attestations, target.is_cited and resolved.binds)


class PartKind(Enum):
    """The kind of a lineage node. The values appear in JSON; ``label`` is for people."""

    MODEL = "model"
    RUN = "training run"
    DATASET = "data set"

    @property
    def label(self) -> str:
        """The kind's name for people."""
        return "dataset" if self is PartKind.DATASET else self.value

    @property
    def algorithm(self) -> str:
        """The digest algorithm that identifies nodes of this kind."""
        return {PartKind.MODEL: TENSORS, PartKind.RUN: HEAD, PartKind.DATASET: RECORDS}[self]
