"""Custody rules for training runs: initial weights, segment continuity, declared data and replays."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial

from glasslog.claims.disputes.examiners import Weight
from glasslog.claims.disputes.replay_weighing import WeighedReplay, covers
from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.attestation_reader import ORDER_KEY
from glasslog.claims.index.examiner_checks import list_replays
from glasslog.claims.index.run_history import Stage, find_first_parent, find_stage
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.weight_derivations import derive_start
from glasslog.claims.index.weights_attribution import Basis, Candidate, Resolution, resolve
from glasslog.claims.index.withdrawals import list_withdrawals
from glasslog.claims.lineage.work_inputs import list_inputs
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
from glasslog.predicates.field_types import HEAD, ORDER, RECORDS, STATEMENT, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun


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
    elif parent != first and parent == find_first_parent(case.claims, run):  # an earlier stage started from it
        yield passed(run.index)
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
    holds="a run's segments must be consecutive from its start to its close or to the model, with no update missing",
    cites="specs/protocol/custody.md C4 to C6",
    shows="The run's segments contradict each other. Missing segments and lost updates leave it undetermined.",
    does_not_show="The events between the segments.",
)
@for_each(TrainingRun)
def step_gap(case: Case, run: Claim[TrainingRun]) -> Iterator[RuleInstance]:
    """Check that a run's segments chain by number, head and step, allowing for declared resumes and rollbacks."""
    stage = find_stage(case.claims, run, case.weights)
    at = (run.index, *(segment.index for segment in stage.last_segments[-1:]))
    if (found := stage.find_break()) is not None:
        yield (failed if found.is_contradiction else undetermined)(found.fact, run.index, found.segment.index)
    elif stage.has_ended:
        yield passed(*at)
    else:
        last = stage.tree.open_leaves[-1:]
        step = last[0].predicate.last_step if last else 0
        fact = f"the run is not closed after step {step}: more may follow or be missing"
        yield undetermined(fact, run.index, *(segment.index for segment in last))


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
    stage = find_stage(claims, run, case.weights)
    if hidden:
        yield failed(f"dataset {hidden[0].hex()[:16]} is a dependency of the run but is not declared", *at)
    elif other is not None and roots.isdisjoint(other.digests(RECORDS)):
        yield failed("the run's data order belongs to a dataset that it does not declare", run.index, other.index)
    elif is_own_order and stage.totals.shuffled:
        yield undetermined("the run declares its dataset's own order, but its rows were shuffled", *at)
    elif stage.totals.with_batches:
        yield _check_consumed(case, stage, roots - {None}, at)
    elif order is None:
        yield undetermined("the run did not commit to a data order, so its training data cannot be checked", *at)
    elif is_own_order:
        yield passed(*at, note=f"the data order of “{run.predicate.name}” is self-reported")
    else:
        yield undetermined(
            "the run's data order matches no dataset in the log; checking it needs the run's journal", *at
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
def _list_counting(everyone: Claims, run: Claim[TrainingRun], weights: frozenset[bytes]) -> Sequence[WeighedReplay]:
    weighed = (WeighedReplay(everyone, replay, run, weights) for replay in list_replays(everyone, run.digest(HEAD)))
    return [replay for replay in weighed if replay.weight is Weight.COUNTS]


def _check_consumed(case: Case, stage: Stage, declared: set[bytes | None], at: tuple[int, ...]) -> RuleInstance:
    """Pass a stage once a replay that counts has reproduced sampled batches from the ``declared`` datasets."""
    claims, run = case.claims, stage.run
    if stage.totals.lacking_batches:
        return undetermined("some of the run's steps commit to no batch, so their data cannot be checked", *at)
    if not run.predicate.datasets:
        return undetermined("order committed, but the run declares no dataset to compare it with", *at)
    if run.predicate.unnamed_models:
        return undetermined("order committed, but the run loaded models that it does not name", *at)
    first = next(iter(claims.by(run.author).logged.of(TrainingRun, HEAD, run.digest(HEAD))), run)
    replays = _list_counting(claims.everyone, first, case.weights)
    for claim in (replay.claim for replay in replays if replay.flags):
        return undetermined(f"order committed, but the replay by {claim.author} diverged", *at, claim.index)
    matched = [replay for replay in replays if replay.matches and replay.claim.predicate.batches]
    confirming = [replay for replay in matched if _read_only(replay.claim.predicate, declared)]
    if covers(confirming, stage):
        claim = next((each for each in confirming if covers([each], stage)), confirming[0]).claim
        note = (
            f"{claim.author} reproduced the batches of “{run.predicate.name}” from the declared datasets, in the "
            "segments that it replayed"
        )
        return passed(*at, claim.index, note=note)
    if covers(matched, stage):
        claim = next(replay for replay in matched if replay not in confirming).claim
        fact = f"{claim.author} reproduced the batches, but did not show that they come from the declared datasets"
        return undetermined(fact, *at, claim.index)
    return undetermined(
        "order committed, not examined: no independent examiner's replay has reproduced its batches", *at
    )


def _read_only(replay: Replay, declared: set[bytes | None]) -> bool:
    """Return whether a replay names the data that it read, and all of it is declared."""
    return bool(replay.data_roots) and all(digest_of(root, RECORDS) in declared for root in replay.data_roots)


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
    holds="a run must commit to the records of each of its datasets",
    cites="specs/protocol/attestations.md V9, predicates dataset and training-run",
    shows="This rule never fails. It is undetermined if a run gives a dataset only by name, which commits to nothing.",
    does_not_show="The time of the training. A run that names a records root has committed to that data by itself.",
)
@for_each(TrainingRun)
def data_committed_late(case: Case, run: Claim[TrainingRun]) -> Iterator[RuleInstance]:
    """Check that a run names each dataset by its records root or by an id, and note a description that came later."""
    for reference in run.predicate.datasets:
        if (root := digest_of(reference, RECORDS)) is None:
            if digest_of(reference, STATEMENT) is None:
                yield undetermined("the run names a dataset without its records root", run.index)
        elif earlier := case.claims.citing(run).by(None, run.index).logged.of(Dataset, RECORDS, root):
            yield passed(run.index, earlier[0].index)
        elif later := case.claims.by(run.author).logged.of(Dataset, RECORDS, root):
            note = f"the run committed to dataset {root.hex()[:16]}, whose source and licence were attested later"
            yield passed(run.index, later[0].index, note=note)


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
    for _, kind, reference in sorted(list_inputs(run.predicate), key=lambda each: each.kind is Model):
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
