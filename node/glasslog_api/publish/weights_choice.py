"""Choose the main weights file of a release that has several models."""

from __future__ import annotations

import re
from collections.abc import Mapping

from glasslog_api.publish.unintended_files import find_unintended
from glasslog_artifacts.model_layout import STANDARD_WEIGHTS
from glasslog_artifacts.weights.reading_versions import newest_version
from glasslog_artifacts.weights.weight_variants import list_variants

# What from_pretrained looks for, in its order: transformers, then PEFT, then diffusers.
_LOADED = (
    *STANDARD_WEIGHTS,
    "pytorch_model.bin",
    "pytorch_model.bin.index.json",
    "adapter_model.safetensors",
    "adapter_model.bin",
    "diffusion_pytorch_model.safetensors",
    "diffusion_pytorch_model.safetensors.index.json",
)
_STEP = re.compile(r"(?:checkpoint[-_]|global_step)(\d{1,18})")


def rank_weights(sizes: Mapping[str, int]) -> list[str]:
    """Return one file of each model, best first: what ``from_pretrained`` loads, then the top-most, largest model.

    Projectors, and files that look unintended, come last. Of two training checkpoints, the later one comes first.
    """
    variants = [variant for variant in list_variants(sizes, newest_version()) if variant.data_files]
    totals = {variant.data_files[0]: sum(sizes[name] for name in variant.files) for variant in variants}
    unintended = {file.name for file in find_unintended(totals, lambda _name: False)}
    auxiliary = {variant.data_files[0] for variant in variants if variant.is_auxiliary}

    def order(name: str) -> tuple[bool, int, int, int, str]:
        return name in unintended | auxiliary, name.count("/"), -totals[name], -find_step(name), name

    loaded = [name for name in _LOADED if name in sizes]
    return list(dict.fromkeys([*loaded, *sorted(totals, key=order)]))


def is_loaded_by_default(name: str) -> bool:
    """Return whether ``from_pretrained`` looks for a file of this name at the top of a folder."""
    return name in _LOADED


def find_step(name: str) -> int:
    """Return the training step in the path of a checkpoint, or 0."""
    found = _STEP.search(name)
    return 0 if found is None else int(found[1])
