"""Measure the numerical distance between the differing tensors of two models (K12). This needs NumPy."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import zip_longest
from statistics import median

import numpy as np

from glasslog_artifacts.weights.dequantize import PACKINGS
from glasslog_artifacts.weights.tensor_access import StoredTensor
from glasslog_host.text_files import quote

_SHOWN = 5


@dataclass(frozen=True, slots=True)
class TensorDistance:
    """The distance between a tensor of the first model and its counterpart, named ``second``, in the other.

    ``distance`` is the L2 norm of the difference relative to the first tensor's norm; None if that is 0 or not finite.
    ``equal`` is the fraction of equal elements. ``correlation`` is None if either tensor is constant, and ``cosine``
    if either is zero.
    """

    name: str
    second: str
    distance: float | None
    equal: float
    correlation: float | None
    cosine: float | None = None

    @property
    def line(self) -> str:
        """The distance as a line of text."""
        away = f"{_percent(self.distance or 0)} away,"
        if self.distance is None:
            away = "no relative distance, as the first tensor is 0 wherever both are finite, or sums overflow;"
        alike = "" if self.correlation is None else f"; correlation {self.correlation:.4f}"
        return f"{quote(self.name)}: {away} {format_share(self.equal)} of its numbers are the same{alike}"


def measure_distance(first: StoredTensor, second: StoredTensor) -> TensorDistance | None:
    """Return the distance between two tensors; None if their shapes differ or their elements cannot be decoded.

    Pairs with a non-finite element are left out of the distance and the correlation.
    """
    tensor, other = first.placed, second.placed
    if tensor.shape != other.shape or not {tensor.dtype, other.dtype} <= PACKINGS.keys() or 0 in tensor.shape:
        return None
    sums, equal, count = np.zeros(7), 0, 0
    for left, right in zip_longest(first.read_numbers(), second.read_numbers()):
        equal += int(np.count_nonzero((left == right) | (np.isnan(left) & np.isnan(right))))
        count += len(left)
        with np.errstate(all="ignore"):
            kept = np.isfinite(left) & np.isfinite(right)
            a, b = left[kept].astype("<f8"), right[kept].astype("<f8")
            sums += [len(a), a.sum(), b.sum(), a @ a, b @ b, a @ b, (a - b) @ (a - b)]
    distance, correlation, cosine = _conclude([float(total) for total in sums])
    return TensorDistance(tensor.name, other.name, distance, equal / count, correlation, cosine)


def _conclude(sums: Sequence[float]) -> list[float | None]:
    """Compute distance, correlation and cosine from the count and the sums of values, squares, products and errors."""
    count, first, second, first_squares, second_squares, products, away = sums
    distance = math.sqrt(away / first_squares) if first_squares > 0 else math.inf
    spread = (count * first_squares - first * first) * (count * second_squares - second * second)
    correlation = (count * products - first * second) / math.sqrt(spread) if spread > 0 else math.inf
    norms = math.sqrt(first_squares) * math.sqrt(second_squares)
    cosine = max(-1, min(products / norms, 1)) if 0 < norms < math.inf else math.inf
    return [value if math.isfinite(value) else None for value in (distance, correlation, cosine)]


def pair_names(first: Iterable[str], second: Iterable[str]) -> Iterator[tuple[str, str]]:
    """Yield pairs of names that differ only by a prefix, such as ``encoder.w`` and ``bert.encoder.w``."""
    for here, there, is_turned in ((set(first), second, False), (set(second), first, True)):
        for name in there:
            parts = name.split(".")
            short = next((suffix for at in range(1, len(parts)) if (suffix := ".".join(parts[at:])) in here), None)
            if short is not None:
                yield (name, short) if is_turned else (short, name)


def describe_distances(found: Sequence[TensorDistance]) -> Iterator[str]:
    """Yield a summary line, and a line for each of the most distant tensors."""
    middle = median(math.inf if distance.distance is None else distance.distance for distance in found) if found else 0
    if len(found) > 1:
        half = f", half of them by {_percent(middle)} or less" if math.isfinite(middle) else ""
        yield f"{len(found)} tensors of equal shape differ{half}"
    furthest = sorted(found, key=lambda distance: -math.inf if distance.distance is None else -distance.distance)
    yield from (distance.line for distance in furthest[:_SHOWN])
    if len(found) > _SHOWN:
        yield f"and {len(found) - _SHOWN} nearer ones: --json lists all"


def _percent(share: float) -> str:
    return f"{100 * share:.3g} %"


def format_share(share: float) -> str:
    """Format a fraction as a percentage, without rounding it to 0 or 100."""
    if 0 < share < 0.001:
        return "under 0.1 %"
    return "over 99.9 %" if 0.999 < share < 1 else f"{100 * share:.1f} %"
