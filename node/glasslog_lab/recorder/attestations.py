"""Build the attestations for a recorded run, its segments and a replay from the run's journal.

The run's attestation contains only the fields that its owner chooses to publish. The run ID commits to the rest, which
can be revealed by sharing the journal's start record (specs/protocol/custody.md, C1).
"""

from __future__ import annotations

import math
import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from decimal import Decimal
from fractions import Fraction
from typing import Any, Literal, cast

import cbor2

from glasslog.crypto import merkle
from glasslog.custody import Event, EventKind, Record, RunStart, Segment
from glasslog.custody.run_records import LOSS, ROWS, SHUFFLED
from glasslog.encoding.statement import Statement
from glasslog.errors import DecodeError
from glasslog.predicates.base import Subject
from glasslog.predicates.examiner_results import Replay, ReplayedSegment
from glasslog.predicates.field_types import HEAD, RECORDS, STEPS, TENSORS, Commitment, Resource
from glasslog.predicates.training import (
    BUILD_TYPE,
    LOSS_POINTS_MAX,
    BuildDefinition,
    ComputeEstimate,
    Consumed,
    LossPoint,
    Seam,
    TrainingRun,
    TrainingSegment,
)
from glasslog_lab.recorder.environment import (
    BATCH_FORMAT,
    BUDGET,
    DATASETS,
    FLOP_ESTIMATE,
    FLOP_LOWER_BOUND,
    KIT,
    LOSS_CURVE,
)
from glasslog_lab.recorder.journal import Journal
from glasslog_lab.recorder.replay.segments import ReplayOutcome

PUBLISHABLE = "hyperparameters", "environment", "seed"
_SEAMS: dict[EventKind, Literal["gap", "resume", "rollback"]] = {
    EventKind.GAP: "gap",
    EventKind.RESUME: "resume",
    EventKind.ROLLBACK: "rollback",
}
_PROBABILITY_PLACES = 12
_FLOP_MOST = 1e32  # a step's values are any floats
_LOSS_LEAST, _LOSS_MOST = 1e-30, 1e40  # the magnitudes that fit a decimal field


@dataclass(frozen=True, slots=True, kw_only=True)
class RunDetails:
    """Facts about a run that are not in its journal. ``publish`` is a subset of ``PUBLISHABLE``."""

    publish: Collection[str] = ()
    datasets: tuple[Resource, ...] = ()
    dependencies: tuple[Resource, ...] = ()
    parent: Resource | None = None
    other_models: tuple[Resource, ...] = ()
    unnamed_models: int = 0


def run_statement(start: RunStart, facts: RunDetails | None = None) -> Statement:
    """Return a run's ``training-run`` attestation, deterministically.

    Raises:
        DecodeError: PRED-nn or STMT-nn if a published value is invalid.
        ValueError: ``publish`` has an unknown name.
    """
    facts = facts or RunDetails()
    if not set(facts.publish) <= set(PUBLISHABLE):
        raise ValueError(f"only these can be published: {', '.join(PUBLISHABLE)}")
    chosen: dict[str, Any] = dict(start.hyperparameters) if "hyperparameters" in facts.publish else {}
    if "seed" in facts.publish and start.seed is not None:
        chosen["seed"] = str(start.seed)
    roots = [bytes.fromhex(root) for root in start.environment.get(DATASETS, "").split()]
    roots += [start.dataset] if start.dataset else []
    recorded = tuple(Resource(digest={RECORDS: root}) for root in roots)
    kit = start.environment.get(KIT, "")
    predicate = TrainingRun(
        name=start.name,
        build_definition=BuildDefinition(
            build_type=BUILD_TYPE, external_parameters=chosen, resolved_dependencies=facts.dependencies
        ),
        level="L2" if start.level else "L0",
        commits=cast("Any", start.commits),
        initial_weights=_commit(TENSORS, start.initial_params),
        parent=facts.parent,
        datasets=facts.datasets or recorded,
        other_models=facts.other_models,
        unnamed_models=facts.unnamed_models or None,
        data_order=_commit("sha256", start.data_order),
        environment_facts=dict(start.environment) if "environment" in facts.publish else None,
        kit=_commit("sha256", bytes.fromhex(kit) if re.fullmatch("[0-9a-f]{64}", kit) else None),
        world_size=start.world_size,
        started=format_time(start.started),
    )
    subject = Subject(start.name, {HEAD: start.run})
    try:
        return predicate.statement(subject)
    except DecodeError as error:
        if error.code != "STMT-01":
            raise
    # A large mixture fits only without the IDs of its datasets' attestations. Readers find those by their roots.
    return replace(predicate, datasets=tuple(map(_cite_by_root, predicate.datasets))).statement(subject)


