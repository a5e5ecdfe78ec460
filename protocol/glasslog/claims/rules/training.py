"""Custody rules for training runs: initial weights, segment continuity, declared data and replays."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial

from glasslog.claims.disputes.examiners import Weight
from glasslog.claims.disputes.replay_weighing import WeighedReplay
from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.attestation_reader import ORDER_KEY
from glasslog.claims.index.examiner_checks import list_replays
from glasslog.claims.index.run_segments import is_closed, list_segments, summarise_segments
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.weight_derivations import derive_start
from glasslog.claims.index.weights_attribution import Basis, Candidate, Resolution, resolve
from glasslog.claims.index.withdrawals import list_withdrawals
from glasslog.claims.rules.rule_engine import (
    Case,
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
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.examiner_results import Replay
from glasslog.predicates.field_types import HEAD, ORDER, RECORDS, TENSORS, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.training import Seam, TrainingRun, TrainingSegment
from glasslog.text.plurals import count_of


@rule(
    "parent-mismatch",
    Severity.CRITICAL,
    holds="a run that continues a model must start from that model's weights, or from a checked derivation of them",
    cites="specs/protocol/custody.md C1, predicate training-run",
    shows="The initial weights are not those of the named parent, and the run's author attests no derivation.",
    does_not_show="The origin of the initial weights.",
)
@for_each(TrainingRun)
def parent_mismatch(case: Case, run: Claim[TrainingRun]) -> Iterator[RuleInstance]:
    """Look for a checked derivation of the initial weights from the parent (Q15)."""
    if run.predicate.parent is None:
        return
    parent, first = digest_of(run.predicate.parent, TENSORS), digest_of(run.predicate.initial_weights, TENSORS)
    if parent is None or first is None:
        missing = "its parent's content root" if parent is None else "its initial weights"
        yield undetermined(f"the run does not state {missing}", run.index)
    elif (path := derive_start(case.claims, run)) is None:
        yield failed(f"the run starts from {first.hex()[:16]}, but its parent is {parent.hex()[:16]}", run.index)
    elif path.doubts:
        yield undetermined(path.doubts[0], run.index)
    elif 2 * path.new_parameters > (path.parameters or 0):
        yield undetermined(f"most initial weights may not come from the parent: {path.describe_new()}", run.index)
    else:
        note = f"“{run.predicate.name}” starts from a derivation of its parent: {path.describe_new()}"
        yield passed(run.index, note=note if path.new_parameters else "")


@rule(
    "step-gap",
    Severity.CRITICAL,
    holds="a run's segments must be consecutive from start to close, with no update missing",
    cites="specs/protocol/custody.md C4 to C6",
    shows="The run's segments contradict each other. Missing segments and lost updates leave it undetermined.",
    does_not_show="The events between the segments.",
)
@for_each(TrainingRun)
def step_gap(case: Case, run: Claim[TrainingRun]) -> Iterator[RuleInstance]:
    """Check that a run's segments chain by number, head and step, allowing for declared resumes and rollbacks."""
    segments = list_segments(case.claims, run)
    at = (run.index, *(segment.index for segment in segments[-1:]))
    if (found := summarise_segments(case.claims, run, _find_break)) is not None:
        yield replace(found, indices=(run.index, *found.indices))
    elif is_closed(segments):
        yield passed(*at)
    else:
        step = segments[-1].predicate.last_step if segments else 0
        yield undetermined(f"the run is not closed after step {step}: more may follow or be missing", *at)


def find_break(run: Claim[TrainingRun], segments: Sequence[Claim[TrainingSegment]]) -> RuleInstance | None:
    """Return the first contradiction between a run's segments, else the first gap in them, else None."""
    found = _find_break(segments)
    return found and replace(found, indices=(run.index, *found.indices))


