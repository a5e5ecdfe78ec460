"""Recompute a recipe and check it against the model (K15), trusting nothing from the planner."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from fractions import Fraction
from hashlib import sha256
from itertools import pairwise
from math import prod
from typing import Literal

from glasslog.predicates.field_types import TENSORS, Commitment
from glasslog.predicates.model import Derivation
from glasslog.weights.tensors import Tensor
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote
from glasslog_lab.derivation.recipe import Key, Node, Recipe, cast, key_of, refuse_recipe
from glasslog_lab.derivation.recipe_evaluation import VIEWS, Evaluator, MismatchError
from glasslog_lab.derivation.tensor_names import parse_lora
from glasslog_lab.derivation.tensor_reader import Weights

_MERGE_AGAIN = (
    "check that the adapter is the one that was merged; or merge it again (on a CPU, since TF32 products cannot be "
    "checked) and save the result unchanged"
)
_Span = tuple[Fraction, Fraction]


class UnmergedError(MismatchError):
    """The error for a model with the base model's unchanged weights, into which no adapter was merged."""

    def __init__(self, label: str) -> None:
        fact = f"{label} is not the merge of the adapter: it has the unchanged weights of the base model"
        super().__init__(fact, "merge the adapter before saving (merge_and_unload), or release the adapter itself")


class PartialMergeError(MismatchError):
    """The error for a recipe that uses only a part of an adapter."""


@dataclass(frozen=True)
class Verdict:
    """A verified recipe. ``dropped`` has the number of unused parameters of each source tensor that has any."""

    recipe: Recipe
    encoded: bytes
    derivation: Derivation
    dropped: Mapping[Tensor, int]

    def list_needed(self, files: Sequence[Weights]) -> tuple[Weights, ...]:
        """Return the ``files`` that verifying the recipe reads, besides the model."""
        keys = {key_of(leaf.tensor) for leaf in _list_read(self.recipe)} - self.recipe.target.keys
        return tuple(weights for weights in files if keys & weights.listed.keys)


def redo(recipe: bytes, model: Weights | None, sources: Sequence[Weights]) -> Derivation:
    """Verify a recipe against local files, and return the ``derivation`` field that its attestation must have.

    ``model`` is None for a run's initial state, which is in no file. The order of ``sources`` does not matter.

    Raises:
        OperatingError: MODEL-08 if the result differs; MODEL-13 for a malformed recipe; MODEL-14 for missing weights.
    """
    return verify(recipe, model, sources).derivation


def verify(encoded: bytes, model: Weights | None, sources: Sequence[Weights]) -> Verdict:
    """Verify a recipe and return the full result. Raises as ``redo``."""
    recipe = Recipe.decode(encoded)
    label = "the run's first state" if model is None else model.label
    if model is not None and (model.listed.root != recipe.target.root or recipe.target.cast_of):
        raise MismatchError(f"the recipe is for content root {recipe.target.attested_root.hex()}, not for {label}")
    dropped = _count_dropped(recipe, _check_limits(recipe))
    _check_adapters(recipe, dropped, label)
    files = [*([model] if model else []), *sources]
    evaluator = Evaluator(files, recipe.restored)
    _check_available(recipe, evaluator, sum(weights.measured.parameters for weights in files))
    pairs = [(leaf, node) for leaf in recipe.target.refs if (node := recipe.derived.get(leaf.tensor.name))]
    pairs.sort(key=lambda pair: pair[1].refs()[0].tensor.name)  # the parts of one tensor follow each other
    sums = [(leaf, node) for leaf, node in pairs if not node.is_exact]
    _check_sums(sums, evaluator, label)  # first, so that a wrong guess about a merge fails early
    for leaf, node in pairs:
        if node.is_exact and evaluator.digest(node) != leaf.tensor.content:
            raise MismatchError(f"{quote(leaf.tensor.name)} of {label} is not what its recipe computes")
    checked: Literal["exact", "rounding", "recorder"] = "rounding" if sums else "exact"
    if any(tensors.cast_of for tensors in (recipe.target, *recipe.sources)):
        checked = "recorder"
    roots = dict.fromkeys(tensors.attested_root for tensors in recipe.sources)
    derivation = Derivation(
        sources=tuple(Commitment(digest={TENSORS: root}) for root in roots),
        recipe=Commitment(digest={"sha256": sha256(encoded).digest()}),
        new_parameters=sum(tensor.parameters for tensor in recipe.target.tensors if tensor.name not in recipe.derived),
        dropped_parameters=sum(dropped.values()),
        checked=checked,
    )
    return Verdict(recipe, encoded, derivation, dropped)


