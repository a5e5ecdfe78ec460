"""Turn the lineage that a verdict checks into the register's edges and ancestors."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import cast

from glasslog.claims.disputes.examiners import Weight
from glasslog.claims.disputes.replay_weighing import WeighedReplay
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_pins import LoggedPin
from glasslog.claims.index.run_history import find_stage
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.lineage.lineage_parts import Link, list_links, passes_on_contents
from glasslog.claims.lineage.lineage_values import name_reference
from glasslog.claims.lineage.pinned_sources import (
    PinnedSource,
    list_card_bases,
    list_pinned_sources,
    list_released_models,
)
from glasslog.claims.lineage.training_stages import list_lineage_weights
from glasslog.claims.lineage.usage_terms import Trait, read_traits
from glasslog.claims.verdict.ancestor_licences import list_licences
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import HEAD, RECORDS, TENSORS, Resource
from glasslog.predicates.model import Model, read_card, read_pin
from glasslog.predicates.pin import Pin
from glasslog.predicates.training import TrainingRun
from glasslog_api.register.tables import UNKNOWN, AncestryRow, EdgeRow

BASES = ("declared", "recorded", "replayed")
"""The kinds of support for an edge, weakest first."""
_KINDS: dict[type, str] = {Model: "model", Dataset: "dataset", TrainingRun: "run"}


def describe_licences(licences: Iterable[str | None]) -> tuple[str, str]:
    """Return the licences that a work is declared to have, and whether all of them allow commercial use."""
    declared = list(dict.fromkeys(filter(None, licences)))
    if not declared:
        return UNKNOWN, UNKNOWN
    traits = [read_traits(licence) for licence in declared]
    if any(each is not None and Trait.NON_COMMERCIAL in each for each in traits):
        return "; ".join(declared), "no"
    return "; ".join(declared), UNKNOWN if None in traits else "yes"


def show_digest(digest: bytes | None) -> str:
    """Return a digest in hexadecimal."""
    return digest.hex() if digest else UNKNOWN


class WorkLineage:
    """One author's lineage of a model or dataset. ``replays`` are those of its runs, as the answer weighs them."""

    def __init__(
        self, own: Claims, kind: type[Model | Dataset], digest: bytes, replays: Sequence[WeighedReplay] = ()
    ) -> None:
        self._own = own
        self._kind = kind
        self._digest = digest
        self._replays = replays
        self._links = list_links(own, kind, digest)
        self._run_bases: dict[int, str] = {}  # by the log index of the run

    def describe_run(self) -> str:
        """Return what supports the runs that trained the model itself: the weakest of ``BASES``, or "none"."""
        own_runs = [link for link in self._links if link.target == self._digest and link.source.kind is TrainingRun]
        return min(map(self._find_basis, own_runs), key=BASES.index, default="none")

    def list_edges(self) -> Iterator[EdgeRow]:
        """Yield every reference in the lineage."""
        trained: set[tuple[bytes, bytes]] = set()
        for link in self._links:
            child = link.by
            if link.relation == "trained-by":
                # A segment, a model attestation and a release can all name the same run.
                if (link.target, link.source.digest) in trained:
                    continue
                trained.add((link.target, link.source.digest))
                child = next(iter(link.view.of(Model, TENSORS, link.target)), child)
            name, author = _name_source(link)
            yield EdgeRow(
                log_index=link.by.index,
                author=link.by.author,
                child=show_digest(link.target),
                child_kind=_KINDS.get(type(child.predicate), "model"),
                child_name=getattr(child.predicate, "name", None) or child.subjects[0].called,
                parent=show_digest(link.source.digest),
                parent_kind=_KINDS[link.source.kind],
                parent_name=name,
                parent_author=author,
                relation=link.relation,
                basis=self._find_basis(link),
            )

    def list_ancestors(self, log_index: int) -> Iterator[AncestryRow]:
        """Yield the models and datasets in the lineage, as ancestors of the entry at ``log_index``."""
        contents = {link.source.digest for link in self._list_content_links()} | {self._digest}
        sources = list_pinned_sources(self._own, self._links, (), [self._own.author or ""])
        pinned = {id(source.link): source for source in sources if source.link is not None}
        for link in self._links:
            if link.source.kind is TrainingRun:
                continue
            is_content = link.target in contents and passes_on_contents(link)
            row = self._describe_ancestor(log_index, link, pinned.get(id(link)))
            yield row._replace(contribution="contents" if is_content else "outputs")

        # Model cards name further bases. Those behind a teacher passed on only their outputs too.
        by_cards = [source for source in sources if source.link is None]
        if by_cards:
            of_contents = list_pinned_sources(self._own, self._list_content_links(), (), [self._own.author or ""])
            passed_on = [source.reference for source in of_contents]
            for source in by_cards:
                contribution = "contents" if source.reference in passed_on else "outputs"
                yield _describe_card_base(self._own, log_index, source)._replace(contribution=contribution)

    def _list_content_links(self) -> list[Link]:
        links = self._links
        if not all(map(passes_on_contents, links)):
            links = list_links(self._own, self._kind, self._digest, passes_on_contents)
        return list(filter(passes_on_contents, links))

    def _describe_ancestor(self, log_index: int, link: Link, pinned: PinnedSource | None) -> AncestryRow:
        attestations = link.source.attestations
        licences: list[str | None] = []
        for attestation in attestations:
            licences += list_licences(self._own, attestation)
        if pinned is not None and not licences:
            licences = [read_card(pinned.reference).licence, *_list_card_licences(self._own, pinned.describing)]

        if not link.source.digest:
            how = "name"
        elif link.source.is_cited or (link.is_cited and not attestations):
            how = "cited"
        else:
            how = "digest"
        name, author = _name_source(link)
        index = attestations[0].index if attestations else None
        kind = _KINDS[link.source.kind]
        digest = show_digest(link.source.digest)
        return AncestryRow(log_index, digest, kind, name, author, index, *describe_licences(licences), "contents", how)

    def _find_basis(self, link: Link) -> str:
        """Return what supports an edge to or from a run. Any other edge is only declared."""
        if isinstance(link.by.predicate, TrainingRun):
            run = cast("Claim[TrainingRun]", link.by)
        elif link.source.kind is TrainingRun and link.source.attestations:
            run = cast("Claim[TrainingRun]", link.source.attestations[0])
        else:
            return "declared"
        if run.index not in self._run_bases:
            self._run_bases[run.index] = self._weigh_run(run)
        basis = self._run_bases[run.index]
        if basis == "replayed" and link.source.kind is Dataset:
            # A replay confirms a dataset only if the examiner recomputed its root from the data.
            roots = (root for replay in self._list_replays(run) for root in replay.claim.predicate.data_roots)
            if link.source.digest not in (digest_of(root, RECORDS) for root in roots):
                return "recorded"
        return basis

    def _weigh_run(self, run: Claim[TrainingRun]) -> str:
        weights = list_lineage_weights(self._own, self._kind, self._digest)
        if not find_stage(self._own.everyone, run, weights).ends:
            return "declared"  # no segment commits to weights of this lineage
        replays = self._list_replays(run)
        if any(replay.matches for replay in replays) and not any(replay.flags for replay in replays):
            return "replayed"
        return "recorded"

    def _list_replays(self, run: Claim[TrainingRun]) -> list[WeighedReplay]:
        head = run.digest(HEAD)
        return [each for each in self._replays if each.run.digest(HEAD) == head and each.weight is Weight.COUNTS]


