"""Summarise a release with its direct lineage, or a pin, for the result of ``glasslog.verify``."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_pins import LoggedPin
from glasslog.claims.index.logged_releases import LoggedRelease
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.weights_attribution import (
    add_continued_runs,
    find_cited,
    list_claimants,
    list_conflicts,
    resolve,
)
from glasslog.claims.index.withdrawals import stands
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.field_types import HEAD, RECORDS, TENSORS, Resource
from glasslog.predicates.model import Model, read_pin
from glasslog.predicates.training import TrainingRun
from glasslog.text.quoting import quote_name
from glasslog.text.sentences import say
from glasslog_api.verify.result import LoggedBase, PinFacts, PinnedBaseFacts, ReleaseFacts, WeightsClaim
from glasslog_api.verify.search.evidence import Attested, Evidence

if TYPE_CHECKING:
    from glasslog.claims.index.run_history import Stage


def list_runs(claims: Claims, released: LoggedRelease) -> list[Claim[TrainingRun]]:
    """Return the publisher's runs that the release or its model cites, without retracted ones."""
    cited = [*released.release.predicate.runs, *(state.run for state in released.model.predicate.recorded)]
    own = claims.effective().by(released.author)
    heads = dict.fromkeys(digest_of(run, HEAD) for run in cited)
    return [run for head in heads for run in own.of(TrainingRun, HEAD, head)]


def list_own_stages(own: Claims, runs: Sequence[Claim[TrainingRun]], root: bytes | None) -> list[Stage]:
    """Return the stages of some runs that produced a content root, and of the runs that they continue, oldest first."""
    from glasslog.claims.index.run_history import find_predecessor, find_stage

    runs = add_continued_runs(own, runs)
    starts = (found.weights for run in runs if (found := find_predecessor(own, run)) is not None)
    weights = frozenset(filter(None, (root, *starts)))
    return [find_stage(own, run, weights) for run in runs]


def list_evaluations(claims: Claims, released: LoggedRelease) -> list[Evaluation]:
    """Return the evaluations of these weights that the release cites, without withdrawn ones."""
    claims, found = claims.effective(), dict[bytes, Evaluation]()
    for reference in released.release.predicate.evaluations:
        result = find_cited(claims, released.release, Evaluation, reference)
        if result is not None and released.root in (None, *result.digests(TENSORS)) and stands(claims, result):
            found[result.id] = result.predicate
    return list(found.values())


def list_weights_claims(claims: Claims, released: LoggedRelease) -> tuple[tuple[WeightsClaim, ...], bool]:
    """Return the publisher's and members' claims on the weights if there are several, and whether they conflict."""
    weights = released.model.weights
    claimants = [] if weights is None else list_claimants(claims.trusting([released.author]), weights)
    if len(claimants) < 2:
        return (), False
    described = tuple(
        WeightsClaim(
            author=claimant.author,
            name=claimant.name,
            licenses=claimant.licences,
            log_index=claimant.first.index,
            withdrawn=claimant.withdrawals[0].predicate.reason if claimant.withdrawals else None,
        )
        for claimant in claimants
    )
    return described, bool(list_conflicts(claimants))


