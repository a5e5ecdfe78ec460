"""Predicates for training: a run's plan (as SLSA provenance), and the hash-chained segments of its steps."""

from __future__ import annotations

from enum import StrEnum
from typing import Literal

from glasslog.predicates.base import Predicate
from glasslog.predicates.coverage import Coverage
from glasslog.predicates.field_types import (
    Commitment,
    Count,
    Decimal,
    Flag,
    Name,
    Natural,
    Object,
    Organisation,
    Resource,
    Text,
    Time,
    Uri,
)
from glasslog.predicates.schema import member, record

BUILD_TYPE = "urn:glasslog:buildtype:training:v1"
LOSS_POINTS_MAX = 32  # per segment (C6)
ROLE = "role"  # an annotation of a reference


class ModelRole(StrEnum):
    """What a model other than the base was to a training run (claims.md, Q24)."""

    PART = "part"  # its tensors are in the trained model
    TEACHER = "teacher"  # its outputs affected the updates
    EVALUATOR = "evaluator"  # it did not affect the updates, says the lab
    UNSTATED = "not-stated"


def read_role(model: Resource) -> ModelRole:
    """Return the role of one of a run's other models. A role that a later release adds counts as not stated."""
    stated = (model.annotations or {}).get(ROLE)
    return next((role for role in ModelRole if role == stated), ModelRole.UNSTATED)


@record
class Seam:
    """A declared discontinuity in a run's steps: a resume, a rollback or a gap."""

    kind: Literal["resume", "rollback", "gap"] = member("The kind of discontinuity.")
    step: Count = member("The first step after the discontinuity.")
    lost: Count = member("Number of preceding steps that are missing from the chain or were repeated.")
    reason: Text | None = member("The cause, if the recorder knows it.", default=None)


@record
class Consumed:
    """The batches that a segment's steps consumed, in their order."""

    root: Commitment = member("The RFC 9162 root over the steps' batch commitments.")
    batches: Count = member("Number of steps with a batch commitment.")
    rows: Count = member("Number of dataset indices that the batch commitments cover.")
    indexed: Flag = member("Whether every step commits to its rows' indices, and not only to its tensors.")
    shuffled: Flag | None = member("Whether the rows left the dataset's own order; omitted if unknown.", default=None)


@record
class ComputeEstimate:
    """The compute of a segment, as the recorder estimated it. No check fails because of an estimate."""

    flop: Natural = member("Floating-point operations of the forward and backward passes, on all ranks.")
    method: Name = member("How they were estimated. autograd-graph: from the shapes in a sample of backward passes.")
    lower_bound: Flag = member("Whether some operations or steps could not be counted.")


@record
class LossPoint:
    """The mean training loss over consecutive steps of a segment."""

    step: Count = member("The last of these steps.")
    mean: Decimal | None = member("The mean, to 4 significant digits; omitted if it is not finite.", default=None)


@record
class TrainingSegment(Predicate):
    """Attest a range of training steps by a Merkle root, chained to the previous segment.

    Steps count from 1. A skipped step (an overflow under loss scaling) has a record but no update.
    """

    NAME = "training-segment"
    SUBJECTS = (
        "The segment, by its hash-chain head (glasslogHeadV1); also the weights (glasslogTensorsV1) if a "
        "training checkpoint was saved."
    )
    SHOWS = (
        "A commitment to these steps in this order, after the previous segment and no later than the log checkpoint. "
        "It includes the weights after every step at level L2, and otherwise as often as `coverage` says. Any single "
        "step can be proved against the root."
    )
    DOES_NOT_SHOW = (
        "That the steps were really computed from the committed data. A replay shows this for the segments it samples."
    )

    run: Commitment = member("The run, by the subject of its attestation.")
    number: Count = member("The segment's number in the run, from 1.")
    first_step: Count = member("First step.")
    last_step: Count = member("Last step.")
    previous_head: Commitment = member("Head of the hash chain before this segment.")
    head: Commitment = member("Head of the hash chain after this segment.")
    steps_root: Commitment = member("glasslogStepsV1 over its step records.")
    params_root: Commitment | None = member("Content root of the parameters after the last step.", default=None)
    optimizer_root: Commitment | None = member(
        "Content root (glasslogTensorsV1) of the optimizer state after the last step.", default=None
    )
    checkpoint: Resource | None = member("The training checkpoint that was saved, by content root.", default=None)
    records: Count = member("Number of step records under the segment's Merkle root.")
    skipped: Count = member("Number of steps that made no update.")
    tokens: Natural | None = member("Number of tokens, or else samples, trained on in this segment.", default=None)
    flop: Natural | None = member("Floating-point operations in this segment, counted or estimated.", default=None)
    compute_estimate: ComputeEstimate | None = member("The recorder's estimate, in place of `flop`.", default=None)
    seams: tuple[Seam, ...] = member("Resumes, rollbacks and gaps in this segment.", default=())
    coverage: Coverage | None = member("How often the weights were hashed in this segment.", default=None)
    consumed: Consumed | None = member("The batches that the steps consumed.", default=None)
    loss_curve: tuple[LossPoint, ...] = member(
        "The self-reported training loss as at most 32 points, if the lab chose to publish it.", default=()
    )
    rank_heads: Commitment | None = member(
        "The root over the hash-chain heads of all ranks, at the segment's checkpoint or close.", default=None
    )
    closed: Literal["continues", "checkpoint", "finished", "aborted"] = member("The reason why the segment ends.")
    ended: Time = member("End time, by the recorder's clock.")

    @property
    def has_steps(self) -> bool:
        """Whether the segment has an update, so that a replay can draw it. A checkpoint or close is a record too."""
        if self.coverage is not None:
            return self.coverage.steps > 0
        return self.records > self.skipped + len(self.seams) + (self.closed != "continues")

    def may_commit(self, step: int) -> bool:
        """Return whether ``step`` is inside the segment, before its end, and may have a weight commitment."""
        at_end = self.params_root is not None and not self.seams
        return self.first_step <= step < self.last_step and (self.coverage is None or self.coverage.committed > at_end)


