"""How near two models are: of each tensor that differs, by how much (K12). Needs NumPy."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import zip_longest
from statistics import median

import numpy as np

from glasslog_host.text_files import quote
from glasslog_lab.weights.contents import Held
from glasslog_lab.weights.numbers import PACKINGS

_SHOWN = 5


@dataclass(frozen=True, slots=True)
class Closeness:
    """How near a tensor of one model is to that of the other, which may have another name.

    ``distance`` is the length of the difference, as a part of the first tensor's own length; None where that is 0 or
    not finite.
    ``equal`` is the share of equal numbers, ``correlation`` None where one of the two has the same number everywhere.
    """

    name: str
    second: str
    distance: float | None
    equal: float
    correlation: float | None

    @property
    def line(self) -> str:
        """The same in words."""
        away = f"{_percent(self.distance or 0)} away,"
        if self.distance is None:
            away = "no distance, as the first's length is 0 or not finite;"
        alike = "" if self.correlation is None else f"; correlation {self.correlation:.4f}"
        return f"{quote(self.name)}: {away} {_tell_share(self.equal)} of its numbers are the same{alike}"


def measure_closeness(first: Held, second: Held) -> Closeness | None:
    """Return how near two tensors are; None where their numbers cannot be read, or their shapes differ.

    Pairs of which one is not finite are left out of distance and correlation.
    """
    one, other = first.placed, second.placed
    if one.shape != other.shape or not {one.dtype, other.dtype} <= PACKINGS.keys() or 0 in one.shape:
        return None
    sums, equal, count = np.zeros(7), 0, 0
    for left, right in zip_longest(first.read_numbers(), second.read_numbers()):
        equal += int(np.count_nonzero((left == right) | (np.isnan(left) & np.isnan(right))))
        count += len(left)
        with np.errstate(all="ignore"):
            kept = np.isfinite(left) & np.isfinite(right)
            a, b = left[kept].astype("<f8"), right[kept].astype("<f8")
            sums += [len(a), a.sum(), b.sum(), a @ a, b @ b, a @ b, (a - b) @ (a - b)]
    distance, correlation = _conclude([float(one) for one in sums])
    return Closeness(one.name, other.name, distance, equal / count, correlation)


def _conclude(sums: Sequence[float]) -> tuple[float | None, float | None]:
    """Return distance and correlation from count, sums, sums of squares, of products and of squared differences."""
    count, first, second, first_squares, second_squares, products, away = sums
    distance = math.sqrt(away / first_squares) if first_squares > 0 else math.inf
    spread = (count * first_squares - first * first) * (count * second_squares - second * second)
    correlation = (count * products - first * second) / math.sqrt(spread) if spread > 0 else math.inf
    return distance if math.isfinite(distance) else None, correlation if math.isfinite(correlation) else None


def pair_names(first: Iterable[str], second: Iterable[str]) -> Iterator[tuple[str, str]]:
    """Yield names that are the same but for what one of the two has in front: ``encoder.w`` and ``bert.encoder.w``."""
    for here, there, is_turned in ((set(first), second, False), (set(second), first, True)):
        for name in there:
            parts = name.split(".")
            short = next((one for at in range(1, len(parts)) if (one := ".".join(parts[at:])) in here), None)
            if short is not None:
                yield (name, short) if is_turned else (short, name)


def describe_closeness(found: Sequence[Closeness]) -> Iterator[str]:
    """Yield a summary, and those tensors that are furthest apart."""
    middle = median(math.inf if one.distance is None else one.distance for one in found) if found else 0
    if len(found) > 1:
        half = f", half of them by {_percent(middle)} or less" if math.isfinite(middle) else ""
        yield f"{len(found)} tensors of equal shape differ{half}"
    furthest = sorted(found, key=lambda one: -math.inf if one.distance is None else -one.distance)
    yield from (one.line for one in furthest[:_SHOWN])
    if len(found) > _SHOWN:
        yield f"and {len(found) - _SHOWN} nearer ones: --json lists all"


def _percent(share: float) -> str:
    return f"{100 * share:.3g} %"


def _tell_share(share: float) -> str:
    """Return a share that is neither all nor none as neither."""
    if 0 < share < 0.001:
        return "under 0.1 %"
    return "over 99.9 %" if 0.999 < share < 1 else f"{100 * share:.1f} %"
