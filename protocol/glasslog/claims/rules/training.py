"""Trainings: where they began, whether they go on without a break, on what, and whether a replay agrees."""

from __future__ import annotations

from collections.abc import Iterator

from glasslog.claims.claim import Claim, digest_of
from glasslog.claims.derivations import derive_start
from glasslog.claims.ledger import Claims
from glasslog.claims.lineage import list_data, list_segments
from glasslog.claims.rule import Case, Judged, Severity, failed, passed, rule, unable
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.examining import Replay
from glasslog.predicates.model import Model
from glasslog.predicates.pinning import read_pin
from glasslog.predicates.training_run import TrainingRun
from glasslog.predicates.training_segment import TrainingSegment
from glasslog.predicates.values import HEAD, ORDER, RECORDS, TENSORS
from glasslog.predicates.withdrawal import Withdrawal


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
    for run in case.claims.every(TrainingRun):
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
    shows="Updates of the run are not committed to, or are declared as lost.",
    does_not_show="What happened in between.",
)
def step_gap(case: Case) -> Iterator[Judged]:
    """Join each run's segments by number, head and step, and read the seams they declare."""
    for run in case.claims.every(TrainingRun):
        yield _judge_run(run, list_segments(case.claims, run))


def _judge_run(run: Claim[TrainingRun], segments: list[Claim[TrainingSegment]]) -> Judged:
    number, head, step = 0, run.digest(HEAD), 0
    for segment in segments:
        said, at = segment.said, (run.index, segment.index)
        if said.number == number:
            return failed(f"there are two segments {number} that differ", *at)
        if said.number != number + 1:
            return failed(f"segment {said.number} follows segment {number}", *at)
        if digest_of(said.previous_head, HEAD) != head:
            return failed(f"segment {said.number} does not go on from the head before it", *at)
        gap = next((seam for seam in said.seams if seam.kind == "gap"), None)
        if gap is not None:
            return failed(f"segment {said.number} declares {gap.lost} updates before step {gap.step} as lost", *at)
        if said.first_step > step + 1:
            return failed(f"segment {said.number} begins at step {said.first_step}, after step {step}", *at)
        if said.first_step <= step and said.records and not said.seams and said.last_step > step:
            return failed(f"segment {said.number} takes step {said.first_step} again and does not say so", *at)
        number, head, step = said.number, digest_of(said.head, HEAD), said.last_step
    indices = (run.index, *(segment.index for segment in segments[-1:]))
    if not segments or segments[-1].said.closed not in ("finished", "aborted"):
        return unable(f"the run is not closed after step {step}: more may follow or be missing", *indices)
    return passed(*indices)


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
    by_order = {digest_of(one.said.order_root, ORDER): one for one in claims.every(Dataset)}
    by_order.pop(None, None)
    for run in claims.every(TrainingRun):
        declared = list_data(claims, run)
        roots = {root for root, _ in declared}
        hidden = [
            root
            for one in run.said.build_definition.resolved_dependencies
            if (root := digest_of(one, RECORDS)) is not None and root not in roots
        ]
        order = digest_of(run.said.data_order, ORDER) or digest_of(run.said.data_order, "sha256")
        other = by_order.get(order)
        at = (run.index, *(one.index for _, one in declared if one is not None))
        if hidden:
            yield failed(f"data set {hidden[0].hex()[:16]} is among its dependencies and not declared", *at)
        elif other is not None and not roots & set(other.digests(RECORDS)):
            yield failed("its data order is that of a data set that it does not declare", run.index, other.index)
        elif other is not None:
            yield passed(*at)
        elif order is None:
            yield unable("it committed to no order of its data, which would show what it went through", *at)
        else:
            yield unable("its data order is of no data set here: its journal would show what it trained on", *at)