@record
class BuildDefinition:
    """The inputs of a run, as the ``buildDefinition`` of SLSA provenance v1."""

    build_type: Uri = member("The SLSA build type; glasslog's is urn:glasslog:buildtype:training:v1.")
    external_parameters: Object = member("The hyperparameters that the user chose; non-integers are given as text.")
    internal_parameters: Object | None = member("Parameters that the platform added.", default=None)
    resolved_dependencies: tuple[Resource, ...] = member(
        "Code, containers, datasets and initial weights, by digest.", default=()
    )


@record
class TrainingRun(Predicate):
    """Commit to a training run before its first step. Segment attestations follow as the run progresses."""

    NAME = "training-run"
    SUBJECTS = "The run, by the unique initial head of its hash chain (glasslogHeadV1)."
    SHOWS = (
        "The data order, seeds, initial weights and parameters, as fixed no later than the log checkpoint. The "
        "segments add the order in which steps were committed, and prove that the steps have not changed since."
    )
    DOES_NOT_SHOW = (
        "That the run was executed as committed (a replay spot-checks this), that there were no other runs, or what "
        "the code actually does."
    )

    name: Name = member("The run's name.")
    build_definition: BuildDefinition = member("SLSA's buildDefinition.")
    operator: Organisation | None = member("The organisation that executes the run, if not the author.", default=None)
    level: Literal["L0", "L2"] = member(
        "L0 commits to each step's metadata, and to the parameters as often as the segments' `coverage` says. L2 "
        "commits to all parameters at each step, and so to every update."
    )
    commits: tuple[Literal["parameters", "gradients", "optimizer"], ...] = member(
        "The state that each step record commits to.", default=()
    )
    initial_weights: Commitment | None = member(
        "glasslogTensorsV1 of the parameters before the first step. Without it, no update can be verified.",
        default=None,
    )
    parent: Resource | None = member(
        "The model that the run starts from; omitted for training from scratch.", default=None
    )
    datasets: tuple[Resource, ...] = member("All training datasets, by records root.", default=())
    other_models: tuple[Resource, ...] = member(
        "The models that the run used besides its parent. The annotation `role` is `part`, `teacher` or `evaluator`.",
        default=(),
    )
    unnamed_models: Count | None = member("Number of further models that the run loaded.", default=None)
    data_order: Commitment | None = member(
        "The order of the training records: their Merkle root in order, or a salted digest of sampler and seed.",
        default=None,
    )
    seeds: Commitment | None = member("Salted digest of all seeds.", default=None)
    environment: Commitment | None = member(
        "Digest of the environment: versions, devices, thread counts, determinism flags.", default=None
    )
    environment_facts: Object | None = member("The publishable parts of the environment, in plain text.", default=None)
    kit: Commitment | None = member(
        "Salted digest of the replay kit: the command, source files, package versions and inputs.", default=None
    )
    world_size: Count = member("Number of training processes.")
    planned_steps: Count | None = member("Planned number of optimizer steps.", default=None)
    planned_flop: Natural | None = member("Planned number of floating-point operations.", default=None)
    segment_steps: Count | None = member("Maximum number of steps per segment.", default=None)
    segment_seconds: Count | None = member("Maximum number of seconds per segment.", default=None)
    started: Time = member("Start time, by the recorder's clock.")
