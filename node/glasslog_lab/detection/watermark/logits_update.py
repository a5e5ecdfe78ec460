"""Apply the watermark to a batch of logits, as NumPy arrays or torch tensors (B6 and B7)."""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from importlib import import_module
from pathlib import Path
from typing import Any, Self, cast

import numpy as np
from numpy.typing import NDArray

from glasslog.detection.watermark.g_value_scoring import derive_g_values
from glasslog_lab.detection.watermark.key_file import ServingKey
from glasslog_lab.detection.watermark.token_eligibility import SequenceState, Vocabulary

type Array = Any  # a NumPy array or torch tensor; only operations common to both are used

ROWS_KEPT = 4_096  # cached rows of g-values: 0.5 GB for a vocabulary of 131,072
LEAST = 0.001  # relative to the top probability; rarer tokens are implausible and must not be boosted
_TINY = 1e-30


class Watermarker:
    """The watermark of one key on one vocabulary. Rows of g-values are derived once and cached."""

    def __init__(self, key: ServingKey, vocabulary: Vocabulary) -> None:
        key.require("text")
        self.vocabulary = vocabulary
        self.group = key.group
        self._key, self._layers = key.key, key.layers
        self._row = lru_cache(ROWS_KEPT)(self._draw_row)
        self._mask = lru_cache(4)(self._spread)

    @classmethod
    def read(cls, path: Path, vocabulary: Vocabulary) -> Self:
        """Load the watermark from a key file. Raises as ``ServingKey.read``, or COINS-13 if the key is not for text."""
        return cls(ServingKey.read(path), vocabulary)

    def favour(self, scores: Array, texts: Sequence[SequenceState | None], temperatures: Sequence[float] = ()) -> Array:
        """Return watermarked next-token logits or log-probabilities, in the type of ``scores``.

        ``scores`` has one row per entry of ``texts``; rows whose entry is None are unchanged. ``temperatures`` are
        those that the sampler will apply afterwards, or empty if they are already applied.

        The device only selects the few candidates. Their update runs on the host in float64, so it is the same for
        every type of score and on every rank of a tensor-parallel server.
        """
        is_open = np.array([bool(text and text.previous is not None and not text.is_closed) for text in texts])
        if not is_open.any():
            return scores
        arrays: Array = import_module("torch" if hasattr(scores, "detach") else "numpy")
        count, width = len(texts), len(scores[0])

        def to_device(values: NDArray[Any], dtype: object = None) -> Array:
            return arrays.asarray(values, dtype=dtype, device=scores.device)

        exact = arrays.promote_types(scores.dtype, arrays.float32)
        temperature = np.array(temperatures or [1.0] * count, np.float64)
        top = _to_host(arrays.amax(scores, -1))
        least = np.where(is_open & np.isfinite(top), top + temperature * np.log(LEAST), np.inf)
        names = np.array([bool(text and text.ends_in_name) for text in texts], np.intp)
        eligible = self._mask(arrays, scores.device, width)[to_device(names)]
        found = arrays.where(((scores >= to_device(least, exact)[:, None]) & eligible).reshape(-1))[0]
        places, values = _to_host(found), _to_host(scores.reshape(-1)[found])
        bounds = np.searchsorted(places, np.arange(count + 1) * width)
        sizes = np.diff(bounds)
        weights = np.exp((values - top.repeat(sizes)) / temperature.repeat(sizes))  # the likeliest token has 1

        # No watermark where one token has half the probability: of the candidates, or else of all tokens.
        rows = np.flatnonzero(sizes)
        total = np.add.reduceat(weights, bounds[rows])
        is_even = 2 * np.maximum.reduceat(weights, bounds[rows]) < total
        rows, unsure = rows[is_even], rows[is_even & (total <= 2)]
        shifted = (scores[to_device(unsure)] - to_device(top[unsure, None], exact)) / to_device(
            temperature[unsure, None], exact
        )
        rows = np.setdiff1d(rows, unsure[_to_host(arrays.exp(shifted).sum(-1)) <= 2])
        if not rows.size:
            return scores

        classes = np.zeros(places.size, np.intp)
        for row in rows.tolist():
            span, text = slice(bounds[row], bounds[row + 1]), cast("SequenceState", texts[row])
            classes[span] = self._row(text.previous, width)[places[span] - row * width]
        classes += (np.arange(count) << self._layers).repeat(sizes)
        masses = np.bincount(classes, weights, count << self._layers).reshape(count, -1)
        gains = np.zeros_like(masses)
        gains[rows] = _find_gains(masses[rows], self._layers) * temperature[rows, None]
        favoured = scores.reshape(-1) + 0  # a copy: the caller may still use its scores
        favoured[found] = to_device(values + gains.reshape(-1)[classes], scores.dtype)
        return favoured.reshape(count, width)

    def _draw_row(self, previous: int, width: int) -> NDArray[np.uint8]:
        """Return each token's g-values after the token ``previous``, one bit for each tournament layer."""
        return np.frombuffer(derive_g_values(self._key, previous, width), np.uint8) & np.uint8((1 << self._layers) - 1)

    def _spread(self, arrays: Array, device: object, width: int) -> Array:
        """Return the masks of word tokens and word-initial tokens, padded to the width of the logits."""
        known = b"".join(mask[:width].ljust(width, b"\0") for mask in (self.vocabulary.words, self.vocabulary.begins))
        return arrays.asarray(np.frombuffer(known, np.uint8).reshape(2, width) > 0, device=device)


def _find_gains(masses: NDArray[Any], layers: int) -> NDArray[np.float64]:
    """Return the log of the factor by which the watermark (B6) scales a probability, per combination of g-values.

    Tokens with the same g-values share one factor, so the update needs only their summed probabilities.
    """
    shares, gains = masses / masses.sum(-1, keepdims=True), np.zeros(masses.shape)
    for layer in range(layers):
        bits: Array = np.right_shift(np.arange(1 << layers), layer) % 2
        factors = np.maximum(1 + bits - (shares * bits).sum(-1, keepdims=True), _TINY)
        shares *= factors
        gains += np.log(factors)
    return gains


def _to_host(values: Array) -> NDArray[Any]:
    """Return a tensor or an array as an array, with floating-point numbers as float64."""
    if isinstance(values, np.ndarray):
        array = cast("NDArray[Any]", values)
        return array.astype(np.float64, copy=False) if array.dtype.kind == "f" else array
    values = values.detach().cpu()
    return cast("NDArray[Any]", (values.double() if values.is_floating_point() else values).numpy())
