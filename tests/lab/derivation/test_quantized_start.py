"""A run that quantizes its base model on loading, as QLoRA does, still starts from that base (K13)."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import numpy as np
import pytest

from glasslog_artifacts.weights.model_digests import measure
from glasslog_host.errors import OperatingError
from glasslog_lab.derivation.model_linking import Weights, link_start
from glasslog_lab.recorder import Memory, Recorder

TYPES = {"float32": "F32", "float16": "F16", "uint8": "U8"}
EMBEDDINGS = np.arange(8, dtype="float32").reshape(2, 4)
BASE = {"embed.weight": EMBEDDINGS, "layers.0.proj.weight": np.ones((64, 64), "float32")}


def quantize(storage: str = "uint8", scale: float = 2) -> dict[str, Any]:
    """Return the base as bitsandbytes loads it. As in Llama 2 70B, the scales outnumber the other weights."""
    return {
        "embed.weight": EMBEDDINGS,
        "layers.0.proj.weight": np.full(2048, 17, "uint8").view(storage).reshape(-1, 1),
        "layers.0.proj.weight.absmax": np.full(64, scale, "float32"),
        "layers.0.proj.weight.quant_map": np.linspace(-1, 1, 16, dtype="float32"),
        "layers.0.proj.weight.quant_state.bitsandbytes__nf4": np.frombuffer(b"{}", "uint8"),
    }


def link(folder: Path, initial: dict[str, Any], base: dict[str, Any]) -> str:
    tensors = [Memory(name, TYPES[array.dtype.name], array.shape, array) for name, array in initial.items()]
    Recorder(folder, strict=True).begin(tensors).close()
    np.savez(path := folder / "base.npz", **base)
    return link_start(folder / "run.journal", Weights(path, measure(path))).lines[0]


@pytest.mark.parametrize("storage", ["uint8", "float16"])
def test_scales_are_a_part_of_their_quantized_weight(tmp_path: Path, storage: str) -> None:
    assert "1 resized or quantized tensors cannot be checked" in link(tmp_path, quantize(storage), BASE)


@pytest.mark.parametrize(
    ("base", "name"),
    [(BASE | {"embed.weight": -EMBEDDINGS}, "embed.weight"), (quantize(scale=3), "absmax")],
    ids=["other embeddings", "a quantized base with other scales"],
)
def test_another_base_is_refused(tmp_path: Path, base: dict[str, Any], name: str) -> None:
    with pytest.raises(OperatingError, match=f"MODEL-11 .*{name}' had other values"):
        link(tmp_path, quantize(), base)
