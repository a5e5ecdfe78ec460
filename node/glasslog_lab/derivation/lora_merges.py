"""Find the weights that a LoRA adapter applies to, and the ways in which PEFT or diffusers may have merged it."""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from math import isfinite
from typing import Any, NamedTuple
from typing import cast as as_type

from glasslog.weights.tensors import Tensor
from glasslog_host.text_files import quote
from glasslog_lab.derivation.diffusers_adapters import DiffusersAdapter, ModuleNames, is_diffusers_name
from glasslog_lab.derivation.recipe import FLOATS, Node, TensorSet, cast, find_rank, key_of, lora, transpose
from glasslog_lab.derivation.recipe_evaluation import Evaluator, MismatchError, UnreadableAdapterError
from glasslog_lab.derivation.tensor_matching import Pool, find_expert, list_fused, list_pieces
from glasslog_lab.derivation.tensor_names import LoraName, find_layer, parse_lora, plain
from glasslog_lab.derivation.tensor_reader import Weights

ADAPTER_CONFIG = "adapter_config.json"
RELEASE_ADAPTER = "release the adapter itself, or self-report the merge with `attest model --operation merged-adapter`"
_CONFIG_BYTES_MAX = 1 << 20
_HALVES = ("BF16", "F16")
_SAMPLE = 256
_STRENGTH_WEIGHTS = 8  # the weights from which a strength is estimated
_STRENGTH_DIGITS = (2, 3, 4)


class AdapterConfig:
    """The merge settings in an adapter's ``adapter_config.json``."""

    def __init__(self, adapter: Weights) -> None:
        self._adapter = adapter

    @cached_property
    def is_diffusers(self) -> bool:
        """Whether the adapter is a LoRA file of diffusers, which has no configuration beside it."""
        if not any(is_diffusers_name(tensor.name) for tensor in self._adapter.listed.tensors):
            return False
        return self._adapter.location.read_file(ADAPTER_CONFIG, _CONFIG_BYTES_MAX) is None

    def select(self, tensor: Tensor) -> AdapterConfig:
        """Return the settings that apply to one of the adapter's matrices."""
        if self.is_diffusers and (name := parse_lora(tensor.name)):
            return _DiffusersConfig(self._adapter, self._file, name.module)
        return self

    @cached_property
    def _file(self) -> DiffusersAdapter:
        return DiffusersAdapter(self._adapter)

    @cached_property
    def _values(self) -> Mapping[str, Any]:
        data = self._adapter.location.read_file(ADAPTER_CONFIG, _CONFIG_BYTES_MAX)
        try:
            values: object = json.loads(data or b"")
        except ValueError, RecursionError:
            values = None
        if not isinstance(values, dict):
            fact = f"{self._adapter.label} has no readable {ADAPTER_CONFIG}, so the adapter's scale is unknown"
            raise MismatchError(fact, "keep the file that PEFT's save_pretrained writes beside the adapter")
        return as_type("dict[str, Any]", values)

    @property
    def is_transposed(self) -> bool:
        """Whether weights are stored as (in, out), like those of GPT-2."""
        return bool(self._values.get("fan_in_fan_out"))

    def find_scale(self, target: str, rank: int) -> float:
        """Return the factor of ``B A`` for the module or parameter ``target``."""
        try:
            patterns: Mapping[str, Any] = self._values.get("alpha_pattern") or {}
            alphas = (alpha for pattern, alpha in patterns.items() if re.match(rf"(.*\.)?({pattern})$", target))
            alpha = float(next(alphas, self._values.get("lora_alpha", "")))
        except AttributeError, TypeError, ValueError, OverflowError, re.error:
            alpha = float("nan")
        if not isfinite(alpha):
            raise MismatchError(f"{ADAPTER_CONFIG} of {self._adapter.label} has no valid lora_alpha or alpha_pattern")
        return alpha / float(rank**0.5 if self._values.get("use_rslora") else rank)


