"""Sample the watermark z-score's null distribution, by testing models' score tables against many wrong keys."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from hashlib import sha256

import numpy as np
from numpy.typing import NDArray

from glasslog.detection.watermark.g_value_scoring import TEXT_LAYERS, derive_g_values, derive_key
from glasslog.detection.watermark.token_pair_score_table import Table, read_columns


def derive_all_g_values(key: bytes, size: int) -> NDArray[np.uint8]:
    """Return the g-values of all token pairs of a small vocabulary, one row per previous token."""
    rows = b"".join(derive_g_values(key, previous, size) for previous in range(size))
    return np.frombuffer(rows, np.uint8).reshape(size, size)


def list_wrong_keys(count: int) -> Iterator[bytes]:
    """Yield keys that no teacher used."""
    for number in range(count):
        yield derive_key(sha256(f"wrong {number}".encode()).digest(), bytes(32))


def score_keys(tables: Sequence[Table], keys: Iterable[bytes], size: int) -> NDArray[np.float64]:
    """Return the z-scores, one row per key and one column per score table, for a vocabulary of ``size`` tokens."""
    columns = [tuple(np.array(column) for column in read_columns(table.packed)) for table in tables]
    weighed = [
        (previous, token, value / np.sqrt((value.astype(float) ** 2).sum())) for previous, token, value in columns
    ]
    found = list[list[float]]()
    for key in keys:
        g_values = derive_all_g_values(key, size) & ((1 << TEXT_LAYERS) - 1)
        balance = (2.0 * np.bitwise_count(g_values) - TEXT_LAYERS) / TEXT_LAYERS**0.5
        found.append([float(balance[previous, token] @ value) for previous, token, value in weighed])
    return np.array(found)