def _find_break(segments: Sequence[Claim[TrainingSegment]]) -> RuleInstance | None:
    if not segments:
        return None
    number, head, step = 0, digest_of(segments[0].predicate.run, HEAD), 0
    gaps: list[RuleInstance] = []
    for segment in segments:
        current, at = segment.predicate, (segment.index,)
        lost = next((seam for seam in current.seams if seam.kind == "gap"), None)
        if current.number == number:
            return failed(f"the run has two different segments with number {number}", *at)
        if current.number != number + 1:
            gaps.append(undetermined(f"segment {number + 1} is not in the log, but segment {current.number} is", *at))
        elif digest_of(current.previous_head, HEAD) != head:
            return failed(f"segment {current.number} does not continue the previous segment's hash chain", *at)
        elif lost is not None:
            gaps.append(undetermined(f"segment {current.number} declares {_describe_gap(lost)}", *at))
        elif current.first_step > step + 1:
            return failed(
                f"segment {current.number} skips from step {step} to step {current.first_step}",
                *at,
            )
        elif current.first_step <= step and current.records and not current.seams and current.last_step > step:
            return failed(
                f"segment {current.number} repeats step {current.first_step} without declaring a rollback", *at
            )
        number, head, step = current.number, digest_of(current.head, HEAD), current.last_step
    return gaps[0] if gaps else None


def _describe_gap(gap: Seam) -> str:
    if gap.lost:
        return f"{count_of(gap.lost, 'update')} before step {gap.step} as lost"
    return f"a gap before step {gap.step}, in which the weights may have changed outside training"


@rule(
    "undeclared-data",
    Severity.CRITICAL,
    holds="a run's committed data order must belong to a dataset that the run declares",
    cites="specs/protocol/custody.md C1, specs/protocol/datasets.md D7",
    shows="The run committed to training on a dataset that it does not declare.",
    does_not_show="Which data was used in steps that nobody replayed, or that the run's code holds no data.",
)
@for_each(TrainingRun)
def undeclared_data(case: Case, run: Claim[TrainingRun]) -> Iterator[RuleInstance]:
    """Compare a run's data order, consumed batches and dataset dependencies with its declared datasets (C6)."""
    claims = case.claims
    declared = [resolve(claims, run, Dataset, reference) for reference in run.predicate.datasets]
    roots = {found.digest for found in declared}
    hidden = [
        root
        for dependency in run.predicate.build_definition.resolved_dependencies
        if (root := digest_of(dependency, RECORDS)) is not None and root not in roots
    ]
    order = digest_of(run.predicate.data_order, ORDER) or digest_of(run.predicate.data_order, "sha256")
    at = (run.index, *(found.candidates[0].attestations[0].index for found in declared if found.binds))
    is_own_order = order is not None and any(_has_order(found, order) for found in declared)
    other = None
    if order is not None and not is_own_order:
        other = _find_ordered(claims.by(run.author), order)
    is_own_order = is_own_order or other is not None
    segments = summarise_segments(claims, run, _select_by_batches)
    if hidden:
        yield failed(f"dataset {hidden[0].hex()[:16]} is a dependency of the run but is not declared", *at)
    elif other is not None and roots.isdisjoint(other.digests(RECORDS)):
        yield failed("the run's data order belongs to a dataset that it does not declare", run.index, other.index)
    elif is_own_order and any(segment.consumed and segment.consumed.shuffled for segment in segments):
        yield undetermined("the run declares its dataset's own order, but its rows were shuffled", *at)
    elif any(segment.consumed for segment in segments):
        yield _check_consumed(claims, run, roots - {None}, segments, at)
    elif order is None:
        yield undetermined("the run did not commit to a data order, so its training data cannot be checked", *at)
    elif is_own_order:
        yield passed(*at, note=f"the data order of “{run.predicate.name}” is self-reported")
    else:
        yield undetermined(
            "the run's data order matches no dataset in the log; checking it needs the run's journal", *at
        )


def _select_by_batches(segments: Sequence[Claim[TrainingSegment]]) -> Sequence[TrainingSegment]:
    """Return one segment for each way in which a run's segments commit to their batches."""
    stated = (segment.predicate for segment in segments)
    return list(
        {(each.consumed and bool(each.consumed.shuffled), _lacks_batches(each)): each for each in stated}.values()
    )


def _lacks_batches(segment: TrainingSegment) -> bool:
    return segment.coverage is not None and segment.coverage.steps > (
        segment.consumed.batches if segment.consumed else 0
    )


def _order_of(dataset: Claim[Dataset]) -> bytes | None:
    return digest_of(dataset.predicate.order_root, ORDER)


def _has_order(declared: Resolution[Dataset], order: bytes) -> bool:
    """Return whether a declared dataset is attested with this order of its records."""
    datasets = [each for source in declared.candidates for each in source.attestations]
    for source in declared.candidates if declared.basis is not Basis.ID else ():  # the allowance ignores the order
        datasets += (
            each for each in source.view.of(Dataset, ORDER_KEY, order) if source.digest in each.digests(RECORDS)
        )
    return order in map(_order_of, datasets)


