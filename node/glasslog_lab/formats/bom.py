"""Group the attestations that a user gives for an export by type (M15).

Also check that they describe the same model: true attestations that are combined wrongly make a false document.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from glasslog.encoding.statement import Statement
from glasslog.errors import DecodeError
from glasslog.predicates.base import Subject, list_subjects, statement_id
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.field_types import HEAD, STATEMENT, TENSORS, Resource
from glasslog.predicates.model import Model, RecordedState
from glasslog.predicates.registry import read_statement
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog_host.errors import OperatingError

GENERATOR = "generator"  # the role of a model that generated a dataset


@dataclass(frozen=True, slots=True)
class Bom:
    """Attestations grouped by type, each as a pair of subjects and predicate.

    ``known`` lists, by type and in the same order, the digests that can refer to each attestation: those of its
    subjects, and its ID (V5).
    """

    models: tuple[tuple[tuple[Subject, ...], Model], ...]
    datasets: tuple[tuple[tuple[Subject, ...], Dataset], ...]
    runs: tuple[tuple[tuple[Subject, ...], TrainingRun], ...]
    evaluations: tuple[tuple[tuple[Subject, ...], Evaluation], ...]
    releases: tuple[tuple[tuple[Subject, ...], Release], ...]
    segments: tuple[tuple[tuple[Subject, ...], TrainingSegment], ...]
    known: Mapping[type[object], Sequence[frozenset[tuple[str, str]]]]

    def need_model(self) -> tuple[tuple[Subject, ...], Model]:
        """Return the only model, or raise OperatingError EXPORT-01 if there is none or several."""
        if len(self.models) != 1:
            raise OperatingError("EXPORT-01", f"exactly one model attestation is needed, got {len(self.models)}")
        return self.models[0]


def collect_bom(statements: Iterable[Statement]) -> Bom:
    """Group attestations by predicate type, ignoring types that cannot be exported.

    Raises:
        OperatingError: EXPORT-01 if a glasslog predicate is malformed or nothing can be exported.
    """
    found = defaultdict[type[object], list[Any]](list)  # pairs of subjects and predicate
    known = defaultdict[type[object], list[frozenset[tuple[str, str]]]](list)
    for statement in statements:
        try:
            predicate = read_statement(statement)
            identifier = statement_id(statement)
        except DecodeError as error:
            fact = f"an attestation cannot be read: {error.code} {error.fact}"
            raise OperatingError("EXPORT-01", fact) from error
        if predicate is not None:
            subjects = tuple(list_subjects(statement))
            found[type(predicate)].append((subjects, predicate))
            digests = {pair for subject in subjects for pair in hex_digests(subject.digest).items()}
            known[type(predicate)].append(frozenset({*digests, (STATEMENT, identifier.hex())}))
    bom = Bom(
        models=tuple(found[Model]),
        datasets=tuple(found[Dataset]),
        runs=tuple(found[TrainingRun]),
        evaluations=tuple(found[Evaluation]),
        releases=tuple(found[Release]),
        segments=tuple(found[TrainingSegment]),
        known=known,
    )
    if not (bom.models or bom.datasets or bom.runs or bom.evaluations or bom.releases):
        raise OperatingError("EXPORT-01", "no model, dataset, run, evaluation or release attestation was given")
    return bom


def hex_digests(digests: Mapping[str, bytes | str] | None) -> dict[str, str]:
    """Return a digest set with hexadecimal values."""
    return {name: value.hex() if isinstance(value, bytes) else value for name, value in (digests or {}).items()}


def drop_empty(fields: Mapping[str, object | None]) -> dict[str, object]:
    """Return the fields whose value is not None, an empty list or an empty object."""
    return {name: value for name, value in fields.items() if value not in (None, [], {})}


def slug(text: str) -> str:
    """Reduce a name to letters, digits, dots and hyphens, for use in an identifier."""
    return re.sub("[^A-Za-z0-9.-]+", "-", text).strip("-.") or "unnamed"


def find_dataset(bom: Bom, resource: Resource) -> int | None:
    """Return the index of the dataset that shares a digest with the resource, or None."""
    digests = set(hex_digests(resource.digest).items())
    return next((number for number, known in enumerate(bom.known.get(Dataset, ())) if known & digests), None)


def name_dataset(bom: Bom, resource: Resource) -> str:
    """Return a dataset's display name: from the reference, else from its attestation, else its URI."""
    number = find_dataset(bom, resource)
    own = None if number is None else bom.datasets[number][1].name
    return resource.name or own or resource.uri or "unnamed"