def _check_limits(recipe: Recipe) -> dict[Key, Fraction]:
    """Refuse a recipe that could assemble any model from any other. Return the used share of each source tensor."""
    if not recipe.derived:
        raise MismatchError("the recipe derives nothing: all its tensors are new")
    targets = {tensor.name: tensor for tensor in recipe.target.tensors}
    results = [(targets[name], node) for name, node in recipe.derived.items()]
    for tensor, node in [*results, *((leaf.tensor, node) for leaf, node in recipe.restored.items())]:
        if (node.dtype, node.shape) != (tensor.dtype, tensor.shape):
            refuse_recipe(f"gives {quote(tensor.name)} another type or shape than it has")
    if not all(node.is_exact for node in recipe.restored.values()):
        refuse_recipe("restores a recorded tensor by a sum, which is not exact")
    roots = {source.root for source in recipe.sources if source.attested_root != recipe.target.attested_root}
    if any(leaf.root not in roots for _, node in results for leaf in node.refs()):
        refuse_recipe("derives the model from itself")
    spans = defaultdict[Node, set[_Span]](set)
    for _, node in results:
        _collect_spans(node, spans)
    _check_joins(spans)
    used = defaultdict[Key, Fraction](Fraction)
    for whole, parts in spans.items():
        ordered = sorted(parts)
        if any(after[0] < before[1] for before, after in pairwise(ordered)):
            refuse_recipe(f"uses elements of {quote(whole.refs()[0].tensor.name)} more than once")
        for key in {key_of(leaf.tensor) for leaf in whole.refs()}:
            used[key] = max(used[key], sum((end - begin for begin, end in parts), Fraction()))
    return used


def _collect_spans(node: Node, spans: defaultdict[Node, set[_Span]]) -> None:
    """Record which slice of a source tensor an expression uses. Only one split is allowed, as the outermost step."""
    views = list[Node]()
    while node.op in ("cast", *VIEWS):
        views += [node] if node.op != "cast" else []
        node = node.inputs[0]
    if node.op == "mean" and not views:
        for term in node.inputs:
            _collect_spans(term, spans)
        return
    order = ["interleave", "transpose", "chunk", "index"]
    if [view.op for view in views] != [op for op in order if op in {view.op for view in views}]:
        refuse_recipe("cuts or transposes a tensor more than once")
    if any(inner.op in ("index", "chunk", "mean") for inner in node.walk()):
        refuse_recipe("builds a tensor from parts of others")
    begin, width = Fraction(0), Fraction(1)
    for view in reversed(views):
        if view.op in ("chunk", "index"):
            width /= view.args[1] if view.op == "chunk" else view.inputs[0].shape[0]
            begin += width * view.args[0]
    spans[node].add((begin, begin + width))


def _check_joins(wholes: Iterable[Node]) -> None:
    """Require that each source tensor appears at most once across all fused tensors."""
    joined = set[Node]()
    for node in {inner for whole in wholes for inner in whole.walk() if inner.op in ("stack", "concat")}:
        for operand in node.inputs:
            if operand.op != "ref" and (node.op, operand.op) != ("stack", "concat"):
                refuse_recipe("fuses something other than whole tensors")
            if operand in joined:
                refuse_recipe(f"uses elements of {quote(operand.refs()[0].tensor.name)} more than once")
            joined.add(operand)


