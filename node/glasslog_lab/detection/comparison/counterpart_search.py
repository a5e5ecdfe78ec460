"""Search one model for the vectors of another model's matrices, one block of rows at a time (K12). This needs NumPy.

The best of many cosines is high by chance, and higher through a fitted map. Both also raise the next best cosines, so
only a vector's *lead* over those counts.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from glasslog_artifacts.weights.dequantize import Array
from glasslog_lab.detection.comparison.pairing import PROBES, Vectors, unit

LEAD_MIN = 0.35
LENGTH_MIN = 32  # shorter vectors lead by chance
_RANK = 4  # the closest vector is measured against the fourth closest, so that duplicated neurons are still found
_SAMPLED, _COORDINATES = 48, 128
_COSINES_MAX = 1 << 20  # held at once


class Route(NamedTuple):
    """A way to compare: the vectors of ``own``, multiplied by ``alignment`` if given, with those of ``other``."""

    own: Vectors
    other: Vectors
    alignment: Array | None = None


class Comparison(NamedTuple):
    """Medians over the sampled vectors: the cosine with the closest vector, with the fourth closest, and the lead."""

    cosine: float
    chance: float
    lead: float
    is_reordered: bool


def compare(route: Route) -> Comparison:
    """Look for each sampled vector among all vectors of the other matrix, with all their coordinates."""
    own, other, alignment = route
    places = _spread(own.count, _SAMPLED)
    probes = unit(own.read(places))
    is_live = probes.any(axis=1)  # padding has no direction
    if is_live.sum() < PROBES:
        return Comparison(0, 0, 0, is_reordered=False)
    probes = probes[is_live] if alignment is None else unit(probes[is_live] @ alignment)
    products, squares = np.zeros((len(probes), other.count), "<f4"), np.zeros(other.count)
    with np.errstate(all="ignore"):  # untrusted weights may overflow
        for first, block in other.stream():
            rows = slice(first, first + len(block))
            at, coordinates, columns = (slice(None), rows, block) if other.transposed else (rows, slice(None), block.T)
            products[:, at] += probes[:, coordinates] @ columns
            squares[at] += np.einsum("ij,ij->j", columns, columns, dtype="<f8")
        products /= np.sqrt(squares)
    partners, best, chance, leads = _rank(np.nan_to_num(products, copy=False, posinf=0, neginf=0).clip(-1, 1))
    leads[np.bincount(partners)[partners] > _RANK] = 0  # a vector that is close to many is only their common direction
    is_moved = np.diff(partners[leads >= LEAD_MIN]) < 0
    cosine, chance, lead = (float(np.median(values)) for values in (best, chance, leads))
    return Comparison(cosine, chance, lead, bool(is_moved.sum() > len(is_moved) / 16))


def screen(
    wanted: Iterable[tuple[Vectors, Array | None]], candidates: Iterable[Vectors]
) -> Mapping[str, tuple[float, Route]]:
    """Return each wanted matrix's most promising route and its lead, from a few coordinates of a few vectors.

    A wanted matrix comes with the map to try, if any. Each matrix is read once. Vectors are only sought among at least
    as many, since pruning removes some.
    """
    by_length = defaultdict[int, list[tuple[Vectors, Array | None, Array]]](list)
    for matrix, alignment in wanted:
        for view, vectors in zip(_list_views(matrix), _cut(matrix, _SAMPLED), strict=True):
            if len(live := vectors[vectors.any(axis=1)]) >= PROBES and view.length >= LENGTH_MIN:
                probes = unit(live[_spread(len(live), PROBES)])
                for way in [None, alignment] if alignment is not None and len(alignment) == view.length else [None]:
                    seen = probes if way is None else probes @ way
                    by_length[seen.shape[1]].append((view, way, unit(seen[:, _spread(seen.shape[1], _COORDINATES)])))
    best = dict[str, tuple[float, Route]]()
    for matrix in candidates:
        if not any(by_length[length] for length in (matrix.rows, matrix.columns) if length >= LENGTH_MIN):
            continue
        for other, coordinates in zip(_list_views(matrix), _cut(matrix, _COORDINATES)[::-1], strict=True):
            fitting = [sought for sought in by_length[other.length] if sought[0].count <= other.count]
            vectors, step = unit(coordinates.T), max(1, _COSINES_MAX // (PROBES * other.count))
            for batch in (fitting[at : at + step] for at in range(0, len(fitting), step)):
                leads = _rank(np.concatenate([sought[2] for sought in batch]) @ vectors.T)[3].reshape(-1, PROBES)
                for (view, way, _), lead in zip(batch, leads.mean(axis=1).tolist(), strict=True):
                    if view.name not in best or lead > best[view.name][0]:
                        best[view.name] = lead, Route(view, other, way)
    return best


def _list_views(matrix: Vectors) -> list[Vectors]:
    return [replace(matrix, transposed=flag) for flag in (False, True)]


def _spread(length: int, most: int) -> Array:
    count = min(length, most)
    return np.arange(count) * length // count


def _cut(matrix: Vectors, count: int) -> tuple[Array, Array]:
    """Return evenly spaced rows, and as many columns, in one pass."""
    down, across = _spread(matrix.rows, count), _spread(matrix.columns, count)
    rows, columns = np.zeros((len(down), matrix.columns), "<f4"), np.zeros((matrix.rows, len(across)), "<f4")
    for first, block in matrix.stream():
        here = (first <= down) & (down < first + len(block))
        rows[here], columns[first : first + len(block)] = block[down[here] - first], block[:, across]
    return rows, columns.T


def _rank(cosines: Array) -> tuple[Array, Array, Array, Array]:
    """Return each row's closest column, its cosine, the fourth best cosine, and the lead; overwrites ``cosines``."""
    rows, partners, values = np.arange(len(cosines)), list[Array](), list[Array]()
    np.abs(cosines, out=cosines)
    for _ in range(_RANK):
        partners.append(cosines.argmax(axis=1))
        values.append(cosines[rows, partners[-1]])
        cosines[rows, partners[-1]] = 0
    # The lead is the share of the gap that the closest vector closes. The 0.1 discounts vectors that are all alike.
    return partners[0], values[0], values[-1], (values[0] - values[-1]) / (1.1 - values[-1])