class _DiffusersConfig(AdapterConfig):
    """The merge settings of one module in a LoRA file of diffusers."""

    is_diffusers = True

    def __init__(self, adapter: Weights, file: DiffusersAdapter, module: str) -> None:
        super().__init__(adapter)
        self.label = adapter.label
        self._module, self._settings = file.read_settings(module)

    @cached_property
    def _values(self) -> Mapping[str, Any]:
        return self._settings or {}

    def find_scale(self, target: str, rank: int) -> float:  # noqa: ARG002  the file has its own name for the module
        if self._settings is None:
            return 1.0  # diffusers then takes the rank as alpha
        try:
            return super().find_scale(self._module, rank)
        except MismatchError as error:
            raise UnreadableAdapterError(self.label, f"it has no valid alpha for {quote(self._module)}") from error


@dataclass(frozen=True)
class AdaptedWeight:
    """One weight with its LoRA matrices. ``parts`` are A, B and, for DoRA, the magnitudes."""

    target: str
    weight: Node
    parts: tuple[Node, ...]
    is_embedding: bool
    config: AdapterConfig

    @cached_property
    def layouts(self) -> list[bool]:
        """The possible values of ``transposed`` for the LoRA update. A square weight allows both, configured first."""
        usual = self.is_embedding or self.config.is_transposed
        return [flip for flip in (usual, not usual) if self._find_rank(flip)]

    def _find_rank(self, flip: bool) -> int:
        return find_rank(self.weight.shape, self.parts[0].shape, self.parts[1].shape, transposed=flip) or 0

    def merge(self, weight: Node, method: Method) -> Node:
        """Return the expression of this adapter merged into ``weight``."""
        flip = self.layouts[-1 if method.other_layout and not self.is_embedding else 0]
        parts = [cast(part, method.update) if method.casts_adapter else part for part in self.parts]
        scale = method.strength * self.config.find_scale(self.target, self._find_rank(flip))
        return lora([weight, *parts], scale, flip, method.update)


class Method(NamedTuple):
    """One way in which an adapter may have been merged: dtypes of weights and update, and unrecorded details."""

    dtype: str | None = None  # None: as in the source
    update: str = "F32"
    casts_adapter: bool = False
    other_layout: bool = False
    in_place: bool = False  # tied weights receive each other's updates
    strength: float = 1.0  # the `lora_scale` of diffusers' `fuse_lora`


def list_adapted(pool: Pool, configure: Callable[[Node], AdapterConfig | None]) -> list[AdaptedWeight]:
    """Return the weights that the pool's adapters apply to, leaving out adapters that ``configure`` has no file for.

    Raises:
        MismatchError: an adapter does not fit the weights, or is of a kind that cannot be merged here.
    """
    modules, weights = defaultdict[LoraName, dict[str, Node]](dict), list[tuple[str, Node]]()
    for name, leaf in pool:
        if parsed := parse_lora(leaf.tensor.name):
            modules[parsed._replace(part="")][parsed.part] = leaf
        else:
            weights.append((name, leaf))
    configs = {name: [configure(leaf) for leaf in parts.values()] for name, parts in modules.items()}
    incomplete = {name.adapter for name, found in configs.items() if None in found}
    layers = defaultdict[str, list[tuple[str, Node]]](list)
    for name, leaf in weights:
        layers[find_layer(name)].append((name, leaf))
    adapted = list[AdaptedWeight]()
    known = ModuleNames(name for name, _ in weights)
    for key, parts in modules.items():
        if key.adapter not in incomplete and (config := configs[key][0]):
            module = plain(f"{key.module}.").removesuffix(".")
            if isinstance(config, _DiffusersConfig):
                module = _find_module(module, known, config.label)
            adapted.append(_adapt(module, parts, layers[find_layer(module)], config))
    return sorted(adapted, key=lambda item: not item.is_embedding)  # the order in which PEFT merges into tied weights


def _find_module(module: str, known: ModuleNames, label: str) -> str:
    """Return the base's name for a module of a diffusers adapter. A guess could call a correct merge wrong."""
    found = known.find(module)
    if found is None:
        cause = f"the base model has no module {quote(module)}, so the adapter has another layout or another base"
        raise UnreadableAdapterError(label, cause)
    return found