def _find_ordered(own: Claims, order: bytes) -> Claim[Dataset] | None:
    """Return an author's latest dataset whose records have this order."""
    found = reversed(own.of(Dataset, ORDER_KEY, order))
    return next((dataset for dataset in found if _order_of(dataset) == order), None)


@cached
def _list_counting(everyone: Claims, run: Claim[TrainingRun]) -> Sequence[Claim[Replay]]:
    weighed = (WeighedReplay(everyone, replay, run) for replay in list_replays(everyone, run.digest(HEAD)))
    return [replay.claim for replay in weighed if replay.weight is Weight.COUNTS]


def _check_consumed(
    claims: Claims,
    run: Claim[TrainingRun],
    declared: set[bytes | None],
    segments: Sequence[TrainingSegment],
    at: tuple[int, ...],
) -> RuleInstance:
    """Pass a run once a replay that counts has reproduced sampled batches from the ``declared`` datasets."""
    if any(map(_lacks_batches, segments)):
        return undetermined("some of the run's steps commit to no batch, so their data cannot be checked", *at)
    if not run.predicate.datasets:
        return undetermined("order committed, but the run declares no dataset to compare it with", *at)
    first = next(iter(claims.by(run.author).logged.of(TrainingRun, HEAD, run.digest(HEAD))), run)
    replays = _list_counting(claims.everyone, first)
    for replay in replays:
        if replay.predicate.worst_outcome == "diverged":
            return undetermined(f"order committed, but the replay by {replay.author} diverged", *at, replay.index)
    matched = [replay for replay in replays if replay.predicate.batches and replay.predicate.worst_outcome != "unable"]
    for replay in matched:
        if (used := {digest_of(root, RECORDS) for root in replay.predicate.data_roots}) and used <= declared:
            note = (
                f"{replay.author} reproduced the batches of “{run.predicate.name}” from the declared datasets, in the "
                "segments that it replayed"
            )
            return passed(*at, replay.index, note=note)
    if matched:
        fact = f"{matched[0].author} reproduced the batches, but did not show that they come from the declared datasets"
        return undetermined(fact, *at, matched[0].index)
    return undetermined(
        "order committed, not examined: no independent examiner's replay has reproduced its batches", *at
    )


@rule(
    "replay-diverged",
    Severity.CRITICAL,
    holds="every replayed segment must reproduce its committed result",
    cites="specs/protocol/custody.md C10, predicate replay",
    shows="An examiner claims that a segment was not computed as it was committed.",
    does_not_show="The cause of the divergence: a different environment also makes a replay diverge.",
)
@for_each(Replay, select=Case.checks)
def replay_diverged(case: Case, replay: Claim[Replay]) -> Iterator[RuleInstance]:
    """Check the outcome of a replay that counts, and attribute it to the replayed run."""
    worst = replay.predicate.worst_outcome
    where = [str(segment.diverged_at) for segment in replay.predicate.sampled if segment.diverged_at is not None]
    for run in (each.run for each in case.weigh_replay(replay) if each.weight is Weight.COUNTS):
        at = (replay.index, run.index)
        if worst == "diverged":
            place = f" at step {where[0]}" if where else ""
            instance = failed(
                f"the replay by {replay.author} diverged{place} (environment: {replay.predicate.same_environment})",
                *at,
            )
        elif worst == "unable":
            instance = undetermined(f"{replay.author} could not replay a sampled segment", *at)
        else:
            instance = passed(*at)
        yield replace(instance, charged=run.index)


@rule(
    "beacon-early",
    Severity.MAJOR,
    holds="the beacon that chose a replay's sample must come after the segments from which the sample was drawn",
    cites="specs/protocol/custody.md C10",
    shows="The replay's author used a beacon that the trainer could have known, so the replay confirms nothing.",
    does_not_show="Any fault of the trainer, or the trainer's actual knowledge of the sample.",
)
@for_each(Replay, select=Case.checks)
def beacon_early(case: Case, replay: Claim[Replay]) -> Iterator[RuleInstance]:
    """Check that the log root used as a replay's randomness beacon is newer than the segments that it counts."""
    for weighed in case.weigh_replay(replay)[:1]:  # anybody can attest the run again, with other segments
        at, size = (replay.index, weighed.run.index), weighed.beacon_size
        if size is None and case.claims.store.searches_index:  # an audit may find that it is too early
            yield undetermined("the search index cannot find the log root that is the beacon", *at)
        elif size is None:
            fact = "the replay's beacon is not a root of this log"
            # The examiner chose the beacon, so a model's assessment only notes this.
            yield undetermined(fact, *at) if case.scope is None else out_of_scope(fact, *at)
        elif weighed.fault is None:
            yield passed(*at)
        elif weighed.fault == "beacon":
            fact = f"its beacon is the log root at size {size}, too early: the run's segments were not all logged yet"
            yield failed(fact, replay.index)