@rule(
    "replay-diverged",
    Severity.CRITICAL,
    holds="no segment that was carried out again came out otherwise",
    cites="specs/custody.md C10, predicate replay",
    shows="An examiner claims that a segment was not computed as it was committed.",
    does_not_show="Why: another environment diverges too.",
)
def replay_diverged(case: Case) -> Iterator[Judged]:
    """Read the outcomes of all replays, whoever's."""
    for replay in case.claims.every(Replay):
        worst = [one.outcome for one in replay.said.sampled] + [replay.said.outcome]
        where = [str(one.diverged_at) for one in replay.said.sampled if one.diverged_at is not None]
        if "diverged" in worst:
            place = f" at step {where[0]}" if where else ""
            fact = f"{replay.author} saw it diverge{place}, environment {replay.said.same_environment}"
            yield failed(fact, replay.index)
        elif "unable" in worst:
            yield unable("a sampled segment could not be carried out again", replay.index)
        else:
            yield passed(replay.index)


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
    for replay in claims.every(Replay):
        size = claims.size_at(digest_of(replay.said.beacon, "sha256"))
        last = max(
            (one.index for run in logged.of(TrainingRun, HEAD, digest_of(replay.said.run, HEAD))
             for one in list_segments(logged, run)),
            default=None,
        )  # fmt: skip
        if size is None or last is None:
            missing = "its beacon is the root of no height here" if size is None else "its run has no segment here"
            yield unable(missing, replay.index)
        elif size > last:
            yield passed(replay.index, last)
        else:
            fact = f"its beacon is the root at size {size}, the run went on at log index {last}"
            yield failed(fact, replay.index, last)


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
    for run in case.claims.every(TrainingRun):
        for root, dataset in list_data(case.claims.logged, run):
            if dataset is None:
                continue
            late = dataset.index > run.index
            fact = f"data set {root.hex()[:16]} was stated after the run"
            yield failed(fact, run.index, dataset.index) if late else passed(run.index, dataset.index)


@rule(
    "withdrawn-used",
    Severity.MAJOR,
    holds="no run begins on a data set or a model that had been withdrawn",
    cites="specs/statements.md V8, predicate withdrawal",
    shows="What the run is on had been withdrawn, by who stated it, before the run was stated.",
    does_not_show="That whoever ran it knew.",
)
def withdrawn_used(case: Case) -> Iterator[Judged]:
    """Look for withdrawals, by the author of what is used, that stand before the run."""
    claims = case.claims
    for run in claims.every(TrainingRun):
        used = [(RECORDS, root) for root, _ in list_data(claims, run)]
        parent = digest_of(run.said.parent, TENSORS)
        if parent is not None:
            used.append((TENSORS, parent))
        earlier = claims.logged.of(TrainingRun, HEAD, run.digest(HEAD))  # a corrected run began with its first version
        began = min((each.index for each in earlier if each.author == run.author), default=run.index)
        is_pinned = read_pin(run.said.parent) is not None
        for algorithm, digest in used:
            found = _find_withdrawal(claims, algorithm, digest, began, is_pinned=digest == parent and is_pinned)
            if found is None:
                yield passed(run.index)
            else:
                fact = f"{digest.hex()[:16]} had been withdrawn ({found.said.reason})"
                yield failed(fact, run.index, found.index)


def _find_withdrawal(
    claims: Claims, algorithm: str, digest: bytes, before: int, *, is_pinned: bool
) -> Claim[Withdrawal] | None:
    """Return the first withdrawal of some content by an author of it, except errors that the author corrected.

    A pinned base relies on no attestation, so an erroneous one does not affect it.
    """
    about = claims.logged.about(algorithm, digest)
    authors = {claim.author for claim in about if not isinstance(claim.said, Withdrawal)}
    corrected = {claim.author for claim in about if isinstance(claim.said, Model | Dataset) and claims.counts(claim)}
    for withdrawal in claims.of(Withdrawal, algorithm, digest):
        is_corrected = withdrawal.said.reason == "error" and (is_pinned or withdrawal.author in corrected)
        if withdrawal.index < before and withdrawal.author in authors and not is_corrected:
            return withdrawal
    return None
