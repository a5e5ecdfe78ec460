"""Measure what distinguishes a suspect from the master, without any key (WW3)."""

from __future__ import annotations

import os
from pathlib import Path
from typing import NamedTuple

import numpy as np

from glasslog_artifacts.weights.dequantize import Array
from glasslog_artifacts.weights.logical_tensors import describe_unreadable
from glasslog_artifacts.weights.token_tables import find_token_tables, pair_tokens
from glasslog_host.errors import refuse
from glasslog_lab.detection.comparison.pairing import (
    Partner,
    Vectors,
    accumulate,
    find_partners,
    fit_alignment,
    pair_vectors,
    solve,
    take_probes,
    unit,
)
from glasslog_lab.detection.fingerprint.matrix_sampling import flatten, list_unreadable
from glasslog_lab.detection.weight_watermark.master import Master, OpenModel
from glasslog_lab.detection.weight_watermark.noise import METHOD
from glasslog_lab.detection.weight_watermark.residual_file import (
    SCALE,
    VALUES_MAX,
    Part,
    ResidualHeader,
    Residuals,
    write_residuals,
)

_RIDGE = 1e-6
_TABLES_MAX = 2  # among renamed tensors, the token table and the output head look alike
_PARTNER_LETTERS_MAX = 200


class SuspectMeasurement(NamedTuple):
    """The residuals that were written, and notes on whatever reduces the test's power."""

    residuals: Residuals
    notes: list[str]


def measure_suspect(master: Master, suspect: OpenModel, output: Path) -> SuspectMeasurement:
    """Write a suspect's residuals to a new private file. It has no parts if no matrix is comparable.

    Raises:
        OperatingError: COINS-27, COINS-29 as ``Master.view``; FILE-05 a tensor changed since it was digested; FILE-08,
            FILE-10 the output cannot be written or already exists; WEIGHTS-nn.
    """
    if os.path.lexists(output):
        refuse("FILE-10", f"{output} already exists")
    if not output.parent.is_dir():
        refuse("FILE-08", f"cannot write {output}: its folder does not exist")
    shapes = _list_shapes(suspect)
    alignments = _fit_alignments(master, suspect, shapes)
    candidates = [suspect.view(name, sides) for name, shape in shapes.items() if (sides := flatten(shape))]
    partners = find_partners([take_probes(matrix) for matrix in master.selected], candidates, alignments)
    found = (partner and _measure(matrix, partner) for matrix, partner in zip(master.selected, partners, strict=True))
    parts = [part for part in found if part is not None]
    vocabulary = None if suspect.vocabulary is None else suspect.vocabulary.digest
    header = ResidualHeader(METHOD, master.root, master.vocabulary, master.token_table, suspect.root, vocabulary)
    notes = [describe_unreadable(list_unreadable(suspect.logical))]
    if len(parts) < len(master.selected):
        notes.append(f"only {len(parts)} of the master's {len(master.selected)} tested matrices could be compared")
    if not alignments:
        notes.append("no token tables could be aligned, so a copy with a permuted or rotated residual stream is missed")
    elif vocabulary is None or master.vocabulary is None:
        whose = "suspect" if vocabulary is None else "master"
        notes.append(f"no vocabulary was read for the {whose}, so the token tables were paired by row number")
    return SuspectMeasurement(write_residuals(output, header, parts), [note for note in notes if note])


def _list_shapes(suspect: OpenModel) -> dict[str, tuple[int, ...]]:
    """Return the shapes of the suspect's weights in name order, with tied tensors once."""
    first = dict[object, tuple[str, tuple[int, ...]]]()
    for name, tensor in sorted(suspect.logical.tensors.items()):
        if tensor.is_weight:
            contents = tuple(suspect.digests[part.placed.name] for part in tensor.parts)
            first.setdefault((tensor.storage, tensor.shape, contents), (name, tensor.shape))
    return dict(first.values())


def _fit_alignments(master: Master, suspect: OpenModel, shapes: dict[str, tuple[int, ...]]) -> list[Array]:
    if (own := master.view_table()) is None:
        return []
    tokens, fitted = own.count if suspect.vocabulary is None else suspect.vocabulary.size, list[Array | None]()
    for name, transposed in find_token_tables(shapes, tokens)[:_TABLES_MAX]:
        other = suspect.view(name, shapes[name], transposed=transposed)
        rows = pair_tokens(master.model.vocabulary, suspect.vocabulary, (own.count, other.count), own.length)
        fitted.append(fit_alignment(own, other, *rows))
    return [alignment for alignment in fitted if alignment is not None]


def _measure(matrix: Vectors, partner: Partner) -> Part | None:
    """Return one matrix's residuals in its stored orientation; None if they are all 0."""
    own = matrix.read()
    paired, cosines = pair_vectors(unit(own, out=own), partner)
    gram, cross = accumulate(own, paired)
    kept = VALUES_MAX // matrix.length
    own, paired = own[:kept].copy(), paired[:kept].copy()  # frees the rest before the solver needs memory
    if (fitted := solve(gram, cross, _RIDGE)) is None:
        return None
    residuals, direction = (paired - own @ fitted) @ fitted.T, unit(own)
    residuals -= direction * np.einsum("ij,ij->i", residuals, direction)[:, None]
    residuals[cosines[:kept] == 0] = 0
    values = np.rint(unit(residuals).clip(-1, 1) * SCALE).astype("<i2")
    if not values.any():
        return None
    name, cosine = partner.vectors.name[:_PARTNER_LETTERS_MAX], round(1_000 * float(np.median(cosines)))
    return Part(matrix.name, values.T if matrix.transposed else values, name, min(cosine, 1_000))
