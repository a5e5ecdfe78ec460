"""Simulate a watermark test's null distribution by scoring a measurement under random keys (B18).

This is a sanity check of the measurement table. The p-value bound does not depend on it.
"""

from __future__ import annotations

import math
import secrets
import time
from collections.abc import Callable
from dataclasses import dataclass
from operator import mul

from glasslog.detection.watermark.token_pair_score_table import Table, read_columns

SAMPLES = 10_000
SECONDS = 10.0


@dataclass(frozen=True, slots=True)
class NullDistribution:
    """Statistics of the z-scores under ``count`` random keys; ``as_far`` counts those that reach the observed z."""

    count: int
    mean: float
    deviation: float
    largest: float
    as_far: int


def sample_null_distribution(
    table: Table, z: float, *, count: int = SAMPLES, seconds: float = SECONDS
) -> NullDistribution:
    """Score a watermark measurement under up to ``count`` random keys within ``seconds``, and compare with ``z``."""
    sample, ends = _make_sampler(table), time.monotonic() + seconds
    scores = list[float]()
    while len(scores) < count and (not scores or time.monotonic() < ends):
        scores.append(sample())
    mean = sum(scores) / len(scores) if scores else 0.0
    deviation = math.sqrt(sum((score - mean) ** 2 for score in scores) / len(scores)) if scores else 0.0
    return NullDistribution(len(scores), mean, deviation, max(scores, default=0.0), sum(score >= z for score in scores))


def _make_sampler(table: Table) -> Callable[[], float]:
    """Return a function that samples random g-values and returns the z-score. With numpy it is 20 times faster."""
    size, layers = len(table), table.layers
    sums = bytes([2 * (g_sums & (1 << layers) - 1).bit_count() - layers & 255 for g_sums in range(256)])
    try:
        import numpy as np
    except ImportError:
        values = read_columns(table.packed)[2].tolist()
        norm = math.sqrt(layers * sum(map(mul, values, values, strict=True))) or 1.0
        above = bytes([total + layers & 255 for total in sums])  # shifted to be unsigned
        rest = layers * sum(values)
        return lambda: (sum(map(mul, values, secrets.token_bytes(size).translate(above), strict=False)) - rest) / norm
    measured = np.frombuffer(table.packed, ">i4")[2::3].astype(np.float64)
    measured /= math.sqrt(layers) * float(np.linalg.norm(measured)) or 1.0
    bits, generator = np.frombuffer(sums, np.int8).astype(np.float64), np.random.default_rng()
    return lambda: float(measured @ bits[np.frombuffer(generator.bytes(size), np.uint8)])