def _count_dropped(recipe: Recipe, used: Mapping[Key, Fraction]) -> dict[Tensor, int]:
    """Count unused source parameters. Using a tensor also counts as using its tied copies and its bfloat16 cast."""
    shares: dict[tuple[bytes, str], tuple[Fraction, Tensor]] = {}
    for source in recipe.sources:
        for tensor in source.tensors:
            share, place = used.get(key_of(tensor), Fraction()), (source.attested_root, tensor.name)
            if place not in shares or share > shares[place][0]:
                shares[place] = share, tensor
    dropped = defaultdict[Tensor, int](int)
    for share, tensor in shares.values():
        if share < 1:
            dropped[tensor] += int(tensor.parameters * (1 - share))
    return dict(dropped)


def _check_adapters(recipe: Recipe, dropped: Mapping[Tensor, int], label: str) -> None:
    """Refuse a model that takes the frozen weights of a LoRA state and leaves out its adapter, or a part of it."""
    names = {leaf.tensor.name for node in recipe.derived.values() for leaf in node.refs()}
    for source in recipe.sources:
        adapters = {tensor: lora.adapter for tensor in source.tensors if (lora := parse_lora(tensor.name))}
        used = {adapter for tensor, adapter in adapters.items() if tensor.name in names}
        if adapters and not used and not any(map(parse_lora, names)):
            raise UnmergedError(label)
        for tensor, adapter in adapters.items():
            if adapter in used and tensor in dropped:
                fact = f"{label} leaves out {quote(tensor.name)}, which is a part of the adapter"
                raise PartialMergeError(fact, "save the whole adapter, or merge all of it")


def _list_read(recipe: Recipe, has_file: Callable[[Tensor], bool] = lambda _tensor: False) -> Iterator[Node]:
    """Yield the stored tensors whose values are needed. A plain ``ref`` needs only a digest."""
    restored = {key_of(leaf.tensor): node for leaf, node in recipe.restored.items()}
    needed = [leaf for node in recipe.derived.values() if node.op != "ref" for leaf in node.refs()]
    needed += [leaf for leaf in recipe.target.refs if not recipe.derived.get(leaf.tensor.name, leaf).is_exact]
    for leaf in dict.fromkeys(needed):
        yield from (leaf if has_file(leaf.tensor) else restored.get(key_of(leaf.tensor), leaf)).refs()


def _check_available(recipe: Recipe, evaluator: Evaluator, parameters: int) -> None:
    """Refuse before any work if a tensor whose values are needed is in none of the files."""
    for leaf in _list_read(recipe, evaluator.has_file):
        if not evaluator.has_file(leaf.tensor):
            where = f"the weights with content root {leaf.root.hex()}"
            refuse("MODEL-14", f"the recipe reads {quote(leaf.tensor.name)} of {where}, and no given file has it")
    nodes = (inner for node in (*recipe.derived.values(), *recipe.restored.values()) for inner in node.walk())
    if any(node.op in ("stack", "concat") and prod(node.shape) > parameters for node in nodes):
        refuse_recipe("builds a tensor that is larger than all given files together")


def _check_sums(sums: Sequence[tuple[Node, Node]], evaluator: Evaluator, label: str) -> None:
    unmerged = bool(sums)
    outside: str | None = None
    for leaf, node in sums:
        merges = not any(inner.op == "mean" for inner in node.walk())
        unmerged = unmerged and merges and evaluator.digest(_without_adapter(node)) == leaf.tensor.content
        if outside is None and (count := evaluator.count_outside(leaf, node)):
            what = "the merge of the adapter" if merges else "the average"
            cause = f"{count:,} of {leaf.tensor.parameters:,} elements differ by more than rounding allows"
            if merges and evaluator.digest(_without_adapter(node)) == leaf.tensor.content:
                cause = "it has the base model's values, as when a loader skips a module of the adapter"
            outside = f"{quote(leaf.tensor.name)} of {label} is not {what}: {cause}"
        if outside and not unmerged:
            raise MismatchError(outside, _MERGE_AGAIN if merges else None)
    if unmerged:
        raise UnmergedError(label)


def _without_adapter(node: Node) -> Node:
    if node.op in ("lora", "dora"):
        return _without_adapter(node.inputs[0])
    if node.is_exact:
        return node
    operand = _without_adapter(node.inputs[0])
    return cast(operand, node.dtype) if node.op == "cast" else node._replace(inputs=(operand,))