def list_pin_rows(claims: Claims, pin: Claim[Pin]) -> Iterator[EdgeRow | AncestryRow]:
    """Yield the lineage of a pin: that of its model card, and that of the pinner's own release of the weights (PN5)."""
    own = claims.by(pin.author)
    sources = list_pinned_sources(own, (), list_card_bases(own, pin), [pin.author])
    for source in sources:
        ancestor = _describe_card_base(own, pin.index, source)
        yield ancestor
        if source.reference in pin.predicate.card_base_models:
            yield EdgeRow(
                log_index=pin.index,
                author=pin.author,
                child=show_digest(pin.weights),
                child_kind="model",
                child_name=pin.predicate.name,
                parent=ancestor.ancestor,
                parent_kind="model",
                parent_name=ancestor.ancestor_name,
                parent_author=UNKNOWN,
                relation=pin.predicate.card_base_model_relation or "base",
                basis="declared",
            )
    for model in list_released_models(claims, pin, [pin.author]):
        yield from WorkLineage(own, Model, model.weights or b"").list_ancestors(pin.index)


def _describe_card_base(claims: Claims, log_index: int, source: PinnedSource) -> AncestryRow:
    """Return a base that a model card names. It has a root only if all its pins agree on one."""
    pins = [pin for pin in source.pins if not claims.is_retracted(pin)]
    roots = {LoggedPin(pin).root for pin in pins}
    root = roots.pop() if len(roots) == 1 else None
    name = source.reference.name or source.reference.uri or UNKNOWN
    index = pins[-1].index if pins else None
    licences = describe_licences(_list_card_licences(claims, pins))
    return AncestryRow(log_index, show_digest(root), "model", name, UNKNOWN, index, *licences, "contents", "model card")


def _list_card_licences(claims: Claims, pins: Collection[Claim[Pin]]) -> list[str | None]:
    return [pin.predicate.card_license for pin in pins if not claims.is_retracted(pin)]


def _name_source(link: Link) -> tuple[str, str]:
    """Return the name and the author of what a reference leads to."""
    if link.source.attestations:
        first = link.source.attestations[0]
        return first.predicate.name, first.author
    if not isinstance(link.reference, Resource):
        return UNKNOWN, UNKNOWN
    if (hub := read_pin(link.reference)) is not None:
        return hub.repository, UNKNOWN
    return name_reference(link.reference) or UNKNOWN, UNKNOWN
