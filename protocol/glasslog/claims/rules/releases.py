"""Custody rules for releases: the weights, compute and training content summary match the lineage."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from fractions import Fraction
from functools import partial

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.run_history import Stage, find_stage, find_tree, list_outputs
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.weight_derivations import derives
from glasslog.claims.index.weights_attribution import Candidate, resolve
from glasslog.claims.lineage.lineage import Lineage, follow_contents
from glasslog.claims.lineage.lineage_parts import PartKind
from glasslog.claims.lineage.training_stages import list_lineage_weights
from glasslog.claims.rules.rule_engine import (
    Case,
    Outcome,
    RuleInstance,
    Severity,
    check_candidates,
    failed,
    for_each,
    out_of_scope,
    passed,
    rule,
    undetermined,
)
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import RECORDS, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.release import ContentSummary, Release, Source
from glasslog.predicates.training import TrainingRun

THRESHOLDS = {
    10**23: "10^23, above which a model counts as general-purpose",
    10**25: "10^25, above which a model is presumed to have systemic risk",
}
"""Legal thresholds of training compute, in FLOP.

Sources: Commission guidelines C(2025) 5045, paragraph 17, and Regulation (EU) 2024/1689 Article 51(2).
"""

_TOLERANCE = 20  # FLOP counts are estimates, so a declared sum may be off by 1/20
_ESTIMATE_MARGIN = Fraction(3, 10)  # the error that the Commission's guidelines allow an estimate of compute


@rule(
    "output-mismatch",
    Severity.CRITICAL,
    holds="released weights must be the output of each run that the release names, or be derived from it",
    cites="specs/protocol/custody.md C5, predicates release and training-segment",
    shows="The run did not produce these weights, and neither its author nor the release's attests a derivation.",
    does_not_show="The weights' origin. A dtype conversion changes the content root, so it must be attested.",
)
@for_each(Release)
def output_mismatch(case: Case, release: Claim[Release]) -> Iterator[RuleInstance]:
    """Look for a derivation of the released tensors from a recorded state of each run (Q15)."""
    claims = case.claims
    root = release.digest(TENSORS)
    for named in release.predicate.runs:
        run = resolve(claims, release, TrainingRun, named)
        if not run.candidates or root is None:
            missing = "the release's content root is" if root is None else "the release's run was withdrawn or is"
            yield undetermined(f"{missing} not in the log", release.index)
        else:
            yield from check_candidates(run, partial(_check_output, case, release, root))


def _check_output(
    case: Case, release: Claim[Release], root: bytes, named: Candidate[TrainingRun]
) -> list[RuleInstance]:
    return [_check_run(case.claims, release, root, named.view, run) for run in named.attestations]


def _check_run(
    claims: Claims, release: Claim[Release], root: bytes, view: Claims, run: Claim[TrainingRun]
) -> RuleInstance:
    tree, outputs = find_tree(view, run), list_outputs(view, run)
    at = (release.index, run.index, *(segment.index for segment in tree.segments[-1:]))
    path = derives(claims, outputs, root, authors={release.author})
    path = path or derives(view, outputs, root, authors={run.author, release.author})
    if path is not None and not path.doubts and not path.new_parameters:
        return passed(*at)
    if path is not None:
        why = path.doubts[0] if path.doubts else f"{path.describe_new()} and come from no state of the run"
        return undetermined(why, *at, *path.indices)
    if not tree.is_closed:
        return undetermined("the run is not closed, so its final weights are not in the log", *at)
    if tree.totals.missing:
        return undetermined("a segment of the run is not in the log, and may state these tensors", *at)
    if not outputs:
        return undetermined("the run's segments state no parameters", *at)
    return failed("the released tensors are no output of the run", *at)


def count_flop(claims: Claims, lineage: Lineage) -> tuple[int, list[str]]:
    """Return the total FLOP in the cited runs' leading segments, and the reasons why that total may be incomplete.

    The total includes the recorder's estimates. With any reason, it is only a lower bound.
    """
    total, gaps = 0, [fact for fact, _ in lineage.missing]
    gaps += [f"the compute of the Hub base {pin.base} is not in the log" for pin in lineage.pins]
    for stage in _list_cited_stages(claims, lineage):
        total += stage.totals.flop + stage.totals.estimated_flop
        gaps += filter(None, [_find_flop_gap(stage)])
    return total, gaps


def count_flop_error(claims: Claims, lineage: Lineage) -> int:
    """Return by how much the recorder's estimates may make the total of ``count_flop`` too high or too low."""
    estimated = sum(stage.totals.estimated_flop for stage in _list_cited_stages(claims, lineage))
    return int(estimated * _ESTIMATE_MARGIN)


