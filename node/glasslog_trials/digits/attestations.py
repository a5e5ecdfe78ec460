"""Build the example's attestations: datasets, threshold, run, segments, model, evaluation and release."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import ROUND_DOWN, Decimal
from hashlib import sha256
from pathlib import Path

from glasslog.custody import Segment
from glasslog.encoding.statement import Statement
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.dataset import Dataset, NormalForms
from glasslog.predicates.evaluation import Evaluation, EvaluationBar
from glasslog.predicates.field_types import HEAD, ORDER, RECORDS, STATEMENT, TENSORS, Commitment, File, Resource
from glasslog.predicates.release import Release
from glasslog_artifacts.datasets.dataset_digests import DatasetMeasurement
from glasslog_artifacts.datasets.record_digests import NORMAL_FORM
from glasslog_artifacts.weights.attestation import make_model
from glasslog_artifacts.weights.attestation import make_model_attestation as state_weights
from glasslog_artifacts.weights.model_digests import measure
from glasslog_lab.recorder.attestations import PUBLISHABLE, RunDetails, run_statement, segment_statement
from glasslog_lab.recorder.journal import Journal
from glasslog_trials.digits import perceptron
from glasslog_trials.digits.training import NAME

SOURCE = "https://doi.org/10.24432/C50P49"
LICENCE = "CC-BY-4.0"
METRIC = "accuracy"
THRESHOLD = Decimal("0.85")
DAYS_DUE = 30


@dataclass(frozen=True, slots=True)
class Attestation:
    """An attestation with a reference to its subject."""

    statement: Statement
    resource: Resource

    @property
    def by_id(self) -> Resource:
        """A reference to the attestation itself."""
        return Resource(digest={STATEMENT: statement_id(self.statement)})


def attest_dataset(measured: DatasetMeasurement, part: str, description: str) -> Attestation:
    """Attest a table of digits."""
    digest = {RECORDS: measured.records_root}
    name = f"handwritten digits, {part}"
    predicate = Dataset(
        name=name,
        identifier=SOURCE,
        description=description,
        records_root=Commitment(digest=digest),
        order_root=_commit(ORDER, measured.order_root or b""),
        blinded=measured.blinded,
        normal_forms=NormalForms(root=_commit(RECORDS, measured.normal_root or b""), version=NORMAL_FORM),
        record_form=measured.record_form,
        reading=measured.reading,
        records=measured.records,
        bytes=measured.size,
        files=tuple(File(name=file.name, bytes=file.size, digest={"sha256": file.sha256}) for file in measured.files),
        source_category=("public-dataset",),
        sources=(Resource(name="Optical Recognition of Handwritten Digits, test set", uri=SOURCE),),
        license=LICENCE,
        generation_method="Bitmaps of handwritten forms, reduced to 8 x 8 (NIST's programs).",
        personal_data="pseudonymised",
    )
    files = [Subject(file.name, {"sha256": file.sha256}) for file in measured.files]
    return Attestation(predicate.statement(Subject(name, digest), *files), Resource(name=name, digest=digest))


def attest_threshold(run: Resource, test: Resource) -> Attestation:
    """Pre-register the accuracy threshold, before the first step."""
    predicate = EvaluationBar(
        metric=METRIC,
        comparator="gte",
        threshold=str(THRESHOLD),
        dataset=test,
        harness=harness(),
        due=(today() + timedelta(days=DAYS_DUE)).isoformat(),
        note="Measured once, after the last step.",
    )
    return Attestation(predicate.statement(Subject(NAME, _digest(run))), run)


def attest_run(journal: Journal, train: Resource) -> Attestation:
    """Attest the run's initial commitment, with all details public."""
    start = journal.chain.start
    facts = RunDetails(publish=PUBLISHABLE, datasets=(train,), dependencies=(harness(),))
    return Attestation(run_statement(start, facts), Resource(name=start.name, digest={HEAD: start.run}))


def attest_segment(journal: Journal, segment: Segment, records: Sequence[bytes]) -> Attestation:
    """Attest one segment of the run's hash chain."""
    name = f"{NAME}, segment {segment.index + 1}"
    statement = segment_statement(journal.chain.start, segment, records)
    return Attestation(statement, Resource(name=name, digest={HEAD: segment.head}))


def attest_model(path: Path, name: str) -> Attestation:
    """Attest a weights file, as ``glasslog attest model`` does."""
    measured = measure(path)
    model = make_model(measured, name=name, architecture="perceptron, one hidden layer", license=LICENCE)
    statement, _ = state_weights(model)
    return Attestation(statement, Resource(name=name, digest={TENSORS: measured.content_root or b""}))


def attest_evaluation(model: Resource, bar: Attestation, test: Resource, right: int, total: int) -> Attestation:
    """Attest the measured accuracy and whether it meets the threshold."""
    value = (Decimal(right) / total).quantize(Decimal("0.0001"), ROUND_DOWN)
    predicate = Evaluation(
        metric=METRIC,
        value=str(value),
        comparator="gte",
        threshold=str(THRESHOLD),
        passed=value >= THRESHOLD,
        sample_size=str(total),
        dataset=test,
        harness=harness(),
        bar=bar.by_id,
        assurance_level="self-reported",
        measured=datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
    )
    return Attestation(predicate.statement(Subject(model.name or NAME, _digest(model))), model)


def attest_release(model: Attestation, run: Resource, evaluation: Attestation, file: Path) -> Attestation:
    """Attest the release, with references to its model, run and evaluation."""
    predicate = Release(
        purl=f"pkg:generic/{NAME}@1",
        version="1",
        model=model.by_id,
        runs=(run,),
        evaluations=(evaluation.by_id,),
        license=LICENCE,
        placed=today().isoformat(),
        access="weights",
    )
    digest = sha256(file.read_bytes()).digest()
    subjects = [Subject(NAME, _digest(model.resource)), Subject(file.name, {"sha256": digest})]
    return Attestation(predicate.statement(*subjects), model.resource)


def harness() -> Resource:
    """Identify the training code by the digest of the module that does the arithmetic."""
    path = Path(perceptron.__file__)
    return Resource(name=f"glasslog_trials/digits/{path.name}", digest={"sha256": sha256(path.read_bytes()).digest()})


def today() -> date:
    """Return the current date in UTC."""
    return datetime.now(UTC).date()


def _commit(name: str, digest: bytes) -> Commitment:
    return Commitment(digest={name: digest})


def _digest(resource: Resource) -> dict[str, bytes | str]:
    return dict(resource.digest or {})
