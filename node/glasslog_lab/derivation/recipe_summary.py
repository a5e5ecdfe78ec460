"""Summarize a verified recipe as an attestation's operations and as a sentence."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Any

from glasslog.predicates.model import CONSTANTS, EXPORT, Operation
from glasslog_host.text_files import quote
from glasslog_lab.derivation.export_matching import count_constants
from glasslog_lab.derivation.recipe import Node, Recipe, TensorSet, key_of
from glasslog_lab.derivation.recipe_verifier import Verdict
from glasslog_lab.derivation.tensor_names import (
    find_common_prefix,
    find_shift,
    has_adapter,
    is_adapter,
    parse_lora,
    plain,
)

_TEXT_MAX = 4_000  # characters of an operation's parameter
_ESCAPES = str.maketrans({"%": "%25", "=": "%3D", ";": "%3B"})
_CHECKS = {
    "exact": "checked bit for bit",
    "rounding": "checked to within rounding",
    "recorder": "checked against the digests that the recorder computed in memory",
}
_LAYOUT = {
    "stack": "fused",
    "concat": "fused",
    "index": "split",
    "chunk": "split",
    "transpose": "transposed",
    "interleave": "interleaved",
}


def list_operations(
    recipe: Recipe,
    ties: Sequence[set[str]] = (),
    *,
    is_start: bool = False,
    recorder_casts: Collection[tuple[str, str]] = (),
    export: str | None = None,
    frozen: Collection[str] = (),
) -> tuple[Operation, ...]:
    """Return a recipe's operations, using only names that every release of glasslog knows.

    ``ties`` are the groups of names that shared memory in the recorded state. ``recorder_casts`` are the types before
    and after the casts that the recorder computed. ``export`` is the model's format, if it is an export.
    ``frozen`` names the tensors that come from the run's base model.
    """
    nodes = [inner for node in recipe.derived.values() for inner in node.walk()]
    recipe = _leave_out(recipe, frozen)  # only the recorded component's tensors are renamed or tied
    found = list[Operation]()
    is_merge = any(node.op in ("lora", "dora") for node in nodes)
    if is_merge or any(has_adapter(tensors.tensors) for tensors in (recipe.target, *recipe.sources)):
        found.append(Operation(name="adapter", repeated="exact"))
    found += _describe_export(recipe, nodes, export) if export else _describe_names(recipe, nodes, is_start)
    if copies := _find_copies(recipe, ties):
        text = ";".join(f"{name.translate(_ESCAPES)}={kept.translate(_ESCAPES)}" for name, kept in copies.items())
        left_out = text if len(text) <= _TEXT_MAX else len(copies)
        found.append(Operation(name="tied", parameters={"leftOut": left_out}, repeated="exact"))
    if is_merge:
        found.append(Operation(name="merged-adapter", repeated="rounding"))
    if means := [node for node in nodes if node.op == "mean"]:
        counts = {"of": len(means[0].inputs), "averaged": len(means)}
        found.append(Operation(name="average", parameters=counts, repeated="rounding"))
    if casts := _list_casts(recipe, nodes, recorder_casts):
        facts = {"types": ", ".join(casts), "rounding": "nearest, ties to even"}
        found.append(Operation(name="cast", parameters=facts, repeated="exact"))
    return tuple(found)


def _leave_out(recipe: Recipe, names: Collection[str]) -> Recipe:
    """Return the part of a recipe that is not about the named tensors."""
    if not names:
        return recipe
    target = TensorSet(tuple(tensor for tensor in recipe.target.tensors if tensor.name not in names))
    derived = {name: node for name, node in recipe.derived.items() if name not in names}
    return replace(recipe, target=target, derived=derived)


def _list_casts(recipe: Recipe, nodes: Sequence[Node], recorder_casts: Collection[tuple[str, str]]) -> list[str]:
    casts = [node for node in nodes if node.op == "cast" and node.inputs[0].op != "mean"]
    pairs = {(node.inputs[0].dtype, node.dtype) for node in casts}
    for node in (node for node in recipe.derived.values() if node.op == "cast" and node.inputs[0].op == "mean"):
        pairs.add((node.inputs[0].inputs[0].dtype, node.dtype))
    pairs.update(recorder_casts)
    pairs |= {("BF16", "F32")} if recipe.target.cast_of else set[tuple[str, str]]()
    return [f"{before} to {after}" for before, after in sorted(pairs) if before != after]


def _describe_export(recipe: Recipe, nodes: Sequence[Node], export: str) -> list[Operation]:
    facts = {EXPORT: export, "layout": _describe_layout(nodes), CONSTANTS: count_constants(recipe)}
    return [Operation(name="renamed", parameters={name: one for name, one in facts.items() if one}, repeated="exact")]


def _describe_layout(nodes: Sequence[Node]) -> str:
    return ", ".join(sorted({_LAYOUT[node.op] for node in nodes if node.op in _LAYOUT}))


def _describe_names(recipe: Recipe, nodes: Sequence[Node], is_start: bool) -> list[Operation]:
    origins = {name: node.refs()[0].tensor.name for name, node in recipe.derived.items()}
    shift = find_shift(dict.fromkeys(map(plain, origins.values()), b""), dict.fromkeys(map(plain, origins), b""))
    others = sum(tensor.name not in origins for tensor in recipe.target.tensors)
    if others and shift.add and find_common_prefix(origins).startswith(shift.add) and not is_start:
        return [Operation(name="part", parameters={"below": shift.add, "others": others}, repeated="exact")]
    facts: dict[str, Any] = {"below": shift.add, "inside": shift.remove}
    facts["layout"] = _describe_layout(nodes)
    facts = {name: value for name, value in facts.items() if value}
    named = {origin for name, origin in origins.items() if shift.apply(plain(origin)) == plain(name)}
    if facts or set(origins.values()) - named:
        return [Operation(name="renamed", parameters=facts or None, repeated="exact")]
    return []


def _find_copies(recipe: Recipe, ties: Sequence[set[str]]) -> dict[str, str]:
    """Map each tied tensor name that the source or the target omits to the name stored in its place."""
    copies, first = dict[str, str](), dict[Node, str]()
    for name, node in sorted(recipe.derived.items(), key=lambda pair: _is_renamed(*pair)):
        if first.setdefault(node, name) != name and plain(first[node]) != plain(name):
            copies[name] = first[node]
    used = {leaf.tensor.name: leaf.tensor for node in recipe.derived.values() for leaf in node.refs()}
    kept = {key_of(tensor): name for name, tensor in used.items()}
    for tensor in (tensor for tensors in recipe.sources for tensor in tensors.tensors):
        original = kept.get(key_of(tensor))
        if tensor.name not in used and original and plain(original) != plain(tensor.name):
            copies[tensor.name] = original
    for group in ties:
        if not group & used.keys() and not any(map(parse_lora, group)):  # in the base model of an adapter
            *rest, original = sorted(group)
            copies |= dict.fromkeys(rest, original)
    return dict(sorted(copies.items()))


def _is_renamed(name: str, node: Node) -> bool:
    return not plain(name).endswith(plain(node.refs()[0].tensor.name))


def describe(
    label: str,
    source: str,
    verdict: Verdict,
    operations: Sequence[Operation],
    total: int = 0,
    *,
    frozen: Collection[str] = (),
) -> str:
    """Describe in one sentence how the model ``label``, of ``total`` parameters if given, derives from ``source``.

    ``frozen`` names the tensors that come from the run's base model.
    """
    derivation, tensors = verdict.derivation, verdict.recipe.target.tensors
    names = {operation.name for operation in operations}
    is_whole = derivation.dropped_parameters < sum(tensor.parameters for tensor in tensors)
    adapts = "adapter" in names and (is_adapter(tensors) or not (is_whole or derivation.new_parameters))
    relevant = [operation for operation in operations if not (adapts and operation.name in ("tied", "renamed"))]
    steps = [step for operation in relevant if (step := _describe_operation(operation))]
    relation = "is the adapter in" if adapts else "is derived from"
    parts = [f"{label} {relation} {source}", *([", ".join(steps)] if steps else []), _CHECKS[derivation.checked]]
    if "part" in names or frozen:
        parts.append(f"{len(verdict.recipe.derived) - len(frozen)} of its {len(tensors)} tensors are from that run")
    if frozen:
        parts.append(f"{len(frozen)} are from the run's base model")
    is_export = any(EXPORT in (operation.parameters or {}) for operation in operations)
    if new := derivation.new_parameters - (count_constants(verdict.recipe) if is_export else 0):
        total = total or sum(tensor.parameters for tensor in tensors)
        parts.append(f"{new:,} of its {total:,} parameters are new")
        parts += ["they cannot be checked, so the link counts as self-reported"] if is_export else []
    if verdict.dropped and not (adapts or frozen):  # the base's own copy of a trained component is always unused
        example = quote(next(iter(verdict.dropped)).name)
        parts.append(f"{derivation.dropped_parameters:,} source parameters are not used, such as {example}")
    return "; ".join(parts)


def _describe_operation(operation: Operation) -> str:
    facts = operation.parameters or {}
    match operation.name:
        case "cast":
            return f"cast from {facts['types']}"
        case "renamed" if EXPORT in facts:
            return f"exported to {str(facts[EXPORT]).upper()}"
        case "renamed":
            return f"tensors {facts.get('layout', 'renamed')}"
        case "tied":
            return "tensors tied"
        case "merged-adapter":
            return "adapter merged"
        case "average":
            return "averaged"
        case _:
            return ""
