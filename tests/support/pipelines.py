"""Small pipelines and LoRA files in the form in which diffusers saves them."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np

from glasslog_artifacts.weights.model_digests import measure
from glasslog_lab.derivation.tensor_reader import Weights
from support.weights_files import Given, make_safetensors

type Arrays = dict[str, Any]

ATTENTION = "mid_block.attentions.0.transformer_blocks.0.attn1"
TEXT_ATTENTION = "text_model.encoder.layers.0.self_attn"
_DTYPES = {"float32": "F32", "float16": "F16", "int64": "I64"}
_CLASSES = {
    "unet": ["diffusers", "UNet2DConditionModel"],
    "vae": ["diffusers", "AutoencoderKL"],
    "text_encoder": ["transformers", "CLIPTextModel"],
}


def draw(name: str, *shape: int) -> Any:
    return np.random.default_rng(list(name.encode())).normal(size=shape).astype("<f4")


def make_components() -> dict[str, Arrays]:
    shapes = {
        "unet": {f"{ATTENTION}.to_q": (8, 8), f"{ATTENTION}.to_out.0": (8, 8), "conv_in": (8, 4, 3, 3)},
        "vae": {"encoder.conv_in": (8, 4, 3, 3), "quant_conv": (4, 4, 1, 1)},
        "text_encoder": {f"{TEXT_ATTENTION}.q_proj": (8, 8)},
    }
    return {
        component: {f"{module}.weight": draw(module, *shape) for module, shape in modules.items()}
        for component, modules in shapes.items()
    }


def save_arrays(path: Path, arrays: Arrays, metadata: Mapping[str, str] | None = None) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    tensors = {name: Given(_DTYPES[array.dtype.name], array.shape, array.tobytes()) for name, array in arrays.items()}
    data = make_safetensors(tensors)
    end = 8 + int.from_bytes(data[:8], "little")
    header = json.dumps(json.loads(data[8:end]) | {"__metadata__": {"format": "pt", **(metadata or {})}}).encode()
    path.write_bytes(len(header).to_bytes(8, "little") + header + data[end:])


def read_weights(path: Path) -> Weights:
    return Weights(path, measure(path, digests=("tensors",)))


def save_pipeline(folder: Path, components: Mapping[str, Arrays]) -> Weights:
    for component, arrays in components.items():
        stem = "model" if component == "text_encoder" else "diffusion_pytorch_model"
        save_arrays(folder / component / f"{stem}.safetensors", arrays)
        (folder / component / "config.json").write_text("{}")
    (folder / "model_index.json").write_text(json.dumps({"_class_name": "StableDiffusionPipeline", **_CLASSES}))
    return read_weights(folder)
