"""List what was made from a model, or linked with it by a test, for the family on a report's first page (G13)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from glasslog.claims import Claims
from glasslog.claims.finding_descriptions import Examination
from glasslog.claims.lineage import Lineage, Node
from glasslog.claims.lineage_parts import PartKind
from glasslog.claims.typed_attestation import Claim, digest_of
from glasslog.claims.weights_attribution import Basis, resolve
from glasslog.detection.grading import Grade
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import TENSORS, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.training import TrainingRun


@dataclass(frozen=True, slots=True)
class Descendant:
    """A model, run or dataset that the attestation at ``index`` derives from a model, by the relation ``key``.

    If a test found the link, ``key`` is the test and ``grade`` its grade.
    """

    node: Node
    key: str
    index: int
    is_matched: bool = False
    grade: Grade | None = None


def list_descendants(claims: Claims, lineage: Lineage, examinations: Iterable[Examination]) -> list[Descendant]:
    """Return the suspects that tests link with a model, strongest first, then its declared children in log order."""
    tests = [test for test in examinations if test.links and test.reference.digest == lineage.root]
    found = [
        Descendant(test.suspect, test.test, test.index, grade=test.grade)
        for test in sorted(tests, key=lambda test: test.grade != "evidence")
    ]
    found += _list_children(claims.effective().trusting([lineage.publisher or ""]), lineage)
    return [child for child in found if child.node.digest and child.node.digest not in lineage.nodes]


def _list_children(claims: Claims, lineage: Lineage) -> Iterator[Descendant]:
    """Yield what names the model as a source. A run is left out if its author also attests a model made from it."""
    models = claims.mentioning(Model, TENSORS, lineage.root)
    named: list[tuple[Claim[Model | TrainingRun | Dataset], PartKind, str, Iterable[Resource | None]]] = [
        (model, PartKind.MODEL, model.predicate.base_model_relation or "base", model.predicate.base_model)
        for model in models
    ]
    authors = {model.author for model in models if _find(model.predicate.base_model, lineage.root)}
    for run in claims.mentioning(TrainingRun, TENSORS, lineage.root):
        named += [] if run.author in authors else [(run, PartKind.RUN, "continued-from", [run.predicate.parent])]
    for dataset in claims.mentioning(Dataset, TENSORS, lineage.root):
        named.append((dataset, PartKind.DATASET, "generated-by", dataset.predicate.generated_by))
    for claim, kind, key, sources in sorted(named, key=lambda child: child[0].index):
        source, digest = _find(sources, lineage.root), claim.digest(kind.algorithm)
        if source is not None and digest is not None:
            resolved = resolve(claims.trusting([claim.author]).by(claim.author), claim, Model, source)
            is_cited = resolved.basis in (Basis.ID, Basis.OWN)
            is_cited &= any(candidate.author == lineage.publisher for candidate in resolved.candidates)
            yield Descendant(Node.of(kind, digest, claim), key, claim.index, not is_cited)


def _find(sources: Iterable[Resource | None], root: bytes) -> Resource | None:
    return next((source for source in sources if source is not None and digest_of(source, TENSORS) == root), None)
