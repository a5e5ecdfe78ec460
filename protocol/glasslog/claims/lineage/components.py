"""Arrange the lineage that the verdict follows as a graph of models and datasets, for an SBOM (formats.md, M15).

The references come from ``list_links`` and ``list_pinned_sources``. A training run is no component: its inputs are
those of the model that it produced.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, cast

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_pins import in_log_order
from glasslog.claims.index.logged_releases import list_releases_of
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.weights_attribution import resolve
from glasslog.claims.lineage.lineage_parts import Link, Part, list_links
from glasslog.claims.lineage.pinned_sources import PinnedSource, digest_base, list_card_bases, list_pinned_sources
from glasslog.claims.lineage.work_inputs import list_inputs
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.field_types import HEAD, RECORDS, Resource
from glasslog.predicates.model import Model, list_with_ancestors, read_card
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import Release
from glasslog.predicates.training import ModelRole, TrainingRun, read_role

CARD_BASE = "card-base"
EVALUATED_BY = "evaluated-by"
TESTED_ON = "tested-on"

type _Kind = type[Model | Dataset]
type _Place = tuple[type[Predicate], bytes, str]  # one author's model, dataset or run


class Edge(NamedTuple):
    """An input of a component. ``relation`` is one of ``work_inputs``, or one of this module's three."""

    relation: str
    source: Component


@dataclass(eq=False, slots=True)
class Component:
    """One author's model or dataset, or one that only references and pins describe.

    Attributes:
        kind: The type of its attestations.
        digest: Its content root, files digest or records root; empty if it is known only by name.
        works: The attestations that references resolve to, all by one author.
        releases: That author's releases of it.
        references: How attestations and model cards name it.
        pins: Its pins that count (PN5).
        describing: Those of them whose model cards describe it.
        inputs: What it was made from, or evaluated with.
        is_cited: Whether binding references (Q6) and model cards lead to it all the way from the model.
        is_followed: Whether its own inputs were looked for. Those of an evaluator are not.
        missing_runs: How many runs it names that are not attested, and so hide their inputs.
        unnamed_models: How many models its runs loaded and do not name.
    """

    kind: _Kind
    digest: bytes = b""
    works: list[Claim[Model] | Claim[Dataset]] = field(default_factory=list)
    releases: list[Claim[Release]] = field(default_factory=list)
    references: list[Resource] = field(default_factory=list)
    pins: list[Claim[Pin]] = field(default_factory=list)
    describing: list[Claim[Pin]] = field(default_factory=list)
    inputs: list[Edge] = field(default_factory=list, repr=False)
    is_cited: bool = False
    is_followed: bool = False
    missing_runs: int = 0
    unnamed_models: int = 0

    def add_input(self, relation: str, source: Component) -> None:
        """Add an edge, unless it is there already. A copy's model card may name the copy itself, which is no edge."""
        edge = Edge(relation, source)
        if source is not self and edge not in self.inputs:
            self.inputs.append(edge)