@rule(
    "data-committed-late",
    Severity.MAJOR,
    holds="a dataset must be attested before a run trains on it",
    cites="specs/protocol/attestations.md V9, predicate dataset",
    shows="The dataset's records were committed only after the run was attested.",
    does_not_show="Any change to the records between the two attestations.",
)
@for_each(TrainingRun)
def data_committed_late(case: Case, run: Claim[TrainingRun]) -> Iterator[RuleInstance]:
    """Check that each dataset was logged before the run that uses it. A correction keeps the original's date."""
    for root in filter(None, (digest_of(reference, RECORDS) for reference in run.predicate.datasets)):
        if earlier := case.claims.citing(run).by(None, run.index).logged.of(Dataset, RECORDS, root):
            yield passed(run.index, earlier[0].index)
        elif later := case.claims.by(run.author).logged.of(Dataset, RECORDS, root):
            yield failed(f"dataset {root.hex()[:16]} was attested after the run", run.index, later[0].index)


@rule(
    "withdrawn-used",
    Severity.MAJOR,
    holds="a run must not start from a withdrawn dataset or model",
    cites="specs/protocol/attestations.md V8, predicate withdrawal",
    shows="The cited author had withdrawn the run's dataset or base model before the run was attested.",
    does_not_show="Any knowledge of the withdrawal by the run's operator.",
)
@for_each(TrainingRun)
def withdrawn_used(case: Case, run: Claim[TrainingRun]) -> Iterator[RuleInstance]:
    """Look for withdrawals of a run's inputs that were logged before the run.

    A corrected error does not count. Nor does any withdrawal of a Hub base: its reference relies on no attestation.
    """
    claims = case.claims
    versions = claims.by(run.author).logged.of(TrainingRun, HEAD, run.digest(HEAD))
    began = versions[0].index if versions else run.index  # a corrected run began with its first version
    used: list[tuple[type[Model | Dataset], Resource | None]] = [(Dataset, each) for each in run.predicate.datasets]
    for kind, reference in (*used, (Model, run.predicate.parent)):
        found = resolve(claims, run, kind, reference)
        has_errors = found.basis is Basis.NONE
        view = claims.logged if has_errors else claims
        found = resolve(view, run, kind, reference) if has_errors else found
        if found.digest is not None:
            earlier = partial(resolve, view.by(view.author, began), run, kind, reference)
            check = partial(_check_withdrawals, run, earlier, began, has_errors=has_errors)
            yield from list(check_candidates(found, check)) or [passed(run.index)]


def _check_withdrawals(
    run: Claim[TrainingRun],
    earlier: Callable[[], Resolution[Model | Dataset]],
    began: int,
    used: Candidate[Model | Dataset],
    *,
    has_errors: bool,
) -> Iterator[RuleInstance]:
    """Fail if the source's author had withdrawn all the referenced attestations, or all its releases of the source."""
    view, digest = used.view.by(used.author, began), used.digest

    def list_referenced() -> Iterator[Claim[Predicate]]:
        yield from (claim for claim in used.attestations if claim.index < began)
        # Under the allowance, other attestations may have stood for the source when the run began.
        for source in earlier().candidates if used.attestations[0].index < began else ():
            yield from filter(used.view.counts, source.attestations)

    for group in (list_referenced(), view.of(Release, TENSORS, digest)):
        withdrawals = (
            next((w for w in list_withdrawals(view, claim) if has_errors or w.predicate.reason != "error"), None)
            for claim in group
        )
        if (first := next(withdrawals, None)) is not None and None not in withdrawals:
            yield failed(f"{digest.hex()[:16]} had been withdrawn ({first.predicate.reason})", run.index, first.index)
            return