def _adapt(module: str, parts: Mapping[str, Node], layer: Pool, config: AdapterConfig) -> AdaptedWeight:
    is_embedding = "lora_embedding_A" in parts
    names = ["lora_embedding_A", "lora_embedding_B"] if is_embedding else ["lora_A", "lora_B"]
    names += ["lora_magnitude_vector"] if "lora_magnitude_vector" in parts and not is_embedding else []
    if set(names) != set(parts) or any(leaf.dtype not in FLOATS for leaf in parts.values()):
        fact = f"the adapter of {quote(module)} has {', '.join(sorted(parts))}, and such a merge cannot be recomputed"
        raise MismatchError(fact, RELEASE_ADAPTER)
    a, b, *magnitude = (parts[name] for name in names)
    for target, weight in _list_weights(module, layer, a):
        fits = any(find_rank(weight.shape, a.shape, b.shape, transposed=flip) for flip in (False, True))
        if fits and weight.dtype in FLOATS:
            if magnitude and (len(weight.shape) != 2 or magnitude[0].shape != b.shape[:1]):
                raise MismatchError(
                    f"DoRA on {quote(module)} cannot be recomputed, because it is not a linear layer", RELEASE_ADAPTER
                )
            return AdaptedWeight(target, weight, (a, b, *magnitude), is_embedding, config)
    fact = f"the adapter of {quote(module)} fits no floating-point weight of the base model"
    raise MismatchError(
        fact, f"name the base model that the adapter was made for; if it is quantized, {RELEASE_ADAPTER}"
    )


def _list_weights(module: str, layer: Pool, a: Node) -> Iterator[tuple[str, Node]]:
    """Yield the weights that an adapter may apply to, most likely first, each with the name that PEFT matches."""
    yield from ((module, leaf) for name, leaf in layer if name == f"{module}.weight")
    yield from ((name, leaf) for name, leaf in layer if name.rpartition(".")[0] == module)
    # A base model's file may name the module differently, keep experts apart, or leave out a tied output layer.
    last = module.rpartition(".")[2]
    yield from ((module, leaf) for name, leaf in layer if name.endswith(f".{last}.weight"))
    for name, node in list_fused(layer):
        if name.endswith(last) and node.shape[2] == a.shape[-1]:
            yield f"{module}.{'gate_up_proj' if node.inputs[0].op == 'concat' else 'down_proj'}", node
    if not find_layer(module):
        yield from ((module, leaf) for name, leaf in layer if re.search("embed|wte|shared", name))