def list_generators(bom: Bom, run: TrainingRun) -> list[tuple[Resource, str]]:
    """Return the generators of a run's datasets and of their sources, each with the name of what it generated."""
    found = (find_dataset(bom, dataset) for dataset in run.datasets)
    reached = _add_sources(bom, {number for number in found if number is not None})
    datasets = (bom.datasets[number][1] for number in sorted(reached))
    return [(model, dataset.name) for dataset in datasets for model in dataset.generated_by]


def _add_sources(bom: Bom, datasets: set[int]) -> set[int]:
    """Return the indexes of some datasets, and of all that they are derived from."""
    reached = set(datasets)
    waiting = list(datasets)
    while waiting:
        for source in bom.datasets[waiting.pop()][1].derived_from:
            if (number := find_dataset(bom, source)) is not None and number not in reached:
                reached.add(number)
                waiting.append(number)
    return reached


def check_bom(bom: Bom) -> None:
    """Check that all runs, evaluations and releases belong to the model.

    Evaluations and releases are matched by their subjects' digests.

    Raises:
        OperatingError: EXPORT-01 unless there is exactly one model; EXPORT-06 if an attestation is unrelated to it.
    """
    subjects, model = bom.need_model()
    known = bom.known[Model][0] | {pair for file in model.files for pair in hex_digests(file.digest).items()}
    joined: list[tuple[str, Sequence[Subject], Mapping[str, bytes | str] | None]] = [
        (f"evaluation of {claim.metric}", about, None) for about, claim in bom.evaluations
    ]
    joined += [(f"release {claim.purl}", about, claim.model.digest) for about, claim in bom.releases]
    for what, about, named in joined:
        digests = {
            pair for digest in (*(subject.digest for subject in about), named) for pair in hex_digests(digest).items()
        }
        if not digests & known:
            fact = f"the {what} is for {_show_subject(about)}, but {model.name!r} is {_show_subject(subjects)}"
            raise OperatingError("EXPORT-06", fact, "omit it, or pass the attestation of the model that it is about")
    for run in bom.runs:
        require_outputs(bom, run)


def require_outputs(bom: Bom, attested: tuple[tuple[Subject, ...], TrainingRun]) -> list[Subject]:
    """Return the subjects of all models, after checking that the training run produced each of them.

    A model belongs to a run if its weights are a final or recorded state of the run, or if a release says so.

    Raises:
        OperatingError: EXPORT-06 if nothing links a model to the run.
    """
    named, run = attested
    heads = {subject.digest[HEAD] for subject in named if HEAD in subject.digest}
    segments = [part for _, part in bom.segments if part.run.digest.get(HEAD) in heads]
    ends = [root for part in segments if part.params_root and (root := part.params_root.digest.get(TENSORS))]
    for (subjects, model), known in zip(bom.models, bom.known[Model], strict=True):
        root = next((subject.digest[TENSORS] for subject in subjects if TENSORS in subject.digest), None)
        states = [state for state in model.recorded if state.run.digest.get(HEAD) in heads]
        made_from = {root, *(base.digest.get(TENSORS) for base in model.base_model if base.digest and model.operations)}
        is_stated = any(_may_reach(segments, ends, state) for state in states) or _is_released(bom, known, heads)
        if not made_from & set(ends) and not is_stated:
            shown = "no content root" if root is None else f"the content root {_show(root)}"
            came = f"ended at {_show(ends[-1])}" if ends else "has no attested final weights"
            step = "pass the run's own model, attested with --run, and everything that `attest run` wrote"
            raise OperatingError("EXPORT-06", f"{model.name!r} has {shown}; the run {run.name!r} {came}", step)
    return [subject for subjects, _ in bom.models for subject in subjects]


def _may_reach(segments: Sequence[TrainingSegment], ends: Sequence[bytes | str], state: RecordedState) -> bool:
    """Return whether a training segment ends at the recorded state or spans its step; true without segments."""
    is_inside = any(part.may_commit(state.step) for part in segments)
    return is_inside or not segments or state.params_root.digest.get(TENSORS) in ends


def _is_released(bom: Bom, known: frozenset[tuple[str, str]], heads: set[bytes | str]) -> bool:
    """Return whether a release of the model names the training run."""
    return any(
        {(HEAD, _show(head)) for head in heads}
        & {pair for run in release.runs for pair in hex_digests(run.digest).items()}
        for about, release in bom.releases
        if known & {pair for subject in about for pair in hex_digests(subject.digest).items()}
    )


def _show_subject(subjects: Sequence[Subject]) -> str:
    algorithm, digest = next(iter(hex_digests(subjects[0].digest).items()))
    return f"{algorithm}:{digest}"


def _show(digest: bytes | str) -> str:
    return digest if isinstance(digest, str) else digest.hex()