def _find_flop_gap(stage: Stage) -> str | None:
    """Return why a stage may have used more FLOP than its segments state."""
    totals, name = stage.totals, stage.run.predicate.name
    if not totals.segments or totals.missing or totals.without_flop:
        return f"run {name} does not state the FLOP of every segment"
    if totals.lower_bounds:
        return f"the compute of run {name} is a lower bound, because some operations could not be counted"
    return None if stage.has_ended else f"run {name} is not closed"


def _list_cited_stages(claims: Claims, lineage: Lineage) -> list[Stage]:
    """Return the stages of the cited runs, each as it was logged when another author cited it."""
    limits = {node.digest: view.before for node, view in reversed(lineage.cited) if node.kind is PartKind.RUN}
    weights = list_lineage_weights(claims.by(lineage.publisher or ""), Model, lineage.root)
    cited = ((run, limits[head]) for head, run in lineage.runs.items() if head in limits)
    stages = (find_stage(claims.by(None, limit), run, weights) for run, limit in cited)
    # Only one of the branches that may have had the weights led to them, so their compute is not added up.
    return [replace(stage, ends=[end for end in stage.ends if not end.is_alternative]) for stage in stages]


@rule(
    "compute-mismatch",
    Severity.MAJOR,
    holds="declared training compute must be the sum over the lineage, and every crossed threshold must be declared",
    cites="Regulation (EU) 2024/1689 Articles 51(2) and 53, Annex XI; Commission guidelines C(2025) 5045",
    shows="The segments in the lineage add up to a different total than declared, or exceed a legal threshold.",
    does_not_show="The compute that was really used: the numbers are self-reported counts or estimates.",
)
@for_each(ContentSummary)
def compute_mismatch(case: Case, summary: Claim[ContentSummary]) -> Iterator[RuleInstance]:
    """Compare the declared compute with the lineage's total. A partial total that is already too high fails."""
    for root in summary.digests(TENSORS):
        yield _check_compute(case.claims, summary, follow_contents(case.claims.by(summary.author), root))


def _find_crossed(declared: int, total: int) -> str | None:
    """Describe the highest legal threshold that the total exceeds and the declared compute does not."""
    crossed = [word for least, word in THRESHOLDS.items() if declared <= least < total]
    return crossed[-1] if crossed else None


def _check_compute(claims: Claims, summary: Claim[ContentSummary], lineage: Lineage) -> RuleInstance:
    stated, (total, gaps) = summary.predicate.compute, count_flop(claims, lineage)
    at = (summary.index, *sorted(run.index for head, run in lineage.runs.items() if lineage.nodes[head].cited))
    declared = 0 if stated is None else int(stated)
    stages = _list_cited_stages(claims, lineage)
    # The recorder's estimate is not the author's word, so only the rest of the total can contradict the author.
    attested = sum(stage.totals.flop for stage in stages)
    if crossed := _find_crossed(declared, attested):
        fact = f"the lineage has {attested} FLOP, over {crossed}; {stated or 'nothing'} is declared"
        return undetermined(fact, *at) if stated is None else failed(fact, *at)
    if stated is not None and attested * _TOLERANCE > declared * (_TOLERANCE + 1):
        return failed(f"the lineage has {attested} FLOP, but only {declared} are declared", *at)
    if crossed := _find_crossed(declared, total):
        fact = f"the lineage has an estimated {total} FLOP, over {crossed}; {stated or 'nothing'} is declared"
        return undetermined(fact, *at)
    if stated is None:
        return undetermined(f"no compute is declared, and {gaps[0]}", *at) if gaps else passed(*at)
    if gaps:
        return undetermined(f"{gaps[0]}: {total} FLOP are stated so far, {declared} declared", *at)
    return _check_excess(lineage, stages, declared, total, at)


