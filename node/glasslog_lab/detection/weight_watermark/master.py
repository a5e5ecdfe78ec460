"""Open the owner's unmarked model, and decide which of its matrices are marked and measured (WW2, WW3).

Every decision depends only on the tensors under the content root and on the vocabulary, which the plan fixes before
any key exists.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property, partial

import numpy as np

from glasslog.weights.tensor_proofs import LIST_BYTES_MAX, decode_list
from glasslog.weights.tensors import Tensor, content_root
from glasslog_artifacts.files.locations import Location, Where, as_location
from glasslog_artifacts.weights.logical_tensors import LogicalModel, find_logical_tensors
from glasslog_artifacts.weights.model_digests import ModelMeasurement, measure
from glasslog_artifacts.weights.model_files import Progress
from glasslog_artifacts.weights.model_identity import require_tensors
from glasslog_artifacts.weights.token_tables import (
    HEAD,
    SAME_SHAPE_MAX,
    Vocabulary,
    find_token_tables,
    hash_order,
    read_vocabulary,
)
from glasslog_host.errors import as_operating, refuse
from glasslog_host.text_files import quote
from glasslog_lab.detection.comparison.pairing import Vectors
from glasslog_lab.detection.fingerprint.matrix_sampling import flatten
from glasslog_lab.detection.fingerprint.simhash import EPOCH, choose, count_signs, read_signs
from glasslog_lab.detection.fingerprint.unlearned_matrix_filter import name_formula
from glasslog_lab.detection.weight_watermark.residual_file import NAME_BYTES_MAX, PARTS_MAX

FLOATS = frozenset({"F64", "F32", "F16", "BF16"})
EXCERPT_LIST = "glasslog-master.cbor"  # the master's tensor list, in a folder that has only some of its tensors
MASK = re.compile(r"(?:^|\.)(?:attn|attention)\.bias$|mask$")


@dataclass(frozen=True)
class OpenModel:
    """A digested model. Whatever is read from it later is checked against those digests."""

    location: Location
    measured: ModelMeasurement
    root: bytes
    logical: LogicalModel
    vocabulary: Vocabulary | None

    @cached_property
    def digests(self) -> dict[str, bytes]:
        """The content digest of each stored tensor."""
        return {tensor.name: tensor.content for tensor in self.measured.tensors}

    def view(self, name: str, shape: tuple[int, ...], *, transposed: bool = False) -> Vectors:
        """Return a tensor as a matrix of this shape."""
        read = partial(self.logical.tensors[name].read_rows, shape[1], self.digests)
        return Vectors(name, shape[0], shape[1], read, transposed)


def open_model(
    path: Where, *, main: str | None = None, follow: bool = False, on_read: Progress = lambda _count: None
) -> OpenModel:
    """Digest a model without the cache, and read its vocabulary.

    Raises:
        OperatingError: WEIGHTS-07 it has no content root; as ``measure``.
    """
    location = as_location(path)
    measured = measure(location, digests={"tensors"}, main=main, follow=follow, on_read=on_read)
    root = require_tensors(location, measured)
    logical = find_logical_tensors(location, main=measured.main, follow=follow, reading=measured.reading)
    listed = {name: (tensor.placed.dtype, tensor.placed.shape) for name, tensor in logical.stored.items()}
    if listed != {tensor.name: (tensor.dtype, tensor.shape) for tensor in measured.tensors}:
        refuse("FILE-05", f"{quote(str(location))} changed while it was read")
    return OpenModel(location, measured, root, logical, read_vocabulary(location, logical.stored))


@dataclass(frozen=True)
class Master:
    """The owner's unmarked model. ``tensors`` has all its records in name order, even if ``model`` is an excerpt."""

    model: OpenModel
    tensors: Mapping[str, Tensor]
    is_excerpt: bool = False

    @cached_property
    def root(self) -> bytes:
        """The content root."""
        return content_root(self.tensors.values())

    @cached_property
    def vocabulary(self) -> bytes | None:
        """The vocabulary's digest; None if no vocabulary was read."""
        return None if self.model.vocabulary is None else self.model.vocabulary.digest

    @cached_property
    def first_names(self) -> dict[str, str]:
        """For each tensor, the first name of its type, shape and content. Tied tensors get that name's noise."""
        first = dict[object, str]()
        return {name: first.setdefault((it.dtype, it.shape, it.content), name) for name, it in self.tensors.items()}

    @cached_property
    def _shapes(self) -> dict[str, tuple[int, ...]]:
        return {name: tensor.shape for name, tensor in self.tensors.items() if tensor.dtype in FLOATS}

    @cached_property
    def _table(self) -> tuple[str, bool] | None:
        tokens = None if self.model.vocabulary is None else self.model.vocabulary.size
        return next(iter(find_token_tables(self._shapes, tokens)), None)

    @property
    def token_table(self) -> str | None:
        """The name of the token table; None if there is none."""
        return None if self._table is None else self._table[0]

    def view_table(self) -> Vectors | None:
        """Return the token table, with one vector for each token; raises as ``view``."""
        return None if self._table is None else self.view(self._table[0], transposed=self._table[1])

    @cached_property
    def matrices(self) -> dict[str, tuple[int, int]]:
        """The shapes of the matrices that are marked unless they are formulas, each under its first name."""
        spared = {name for name in self._shapes if HEAD.search(name) or MASK.search(name)}
        if self.token_table is not None:
            sides = sorted(self._shapes[self.token_table])
            alike = {self.first_names[name] for name, shape in self._shapes.items() if sorted(shape) == sides}
            spared |= alike if len(alike) <= SAME_SHAPE_MAX else {self.token_table}
        kept = {self.first_names[name] for name in self._shapes} - {self.first_names[name] for name in spared}
        return {name: shape for name in sorted(kept) if (shape := flatten(self._shapes[name]))}

    def view(self, name: str, *, transposed: bool = False) -> Vectors:
        """Return a matrix as it is stored, so that no other tensor or configuration affects its values.

        Raises:
            OperatingError: COINS-29 an excerpt lacks it; COINS-27 it is part of a quantized layer.
        """
        what, logical = quote(str(self.model.location)), self.model.logical
        if name not in logical.stored:
            refuse("COINS-29", f"{what} lacks the master's tensor {quote(name)}")
        if name not in logical.tensors or not logical.tensors[name].is_plain:
            refuse("COINS-27", f"{what} is quantized: tensor {quote(name)} is part of a packed layer")
        return self.model.view(name, self.matrices.get(name) or self._shapes[name], transposed=transposed)

    def list_candidates(self) -> Iterator[tuple[Vectors, bool]]:
        """Yield matrices in the order of selection, and whether each is a formula, until enough are not."""
        long = {name: sides for name, sides in self.matrices.items() if 2 * max(sides) >= 3 * min(sides)}
        left = PARTS_MAX
        for name in sorted(long, key=lambda name: (-long[name][0] * long[name][1], hash_order(name))):
            if left and len(name.encode()) <= NAME_BYTES_MAX:
                matrix = self.view(name).along_shorter_side()
                is_skipped = is_formula(matrix)
                left -= not is_skipped
                yield matrix, is_skipped

    @cached_property
    def selected(self) -> list[Vectors]:
        """The matrices that a measurement uses, as vectors along their shorter side."""
        return [matrix for matrix, is_skipped in self.list_candidates() if not is_skipped]


