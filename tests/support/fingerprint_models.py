"""Models for tests of imprints: random matrices, first weights that they began from, and rounding."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import numpy as np

from support.weights_files import Given, make_safetensors

type Weights = Mapping[str, Any]  # arrays by name
OWNER, OTHER = "lab-1.example", "lab-2.example"
LAYERS = 8


def draw(seed: int, rows: int = 256, columns: int = 128) -> Any:
    return np.random.default_rng(seed).standard_normal((rows, columns), "<f4")


def make_model(seed: int, count: int = LAYERS, *, first: Weights | None = None) -> dict[str, Any]:
    """A model whose training moved it from its first weights by as much as these were large."""
    model = {f"layers.{at}.weight": draw(100 * seed + at) for at in range(count)}
    return model if first is None else {name: first[name] + 0.7 * model[name] for name in model}


def save(path: Path, weights: Weights, write: Callable[[Any], bytes] = make_safetensors) -> Path:
    path.write_bytes(
        write({name: Given("F32", one.shape, one.astype("<f4").tobytes()) for name, one in weights.items()})
    )
    return path


def quantise(bits: int) -> Callable[[Any], Any]:
    def change(one: Any) -> Any:
        blocks = one.reshape(-1, 32)
        scale = np.abs(blocks).max(axis=1, keepdims=True) / (2 ** (bits - 1) - 1)
        return (np.round(blocks / scale) * scale).reshape(one.shape)

    return change


def tune(weights: Weights, seed: int, change: float) -> dict[str, Any]:
    """A fine-tune, whose weights moved by this fraction of their size."""
    return {name: one + change * draw(1000 * seed + at, *one.shape) for at, (name, one) in enumerate(weights.items())}
