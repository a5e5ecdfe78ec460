"""Collect attestations into a bill of materials (BOM), the input of all exporters (M15).

Also check that they describe the same model: true attestations that are combined wrongly make a false document.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from hashlib import sha256
from typing import Any
from uuid import NAMESPACE_URL, uuid5

from glasslog.errors import DecodeError
from glasslog.predicates.base import Subject, list_subjects, statement_id
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.model import Model
from glasslog.predicates.registry import read_statement
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog.predicates.values import STATEMENT, Resource
from glasslog.statement import Statement
from glasslog_host.errors import OperatingError


@dataclass(frozen=True, slots=True)
class Bill:
    """Attestations grouped by type, each as a pair of subjects and predicate.

    ``identity`` is a hash of all attestation IDs. ``known`` lists, by type and in the same order, the digests that can
    refer to each attestation: those of its subjects, and its ID (V5).
    """

    models: tuple[tuple[tuple[Subject, ...], Model], ...]
    datasets: tuple[tuple[tuple[Subject, ...], Dataset], ...]
    runs: tuple[tuple[tuple[Subject, ...], TrainingRun], ...]
    evaluations: tuple[tuple[tuple[Subject, ...], Evaluation], ...]
    releases: tuple[tuple[tuple[Subject, ...], Release], ...]
    segments: tuple[tuple[tuple[Subject, ...], TrainingSegment], ...]
    identity: bytes
    known: Mapping[type[object], Sequence[frozenset[tuple[str, str]]]]

    def uuid(self) -> str:
        """Return a version 5 UUID that depends only on the set of attestations."""
        return str(uuid5(NAMESPACE_URL, f"urn:glasslog:bill:{self.identity.hex()}"))

    def need_model(self) -> tuple[tuple[Subject, ...], Model]:
        """Return the only model, or raise OperatingError EXPORT-01 if there is none or several."""
        if len(self.models) != 1:
            raise OperatingError("EXPORT-01", f"exactly one model attestation is needed, got {len(self.models)}")
        return self.models[0]


def gather(statements: Iterable[Statement]) -> Bill:
    """Group attestations by predicate type, ignoring types that cannot be exported.

    Raises:
        OperatingError: EXPORT-01 if a glasslog predicate is malformed or nothing can be exported.
    """
    found = defaultdict[type[object], list[Any]](list)  # pairs of subjects and predicate
    known = defaultdict[type[object], list[frozenset[tuple[str, str]]]](list)
    identities = list[bytes]()
    for statement in statements:
        try:
            predicate = read_statement(statement)
            identities.append(statement_id(statement))
        except DecodeError as error:
            fact = f"an attestation cannot be read: {error.code} {error.fact}"
            raise OperatingError("EXPORT-01", fact) from error
        if predicate is not None:
            subjects = tuple(list_subjects(statement))
            found[type(predicate)].append((subjects, predicate))
            digests = {pair for subject in subjects for pair in hex_digests(subject.digest).items()}
            known[type(predicate)].append(frozenset({*digests, (STATEMENT, identities[-1].hex())}))
    identity = sha256(b"".join(sorted(identities))).digest()
    bom = Bill(
        models=tuple(found[Model]), datasets=tuple(found[Dataset]), runs=tuple(found[TrainingRun]),
        evaluations=tuple(found[Evaluation]), releases=tuple(found[Release]), segments=tuple(found[TrainingSegment]),
        identity=identity, known=known,
    )  # fmt: skip
    if not (bom.models or bom.datasets or bom.runs or bom.evaluations or bom.releases):
        raise OperatingError("EXPORT-01", "no model, dataset, run, evaluation or release attestation was given")
    return bom


def hex_digests(digests: Mapping[str, bytes | str] | None) -> dict[str, str]:
    """Return a digest set with hexadecimal values."""
    return {name: value.hex() if isinstance(value, bytes) else value for name, value in (digests or {}).items()}


def keep_stated(fields: Mapping[str, object | None]) -> dict[str, object]:
    """Return the fields whose value is not None, an empty list or an empty object."""
    return {name: value for name, value in fields.items() if value not in (None, [], {})}


def slug(text: str) -> str:
    """Reduce a name to letters, digits, dots and hyphens, for use in an identifier."""
    return re.sub("[^A-Za-z0-9.-]+", "-", text).strip("-.") or "unnamed"


def find_dataset(bom: Bill, resource: Resource) -> int | None:
    """Return the index of the dataset that shares a digest with the resource, or None."""
    digests = set(hex_digests(resource.digest).items())
    return next((number for number, known in enumerate(bom.known.get(Dataset, ())) if known & digests), None)


def name_dataset(bom: Bill, resource: Resource) -> str:
    """Return a dataset's display name: from the reference, else from its attestation, else its URI."""
    number = find_dataset(bom, resource)
    own = None if number is None else bom.datasets[number][1].name
    return resource.name or own or resource.uri or "unnamed"


def list_trained_on(bom: Bill) -> set[int]:
    """Return the indexes of the datasets that the training runs use."""
    found = (find_dataset(bom, dataset) for _, run in bom.runs for dataset in run.datasets)
    return {number for number in found if number is not None}


def list_tested_on(bom: Bill) -> set[int]:
    """Return the indexes of the datasets that the evaluations use."""
    found = (find_dataset(bom, evaluation.dataset) for _, evaluation in bom.evaluations)
    return {number for number in found if number is not None}
