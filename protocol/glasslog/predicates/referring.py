"""What one statement refers to another by: the kinds that a member takes, and the digest that each is known by (V5)."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from glasslog.predicates.base import read_subjects, statement_id
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.evaluation import Evaluation, EvaluationBar
from glasslog.predicates.examining import Finding, Replay, ReplayedSegment
from glasslog.predicates.model import Derivation, Model, RecordedState
from glasslog.predicates.release import ContentSummary, Release, Source
from glasslog.predicates.rights import ApiUsage, Rights
from glasslog.predicates.training_run import BuildDefinition, TrainingRun
from glasslog.predicates.training_segment import TrainingSegment
from glasslog.predicates.values import HEAD, RECORDS, STATEMENT, TENSORS, Resource
from glasslog.predicates.vocabulary import PredicateType, read_statement
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.statement import Statement

# What is known by its content, whoever states it; every other statement is known by its id (V6).
CONTENT: Mapping[PredicateType, str] = {Model: TENSORS, Dataset: RECORDS, TrainingRun: HEAD, TrainingSegment: HEAD}


@dataclass(frozen=True, slots=True)
class Wanted:
    """What a member refers to: a statement of one of these kinds, of any where none is named.

    With ``by_id`` it is this statement that is meant, and not whatever has the same content. With ``cites`` the
    reference has the id beside the content, to say whose attestation of it is meant (Q6).
    """

    kinds: tuple[PredicateType, ...] = ()
    by_id: bool = False
    cites: bool = False

    @property
    def algorithms(self) -> tuple[str, ...]:
        """The digests of ours that what is meant may be known by, each once."""
        return (STATEMENT,) if self.by_id else tuple(dict.fromkeys(CONTENT.get(one, STATEMENT) for one in self.kinds))


_MODEL, _DATASET, _RUN = Wanted((Model,)), Wanted((Dataset,)), Wanted((TrainingRun,))
_CITED_MODEL, _CITED_DATASET = Wanted((Model,), cites=True), Wanted((Dataset,), cites=True)

# By record and field. Members that are not here name files, programs and documents, by their own digests.
REFERENCES: Mapping[tuple[type[object], str], Wanted] = {
    (ApiUsage, "agreement"): Wanted((Rights,)),
    (BuildDefinition, "resolved_dependencies"): Wanted((Dataset, Model)),
    (ContentSummary, "base_models"): _MODEL,
    (Source, "datasets"): _CITED_DATASET,
    (Source, "models"): _MODEL,
    (Dataset, "sources"): _DATASET,
    (Dataset, "generated_by"): _CITED_MODEL,
    (Dataset, "derived_from"): _CITED_DATASET,
    (Dataset, "rights"): Wanted((Rights,)),
    (Derivation, "sources"): _MODEL,
    (Evaluation, "dataset"): _DATASET,
    (Evaluation, "bar"): Wanted((EvaluationBar,)),
    (EvaluationBar, "dataset"): _DATASET,
    (Finding, "suspect"): Wanted((Model, Dataset)),
    (Finding, "reference"): Wanted((Model, Dataset)),
    (Model, "base_model"): _CITED_MODEL,
    (RecordedState, "run"): _RUN,
    (Release, "model"): Wanted((Model,), by_id=True),
    (Release, "runs"): Wanted((TrainingRun,), cites=True),
    (Release, "evaluations"): Wanted((Evaluation,)),
    (Release, "content_summary"): Wanted((ContentSummary,)),
    (Replay, "run"): _RUN,
    (ReplayedSegment, "segment"): Wanted((TrainingSegment,)),
    (Rights, "target"): Wanted((Dataset, Model)),
    (TrainingRun, "parent"): _CITED_MODEL,
    (TrainingRun, "datasets"): _CITED_DATASET,
    (TrainingSegment, "run"): _RUN,
    (TrainingSegment, "checkpoint"): _MODEL,
    (Withdrawal, "target"): Wanted(by_id=True),
    (Withdrawal, "superseded_by"): Wanted(by_id=True),
}

# What a statement of a kind is about, of all that a file may state beside it.
ABOUT: Mapping[PredicateType, tuple[PredicateType, ...]] = {
    ApiUsage: (Model,), ContentSummary: (Model,), Evaluation: (Model,), EvaluationBar: (Model, TrainingRun),
    Finding: (Model, Dataset), Release: (Model,), Replay: (TrainingRun,), Rights: (Dataset, Model),
    TrainingSegment: (TrainingRun,),
}  # fmt: skip

# The member that says again what the whole statement is about.
REPEATED: Mapping[PredicateType, str] = {
    Finding: "suspect", Release: "model", Replay: "run", Rights: "target", TrainingSegment: "run", Withdrawal: "target",
}  # fmt: skip


def refer_to(statement: Statement, wanted: Wanted) -> Resource:
    """Return what the log knows a statement by: its content where that is known, its id otherwise.

    Raises:
        DecodeError: STMT-nn no statement; PRED-nn not as its type declares.
    """
    said = read_statement(statement)
    name = getattr(said, "name", None)
    algorithm = STATEMENT if said is None or wanted.by_id else CONTENT.get(type(said), STATEMENT)
    digest = next((one.digest[algorithm] for one in read_subjects(statement) if algorithm in one.digest), None)
    if algorithm == STATEMENT or not isinstance(digest, bytes):
        algorithm, digest = STATEMENT, statement_id(statement)
    cited = {STATEMENT: statement_id(statement)} if wanted.cites else {}
    return Resource(name=name if isinstance(name, str) else None, digest={algorithm: digest, **cited})