def _cite_by_root(dataset: Resource) -> Resource:
    root = (dataset.digest or {}).get(RECORDS)
    return dataset if root is None else Resource(digest={RECORDS: root})


def segment_statement(start: RunStart, segment: Segment, records: Sequence[bytes]) -> Statement:
    """Return a segment's ``training-segment`` attestation, deterministically; raises PRED-nn.

    At a checkpoint the weights are a second subject, so that a search for them finds the run. Optional fields
    depend on keys of the start, so that the journals of earlier releases keep their attestations.
    """
    events = [Record.from_items(cbor2.loads(data)).event for data in records]  # the journal's reader has verified them
    at_checkpoint = bool(events) and events[-1].kind is EventKind.CHECKPOINT
    optimizer = next(
        (event.optimizer for event in reversed(events) if event.kind in (EventKind.STEP, EventKind.CHECKPOINT)), None
    )
    heads = next(filter(None, (event.rank_heads for event in reversed(events))), None)
    ending: Literal["aborted", "finished"] = "aborted" if events and events[-1].is_abort else "finished"
    estimate = _estimate_compute(events)
    counts, has_coverage = segment.counts, BUDGET in start.environment
    predicate = TrainingSegment(
        run=Commitment(digest={HEAD: segment.run}),
        number=segment.index + 1,
        first_step=segment.first_step,
        last_step=segment.last_step,
        previous_head=Commitment(digest={HEAD: segment.previous}),
        head=Commitment(digest={HEAD: segment.head}),
        steps_root=Commitment(digest={STEPS: segment.steps_root}),
        params_root=_commit(TENSORS, segment.params),
        optimizer_root=_commit(TENSORS, optimizer),
        checkpoint=Resource(digest={TENSORS: segment.params}) if at_checkpoint and segment.params else None,
        records=len(events),
        skipped=counts.skips,
        tokens=str(counts.tokens) if counts.tokens else None,
        flop=str(counts.flop) if counts.flop and estimate is None else None,
        compute_estimate=estimate,
        seams=tuple(_seam(event) for event in events if event.kind in _SEAMS),
        coverage=segment.coverage if has_coverage else None,
        consumed=_consumed(events) if BATCH_FORMAT in start.environment else None,
        loss_curve=_downsample_loss(events) if LOSS_CURVE in start.environment else (),
        rank_heads=_commit("sha256", heads if has_coverage else None),
        closed=ending if segment.closed else "checkpoint" if at_checkpoint else "continues",
        ended=format_time(segment.ended),
    )
    subjects = [Subject(f"{start.name}, segment {segment.index + 1}", {HEAD: segment.head})]
    if (at_checkpoint or segment.closed) and segment.params:
        subjects.append(Subject(f"{start.name}, weights after step {segment.last_step}", {TENSORS: segment.params}))
    return predicate.statement(*subjects)


def journal_statements(journal: Journal, facts: RunDetails | None = None) -> list[Statement]:
    """Return the attestations of a run and its completed segments; raises as the two functions above."""
    start = journal.chain.start
    segments = [segment_statement(start, segment, records) for segment, records in journal.segments]
    return [run_statement(start, facts), *segments]


def replay_statement(
    journal: Journal,
    outcome: ReplayOutcome,
    *,
    same_environment: Literal["same", "different", "unknown"],
    note: str = "",
    data_roots: Sequence[bytes] = (),
) -> Statement:
    """Return the ``replay`` attestation for a replay's outcome; raises PRED-nn if the beacon is not a digest.

    ``data_roots`` are the records roots of all the data that the replay read.
    """
    run = journal.chain.start.run
    heads = {segment.index: segment.head for segment, _ in journal.segments}
    predicate = Replay(
        run=Commitment(digest={HEAD: run}),
        beacon=Resource(name="root of a checkpoint", digest={"sha256": outcome.beacon}),
        segments=outcome.segments,
        draw=outcome.draw,
        eligible=outcome.eligible,
        batches=outcome.batches,
        data_roots=tuple(Commitment(digest={RECORDS: root}) for root in data_roots),
        sampled=tuple(
            ReplayedSegment(
                segment=Commitment(digest={HEAD: heads[result.index]}),
                outcome=result.state,
                largest_difference=None if result.bound is None else _decimal(result.bound),
                diverged_at=result.first_diverged,
                reason=result.reason or None,
            )
            for result in outcome.outcomes
        ),
        detection_probability=format_probability(outcome.detection),
        tolerance=_decimal(outcome.tolerance) if outcome.tolerance else None,
        outcome=outcome.state,
        same_environment=same_environment,
        note=note or None,
    )
    return predicate.statement(Subject(journal.chain.start.name, {HEAD: run}))


