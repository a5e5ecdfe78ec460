"""Make an SBOM from the attestations that a user gives. Their lineage is followed as it is in a log (M15)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import cast

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.lineage.components import Component, ComponentGraph
from glasslog.encoding.statement import Statement
from glasslog.predicates.base import Predicate, statement_id
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.model import Model
from glasslog.predicates.registry import read_statement
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.bom import collect_bom
from glasslog_lab.formats.sbom.collection import collect_sbom
from glasslog_lab.formats.sbom.contents import Sbom
from glasslog_reader.entry_claims import make_claims
from glasslog_reader.lineage_rules_precheck import make_pending_entries

EXPORTED_TYPES = (Model, Release, Dataset, TrainingRun, TrainingSegment, Evaluation)
_AUTHOR = "unknown.invalid"  # A file has no author, so all count as one author's.


def collect_unlogged(
    statements: Sequence[Statement], proved: Mapping[bytes, tuple[str, int]] | None = None
) -> tuple[Sbom, ComponentGraph]:
    """Return the SBOM of the only model among some attestations, and its graph. ``proved`` is as in ``collect_sbom``.

    Raises:
        OperatingError: EXPORT-01 unless there is exactly one model, or if an attestation is malformed.
    """
    collect_bom(statements).need_model()
    by_id = {statement_id(each): each for each in statements if isinstance(read_statement(each), EXPORTED_TYPES)}
    ordered = [by_id[identifier] for identifier in sorted(by_id)]  # the order of the arguments must not matter
    claims = make_claims(make_pending_entries(ordered, _AUTHOR, None))
    given = list(claims.all())
    graph = follow_given(claims, given)
    return collect_sbom(graph, select_evaluations(given), None, proved), graph


def follow_given(claims: Claims, given: Sequence[Claim[Predicate]]) -> ComponentGraph:
    """Return the graph of the only model among the attestations that a user gave, which ``check_bom`` has accepted."""
    model = next(cast("Claim[Model]", claim) for claim in given if isinstance(claim.predicate, Model))
    releases = [cast("Claim[Release]", claim) for claim in given if isinstance(claim.predicate, Release)]
    root = Component(Model, model.weights or b"", [model], releases)
    return ComponentGraph(claims, root, model.author, given)


def select_evaluations(given: Sequence[Claim[Predicate]]) -> list[Claim[Evaluation]]:
    """Return the evaluations among some attestations."""
    return [cast("Claim[Evaluation]", claim) for claim in given if isinstance(claim.predicate, Evaluation)]


def check_datasets(graph: ComponentGraph, statements: Sequence[Statement]) -> list[str]:
    """Return a warning for each dataset that was given, and that the model's lineage and evaluations do not reach.

    Raises:
        OperatingError: EXPORT-06 if there is such a dataset, and a run that was given names others.
    """
    reached = [graph.root]
    seen = {graph.root}
    for component in reached:  # grows during the loop
        for _, source in component.inputs:
            if source not in seen:
                seen.add(source)
                reached.append(source)
    used = {component.digest for component in reached if component.digest}
    given = set(map(statement_id, statements))
    unused: list[str] = []
    for component in graph.components:
        if component not in seen and component.digest not in used:
            unused += [work.predicate.name for work in component.works if work.id in given]

    run = next((run for _, run in collect_bom(statements).runs if run.datasets), None)
    if unused and run is not None:
        fact = f"no run or evaluation names the dataset {unused[0]!r}; the run {run.name!r} names other datasets"
        raise OperatingError("EXPORT-06", fact)
    model = graph.root.works[0].predicate.name
    return [f"{name!r} is only listed: no run or evaluation says that {model!r} used it" for name in unused]
