"""Declare which attestation types each reference field accepts, and build such references (V5)."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace

from glasslog.encoding.statement import Statement
from glasslog.predicates.base import read_subjects, statement_id
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.evaluation import Evaluation, EvaluationBar
from glasslog.predicates.examiner_results import Finding, Replay, ReplayedSegment
from glasslog.predicates.field_types import HEAD, RECORDS, STATEMENT, TENSORS, Resource
from glasslog.predicates.model import Derivation, Model, RecordedState
from glasslog.predicates.registry import PredicateType, read_statement
from glasslog.predicates.release import ContentSummary, Release, Source
from glasslog.predicates.training import ROLE, BuildDefinition, ModelRole, TrainingRun, TrainingSegment
from glasslog.predicates.usage_terms_and_reports import ApiUsage, Rights
from glasslog.predicates.withdrawal import Withdrawal

# These types are referenced by content digest, whoever attests them; all others by statement id (V6).
CONTENT: Mapping[PredicateType, str] = {Model: TENSORS, Dataset: RECORDS, TrainingRun: HEAD, TrainingSegment: HEAD}


@dataclass(frozen=True, slots=True)
class ReferenceTarget:
    """The attestation types (``kinds``; empty for any) that a reference field accepts.

    With ``by_id`` the reference is to one specific attestation, not to its content. With ``cites`` it has the id beside
    the content digest, to select the author (Q6).
    """

    kinds: tuple[PredicateType, ...] = ()
    by_id: bool = False
    cites: bool = False

    @property
    def algorithms(self) -> tuple[str, ...]:
        """The distinct digest algorithms that a reference in this field may use."""
        return (STATEMENT,) if self.by_id else tuple(dict.fromkeys(CONTENT.get(kind, STATEMENT) for kind in self.kinds))


_MODEL, _DATASET, _RUN = ReferenceTarget((Model,)), ReferenceTarget((Dataset,)), ReferenceTarget((TrainingRun,))
_CITED_MODEL, _CITED_DATASET = ReferenceTarget((Model,), cites=True), ReferenceTarget((Dataset,), cites=True)

# Keyed by record and field. Other fields refer to files, programs and documents by their own digests.
REFERENCES: Mapping[tuple[type[object], str], ReferenceTarget] = {
    (ApiUsage, "agreement"): ReferenceTarget((Rights,)),
    (BuildDefinition, "resolved_dependencies"): ReferenceTarget((Dataset, Model)),
    (ContentSummary, "base_models"): _MODEL,
    (Source, "datasets"): _CITED_DATASET,
    (Source, "models"): _MODEL,
    (Dataset, "sources"): _DATASET,
    (Dataset, "generated_by"): _CITED_MODEL,
    (Dataset, "derived_from"): _CITED_DATASET,
    (Dataset, "rights"): ReferenceTarget((Rights,)),
    (Derivation, "sources"): _MODEL,
    (Evaluation, "dataset"): _DATASET,
    (Evaluation, "bar"): ReferenceTarget((EvaluationBar,)),
    (EvaluationBar, "dataset"): _DATASET,
    (Finding, "suspect"): ReferenceTarget((Model, Dataset)),
    (Finding, "reference"): ReferenceTarget((Model, Dataset)),
    (Model, "base_model"): _CITED_MODEL,
    (RecordedState, "run"): _RUN,
    (Release, "model"): ReferenceTarget((Model,), by_id=True),
    (Release, "runs"): ReferenceTarget((TrainingRun,), cites=True),
    (Release, "evaluations"): ReferenceTarget((Evaluation,)),
    (Release, "content_summary"): ReferenceTarget((ContentSummary,)),
    (Replay, "run"): _RUN,
    (ReplayedSegment, "segment"): ReferenceTarget((TrainingSegment,)),
    (Rights, "target"): ReferenceTarget((Dataset, Model)),
    (TrainingRun, "parent"): _CITED_MODEL,
    (TrainingRun, "other_models"): _CITED_MODEL,
    (TrainingRun, "datasets"): _CITED_DATASET,
    (TrainingSegment, "run"): _RUN,
    (TrainingSegment, "checkpoint"): _MODEL,
    (Withdrawal, "target"): ReferenceTarget(by_id=True),
    (Withdrawal, "superseded_by"): ReferenceTarget(by_id=True),
}

# The types that can be the subject of each attestation type.
ABOUT: Mapping[PredicateType, tuple[PredicateType, ...]] = {
    ApiUsage: (Model,),
    ContentSummary: (Model,),
    Evaluation: (Model,),
    EvaluationBar: (Model, TrainingRun),
    Finding: (Model, Dataset),
    Release: (Model,),
    Replay: (TrainingRun,),
    Rights: (Dataset, Model),
    TrainingSegment: (TrainingRun,),
}

# The field that repeats the attestation's subject.
REPEATED: Mapping[PredicateType, str] = {
    Finding: "suspect",
    Release: "model",
    Replay: "run",
    Rights: "target",
    TrainingSegment: "run",
    Withdrawal: "target",
}


def refer_to(statement: Statement, accepted: ReferenceTarget, envelope: bytes | None = None) -> Resource:
    """Return a reference to a statement: by its content digest if it has one, else by its id.

    For another author's attestation in an envelope, that ``envelope``'s id replaces its id and its head, and joins any
    other digest (PB10). Only a field that must name the run itself keeps the head.

    Raises:
        DecodeError: STMT-nn or PRED-nn, the statement is malformed.
    """
    predicate = read_statement(statement)
    name = getattr(predicate, "name", None)
    algorithm = STATEMENT if predicate is None or accepted.by_id else CONTENT.get(type(predicate), STATEMENT)
    digest = next(
        (subject.digest[algorithm] for subject in read_subjects(statement) if algorithm in subject.digest), None
    )
    is_hidden = envelope is not None and algorithm == HEAD and accepted != _RUN
    if algorithm == STATEMENT or is_hidden or not isinstance(digest, bytes):
        algorithm, digest = STATEMENT, envelope or statement_id(statement)
    cited = (
        {STATEMENT: envelope or statement_id(statement)} if accepted.cites or (envelope and algorithm != HEAD) else {}
    )
    return Resource(name=name if isinstance(name, str) else None, digest={algorithm: digest, **cited})


def add_role(model: Resource, role: ModelRole) -> Resource:
    """Return a reference to a model with its role in a run."""
    annotations = dict(model.annotations or {})
    annotations.pop(ROLE, None)
    if role is not ModelRole.UNSTATED:
        annotations[ROLE] = role.value
    return replace(model, annotations=annotations or None)
