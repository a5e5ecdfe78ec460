"""Statements of ours, sorted by what they say: what the exports are made from (M15)."""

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
    """What statements say together: each predicate with its subjects. ``identity`` depends on all of them.

    ``known`` has, for each kind and in the same order, the digests that others may mean a statement by: those of its
    subjects, and its id (V5).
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
        """Return a UUID of version 5 made from the identity: the same statements, the same number."""
        return str(uuid5(NAMESPACE_URL, f"urn:glasslog:bill:{self.identity.hex()}"))

    def need_model(self) -> tuple[tuple[Subject, ...], Model]:
        """Return the one model. Raises OperatingError EXPORT-01 where there is none, or several."""
        if len(self.models) != 1:
            raise OperatingError("EXPORT-01", f"{len(self.models)} model statements were given, one is needed")
        return self.models[0]


def gather(statements: Iterable[Statement]) -> Bill:
    """Sort statements by predicate; those of other types are left out.

    Raises:
        OperatingError: EXPORT-01, a predicate of ours that is not as declared, or none of a type that can be exported.
    """
    found = defaultdict[type[object], list[Any]](list)  # with the subjects of each
    known = defaultdict[type[object], list[frozenset[tuple[str, str]]]](list)
    identities = list[bytes]()
    for statement in statements:
        try:
            predicate = read_statement(statement)
            identities.append(statement_id(statement))
        except DecodeError as error:
            fact = f"a statement cannot be read: {error.code} {error.fact}"
            raise OperatingError("EXPORT-01", fact) from error
        if predicate is not None:
            subjects = tuple(list_subjects(statement))
            found[type(predicate)].append((subjects, predicate))
            digests = {pair for one in subjects for pair in hex_digests(one.digest).items()}
            known[type(predicate)].append(frozenset({*digests, (STATEMENT, identities[-1].hex())}))
    identity = sha256(b"".join(sorted(identities))).digest()
    bill = Bill(
        models=tuple(found[Model]), datasets=tuple(found[Dataset]), runs=tuple(found[TrainingRun]),
        evaluations=tuple(found[Evaluation]), releases=tuple(found[Release]), segments=tuple(found[TrainingSegment]),
        identity=identity, known=known,
    )  # fmt: skip
    if not (bill.models or bill.datasets or bill.runs or bill.evaluations or bill.releases):
        raise OperatingError("EXPORT-01", "no statement of a model, data set, run, evaluation or release was given")
    return bill


def hex_digests(digests: Mapping[str, bytes | str] | None) -> dict[str, str]:
    """Return digests as text."""
    return {name: value.hex() if isinstance(value, bytes) else value for name, value in (digests or {}).items()}


def keep_stated(members: Mapping[str, object | None]) -> dict[str, object]:
    """Return the members of a document that say something: not None, no empty list and no empty object."""
    return {name: value for name, value in members.items() if value not in (None, [], {})}


def slug(text: str) -> str:
    """Return a name as part of an identifier: letters, digits, dots and hyphens."""
    return re.sub("[^A-Za-z0-9.-]+", "-", text).strip("-.") or "unnamed"


def find_dataset(bill: Bill, wanted: Resource) -> int | None:
    """Return which data set's statement a resource means, by any digest that it is known by."""
    digests = set(hex_digests(wanted.digest).items())
    return next((number for number, known in enumerate(bill.known.get(Dataset, ())) if known & digests), None)


def name_dataset(bill: Bill, wanted: Resource) -> str:
    """Return what a data set is called: by who refers to it, else by its own statement, else by its address."""
    number = find_dataset(bill, wanted)
    own = None if number is None else bill.datasets[number][1].name
    return wanted.name or own or wanted.uri or "unnamed"


def list_trained_on(bill: Bill) -> set[int]:
    """Return which of the data sets the runs say they train on. Without a run nothing says so."""
    found = (find_dataset(bill, one) for _, run in bill.runs for one in run.datasets)
    return {number for number in found if number is not None}


def list_tested_on(bill: Bill) -> set[int]:
    """Return which of the data sets the evaluations are on."""
    found = (find_dataset(bill, one.dataset) for _, one in bill.evaluations)
    return {number for number in found if number is not None}
