"""Normalize tensor names across PEFT's wrappers and prefixes that differ between memory and file."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from typing import NamedTuple

from glasslog.weights.tensors import Tensor

PEFT_PREFIX = "base_model.model."
STATISTICS = ("running_mean", "running_var", "num_batches_tracked")
"""Buffers that every forward pass changes, also in a frozen model."""
_LORA = re.compile(
    r"(?P<module>.+)\.(?P<part>lora_(?:embedding_)?[AB]|lora_magnitude_vector)"
    r"(?:\.(?!weight$|bias$)(?P<adapter>[^.]+))?(?:\.weight|(?P<bias>\.bias))?"
)
_DOWN_UP = re.compile(r"(?P<module>.+)\.(?:lora\.|lora_linear_layer\.|lora_)(?P<part>down|up)\.weight")
_PROCESSOR = re.compile(r"(?P<module>.+?)(?:\.processor)?\.to_(?P<role>[qkv]|out)_lora\.(?P<part>down|up)\.weight")
_PARTS = {"down": "lora_A", "up": "lora_B"}
_WRAPPERS = re.compile(
    r"(?<![^.])(?:base_layer|original_module|modules_to_save\.[^.]+|_orig_mod|_checkpoint_wrapped_module)\."
)
_NUMBER = re.compile(r"(?<![^.])\d+(?![^.])")


class LoraName(NamedTuple):
    """The parts of a LoRA tensor's name. ``adapter`` is empty in a saved adapter, which leaves its name out."""

    module: str
    part: str
    adapter: str


@lru_cache(1 << 16)
def parse_lora(name: str) -> LoraName | None:
    """Return the parts of a LoRA tensor's name, or None for any other tensor. The parts have PEFT's names."""
    if found := _LORA.fullmatch(name):
        return LoraName(found["module"], found["part"] + (found["bias"] or ""), found["adapter"] or "")
    if found := _DOWN_UP.fullmatch(name):  # diffusers and Kohya
        return LoraName(found["module"], _PARTS[found["part"]], "")
    if found := _PROCESSOR.fullmatch(name):  # diffusers, before it used PEFT
        return LoraName(_name_projection(found["module"], found["role"]), _PARTS[found["part"]], "")
    return None


def _name_projection(attention: str, role: str) -> str:
    """Return the module of an attention layer that computes its queries, keys, values or output."""
    if attention.endswith(".self_attn"):  # of a text encoder
        return f"{attention}.{role}_proj"
    if role == "out":
        return f"{attention}.to_out.0"
    return f"{attention}.to_{role}"


def has_lora(tensors: Iterable[Tensor]) -> bool:
    """Return whether any of the tensors belongs to a LoRA adapter."""
    return any(parse_lora(tensor.name) for tensor in tensors)


def has_adapter(tensors: Iterable[Tensor]) -> bool:
    """Return whether tensors are a model with an adapter of any PEFT method attached."""
    return any(".base_layer." in tensor.name or tensor.name.startswith("prompt_encoder.") for tensor in tensors)


def is_adapter(tensors: Iterable[Tensor]) -> bool:
    """Return whether tensors are a LoRA adapter as PEFT or diffusers saves it, without the model that it adapts."""
    return any((lora := parse_lora(tensor.name)) and not lora.adapter for tensor in tensors)


@lru_cache(1 << 16)
def plain(name: str) -> str:
    """Strip the wrappers that PEFT, compilers and activation checkpointing add to a name."""
    lora = parse_lora(name)
    return _WRAPPERS.sub("", f"{lora.module}.{lora.part}" if lora else name).removeprefix(PEFT_PREFIX)


def find_layer(name: str) -> str:
    """Return the layer number in a name, which is its first number, or an empty string."""
    found = _NUMBER.search(name)
    return found[0] if found else ""


def list_splits(name: str) -> Iterator[tuple[str, str]]:
    """Yield the name as prefix and rest: first without a prefix, then after each dot."""
    yield "", name
    for at, letter in enumerate(name):
        if letter == ".":
            yield name[: at + 1], name[at + 1 :]


def find_common_prefix(names: Iterable[str]) -> str:
    """Return the prefix of the innermost module that contains all these tensors, or an empty string."""
    ordered = sorted(names)
    return max((prefix for prefix, _ in list_splits(ordered[0]) if ordered[-1].startswith(prefix)), key=len)


class Shift(NamedTuple):
    """A replacement of one tensor name prefix by another."""

    remove: str = ""
    add: str = ""

    def apply(self, name: str) -> str:
        """Return the name with its prefix changed, or as it is if it lacks the prefix."""
        return self.add + name.removeprefix(self.remove) if name.startswith(self.remove) else name


def find_shift(old: Mapping[str, bytes], new: Mapping[str, bytes]) -> Shift:
    """Return the prefix change that turns most ``old`` names into ``new`` ones. Equal digests count double."""
    votes = Counter[Shift]({Shift(): 0})
    for name, content in old.items():
        for prefix, rest in list_splits(name):
            if rest in new:
                votes[Shift(remove=prefix)] += 1 + (new[rest] == content)
    for name, content in new.items():
        for prefix, rest in list_splits(name):
            if prefix and rest in old:
                votes[Shift(add=prefix)] += 1 + (old[rest] == content)
    return max(votes, key=lambda shift: votes[shift])
