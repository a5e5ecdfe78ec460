"""Trainings: where they began, whether they go on without a break, on what, and whether a replay agrees."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial

from glasslog.claims.attribution import Basis, Candidate, resolve
from glasslog.claims.claim import Claim, digest_of
from glasslog.claims.derivations import derive_start
from glasslog.claims.rule import Case, Judged, Severity, failed, passed, rule, unable, weigh
from glasslog.claims.runs import is_closed, list_segments
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.examining import Replay
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.training_run import TrainingRun
from glasslog.predicates.training_segment import TrainingSegment
from glasslog.predicates.values import HEAD, ORDER, RECORDS, TENSORS, Resource


@rule(
    "parent-mismatch",
    Severity.CRITICAL,
    holds="a run that continues a model begins with that model's tensors, or with a checked derivation of them",
    cites="specs/custody.md C1, predicate training-run",
    shows="The first parameters are not those of the named parent, and the run's author attests no derivation.",
    does_not_show="What they are.",
)
def parent_mismatch(case: Case) -> Iterator[Judged]:
    """Look for a checked derivation of the initial weights from the parent (Q15)."""
    for run in case.every(TrainingRun):
        if run.said.parent is None:
            continue
        parent, first = digest_of(run.said.parent, TENSORS), digest_of(run.said.initial_weights, TENSORS)
        if parent is None or first is None:
            missing = "its parent's content root" if parent is None else "its initial weights"
            yield unable(f"the run does not state {missing}", run.index)
        elif (path := derive_start(case.claims, run)) is None:
            yield failed(f"the run begins with {first.hex()[:16]}, its parent is {parent.hex()[:16]}", run.index)
        elif path.doubts:
            yield unable(path.doubts[0], run.index)
        elif 2 * path.new_parameters > (path.parameters or 0):
            yield unable(f"the initial weights may be mostly not the parent's: {path.describe_new()}", run.index)
        else:
            note = f"“{run.said.name}” starts from a derivation of its parent: {path.describe_new()}"
            yield passed(run.index, note=note if path.new_parameters else "")


@rule(
    "step-gap",
    Severity.CRITICAL,
    holds="a run's segments follow one another from its start to its close, and no update is missing",
    cites="specs/custody.md C4 to C6",
    shows="The run's segments contradict each other. Missing segments and lost updates leave it undetermined.",
    does_not_show="What happened in between.",
)
def step_gap(case: Case) -> Iterator[Judged]:
    """Join each run's segments by number, head and step, and read the seams they declare."""
    for run in case.every(TrainingRun):
        segments = list_segments(case.claims, run)
        at = (run.index, *(segment.index for segment in segments[-1:]))
        if (found := find_break(run, segments)) is not None:
            yield found
        elif is_closed(segments):
            yield passed(*at)
        else:
            step = segments[-1].said.last_step if segments else 0
            yield unable(f"the run is not closed after step {step}: more may follow or be missing", *at)


def find_break(run: Claim[TrainingRun], segments: Sequence[Claim[TrainingSegment]]) -> Judged | None:
    """Return the first contradiction between a run's segments, else the first gap in them, else None."""
    number, head, step = 0, run.digest(HEAD), 0
    gaps: list[Judged] = []
    for segment in segments:
        said, at = segment.said, (run.index, segment.index)
        lost = next((seam for seam in said.seams if seam.kind == "gap"), None)
        if said.number == number:
            return failed(f"there are two segments {number} that differ", *at)
        if said.number != number + 1:
            gaps.append(unable(f"segment {number + 1} is not in the log, and segment {said.number} is", *at))
        elif digest_of(said.previous_head, HEAD) != head:
            return failed(f"segment {said.number} does not go on from the head before it", *at)
        elif lost is not None:
            gaps.append(
                unable(f"segment {said.number} declares {lost.lost} updates before step {lost.step} as lost", *at)
            )
        elif said.first_step > step + 1:
            return failed(f"segment {said.number} begins at step {said.first_step}, after step {step}", *at)
        elif said.first_step <= step and said.records and not said.seams and said.last_step > step:
            return failed(f"segment {said.number} takes step {said.first_step} again and does not say so", *at)
        number, head, step = said.number, digest_of(said.head, HEAD), said.last_step
    return gaps[0] if gaps else None


