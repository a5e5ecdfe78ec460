"""Imprints as statements, and the imprints that a log has (F2, F5)."""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

import numpy as np

from glasslog.claims import Claims
from glasslog.predicates.base import Subject, list_subjects
from glasslog.predicates.fingerprint import MatricesLeftOut, MatrixSize, WeightFingerprint
from glasslog.predicates.values import TENSORS
from glasslog.statement import Statement
from glasslog_host.errors import refuse
from glasslog_host.texts import quote
from glasslog_lab.imprints.signs import EPOCH, SIDE_MAX, TAKEN, count_signs
from glasslog_lab.imprints.taking import MATRICES_MAX, Imprinted, TakenImprint
from glasslog_lab.weights.numbers import Array

METHOD = "matrices-v1"
_FIRST = "first weights"
_LEFT_OUT_MAX = 256  # sizes: few models have more, and a statement has room for them


def state_imprint(taken: TakenImprint, name: str, first: TakenImprint | None = None) -> Statement:
    """Return the statement of a model's imprint; where ``first`` is given, of the imprint of its first weights.

    Raises:
        OperatingError: IMPRINT-05, these are the trained ones.
    """
    if first is not None and first.root == taken.root:
        refuse("IMPRINT-05", f"the first weights of {quote(name)} are the trained ones, bit for bit")
    said = first or taken
    sides = [np.packbits(side, bitorder="little").tobytes() for one in said.matrices for side in one.signs]
    rest = sorted(said.left_out.items(), key=lambda one: (-one[0][0] * one[0][1], one))[:_LEFT_OUT_MAX]
    imprint = WeightFingerprint(
        method=METHOD,
        epoch=said.epoch,
        of="trained" if first is None else "initial",
        dimensions=said.dimensions,
        matrices=tuple(MatrixSize(rows=one.rows, columns=one.columns) for one in said.matrices),
        left_out=tuple(MatricesLeftOut(rows=rows, columns=columns, count=count) for (rows, columns), count in rest),
        signs=b64encode(b"".join(sides)).decode(),
    )
    subjects = [Subject(name, {TENSORS: taken.root})]
    if first is not None:
        subjects.append(Subject(_FIRST, {TENSORS: first.root}))
    return imprint.statement(*subjects)


def read_imprint(said: WeightFingerprint) -> Sequence[Imprinted] | None:
    """Return the matrices of an imprint; None where it was made in another way, or its signs are not as many."""
    if said.method != METHOD or said.epoch != EPOCH or not said.dimensions or len(said.matrices) > MATRICES_MAX:
        return None
    bits, found = np.frombuffer(b64decode(said.signs), np.uint8), list[Imprinted]()
    for one in said.matrices:
        if not 0 < min(one.rows, one.columns) <= max(one.rows, one.columns) <= SIDE_MAX:
            return None
        sides = list[Array]()
        for count, size in ((one.rows, one.columns), (one.columns, one.rows)):
            shape = min(count, TAKEN), count_signs(size, said.dimensions)
            length = -(-shape[0] * shape[1] // 8)
            if len(bits) < length:
                return None
            sides.append(np.unpackbits(bits[:length], bitorder="little")[: shape[0] * shape[1]].reshape(shape) > 0)
            bits = bits[length:]
        found.append(Imprinted(one.rows, one.columns, (sides[0], sides[1])))
    return None if len(bits) else found


@dataclass(frozen=True, slots=True)
class LoggedImprint:
    """An imprint in a log: where it stands, who made it, and of which model.

    ``left_out`` are rows and columns of the model's matrices that it leaves out. ``first`` is the content root of the
    first weights, where it is of these.
    """

    index: int
    author: str
    name: str
    root: bytes
    matrices: Sequence[Imprinted]
    left_out: frozenset[tuple[int, int]] = frozenset()
    first: bytes | None = None


@dataclass(frozen=True, slots=True)
class LoggedImprints:
    """The imprints of a log in its order, and how many more there are that cannot be compared."""

    trained: Sequence[LoggedImprint]
    initial: Sequence[LoggedImprint]
    strange: int


def list_imprints(claims: Claims, opened: Iterable[LoggedImprint] = ()) -> LoggedImprints:
    """Return the imprints that a log shows, and those sealed ones that were ``opened``."""
    found = [read_logged(claims.statement(one), one.index, one.author) for one in claims.every(WeightFingerprint)]
    known = sorted([*filter(None, found), *opened], key=lambda one: one.index)
    trained, initial = ([one for one in known if (one.first is None) is wanted] for wanted in (True, False))
    return LoggedImprints(trained, initial, found.count(None))


def read_logged(statement: Statement, index: int, author: str) -> LoggedImprint | None:
    """Return the imprint that an entry states; None where it is none that can be compared."""
    said = WeightFingerprint.read(statement)
    matrices = read_imprint(said)
    models = [
        (one.called, root) for one in list_subjects(statement) if isinstance(root := one.digest.get(TENSORS), bytes)
    ]
    if matrices is None or not models:
        return None
    left_out = frozenset((one.rows, one.columns) for one in said.left_out)
    first = None if said.of == "trained" else models[-1][1]
    return LoggedImprint(index, author, *models[0], matrices, left_out, first)
