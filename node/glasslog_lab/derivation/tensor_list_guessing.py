"""Guess the tensor list behind a content root when the recorder saved none (K13).

A guess counts only if it hashes to the root, so a wrong guess costs time but does no harm.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import lru_cache
from urllib.parse import unquote

from glasslog.crypto import merkle
from glasslog.weights.tensors import Tensor
from glasslog_artifacts.weights.model_digests import ModelMeasurement
from glasslog_lab.derivation.tensor_names import PEFT_PREFIX, list_splits, parse_lora, plain

type Tensors = Sequence[Tensor]

_TABLES_MAX = 8
_TABLE = re.compile(r"(.*\.)?(wte|shared|embed_in|[a-z_]*embed[a-z_]*)\.weight")
# Outputs that frameworks tie to the embeddings. Journals of 0.1.0 do not say which tensors are tied.
_HEADS = (
    ("lm_head.weight",),
    ("embed_out.weight",),
    ("proj_out.weight",),
    ("decoder.weight",),
    ("lm_head.decoder.weight", "lm_head.decoder.bias"),
    ("predictions.decoder.weight", "predictions.decoder.bias"),
    ("cls.predictions.decoder.weight", "cls.predictions.decoder.bias"),
    ("encoder.embed_tokens.weight", "decoder.embed_tokens.weight"),
    ("encoder.embed_tokens.weight", "decoder.embed_tokens.weight", "lm_head.weight"),
    ("model.encoder.embed_tokens.weight", "model.decoder.embed_tokens.weight", "lm_head.weight"),
)
# Attribute names under which programs keep a model inside a module of their own.
_PREFIXES = (
    "",
    "model.",
    "module.",
    "net.",
    "network.",
    "backbone.",
    "encoder.",
    "transformer.",
    "lm.",
    "llm.",
    "language_model.",
    "base_model.",
    "student.",
    "policy.",
    "actor.",
    "generator.",
    "unet.",
)


def compute_root(tensors: Iterable[Tensor]) -> bytes:
    """Return the content root of a guessed tensor list."""
    return merkle.root(b"".join(map(_hash_leaf, sorted(tensors, key=lambda tensor: tensor.name.encode()))))


@lru_cache(1 << 17)  # guesses have most tensors in common
def _hash_leaf(tensor: Tensor) -> bytes:
    return merkle.hash_leaf(tensor.record)


def read_ties(text: str) -> list[set[str]]:
    """Return the groups of names that share memory, from pairs ``first=second`` separated by ``;``."""
    groups = list[set[str]]()
    for pair in filter(None, text.split(";")):
        names = {unquote(name) for name in pair.split("=")}
        for group in [group for group in groups if group & names]:
            names |= group
            groups.remove(group)
        groups.append(names)
    return groups


def guess_states(
    saved: Tensors, ties: str | None, metadata: Mapping[str, str], adapter: Tensors = ()
) -> Iterator[Tensors]:
    """Yield the states in memory that a saved model may come from, with an adapter attached if one is given.

    ``ties`` is None if the run does not say which tensors are tied. safetensors may say it in ``metadata``.
    """
    names = {tensor.name for tensor in saved}
    copies = [dict[str, str](), {name: kept for name, kept in metadata.items() if name not in names and kept in names}]
    for number, left_out in enumerate([*copies, *(_guess_heads(saved) if ties is None else ())]):
        state = _attach(_copy(saved, left_out), adapter)
        for prefix in () if number and not left_out else _PREFIXES if number < 2 else ("",):
            yield from _tie([replace(tensor, name=prefix + tensor.name) for tensor in state], ties)


def is_state(measured: ModelMeasurement, ties: str, root: bytes | None) -> bool:
    """Return whether a saved model is the state with this root, apart from ties and a prefix (K14)."""
    guesses = guess_states(measured.tensors, ties or None, measured.metadata) if measured.tensors else ()
    return any(compute_root(tensors) == root for tensors in guesses)


def guess_parts(saved: Tensors, ties: str | None) -> Iterator[Tensors]:
    """Yield each module of a saved model, the largest first: a run may have recorded that module alone."""
    modules = defaultdict[str, list[Tensor]](list)
    for tensor in saved:
        for prefix, rest in list_splits(tensor.name):
            if prefix:
                modules[prefix].append(replace(tensor, name=rest))
    for tensors in sorted(modules.values(), key=len, reverse=True):
        yield from _tie(tensors, ties)


def guess_later_state(first: Tensors, updated: Mapping[str, bytes], ties: str | None) -> Tensors:
    """Return a run's initial tensor list with new digests for some tensors and for the tensors tied to them."""
    contents = dict(updated)
    for group in read_ties(ties or ""):
        if known := min(group & updated.keys(), default=None):
            contents |= dict.fromkeys(group, updated[known])
    return [replace(tensor, content=contents.get(tensor.name, tensor.content)) for tensor in first]


