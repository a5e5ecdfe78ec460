"""The weight fingerprint predicate: SimHash sign bits that identify modified copies of a model (fingerprint.md)."""

from __future__ import annotations

from typing import Literal

from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import Base64, Count, Name
from glasslog.predicates.schema import member, record


@record
class MatrixSize:
    """The shape of one weight matrix. Its name is omitted, because names differ between file formats."""

    rows: Count = member("Rows.")
    columns: Count = member("Columns, all further dimensions flattened.")


@record
class MatricesLeftOut:
    """A group of equally shaped matrices that did not fit into the fingerprint."""

    rows: Count = member("Rows.")
    columns: Count = member("Columns.")
    count: Count = member("Number of such matrices.")


@record
class WeightFingerprint(Predicate):
    """Attest a weight fingerprint that survives noise, pruning and format conversion.

    It consists of the signs of random projections (SimHash) of the largest matrices. To keep it private, seal the
    attestation.
    """

    NAME = "imprint"
    SUBJECTS = "The model, by content root; for a fingerprint of initial weights, their root too."
    SHOWS = "The author's possession of weights with this fingerprint, no later than the log checkpoint."
    DOES_NOT_SHOW = "Direct copying by a matching model: both may derive from a third model."

    method: Name = member("The fingerprint method: matrices-v1.")
    epoch: Name = member("The seed from which rows and projection directions were sampled.")
    of: Literal["trained", "initial"] = member("Whether the fingerprint is of the trained or the initial weights.")
    dimensions: Count = member("The minimum number of values in a row per sign bit.")
    matrices: tuple[MatrixSize, ...] = member("The fingerprinted matrices, in order.")
    left_out: tuple[MatricesLeftOut, ...] = member("The model's other matrices, the largest first.", default=())
    signs: Base64 = member("The sign bits of each matrix: first for its rows, then for its columns.")
