"""Predicates for model evaluations: a pre-registered pass threshold, and a result.

A result's fields follow in-toto's draft predicate eval-result (in-toto/attestation, PR 575).
"""

from __future__ import annotations

from typing import Literal

from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import (
    Commitment,
    Date,
    Decimal,
    Flag,
    Name,
    Natural,
    Organisation,
    Resource,
    Text,
    Time,
)
from glasslog.predicates.schema import member, record

Comparator = Literal["lt", "lte", "gt", "gte", "eq"]


@record
class SealedBar:
    """A public commitment to a hidden threshold, with a deadline for revealing it."""

    commitment: Commitment = member("The sealed entry that contains the threshold (glasslogSealedV1).")
    open_by: Date = member("The deadline after which an unrevealed threshold counts against its author.")


@record
class EvaluationBar(Predicate):
    """Pre-register a pass threshold, publicly or as a hidden commitment."""

    NAME = "evaluation-bar"
    SUBJECTS = "The model or run to be evaluated; if neither exists yet, the threshold's own name and digest."
    SHOWS = "A threshold that was fixed no later than the log checkpoint, and so before any result logged after it."
    DOES_NOT_SHOW = (
        "The absence of earlier measurements, or of other, unpublished thresholds. Audits count unrevealed commitments."
    )

    metric: Name | None = member("The metric to measure.", default=None)
    comparator: Comparator | None = member("How the result is compared with the threshold.", default=None)
    threshold: Decimal | None = member("The pass threshold.", default=None)
    dataset: Resource | None = member("The evaluation dataset, by records root.", default=None)
    seed: Natural | None = member("The random seed.", default=None)
    harness: Resource | None = member("The evaluation harness, by digest.", default=None)
    sample_size: Natural | None = member("Number of records to evaluate on.", default=None)
    due: Date | None = member("The deadline for logging a result.", default=None)
    note: Text | None = member("Other decisions made in advance.", default=None)
    sealed: SealedBar | None = member("A commitment to a hidden threshold, instead of the other fields.", default=None)

    def __post_init__(self) -> None:
        """Require either a complete threshold or a commitment.

        Raises:
            ValueError: a field is missing, or is given together with the commitment.
        """
        needed = (self.metric, self.comparator, self.threshold, self.dataset, self.harness, self.due)
        if self.sealed is None and None in needed:
            raise ValueError(
                "a threshold needs metric, comparator, threshold, dataset, harness and due, or else sealed"
            )
        if self.sealed is not None and any(item is not None for item in (*needed, self.seed, self.sample_size)):
            raise ValueError("a sealed threshold must not have any of the fields that it hides")


@record
class Evaluation(Predicate):
    """Attest an evaluation result: one metric on one dataset, and whether it met its threshold."""

    NAME = "evaluation"
    SUBJECTS = "The model, by content root."
    SHOWS = "The author's claim of this result, against this threshold, no later than the log checkpoint."
    DOES_NOT_SHOW = (
        "The correctness of the result, which anybody with the model, data and harness can check. Other results may "
        "have been withheld."
    )

    metric: Name = member("The metric that was measured.")
    value: Decimal = member("The measured value.")
    comparator: Comparator | None = member("How the value is compared with the threshold.", default=None)
    threshold: Decimal | None = member("The pass threshold.", default=None)
    passed: Flag | None = member("Whether the threshold was met.", default=None)
    sample_size: Natural | None = member("Number of records evaluated.", default=None)
    uncertainty: Decimal | None = member("Standard error of the result.", default=None)
    dataset: Resource = member("The evaluation dataset, by records root.")
    harness: Resource = member("The evaluation harness, by digest.")
    seed: Natural | None = member("The random seed.", default=None)
    bar: Resource | None = member("The pre-registered threshold, by its attestation's id.", default=None)
    evaluator: Organisation | None = member("The evaluating organisation, if not the author.", default=None)
    assurance_level: Literal["self-reported", "reproduced", "independent", "witnessed"] = member(
        "How independently the result was obtained."
    )
    anchors: tuple[Resource, ...] = member("Outputs and logs of the run, by digest.", default=())
    measured: Time | None = member("Time of the measurement, by the evaluator's clock.", default=None)