def guess_parents(state: Tensors, ties: str | None) -> Iterator[Tensors]:
    """Yield guesses of the base model's tensor list: the initial state minus adapters, ties, a prefix or a head."""
    loaded = [tensor for tensor in state if not parse_lora(tensor.name) and ".modules_to_save." not in tensor.name]
    groups = [sorted(group) for group in read_ties(ties or "")]
    for kept in range(-1, max(map(len, groups), default=0)):
        left_out = {name for group in groups for name in group if kept >= 0 and name != group[kept % len(group)]}
        named = {plain(tensor.name): tensor for tensor in loaded if tensor.name not in left_out}
        tensors = [replace(tensor, name=name) for name, tensor in named.items()]
        yield tensors
        for module in sorted({name.partition(".")[0] + "." for name in named if "." in name})[:64]:
            yield [tensor for tensor in tensors if not tensor.name.startswith(module)]
            yield [replace(t, name=t.name.removeprefix(module)) for t in tensors if t.name.startswith(module)]


def _attach(base: Tensors, adapter: Tensors) -> Tensors:
    """Return the state of a model with a saved adapter attached, as PEFT names it in memory."""
    if not adapter:
        return base
    state, modules, whole = list[Tensor](), set[str](), dict[str, Tensor]()
    for tensor in adapter:
        if lora := parse_lora(tensor.name):
            modules.add(lora.module)
            name = f"{lora.module}.{lora.part}"
            state.append(replace(tensor, name=f"{name}.default{tensor.name.removeprefix(name)}"))
        else:
            whole[tensor.name] = tensor
    for tensor in base:
        name = PEFT_PREFIX + tensor.name
        module, _, last = name.rpartition(".")
        if name in whole:
            state.append(replace(tensor, name=f"{module}.original_module.{last}"))
            state.append(replace(whole[name], name=f"{module}.modules_to_save.default.{last}"))
        else:
            state.append(replace(tensor, name=f"{module}.base_layer.{last}" if module in modules else name))
    return state


def _copy(tensors: Tensors, copies: Mapping[str, str]) -> Tensors:
    named = {tensor.name: tensor for tensor in tensors}
    return [*tensors, *(replace(named[original], name=name) for name, original in copies.items())]


def _tie(tensors: Tensors, ties: str | None) -> Iterator[Tensors]:
    yield tensors
    names, copies = {tensor.name for tensor in tensors}, dict[str, str]()
    for group in read_ties(ties or ""):
        if original := min(group & names, default=None):
            copies |= dict.fromkeys(sorted(group - names), original)
    if copies:
        yield _copy(tensors, copies)


def _guess_heads(tensors: Tensors) -> Iterator[dict[str, str]]:
    names = {tensor.name for tensor in tensors}
    tables = [tensor.name for tensor in tensors if len(tensor.shape) == 2 and _TABLE.fullmatch(tensor.name)]
    for heads in _HEADS:
        for table in () if names & set(heads) else tables[:_TABLES_MAX]:
            copies = {head: table if head.endswith(".weight") else head.replace(".decoder.", ".") for head in heads}
            yield {head: original for head, original in copies.items() if original in names}