def format_probability(value: Fraction) -> str:
    """Return a probability as a decimal of at most 12 places, never rounded up."""
    scaled = value.numerator * 10**_PROBABILITY_PLACES // value.denominator
    return _decimal(Decimal(scaled).scaleb(-_PROBABILITY_PLACES))


def format_time(seconds: int) -> str:
    """Return seconds since 1970 as RFC 3339 in UTC."""
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def _estimate_compute(events: Sequence[Event]) -> ComputeEstimate | None:
    """Return the sum of the recorder's estimates and of the FLOP that the script stated; None without an estimate."""
    estimated = 0
    is_lower_bound = False
    for event in events:
        flop = event.values.get(FLOP_ESTIMATE, event.values.get(FLOP_LOWER_BOUND, 0))
        has_estimate = 0 < flop < _FLOP_MOST
        if has_estimate:
            estimated += int(flop)
        is_uncounted = event.kind is EventKind.STEP and not (has_estimate or event.flop)
        has_lost_steps = event.kind is EventKind.GAP and event.count > 0
        is_lower_bound |= is_uncounted or has_lost_steps or FLOP_LOWER_BOUND in event.values
    if not estimated:
        return None
    total = estimated + sum(event.flop for event in events)
    return ComputeEstimate(flop=str(total), method="autograd-graph", lower_bound=is_lower_bound)


def _consumed(events: Sequence[Event]) -> Consumed | None:
    steps = [event for event in events if event.kind is EventKind.STEP]
    batches = [event.batch for event in steps if event.batch is not None]
    if not batches:
        return None
    indexed = [step.values for step in steps if step.batch is not None and 0 < step.values.get(ROWS, 0) < 2**40]
    orders, is_indexed = {values.get(SHUFFLED) for values in indexed}, len(indexed) == len(steps)
    return Consumed(
        root=Commitment(digest={"sha256": merkle.root(merkle.hash_leaves(batches))}),
        batches=len(batches),
        rows=sum(int(values[ROWS]) for values in indexed),
        indexed=is_indexed,
        shuffled=True if 1 in orders else False if is_indexed and orders == {0} else None,
    )


def _downsample_loss(events: Sequence[Event]) -> tuple[LossPoint, ...]:
    """Return the mean losses of at most 32 windows of steps, whose sizes differ by at most one (C6)."""
    steps = [event for event in events if event.kind is EventKind.STEP and LOSS in event.values]
    count, points = min(len(steps), LOSS_POINTS_MAX), list[LossPoint]()
    for number in range(count):
        window = steps[number * len(steps) // count : (number + 1) * len(steps) // count]
        losses, mean = [step.values[LOSS] for step in window], None
        if all(abs(loss) < _LOSS_MOST for loss in losses):  # false for NaN too
            exact = math.fsum(losses) / len(losses)
            mean = _decimal(Decimal(f"{exact:.3e}")) if abs(exact) >= _LOSS_LEAST else "0"
        points.append(LossPoint(step=window[-1].step, mean=mean))
    return tuple(points)


def _seam(event: Event) -> Seam:
    after = event.step + event.count if event.kind is EventKind.GAP else event.step
    return Seam(kind=_SEAMS[event.kind], step=after, lost=event.count, reason=event.reason or None)


def _commit(name: str, digest: bytes | None) -> Commitment | None:
    return None if digest is None else Commitment(digest={name: digest})


def _decimal(value: float | Decimal) -> str:
    text = format(Decimal(repr(value)) if isinstance(value, float) else value, "f")
    return text.rstrip("0").rstrip(".") if "." in text else text