def _check_excess(
    lineage: Lineage, stages: list[Stage], declared: int, total: int, at: tuple[int, ...]
) -> RuleInstance:
    """Check that complete runs account for the declared compute, and that it is near the recorder's estimate."""
    # The declared compute may include the runs' later segments and other branches.
    spent = sum(stage.tree.totals.flop for stage in stages)
    if estimated := sum(stage.tree.totals.estimated_flop for stage in stages):
        if total * (1 - _ESTIMATE_MARGIN) <= declared <= (spent + estimated) * (1 + _ESTIMATE_MARGIN):
            return passed(*at)
        return undetermined(f"the lineage has an estimated {total} FLOP, and {declared} are declared", *at)
    if declared * _TOLERANCE > spent * (_TOLERANCE + 1):
        if any(not node.cited and node.kind is not PartKind.DATASET for node in lineage.nodes.values()):
            return passed(
                *at, note=f"{declared - spent} of the declared FLOP may come from sources that are not cited by id"
            )
        for whole in (replace(stage, ends=()) for stage in stages):
            if (gap := _find_flop_gap(whole)) is not None:
                return undetermined(f"{gap}: {spent} FLOP are stated so far, {declared} declared", *at)
        return failed(f"the lineage has only {spent} FLOP, but {declared} are declared", *at)
    return passed(*at)


@rule(
    "summary-mismatch",
    Severity.MAJOR,
    holds="the training content summary must match the attestations of the training datasets",
    cites="Regulation (EU) 2024/1689 Article 53(1)(d); Commission template C(2025) 8311 of 5 December 2025",
    shows="The summary and the dataset attestations contradict each other.",
    does_not_show="The correct version of the facts, or the absence of undeclared training data.",
)
@for_each(ContentSummary)
def summary_mismatch(case: Case, summary: Claim[ContentSummary]) -> Iterator[RuleInstance]:
    """Compare a training content summary's categories, languages and dates with its listed or lineage datasets."""
    own, found = case.claims.by(summary.author), list[RuleInstance]()
    for root in summary.digests(TENSORS):
        lineage = follow_contents(own, root)
        cited = {(node.digest, view.author) for node, view in lineage.cited}
        for used in _list_datasets(lineage):
            for instance in _compare(summary, None, used):
                note = f"{instance.fact}, according to an attestation of {used.author} that is not cited"
                found.append(instance if (used.digest, used.author) in cited else out_of_scope(note, *instance.indices))
    for source in summary.predicate.sources:
        for reference in source.datasets:
            named = resolve(own, summary, Dataset, reference)
            found += check_candidates(named, partial(_compare, summary, source))
            if named.digest is not None and not named.candidates:
                fact = f"dataset {named.digest.hex()[:16]}, which the summary lists, is not in the log"
                found.append(undetermined(fact, summary.index))
    yield from dict.fromkeys(found)
    if all(instance.outcome is Outcome.NOT_APPLICABLE for instance in found):
        yield passed(summary.index)


def _list_datasets(lineage: Lineage) -> Iterator[Candidate[Dataset]]:
    for digest in lineage.datasets:
        for view in lineage.views[digest]:
            if datasets := view.of(Dataset, RECORDS, digest):
                yield Candidate(view, digest, tuple(datasets))


def _compare(summary: Claim[ContentSummary], source: Source | None, used: Candidate[Dataset]) -> Iterator[RuleInstance]:
    """Yield the contradictions between a summary and datasets: those listed under ``source``, or else the lineage's."""
    declared = summary.predicate
    for dataset in used.attestations:
        name, at = dataset.predicate.name, (summary.index, dataset.index)
        left_out = set(dataset.predicate.source_category) - {listed.category for listed in declared.sources}
        if source is None and left_out:
            yield failed(
                f"dataset {name} is in a source category that the summary omits: {', '.join(sorted(left_out))}", *at
            )
        if source is not None and source.category not in dataset.predicate.source_category:
            yield failed(f"the summary lists {name} as {source.category}, but the dataset's attestation does not", *at)
        omitted = set(dataset.predicate.languages) - set(declared.languages)
        if declared.languages and omitted:
            yield failed(f"dataset {name} has a language that the summary omits: {', '.join(sorted(omitted))}", *at)
        last = None if dataset.predicate.collected is None else dataset.predicate.collected.end
        if last is not None and declared.latest_data is not None and last > declared.latest_data:
            yield failed(
                f"{name} was collected until {last}, but the summary's latest data is {declared.latest_data}", *at
            )
