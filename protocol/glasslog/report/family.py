"""List what was made from a model, or linked with it by a test, for the family in a report (G13)."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from glasslog.claims import Claims
from glasslog.claims.disputes.finding_descriptions import Examination
from glasslog.claims.index.logged_releases import find_version
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.weights_attribution import Basis, resolve
from glasslog.claims.lineage.lineage import Lineage, Node
from glasslog.claims.lineage.lineage_parts import PartKind
from glasslog.claims.lineage.work_inputs import list_inputs
from glasslog.detection.grading import Grade
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import TENSORS, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.training import TrainingRun


@dataclass(frozen=True, slots=True)
class Descendant:
    """A model, run or dataset that the attestation at ``index`` derives from a model, by the relation ``key``.

    If a test found the link, ``key`` is the test and ``grade`` its grade. ``is_unweighed`` marks the claim of
    a publisher other than the model's own, which changes no verdict (PB11).
    """

    node: Node
    key: str
    index: int
    is_matched: bool = False
    grade: Grade | None = None
    is_unweighed: bool = False


def list_descendants(claims: Claims, lineage: Lineage, examinations: Iterable[Examination]) -> list[Descendant]:
    """Return the later works that a link with a model flags, strongest first, then its children in log order.

    Other publishers' children come last, so that they cannot displace any of the others.
    """
    tests = [test for test in examinations if test.flagged and test.earlier.digest == lineage.root]
    found = [
        Descendant(test.later, test.test, test.index, grade=test.grade)
        for test in sorted(tests, key=lambda test: test.grade != "evidence")
    ]
    weighed = claims.effective().trusting([lineage.publisher or ""])
    named = _list_named(weighed.with_publishers, lineage)
    found += (_describe(weighed, lineage, each) for each in named if weighed.includes(each.claim.author))
    shown = {child.node.digest for child in found}
    others = [each for each in named if not weighed.includes(each.claim.author) and each.digest not in shown]
    found += (_describe(weighed, lineage, each) for each in _share_places(others))
    return [child for child in found if child.node.digest and child.node.digest not in lineage.nodes]


class _Named(NamedTuple):
    """An attestation of ``digest`` whose reference ``source`` names the model, by the relation ``key``."""

    claim: Claim[Model | TrainingRun | Dataset]
    kind: PartKind
    key: str
    source: Resource
    digest: bytes


def _list_named(claims: Claims, lineage: Lineage) -> list[_Named]:
    """Return what names the model as a source. A run is left out if its author also attests a model made from it."""
    models = claims.mentioning(Model, TENSORS, lineage.root)
    naming: list[tuple[Claim[Model | TrainingRun | Dataset], PartKind, str, Iterable[Resource | None]]] = [
        (model, PartKind.MODEL, model.predicate.base_model_relation or "base", model.predicate.base_model)
        for model in models
    ]
    authors = {model.author for model in models if _find(model.predicate.base_model, lineage.root)}
    for run in claims.mentioning(TrainingRun, TENSORS, lineage.root):
        for relation, source_type, reference in list_inputs(run.predicate):
            is_shown_as_model = relation == "continued-from" and run.author in authors
            if source_type is Model and not is_shown_as_model:
                naming.append((run, PartKind.RUN, relation, [reference]))
    for dataset in claims.mentioning(Dataset, TENSORS, lineage.root):
        naming.append((dataset, PartKind.DATASET, "generated-by", dataset.predicate.generated_by))
    named: list[_Named] = []
    for claim, kind, key, sources in sorted(naming, key=lambda child: child[0].index):
        source, digest = _find(sources, lineage.root), claim.digest(kind.algorithm)
        if source is not None and digest is not None:
            named.append(_Named(claim, kind, key, source, digest))
    return named


def _share_places(named: Sequence[_Named]) -> list[_Named]:
    """Put each publisher's first child before anybody's second, so that one publisher cannot displace the others."""
    first = {each.claim.author: each.claim.index for each in reversed(named)}
    return sorted(named, key=lambda each: each.claim.index != first[each.claim.author])


def _describe(weighed: Claims, lineage: Lineage, named: _Named) -> Descendant:
    claim = named.claim
    own = weighed.trusting([claim.author]).by(claim.author)
    resolved = resolve(own, claim, Model, named.source)
    is_cited = resolved.basis in (Basis.ID, Basis.OWN)
    is_cited &= any(candidate.author == lineage.publisher for candidate in resolved.candidates)
    node = replace(Node.of(named.kind, named.digest, claim), version=find_version(own, claim))
    return Descendant(node, named.key, claim.index, not is_cited, is_unweighed=not weighed.includes(claim.author))


def _find(sources: Iterable[Resource | None], root: bytes) -> Resource | None:
    return next((source for source in sources if source is not None and digest_of(source, TENSORS) == root), None)
