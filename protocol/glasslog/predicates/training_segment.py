"""A stretch of a training run: its steps by one root, chained to the stretch before."""

from __future__ import annotations

from typing import Literal

from glasslog.predicates.base import Predicate
from glasslog.predicates.schema import member, record
from glasslog.predicates.values import Commitment, Count, Natural, Resource, Text, Time


@record
class Seam:
    """A declared discontinuity in a run's steps: a resume, a rollback or a gap."""

    kind: Literal["resume", "rollback", "gap"] = member("The kind of discontinuity.")
    step: Count = member("The first step after the discontinuity.")
    lost: Count = member("Number of preceding steps that are missing from the chain or were repeated.")
    reason: Text | None = member("The cause, if the recorder knows it.", default=None)


@record
class TrainingSegment(Predicate):
    """Attest a range of training steps by a Merkle root, chained to the previous segment.

    Steps count from 1. A skipped step (an overflow under loss scaling) has a record but no update.
    """

    NAME = "training-segment"
    SUBJECTS = "The segment by its head (glasslogHeadV1); at a checkpoint also the weights (glasslogTensorsV1)."
    SHOWS = (
        "That these steps (at level L2, every parameter update) were committed in this order, after the previous "
        "segment and no later than the checkpoint. Any single step can be proved against the root."
    )
    DOES_NOT_SHOW = (
        "That the steps were computed from the committed data. A replay shows that for the segments it samples."
    )

    run: Commitment = member("The run, by the subject of its attestation.")
    number: Count = member("The segment's number in the run, from 1.")
    first_step: Count = member("First step.")
    last_step: Count = member("Last step.")
    previous_head: Commitment = member("Head of the hash chain before this segment.")
    head: Commitment = member("Head of the hash chain after this segment.")
    steps_root: Commitment = member("glasslogStepsV1 over its step records.")
    params_root: Commitment | None = member("glasslogTensorsV1 of the parameters after its last step.", default=None)
    optimizer_root: Commitment | None = member(
        "glasslogTensorsV1 of the optimizer state after its last step.", default=None
    )
    checkpoint: Resource | None = member("The checkpoint that was written, by content root.", default=None)
    records: Count = member("Number of step records under the root.")
    skipped: Count = member("Number of steps that made no update.")
    tokens: Natural | None = member("Number of tokens, or else samples, trained on in this segment.", default=None)
    flop: Natural | None = member("Floating-point operations in this segment, counted or estimated.", default=None)
    seams: tuple[Seam, ...] = member("Resumes, rollbacks and gaps in this segment.", default=())
    closed: Literal["continues", "checkpoint", "finished", "aborted"] = member("The reason why the segment ends.")
    ended: Time = member("End time, by the recorder's clock.")