def is_formula(matrix: Vectors) -> bool:
    """Return whether a known formula generates a matrix (F6)."""
    at_rows, at_columns = choose(EPOCH, matrix.rows), choose(EPOCH, matrix.columns)
    rows, columns = list[np.ndarray](), list[np.ndarray]()
    for first, block in matrix.stream():
        rows.append(block[at_rows[(first <= at_rows) & (at_rows < first + len(block))] - first])
        columns.append(block[:, at_columns])
    samples = np.concatenate(rows), np.concatenate(columns).T
    by_row, by_column = (read_signs(sample, EPOCH, count_signs(sample.shape[1], 2)) for sample in samples)
    return name_formula(matrix.rows, matrix.columns, (by_row, by_column), EPOCH) is not None


def open_master(
    path: Where, *, main: str | None = None, follow: bool = False, on_read: Progress = lambda _count: None
) -> Master:
    """Open a master in any format, or an excerpt of one, for a measurement.

    Raises:
        OperatingError: COINS-29 an excerpt's tensor differs from its record; as ``open_model``.
    """
    model = open_model(path, main=main, follow=follow, on_read=on_read)
    listed = model.location.read_file(EXCERPT_LIST, LIST_BYTES_MAX) if model.location.is_folder else None
    with as_operating():
        records = {
            tensor.name: tensor for tensor in (model.measured.tensors if listed is None else decode_list(listed))
        }
    for tensor in model.measured.tensors:
        if records.get(tensor.name) != tensor:
            refuse("COINS-29", f"tensor {quote(tensor.name)} does not match its record in {EXCERPT_LIST}")
    return Master(model, dict(sorted(records.items())), is_excerpt=listed is not None)