@rule(
    "undeclared-data",
    Severity.CRITICAL,
    holds="the order of data that a run committed to is of data sets that it declares",
    cites="specs/custody.md C1, specs/datasets.md D7",
    shows="The run committed to going through a data set that it does not declare.",
    does_not_show="What a run trained on that committed to a sampler's digest: that takes its journal.",
)
def undeclared_data(case: Case) -> Iterator[Judged]:
    """Compare the committed order, and the data sets among the dependencies, with what is declared."""
    claims = case.claims
    by_order: dict[tuple[str, bytes | None], Claim[Dataset]] | None = None
    for run in case.every(TrainingRun):
        declared = [resolve(claims, run, Dataset, reference) for reference in run.said.datasets]
        datasets = [dataset for found in declared for each in found.candidates for dataset in each.attestations]
        roots = {found.digest for found in declared}
        hidden = [
            root
            for one in run.said.build_definition.resolved_dependencies
            if (root := digest_of(one, RECORDS)) is not None and root not in roots
        ]
        order = digest_of(run.said.data_order, ORDER) or digest_of(run.said.data_order, "sha256")
        at = (run.index, *(found.candidates[0].attestations[0].index for found in declared if found.binds))
        if hidden:
            yield failed(f"data set {hidden[0].hex()[:16]} is among its dependencies and not declared", *at)
        elif order is None:
            yield unable("it committed to no order of its data, which would show what it went through", *at)
        elif any(digest_of(dataset.said.order_root, ORDER) == order for dataset in datasets):
            yield passed(*at)
        else:
            if by_order is None:
                by_order = {(own.author, digest_of(own.said.order_root, ORDER)): own for own in claims.every(Dataset)}
            other = by_order.get((run.author, order))
            if other is None:
                yield unable("its data order is of no data set here: its journal would show what it trained on", *at)
            elif roots.isdisjoint(other.digests(RECORDS)):
                yield failed("its data order is that of a data set that it does not declare", run.index, other.index)
            else:
                yield passed(*at)


@rule(
    "replay-diverged",
    Severity.CRITICAL,
    holds="no segment that was carried out again came out otherwise",
    cites="specs/custody.md C10, predicate replay",
    shows="An examiner claims that a segment was not computed as it was committed.",
    does_not_show="Why: another environment diverges too.",
)
def replay_diverged(case: Case) -> Iterator[Judged]:
    """Read the outcomes of all replays, whoever's. They are charged to the run."""
    for replay in case.checks(Replay):
        worst = [one.outcome for one in replay.said.sampled] + [replay.said.outcome]
        where = [str(one.diverged_at) for one in replay.said.sampled if one.diverged_at is not None]
        for run in _list_replayed(case, replay):
            at = (replay.index, run.index)
            if "diverged" in worst:
                place = f" at step {where[0]}" if where else ""
                judged = failed(
                    f"{replay.author} saw it diverge{place}, environment {replay.said.same_environment}", *at
                )
            elif "unable" in worst:
                judged = unable(f"{replay.author} could not carry out a sampled segment again", *at)
            else:
                judged = passed(*at)
            yield replace(judged, charged=run.index)


def _list_replayed(case: Case, replay: Claim[Replay]) -> list[Claim[TrainingRun]]:
    heads = dict.fromkeys([digest_of(replay.said.run, HEAD), *replay.digests(HEAD)])
    return [run for head in heads for run in case.checked(TrainingRun, head)]


