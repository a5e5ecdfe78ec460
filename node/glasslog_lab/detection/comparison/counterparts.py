"""Pair two models' weight matrices by content, whatever their names, order and basis (K12). This needs NumPy."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property, partial

from glasslog.weights.tensors import Tensor
from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.progress_steps import Steps
from glasslog_artifacts.weights.dequantize import Array
from glasslog_artifacts.weights.logical_tensors import LogicalModel, LogicalTensor
from glasslog_artifacts.weights.token_tables import Vocabulary, find_token_tables, pair_tokens, read_vocabulary
from glasslog_lab.detection.comparison.counterpart_search import LEAD_MIN, Route, compare, screen
from glasslog_lab.detection.comparison.distance import TensorDistance, pair_names
from glasslog_lab.detection.comparison.pairing import Vectors, fit_alignment
from glasslog_lab.detection.fingerprint.matrix_sampling import flatten, list_unreadable
from glasslog_lab.detection.weight_watermark.master import MASK, is_formula

SEARCHED_MAX = 1_024
WIDTH_MAX = 8_192
_CORRELATION_MIN = 0.5
_FORMULAS_MAX = 8  # with more pairs in place, formulas do not explain them, and they are not read again to find out


@dataclass(frozen=True, slots=True)
class Pair:
    """Two matrices and how they differ. ``chance`` and ``lead`` are None if they were compared whole and in place."""

    first: str
    second: str
    cosine: float
    changes: tuple[str, ...]
    chance: float | None = None
    lead: float | None = None


def _read_rows(tensor: LogicalTensor, columns: int) -> Iterator[Array]:
    """Yield blocks of rows. Unsigned bytes have a zero point, which is close to their mean."""
    for block in tensor.read_rows(columns):
        yield block - block.mean().round() if tensor.storage == "U8" else block


class Side:
    """A model's weight matrices by name. Equal ones, such as tied tables, count once, under the first name."""

    def __init__(self, location: Location, model: LogicalModel, digests: Iterable[Tensor]) -> None:
        self._location, self.model = location, model._replace(unreadable=list_unreadable(model))
        contents = {tensor.name: tensor.content for tensor in digests}
        self.by_content, self.first_names, self.matrices = dict[object, str](), dict[str, str](), dict[str, Vectors]()
        self.paired, self.formulas, self.unsearched = set[str](), set[str](), set[str]()
        for name, tensor in sorted(model.tensors.items()):
            if tensor.is_weight and not MASK.search(name) and (shape := flatten(tensor.shape)):
                content = tensor.storage, tensor.shape, *(contents.get(part.placed.name, name) for part in tensor.parts)
                self.first_names[name] = self.by_content.setdefault(content, name)
                if self.first_names[name] == name:
                    self.matrices[name] = Vectors(name, *shape, partial(_read_rows, tensor, shape[1]))

    @cached_property
    def vocabulary(self) -> Vocabulary | None:
        """The vocabulary, if one can be read."""
        return read_vocabulary(self._location, self.model.stored)

    @cached_property
    def tables(self) -> list[Vectors]:
        """The matrices that may have a vector for each token, the likeliest first."""
        shapes = {name: self.model.tensors[name].shape for name in self.first_names}
        found = find_token_tables(shapes, None if self.vocabulary is None else self.vocabulary.size)
        return [replace(self.matrices[self.first_names[name]], transposed=flag) for name, flag in found]

    def is_table(self, matrix: Vectors) -> bool:
        """Return whether a matrix may have a vector for each token. Unrelated ones are alike through a fitted map."""
        return any(table.count in (matrix.rows, matrix.columns) for table in self.tables)

    def find_measured(self, name: str) -> str | None:
        """Return a stored tensor's name among the matrices, if its stored numbers are its values, and not codes."""
        tensor = self.model.tensors.get(name)
        return self.first_names.get(name) if tensor and tensor.is_plain and tensor.storage != "U8" else None

    def count_parameters(self, names: Iterable[str]) -> int:
        """Return the total size of these matrices."""
        return sum(self.matrices[name].rows * self.matrices[name].columns for name in names)

    def list_unpaired(self) -> list[Vectors]:
        """Return the matrices that have no counterpart so far."""
        return [one for name, one in self.matrices.items() if name not in self.paired and name not in self.formulas]


@dataclass
class Pairing:
    """The pairs of two models, the comparison with the highest lead that made no pair, and why no map was fitted."""

    first: Side
    second: Side
    pairs: list[Pair] = field(default_factory=list[Pair])
    rejected: Pair | None = None
    unaligned: str | None = None

    def add(self, pair: Pair, *, may_be_formula: bool = True) -> None:
        """Record a pair, unless a formula generates its matrices, which unrelated models share too."""
        if may_be_formula and is_formula(self.first.matrices[pair.first]):
            self.first.formulas.add(pair.first)
            self.second.formulas.add(pair.second)
        else:
            self.pairs.append(pair)
            self.first.paired.add(pair.first)
            self.second.paired.add(pair.second)

    def try_route(self, own: Side, route: Route) -> None:
        """Compare two matrices, and record the outcome."""
        cosine, chance, lead, is_reordered = compare(route)
        one, other = route[:2] if own is self.first else (route.other, route.own)
        changes = {
            "renamed": one.name != other.name,
            "transposed": one.transposed != other.transposed,
            "resized": (one.count, one.length) != (other.count, other.length),
            "reordered": is_reordered,
            "in another basis": route.alignment is not None,
        }
        pair = Pair(one.name, other.name, cosine, tuple(word for word, is_so in changes.items() if is_so), chance, lead)
        if lead >= LEAD_MIN:
            self.add(pair)
        elif cosine and (self.rejected is None or lead > (self.rejected.lead or 0)):
            self.rejected = pair


