"""Watermark mathematics: key derivation, g-values, the sampling update, z-scores and p-value bounds.

A secret key assigns pseudorandom g-values to tokens, and sampling favours tokens with high g-values. A model that never
saw the outputs is independent of the g-values, so the bound holds for any measurement (B1).
"""

from __future__ import annotations

import hmac
import math
from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass
from hashlib import shake_256
from operator import itemgetter, mul

from glasslog.detection.watermark.token_pair_score_table import Table, read_columns

KEY_DOMAIN = b"glasslog/coins/v1"
ROW_DOMAIN = b"glasslog/coins/row/v1"
LAYERS_MAX = 8  # the g-values of a token are the bits of one byte
TEXT_LAYERS = 6


def derive_key(secret: bytes, root: bytes, drawn: bytes = b"") -> bytes:
    """Derive the watermark key from a secret.

    ``root`` is the log root at the end of the announcement's height, and ``drawn`` a later beacon value. Neither
    existed when the secret was committed, so the owner cannot grind the secret for a favourable key.
    """
    return hmac.digest(secret, KEY_DOMAIN + b"\0" + root + drawn, "sha256")


def derive_g_values(key: bytes, previous: int, size: int) -> bytes:
    """Return the g-values of tokens 0 to ``size`` - 1 after the token ``previous``. Bit *l* belongs to layer *l*."""
    return shake_256(ROW_DOMAIN + b"\0" + key + previous.to_bytes(4, "big")).digest(size)


def derive_g_value(key: bytes, number: int) -> bool:
    """Return the single g-value of a classifier input or dataset record, given its index."""
    return bool(derive_g_values(key, number, 1)[0] & 1)


def apply_tournament(probabilities: Sequence[float], g_values: bytes, layers: int = TEXT_LAYERS) -> list[float]:
    """Apply the tournament-sampling update to token probabilities. The average over all keys is unchanged."""
    favoured = list(probabilities)
    for layer in range(layers):
        bits = [packed >> layer & 1 for packed in g_values[: len(favoured)]]
        share = sum(probability for probability, bit in zip(favoured, bits, strict=True) if bit)
        favoured = [probability * (1 + bit - share) for probability, bit in zip(favoured, bits, strict=True)]
    return favoured


@dataclass(frozen=True, slots=True)
class Correlation:
    """The correlation of a score table with one key's g-values, in exact integers.

    ``sum`` adds each score times its g-values (as +1 or -1); ``squares`` adds the squares of those terms.
    """

    sum: int
    squares: int

    @property
    def z(self) -> float:
        """The z-score, or 0 for an empty table."""
        return self.sum / math.sqrt(self.squares) if self.squares else 0.0


def correlate(table: Table, key: bytes) -> Correlation:
    """Correlate a score table with a key's g-values. All layers of a token pair share one score.

    Each pair counts once. If pairs counted per occurrence, a third of all keys would give a false positive.
    """
    previous_tokens, tokens, values = read_columns(table.packed)
    ones = bytes([(g_values & (1 << table.layers) - 1).bit_count() for g_values in range(256)])
    total = start = 0
    while start < len(values):
        stop = bisect_right(previous_tokens, previous_tokens[start], start)
        row = derive_g_values(key, previous_tokens[start], tokens[stop - 1] + 1).translate(ones)
        g_values = itemgetter(*tokens[start:stop], 0)(row)  # the extra index forces a tuple for a single token
        total += sum(map(mul, values[start:stop], g_values, strict=False))
        start = stop
    return Correlation(
        2 * total - table.layers * sum(values), table.layers * sum(map(mul, values, values, strict=True))
    )


def max_z_score(table: Table) -> float:
    """Return the highest z-score that any key could give this table."""
    _, _, values = read_columns(table.packed)
    return Correlation(
        table.layers * sum(map(abs, values)), table.layers * sum(map(mul, values, values, strict=True))
    ).z