def summarize(evidence: Evidence, released: LoggedRelease) -> ReleaseFacts:
    """Return the release and its direct lineage."""
    claims = evidence.claims.effective()
    release = released.release
    model = released.model.predicate
    cited = list_runs(claims, released)
    runs = add_continued_runs(claims.by(released.author), cited)

    # A long run has thousands of segments. They are not fetched only to report its coverage.
    with_segments = claims if evidence.has_all_segments else evidence.list_found().effective()
    stages = list_own_stages(with_segments.by(released.author), cited, released.root) if cited else []
    bases: list[tuple[Claim[Predicate], Resource]] = [
        (run, run.predicate.parent) for run in runs if run.predicate.parent
    ]
    bases += [(released.model, base) for base in model.base_model]
    # A model may cite by id the base that its run names only by root. The later reference then says more.
    logged_bases = {describe_reference(base): _find_base(claims, by, base) for by, base in bases}
    datasets = (_describe_dataset(claims, run, dataset) for run in runs for dataset in run.predicate.datasets)
    step = f", step {model.recorded[0].step:,}" if model.recorded and len(cited) == 1 else ""
    if any(operation.repeated == "no" for operation in model.operations):
        step += " (self-reported link)"
    credit = release.credit
    return ReleaseFacts(
        publisher=released.author,
        name=model.name,
        version=release.predicate.version,
        purl=release.predicate.purl,
        license=release.predicate.license,
        content_root=None if released.root is None else released.root.hex(),
        attestation=release.id.hex(),
        log_index=release.index,
        bases=tuple(logged_bases),
        logged_bases=tuple(filter(None, logged_bases.values())),
        pinned_bases=_describe_pinned_bases(claims.trusting([released.author]), [base for _, base in bases]),
        datasets=tuple(dict.fromkeys(datasets)),
        runs=tuple(dict.fromkeys(quote_name(run.predicate.name) + (step if run in cited else "") for run in runs)),
        evaluations=tuple(map(describe_evaluation, list_evaluations(claims, released))),
        coverage=tuple(dict.fromkeys(filter(None, map(_describe_coverage, stages)))),
        publisher_id=None if credit is None else credit.publisher.hex(),
        published_as=None if credit is None else credit.name,
        sponsor=None if credit is None else credit.name.partition("@")[2],
        envelope=None if release.envelope is None else release.envelope.hex(),
    )


def _describe_coverage(stage: Stage) -> str | None:
    """Return a stage's coverage. None if only some of its segments were read, because their sum is not the run's."""
    stated = stage.find_coverage()
    if stated is None or stage.totals.missing:
        return None
    return f"{stated.describe()} {say('model.stage.chained')}" if stage.counts_discarded(stated) else stated.describe()


def describe_attested(evidence: Evidence, attested: Attested) -> tuple[ReleaseFacts | None, PinFacts | None]:
    """Return the facts of a release or else of a pin."""
    if not isinstance(attested, LoggedPin):
        return summarize(evidence, attested), None
    # Imported late, so that the verdict on a release does not rest on it.
    from glasslog_api.verify.start.pin_facts import summarize_pin

    return None, summarize_pin(evidence, attested)


def _describe_pinned_bases(claims: Claims, references: list[Resource]) -> tuple[PinnedBaseFacts, ...]:
    if not any(map(read_pin, references)):
        return ()
    from glasslog_api.verify.start.pin_facts import describe_pinned_bases

    return describe_pinned_bases(claims, [(describe_reference(each), each) for each in references])


def _find_base(claims: Claims, by: Claim[Predicate], base: Resource) -> LoggedBase | None:
    resolved = resolve(claims, by, Model, base)
    if (attested := resolved.attestation) is None:
        return None
    return LoggedBase(
        reference=describe_reference(base),
        publisher=attested.author,
        name=attested.predicate.name,
        version=attested.predicate.version,
        license=attested.predicate.license,
        log_index=attested.index,
        cited=resolved.binds,
    )


def _describe_dataset(claims: Claims, run: Claim[TrainingRun], cited: Resource) -> str:
    resolved = resolve(claims, run, Dataset, cited)
    if not resolved.binds or resolved.candidates[0].author != run.author:
        return describe_reference(cited)
    dataset = resolved.candidates[0].attestations[-1].predicate
    return f"{quote_name(dataset.name)} ({', '.join(dataset.source_category)}; {dataset.license or 'no licence given'})"


def describe_reference(reference: Resource) -> str:
    """Return a short name for a model or dataset that an attestation cites."""
    if (pin := read_pin(reference)) is not None:
        return f"hf://{pin}"
    name, root = reference.name or reference.uri, digest_of(reference, TENSORS) or digest_of(reference, RECORDS)
    parts = (name and quote_name(name), root and f"root {root.hex()[:16]}")
    return ", ".join(part for part in parts if isinstance(part, str) and part) or "unnamed"


def describe_evaluation(evaluation: Evaluation) -> str:
    """Return an evaluation result in a few words."""
    cited = evaluation.dataset
    dataset = quote_name(cited.name) if cited.name else describe_reference(cited)
    return f"{quote_name(evaluation.metric)} = {evaluation.value} on {dataset} ({evaluation.assurance_level})"