class ComponentGraph:
    """The components of one model, which is ``root``.

    Args:
        claims: The log.
        root: The model's digest, with its attestations and releases, or else its pins. The rest is filled in.
        author: Whose claim to follow; None if the model is only pinned.
        given: Runs that are known to have produced the model, its evaluations, and datasets to list in any case.
    """

    def __init__(
        self, claims: Claims, root: Component, author: str | None, given: Sequence[Claim[Predicate]] = ()
    ) -> None:
        self.root = root
        self.author = author
        self.relied_on = {author} if author is not None else {pin.author for pin in root.pins}
        self._claims = claims.effective().everyone.trusting(self.relied_on)
        self._components: dict[object, Component] = {(Model, root.digest, author): root}
        self._links: list[Link] = []
        self._runs: dict[_Place, Claim[TrainingRun]] = {}
        root.is_cited = True
        root.is_followed = True

        # 1. Collect the references that lead on from the model, and from what was given with it.
        own_runs = [self._follow_run(run) for run in _select(given, TrainingRun)]
        if author is not None and root.digest:
            self._links[:0] = list_links(self._claims.by(author), Model, root.digest)
        if not root.digest or any(map(self._claims.is_retracted, root.works)):
            self._add_unresolved_bases()
        for evaluation in _select(given, Evaluation):
            self._add_test_data(evaluation)
        for dataset in _select(given, Dataset):
            self._add_dataset(Part(Dataset, dataset.digest(RECORDS) or b"", (dataset,), is_cited=True))

        # 2. Make a component of each source, and give each model the inputs of its runs.
        self._links = [link for link in self._links if not _is_to_own_attestation(link)]
        self._add_edges(author, own_runs)

        # 3. Add the pins of base models, and the bases that their model cards declare.
        card_bases = [base for pin in root.describing for base in list_card_bases(self._claims, pin)]
        self._add_card_bases(root, card_bases)
        for source in list_pinned_sources(self._claims, self._links, card_bases, self.relied_on):
            self._add_pins(source)

    @property
    def components(self) -> list[Component]:
        """The model, and then all other components."""
        return list(self._components.values())

    def _follow_run(self, run: Claim[TrainingRun]) -> _Place:
        head = run.digest(HEAD) or b""
        self._links += list_links(self._claims.by(run.author), TrainingRun, head)
        self._runs[TrainingRun, head, run.author] = run
        return TrainingRun, head, run.author

    def _add_unresolved_bases(self) -> None:
        """Add the model's bases as it names them. No verdict follows them if it has no digest, or was retracted."""
        for work in self.root.works:
            for relation, kind, reference in list_inputs(work.predicate):
                self.root.add_input(relation, self._add(Part(kind, b"", (), is_cited=False), reference))

    def _add_test_data(self, evaluation: Claim[Evaluation]) -> None:
        reference = evaluation.predicate.dataset
        part = self._resolve(evaluation, Dataset, reference)
        self.root.add_input(TESTED_ON, self._add_dataset(part, reference))

    def _add_dataset(self, part: Part, reference: Resource | None = None) -> Component:
        """Add a dataset that no link may lead to, with its own lineage."""
        component = self._add(part, reference)
        if part.attestations and not component.is_followed:
            component.is_followed = True
            self._links += list_links(self._claims.by(part.attestations[0].author), Dataset, part.digest)
        return component

    def _resolve(self, by: Claim[Predicate], kind: _Kind, reference: Resource) -> Part:
        resolved = resolve(self._claims.by(by.author), by, kind, reference)
        attestations = () if resolved.attestation is None else resolved.candidates[0].attestations
        return Part(kind, resolved.digest or b"", attestations, resolved.binds)

    def _add(self, part: Part, reference: object) -> Component:
        """Return the component of a model or dataset, which is created when it is first named."""
        key: object
        if part.attestations and part.digest:
            key = (part.kind, part.digest, part.attestations[0].author)
        elif part.attestations:
            key = part.attestations[0].index
        elif part.digest:
            key = (part.kind, part.digest, None)
        else:
            key = (part.kind, _identify_by_name(reference))
        component = self._components.setdefault(key, Component(cast("_Kind", part.kind), part.digest))
        component.is_cited |= part.is_cited
        if isinstance(reference, Resource) and reference not in component.references:
            component.references.append(reference)
        for work in cast("Sequence[Claim[Model] | Claim[Dataset]]", part.attestations):
            if component is not self.root and work not in component.works:
                component.works.append(work)
                component.releases += self._list_releases(work)
        return component

    def _list_releases(self, work: Claim[Model] | Claim[Dataset]) -> list[Claim[Release]]:
        if not isinstance(work.predicate, Model):
            return []
        releases = [each.release for each in list_releases_of(self._claims, work)]
        return [release for release in releases if not self._claims.is_retracted(release)]

    def _add_source(self, link: Link) -> Component:
        component = self._add(link.source, link.reference)
        # A Hub reference resolves to no attestation, but the verdict binds it to the pins of its weights.
        component.is_cited |= link.is_cited and not link.source.attestations
        component.is_followed = True
        return component

    def _add_edges(self, author: str | None, own_runs: Sequence[_Place]) -> None:
        links_of = defaultdict[_Place, list[Link]](list)
        for link in self._links:
            by = link.by.predicate
            kind = type(by) if isinstance(by, Dataset | TrainingRun) else Model  # also for a segment or a release
            links_of[kind, link.target, link.by.author].append(link)
            if link.source.kind is not TrainingRun:
                self._add_source(link)
            elif link.source.attestations:
                run = cast("Claim[TrainingRun]", link.source.attestations[0])
                self._runs[TrainingRun, link.source.digest, run.author] = run

        for component in self.components:
            if component is self.root:
                places = [(Model, component.digest, author or ""), *dict.fromkeys(own_runs)]
            elif component.works:
                places = [(component.kind, component.digest, component.works[0].author)]
            else:
                continue
            self._add_inputs(component, places, links_of)

    def _add_inputs(self, component: Component, places: list[_Place], links_of: dict[_Place, list[Link]]) -> None:
        """Add the sources of a component's own references, and of those of all runs that led to it."""
        for place in places:  # grows during the loop
            for link in links_of.get(place, ()):
                source = link.source
                if source.kind is not TrainingRun:
                    component.add_input(link.relation, self._add_source(link))
                elif not source.attestations:
                    component.missing_runs += 1
                elif (earlier := (TrainingRun, source.digest, source.attestations[0].author)) not in places:
                    places.append(earlier)
            if (run := self._runs.get(place)) is not None:
                component.unnamed_models += run.predicate.unnamed_models or 0
                if component is self.root:
                    self._add_evaluators(run)

    def _add_evaluators(self, run: Claim[TrainingRun]) -> None:
        for reference in run.predicate.other_models:
            if read_role(reference) is ModelRole.EVALUATOR:
                self.root.add_input(EVALUATED_BY, self._add(self._resolve(run, Model, reference), reference))

    def _add_pins(self, source: PinnedSource) -> None:
        if source.link is None:
            component = self._add_card_base(source.reference)
            component.is_cited |= source.is_cited
        else:
            component = self._add_source(source.link)
            self._add_card_bases(component, read_card(source.reference).base_models)
        describing = [pin for pin in source.describing if not self._claims.is_retracted(pin)]
        component.pins = in_log_order([*component.pins, *source.pins])
        component.describing = in_log_order([*component.describing, *describing])
        for pin in describing:
            self._add_card_bases(component, pin.predicate.card_base_models)

    def _add_card_bases(self, child: Component, bases: Sequence[Resource]) -> None:
        """Add the bases in a model card, and the ancestors whose cards it quotes (PN7)."""
        for base in bases:
            child.add_input(CARD_BASE, self._add_card_base(base))
        for ancestor in list_with_ancestors(bases):
            for base in read_card(ancestor).base_models:
                self._add_card_base(ancestor).add_input(CARD_BASE, self._add_card_base(base))

    def _add_card_base(self, base: Resource) -> Component:
        component = self._add(Part(Model, b"", (), is_cited=False), base)
        component.is_followed = True
        return component


def _is_to_own_attestation(link: Link) -> bool:
    """Return whether a release names its model attestation, which no longer counts. That is no further model."""
    return isinstance(link.by.predicate, Release) and link.source.kind is Model and not link.source.digest


def _identify_by_name(reference: object) -> object:
    """Return a key that is equal for two references to the same source, which has no digest of glasslog's."""
    if not isinstance(reference, Resource):
        return repr(reference)
    return digest_base(reference) or (reference.name, repr(reference.digest))


def _select[P: Predicate](claims: Iterable[Claim[Predicate]], kind: type[P]) -> Iterator[Claim[P]]:
    return (cast("Claim[P]", claim) for claim in claims if isinstance(claim.predicate, kind))