def pair_matrices(first: Side, second: Side, distances: Sequence[TensorDistance], on_steps: Steps) -> Pairing:
    """Pair what digests and distances have already compared, and search for the rest.

    Raises:
        OperatingError: FILE-nn, LOCATION-nn.
    """
    found = Pairing(first, second)
    known = {(name, second.by_content[key]): 1.0 for key, name in first.by_content.items() if key in second.by_content}
    alike = dict(known)
    for near in distances:
        one, other = first.find_measured(near.name), second.find_measured(near.second)
        if one and other and near.cosine and (near.correlation or 0) >= _CORRELATION_MIN:
            alike.setdefault((one, other), near.cosine)
    # Small matrices also correlate in unrelated models, such as Mamba's A_log, whose rows all start equal.
    size = first.count_parameters({one for one, _ in alike})
    if 10 * size >= min(side.count_parameters(side.matrices) for side in (first, second)):
        known = alike
    for (one, other), cosine in known.items():
        changes = () if second.first_names.get(one) == other or first.first_names.get(other) == one else ("renamed",)
        found.add(Pair(one, other, cosine, changes), may_be_formula=len(known) <= _FORMULAS_MAX)
    _search(found, first, second, on_steps)
    _search(found, second, first, on_steps)
    found.pairs.sort(key=lambda pair: (pair.first, pair.second))
    return found


def _search(found: Pairing, own: Side, other: Side, on_steps: Steps) -> None:
    """Look for each unpaired matrix in its namesake, and then in all the other model's matrices."""
    is_few = 10 * len(own.list_unpaired()) <= len(
        own.matrices
    )  # such as a new head, which is not worth reading all for
    if not own.list_unpaired() or not (other.list_unpaired() if is_few else other.matrices):
        return
    alignment = None if is_few else _align(found, own, other)

    def with_map(matrix: Vectors) -> tuple[Vectors, Array | None]:
        return matrix, None if alignment is None or own.is_table(matrix) else alignment

    def track(stage: str, matrices: Sequence[Vectors]) -> Iterator[Vectors]:
        for at, matrix in enumerate(matrices):
            on_steps(stage, at, len(matrices))
            yield matrix

    def try_routes(routes: Mapping[str, tuple[float, Route]], least: float) -> None:
        for matrix in track("comparing matrices", [route.own for lead, route in routes.values() if lead >= least]):
            found.try_route(own, routes[matrix.name][1])

    namesakes = dict(pair_names(own.matrices, other.matrices)) | {name: name for name in other.matrices}
    routes = dict[str, tuple[float, Route]]()
    for matrix in track("screening namesakes", [one for one in own.list_unpaired() if one.name in namesakes]):
        routes |= screen([with_map(matrix)], [other.matrices[namesakes[matrix.name]]])
    try_routes(routes, LEAD_MIN)
    if wanted := _limit(own, own.list_unpaired()):
        candidates = _limit(other, other.list_unpaired() if is_few else list(other.matrices.values()))
        best = screen(map(with_map, track("sampling matrices", wanted)), track("screening matrices", candidates))
        try_routes(best, min(LEAD_MIN / 2, max((lead for lead, _ in best.values()), default=0)))


def _limit(side: Side, matrices: Sequence[Vectors]) -> list[Vectors]:
    largest = sorted(matrices, key=lambda matrix: (matrix.name in side.paired, -matrix.rows * matrix.columns))
    side.unsearched.update(matrix.name for matrix in largest[SEARCHED_MAX:])
    return largest[:SEARCHED_MAX]


def _align(found: Pairing, own: Side, other: Side) -> Array | None:
    """Return the map between the residual streams (WW3); None if they have the same basis or it cannot be fitted."""
    if not (own.tables and other.tables):
        found.unaligned = "no token table was found in one of the models"
        return None
    table, other_table = own.tables[0], other.tables[0]
    if table.length == other_table.length and compare(Route(table, other_table)).lead >= LEAD_MIN:
        return None
    if max(table.length, other_table.length) > WIDTH_MAX:
        found.unaligned = f"a token table is more than {WIDTH_MAX:,} wide"
        return None
    rows = pair_tokens(own.vocabulary, other.vocabulary, (table.count, other_table.count), table.length)
    alignment = fit_alignment(table, other_table, *rows)
    if alignment is None:
        found.unaligned = "the token tables share too few distinct tokens, or one is over four times as wide"
    return alignment
