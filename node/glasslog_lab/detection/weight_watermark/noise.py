"""Derive the weight watermark's Gaussian noise from a key, identically on every machine (WW1, WW2)."""

from __future__ import annotations

from functools import cache
from hashlib import sha256, shake_256
from statistics import NormalDist

import numpy as np

from glasslog_artifacts.weights.dequantize import Array
from glasslog_artifacts.weights.token_tables import DOMAIN

METHOD = "glasslog/watermark/v1"
KEY_BYTES = 32
UNIT = 4_096  # a level is a multiple of 1 / UNIT
LEVELS_DIGEST = "02ccf193cb81954a0ca1800543e797b6396849228ab6f006585940664052590c"


@cache
def list_levels() -> Array:
    """Return the 65,536 equally likely values of the noise, which float32 represents exactly."""
    quantile = NormalDist().inv_cdf
    whole = np.array([int(UNIT * quantile((at + 0.5) / 65_536)) for at in range(65_536)], "<i2")
    assert sha256(whole.tobytes()).hexdigest() == LEVELS_DIGEST, "this Python computes other normal quantiles"
    return whole.astype("<f4") / UNIT


def draw_noise(key: bytes, name: str, rows: range, columns: int) -> Array:
    """Return the noise of the first ``columns`` values in some rows of a tensor."""
    if len(key) != KEY_BYTES:  # with a fixed length, different positions never hash the same bytes
        raise ValueError(f"a watermark key has {KEY_BYTES} bytes")
    before, after = DOMAIN + b"row\0" + key, name.encode()
    drawn = b"".join([shake_256(before + row.to_bytes(4) + after).digest(2 * columns) for row in rows])
    return list_levels().take(np.frombuffer(drawn, "<u2")).reshape(len(rows), columns)