@rule(
    "beacon-early",
    Severity.MAJOR,
    holds="what chose a replay's sample came after the run's last segment",
    cites="specs/custody.md C10",
    shows="Whoever trained could have known which segments would be looked at.",
    does_not_show="That it did.",
)
def beacon_early(case: Case) -> Iterator[Judged]:
    """Find the beacon among the roots of heights, and compare its size with the last segment's index."""
    claims, logged = case.claims, case.claims.logged  # a withdrawn segment was still logged after the beacon
    for replay in case.checks(Replay):
        size = claims.size_at(digest_of(replay.said.beacon, "sha256"))
        for run in _list_replayed(case, replay):
            last = max((segment.index for segment in list_segments(logged, run)), default=None)
            if size is None or last is None:
                missing = "its beacon is the root of no height here" if size is None else "its run has no segment here"
                yield unable(missing, replay.index, run.index)
            elif size > last:
                yield passed(replay.index, last)
            else:
                fact = f"a replay's beacon is the root at size {size}, the run went on at log index {last}"
                yield replace(failed(fact, replay.index, last), charged=run.index)


@rule(
    "data-committed-late",
    Severity.MAJOR,
    holds="a data set is committed to before a run on it begins",
    cites="specs/statements.md V9, predicate dataset",
    shows="The records were fixed only after the run that is said to be on them was stated.",
    does_not_show="That they were changed in between.",
)
def data_committed_late(case: Case) -> Iterator[Judged]:
    """Compare log indices of run and dataset. A corrected attestation keeps the date of the first commitment."""
    for run in case.every(TrainingRun):
        for root in filter(None, (digest_of(reference, RECORDS) for reference in run.said.datasets)):
            if earlier := case.claims.by(None, run.index).logged.of(Dataset, RECORDS, root):
                yield passed(run.index, earlier[0].index)
            elif later := case.claims.by(run.author).logged.of(Dataset, RECORDS, root):
                yield failed(f"data set {root.hex()[:16]} was stated after the run", run.index, later[0].index)


@rule(
    "withdrawn-used",
    Severity.MAJOR,
    holds="no run begins on a data set or a model that had been withdrawn",
    cites="specs/statements.md V8, predicate withdrawal",
    shows="What the run is on had been withdrawn, by the author that it cites, before the run was stated.",
    does_not_show="That whoever ran it knew.",
)
def withdrawn_used(case: Case) -> Iterator[Judged]:
    """Look for withdrawals, logged before the run, of the attestations that it refers to.

    An error that its author corrected does not count, nor does one of a pinned base, which relies on no attestation.
    """
    claims = case.claims
    for run in case.every(TrainingRun):
        versions = claims.by(run.author).logged.of(TrainingRun, HEAD, run.digest(HEAD))
        began = min(
            (each.index for each in versions), default=run.index
        )  # a corrected run began with its first version
        used: list[tuple[type[Model | Dataset], Resource | None]] = [(Dataset, each) for each in run.said.datasets]
        for kind, reference in (*used, (Model, run.said.parent)):
            found = resolve(claims, run, kind, reference)
            has_errors = found.basis is Basis.NONE
            found = resolve(claims.logged, run, kind, reference) if has_errors else found
            if found.digest is not None:
                judge = partial(_judge_withdrawals, run, found.digest, began, has_errors=has_errors)
                yield from list(weigh(found, judge)) or [passed(run.index)]


def _judge_withdrawals(
    run: Claim[TrainingRun], digest: bytes, began: int, used: Candidate[Model | Dataset], *, has_errors: bool
) -> Iterator[Judged]:
    """Fail if the author had withdrawn each of the attestations that are meant, or each of its releases."""
    view = used.view.by(used.author, began)
    groups: tuple[Sequence[Claim[Predicate]], ...] = (used.attestations, view.of(Release, TENSORS, digest))
    for group in groups:
        withdrawals = [
            next((found for found in view.withdrawing(claim) if has_errors or found.said.reason != "error"), None)
            for claim in group
            if claim.index < began
        ]
        if withdrawals and None not in withdrawals and (first := withdrawals[0]) is not None:
            yield failed(f"{digest.hex()[:16]} had been withdrawn ({first.said.reason})", run.index, first.index)
            return