class Merges:
    """A mapping from a model's tensors to LoRA-merged base weights, with an expression for each merge method."""

    def __init__(self, adapted: Sequence[AdaptedWeight]) -> None:
        self._adapted = adapted
        self._by_weight, self._by_content = (
            defaultdict[Node, list[AdaptedWeight]](list),
            defaultdict[Any, list[AdaptedWeight]](list),
        )
        for item in adapted:
            self._by_weight[item.weight].append(item)
            self._by_content[_identify(item.weight)].append(item)
        self.weights = list(self._by_weight)
        self._places: dict[Tensor, tuple[Node, Node]] = {}  # the weight, and the part of it

    def has(self, tensor: Tensor) -> bool:
        """Return whether a model tensor is already mapped to a LoRA-merged weight."""
        return tensor in self._places

    def assign_named(self, tensor: Tensor, namesakes: Sequence[Node], *, tied: bool = False) -> None:
        """Map a tensor to a merged weight if its same-name source (with ``tied``, a copy of it) has an adapter."""
        for leaf in namesakes if tensor.dtype in FLOATS else ():
            if items := self._by_content.get(_identify(leaf)) if tied else self._by_weight.get(leaf):
                self._places[tensor] = items[0].weight, items[0].weight

    def assign_nearest(self, leaves: Sequence[Node], evaluator: Evaluator) -> None:
        """Pair the remaining tensors, such as split experts, with the nearest unused merge in their layer."""
        shapes = {leaf.shape for leaf in leaves}
        taken = {weight for weight, _ in self._places.values()}
        samples = defaultdict[Any, list[tuple[Any, Node, Node]]](list)
        for weight in (weight for weight in self.weights if weight not in taken):
            merged, layer = self._merge(weight, Method()), find_layer(self._by_weight[weight][0].target)
            for part in [weight, transpose(weight) if len(weight.shape) == 3 else None, *list_pieces(weight, shapes)]:
                if part and part.shape in shapes:
                    low, _ = evaluator.bounds(_replace(part, weight, merged))
                    samples[layer, find_expert(part), part.shape].append((low.flat[:_SAMPLE], weight, part))
        for leaf in leaves:
            if leaf.dtype in FLOATS and (
                near := samples.get((find_layer(leaf.tensor.name), find_expert(leaf), leaf.shape))
            ):
                sample = evaluator.floats(leaf).flat[:_SAMPLE]
                distances = [float(abs(values - sample).sum()) for values, _, _ in near]
                self._places[leaf.tensor] = near.pop(distances.index(min(distances)))[1:]

    def list_expressions(self, target: TensorSet, evaluator: Evaluator) -> Iterator[dict[str, Node]]:
        """Yield the expressions of the merged tensors for each method, the most common one first."""
        yield from self._list_with_strength(1.0)
        if all(item.config.is_diffusers for item in self._adapted):
            for strength in self._estimate_strengths(target, evaluator):
                yield from self._list_with_strength(strength)

    def _estimate_strengths(self, target: TensorSet, evaluator: Evaluator) -> list[float]:
        """Return round numbers near the factor that best fits the model's updates, which no file of diffusers states.

        This is only a proposal: the verifier checks every element with it.
        """
        product = norm = 0.0
        merged = [leaf for leaf in target.refs if leaf.tensor in self._places and evaluator.can_read(leaf)]
        for leaf in merged[:_STRENGTH_WEIGHTS]:
            weight, part = self._places[leaf.tensor]
            expression = self._merge(weight, Method("F32"))
            if part != weight or not evaluator.can_read(expression):
                continue
            before = evaluator.floats(weight).astype("f8")
            low, high = evaluator.bounds(expression)
            update = (low.astype("f8") + high) / 2 - before
            product += float((update * (evaluator.floats(leaf) - before)).sum())
            norm += float((update * update).sum())
        if not norm or not isfinite(product / norm):
            return []
        rounded = (float(f"{product / norm:.{digits}g}") for digits in _STRENGTH_DIGITS)
        return [strength for strength in dict.fromkeys(rounded) if strength not in (0, 1)]

    def _list_with_strength(self, strength: float) -> Iterator[dict[str, Node]]:
        seen = list[dict[str, Node]]()
        for method in (method._replace(strength=strength) for method in self._list_methods()):
            merged = {weight: self._merge(weight, method) for weight in self.weights}
            nodes = {
                tensor.name: cast(_replace(part, weight, merged[weight]), tensor.dtype)
                for tensor, (weight, part) in self._places.items()
            }
            if nodes not in seen:
                seen.append(nodes)
                yield nodes

    def _list_methods(self) -> Iterator[Method]:
        released = sorted({tensor.dtype for tensor in self._places})
        stored = {node.dtype for item in self._adapted for node in (item.weight, *item.parts)}
        halves = [dtype for dtype in _HALVES if dtype in stored or dtype in released]
        methods = [Method(dtype) for dtype in (None, *released, "F32", *halves)]
        methods += [Method(half, half, casts) for half in halves for casts in (False, True)]
        methods += [Method("F32", half) for half in halves if self._adapted[0].parts[0].dtype == half]
        for in_place, other_layout in ((False, False), (True, False), (False, True), (True, True)):
            yield from (method._replace(in_place=in_place, other_layout=other_layout) for method in methods)

    def _merge(self, weight: Node, method: Method) -> Node:
        node = cast(weight, method.dtype or weight.dtype)
        for item in self._by_content[_identify(weight)] if method.in_place else self._by_weight[weight]:
            node = item.merge(node, method)
        return node


def _identify(weight: Node) -> Any:  # noqa: ANN401  only hashed
    return key_of(weight.tensor) if weight.op == "ref" else weight


def _replace(part: Node, old: Node, new: Node) -> Node:
    """Return the expression ``part`` with the tensor ``old`` replaced by ``new``."""
    return new if part == old else part._replace(dtype=new.dtype, inputs=(_replace(part.inputs[0], old, new),))
