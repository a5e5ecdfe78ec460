"""Pair two models' matrices and vectors by content, across renaming, permutation, scaling and rotation (WW3).

Everything is streamed or computed in blocks. Weights are untrusted: values that are not finite count as 0, and norms
are taken in float64, where no float32 overflows.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

import numpy as np

from glasslog_artifacts.weights.dequantize import Array

PROBES = 8
MAP_RIDGE = 0.1
BLOCK = 2_048  # vectors per matrix product
HELD_MAX = 1 << 28  # values of the other model's matrix that are in memory at once


@dataclass(frozen=True, slots=True)
class Vectors:
    """A stored matrix as a list of its rows, or of its columns if ``transposed``.

    ``read_rows`` yields blocks of the stored rows as float32, from the first on each call.
    """

    name: str
    rows: int
    columns: int
    read_rows: Callable[[], Iterable[Array]]
    transposed: bool = False

    @property
    def count(self) -> int:
        """The number of vectors."""
        return self.columns if self.transposed else self.rows

    @property
    def length(self) -> int:
        """The number of values in a vector."""
        return self.rows if self.transposed else self.columns

    def along_shorter_side(self) -> Vectors:
        """Return the view that has at least as many vectors as dimensions."""
        return replace(self, transposed=self.rows < self.columns)

    def stream(self) -> Iterator[tuple[int, Array]]:
        """Yield blocks of stored rows with finite values, each after the index of its first row."""
        first = 0
        for block in self.read_rows():
            is_finite = np.isfinite(block)
            yield first, block if is_finite.all() else np.where(is_finite, block, 0)
            first += len(block)

    def read(self, chosen: Array | None = None) -> Array:
        """Return the vectors with these indices, or all, in one pass over the matrix."""
        at = np.arange(self.count) if chosen is None else chosen
        found: Array = np.zeros((len(at), self.length), "<f4")
        for first, block in self.stream():
            if self.transposed:
                found[:, first : first + len(block)] = block[:, at].T
            else:
                here = (first <= at) & (at < first + len(block))
                found[here] = block[at[here] - first]
        return found


class Partner(NamedTuple):
    """The vectors that best match some probes, the map through which they do (or None), and the mean cosine."""

    vectors: Vectors
    alignment: Array | None
    cosine: float


def list_blocks(count: int) -> list[slice]:
    """Split ``count`` vectors into blocks."""
    return [slice(first, first + BLOCK) for first in range(0, count, BLOCK)]


def unit(rows: Array, out: Array | None = None) -> Array:
    """Scale rows to length 1, in place if ``out`` is ``rows``. A row of zeros or with a non-finite value becomes 0."""
    with np.errstate(all="ignore"):
        norms = np.sqrt(np.einsum("ij,ij->i", rows, rows, dtype="<f8"))
        is_usable = np.isfinite(norms) & (norms > 1e-37)
        scaled: Array = np.multiply(rows, (1 / norms).astype("<f4")[:, None], out=out)
    scaled[~is_usable] = 0
    return scaled


def accumulate(own: Array, other: Array) -> tuple[Array, Array]:
    """Centre two paired lists of vectors in place, and return ownᵀ·own and ownᵀ·other."""
    for side in (own, other):
        side -= side.mean(axis=0, dtype="<f8").astype("<f4")  # noqa: PLW2901  changes the caller's array
    gram, cross = np.zeros((own.shape[1],) * 2), np.zeros((own.shape[1], other.shape[1]))
    for block in list_blocks(len(own)):
        gram += own[block].T @ own[block]
        cross += own[block].T @ other[block]
    return gram, cross


def solve(gram: Array, cross: Array, ridge: float) -> Array | None:
    """Return the least-squares W of other ≈ own·W, changing ``gram``; None if all of own's vectors are equal.

    ``ridge`` is a share of the mean eigenvalue.
    """
    mean = np.trace(gram) / len(gram)
    if mean < 1e-30:
        return None
    gram[np.diag_indices(len(gram))] += ridge * mean
    return np.asarray(np.linalg.solve(gram, cross), "<f4")


def fit_alignment(own: Vectors, other: Vectors, own_rows: Array, other_rows: Array) -> Array | None:
    """Return the map from one model's residual stream to another's, up to a factor, from paired token table rows.

    Return None if there are fewer than 1.5 pairs per dimension, or the other stream is over four times as wide.
    """
    if 2 * len(own_rows) < 3 * own.length or other.length > 4 * own.length:
        return None
    sums = accumulate(_shrink(own.read(own_rows)), _shrink(other.read(other_rows)))
    return solve(*sums, MAP_RIDGE)


def _shrink(values: Array) -> Array:
    """Scale values in place to at most 1, so that their products cannot overflow."""
    values /= max(values.max(), -values.min()) or 1
    return values


def take_probes(own: Vectors) -> Array:
    """Return evenly spaced vectors of a matrix, with length 1."""
    return unit(own.read(np.arange(PROBES) * own.count // PROBES))


def find_partners(
    probes: Sequence[Array], candidates: Iterable[Vectors], alignments: Sequence[Array] = ()
) -> list[Partner | None]:
    """Find each set of probes among the candidates' rows and columns, directly and through each alignment map.

    The partner has the best mean absolute cosine, and the earliest wins a tie. It is None if every cosine is 0 or no
    vector length fits. A candidate is read once for each side that fits.
    """
    searches = dict[int, list[tuple[int, Array | None, Array]]]()  # by vector length
    for at, vectors in enumerate(probes):
        for alignment in (None, *(fitted for fitted in alignments if len(fitted) == vectors.shape[1])):
            sought = vectors if alignment is None else unit(vectors @ alignment)
            searches.setdefault(sought.shape[1], []).append((at, alignment, sought))
    stacked = {length: np.concatenate([search[2] for search in found]) for length, found in searches.items()}
    best: list[Partner | None] = [None] * len(probes)
    for view in (replace(matrix, transposed=flag) for matrix in candidates for flag in (False, True)):
        if view.length in searches:
            means = _find_cosines(stacked[view.length], view).reshape(-1, PROBES).mean(axis=1)
            for (at, alignment, _), cosine in zip(searches[view.length], means.tolist(), strict=True):
                if cosine > (0 if (before := best[at]) is None else before.cosine):
                    best[at] = Partner(view, alignment, cosine)
    return best


def _find_cosines(sought: Array, view: Vectors) -> Array:
    """Return each unit vector's largest absolute cosine with a matrix's vectors."""
    if not view.transposed:
        return np.max([np.abs(sought @ unit(block).T).max(axis=1) for _, block in view.stream()], axis=0)
    products, squares = np.zeros((len(sought), view.count)), np.zeros(view.count)
    for first, block in view.stream():
        wide = block.astype("<f8")
        products += sought[:, first : first + len(block)] @ wide
        squares += np.einsum("ij,ij->j", wide, wide)
    return (np.abs(products) / np.sqrt(np.where(squares > 0, squares, 1))).max(axis=1)


def pair_vectors(own: Array, partner: Partner) -> tuple[Array, Array]:
    """Return the closest of the partner's vectors for each unit vector of ``own``, and the absolute cosines.

    The returned vectors have length 1 and the sign that makes the cosine positive; they are 0 if the cosine is.
    """
    view, alignment = partner.vectors, partner.alignment
    paired, cosines = np.zeros((len(own), view.length), "<f4"), np.zeros(len(own), "<f4")
    step = max(1, HELD_MAX // view.length)
    for first in range(0, view.count, step):
        held = view.read(np.arange(first, min(first + step, view.count)))
        unit(held, out=held)
        for block in list_blocks(len(own)):
            sought = own[block] if alignment is None else unit(own[block] @ alignment)
            for others in (held[part] for part in list_blocks(len(held))):
                products = sought @ others.T
                closest = np.abs(products).argmax(axis=1)
                found = products[np.arange(len(sought)), closest]
                is_better = np.abs(found) > cosines[block]
                paired[block][is_better] = others[closest[is_better]] * np.sign(found[is_better])[:, None]
                cosines[block][is_better] = np.abs(found[is_better])
    return paired, cosines
