"""Read what a LoRA file of diffusers says about its merge: the module of each matrix, and its scale (K15)."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any, cast

from glasslog.weights.tensors import Tensor
from glasslog_host.text_files import quote
from glasslog_lab.derivation.recipe import FLOATS, ref
from glasslog_lab.derivation.recipe_evaluation import Evaluator, UnreadableAdapterError
from glasslog_lab.derivation.tensor_names import PEFT_PREFIX, parse_lora
from glasslog_lab.derivation.tensor_reader import Weights

METADATA_KEY = "lora_adapter_metadata"
_ALPHA = ".alpha"
_KOHYA_COMPONENTS = {
    "lora_unet_": "unet",
    "lora_transformer_": "transformer",
    "lora_te_": "text_encoder",
    "lora_te1_": "text_encoder",
    "lora_te2_": "text_encoder_2",
}
_TEXT_MODEL = "text_model_"  # only some versions of transformers have this module in CLIP


def is_diffusers_name(name: str) -> bool:
    """Return whether a LoRA tensor is named as diffusers saves it: without PEFT's prefix and an adapter's name."""
    lora = parse_lora(name)
    return lora is not None and not lora.adapter and not name.startswith(PEFT_PREFIX)


def is_alpha(tensor: Tensor) -> bool:
    """Return whether a tensor is the alpha of one module."""
    return tensor.name.endswith(_ALPHA) and tensor.parameters == 1


class DiffusersAdapter:
    """The settings of a LoRA file, which are in its metadata or in tensors beside its matrices."""

    def __init__(self, adapter: Weights) -> None:
        self._adapter = adapter
        self._alphas = dict[str, Tensor]()
        for tensor in filter(is_alpha, adapter.listed.tensors):
            # The alpha of `to_q_lora.down.weight` is `to_q_lora.alpha` or `to_q_lora.down.weight.alpha`.
            stem = tensor.name.removesuffix(_ALPHA)
            lora = parse_lora(stem) or parse_lora(f"{stem}.down.weight")
            self._alphas[stem if lora is None else lora.module] = tensor

    def read_settings(self, module: str) -> tuple[str, Mapping[str, Any] | None]:
        """Return a module's name in its component, and its settings as in PEFT's configuration; None if it has none.

        Raises:
            UnreadableAdapterError: The metadata or the module's alpha is malformed.
        """
        if (text := self._adapter.measured.metadata.get(METADATA_KEY)) is not None:
            settings = self._parse(text)
            component, _, inner = module.partition(".")
            prefix = f"{component}."
            own = {key.removeprefix(prefix): value for key, value in settings.items() if key.startswith(prefix)}
            if own:
                return inner, own
            if "lora_alpha" in settings:  # one model saved its own adapter
                return module, settings
        if (alpha := self._alphas.get(module)) is not None:
            return module, {"lora_alpha": self._read_number(alpha)}
        return module, None

    def _parse(self, text: str) -> Mapping[str, Any]:
        with suppress(ValueError, RecursionError):
            if isinstance(settings := json.loads(text), dict):
                return cast("dict[str, Any]", settings)
        raise UnreadableAdapterError(self._adapter.label, f"its {METADATA_KEY} is not a JSON object")

    def _read_number(self, tensor: Tensor) -> float:
        if tensor.dtype in FLOATS:
            values = Evaluator([self._adapter], {}).floats(ref(self._adapter.listed.root, tensor))
            return float(values.flat[0])
        if tensor.dtype in ("I64", "I32"):
            return int.from_bytes(self._adapter.read(tensor), "little", signed=True)
        raise UnreadableAdapterError(self._adapter.label, f"{quote(tensor.name)} has the type {tensor.dtype}")


class ModuleNames:
    """The modules of a base model, by the other names that LoRA files have for them."""

    def __init__(self, weights: Iterable[str]) -> None:
        self._modules = {name.removesuffix(".weight") for name in weights if name.endswith(".weight")}
        self._flattened = {_flatten(module): module for module in sorted(self._modules)}

    def find(self, module: str) -> str | None:
        """Return the base's name for an adapter's module, or None if the base has no such module."""
        if module in self._modules:
            return module
        for name in map(_flatten, _list_spellings(module)):
            if name in self._flattened:
                return self._flattened[name]
        return None


def _list_spellings(module: str) -> list[str]:
    """Return the names that an adapter's module may have in a pipeline, and then in one component alone."""
    for prefix, component in _KOHYA_COMPONENTS.items():
        if module.startswith(prefix):
            inner = module.removeprefix(prefix)
            return [f"{component}.{inner}", inner]
    component, _, inner = module.partition(".")
    if component in _KOHYA_COMPONENTS.values():
        return [module, inner]
    return [module, f"unet.{module}", f"transformer.{module}"]  # the denoiser saved its own adapter


def _flatten(module: str) -> str:
    """Return a module's name as Kohya's layout has it, with underscores for dots."""
    return module.replace(".", "_").replace(_TEXT_MODEL, "")
