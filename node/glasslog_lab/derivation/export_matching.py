"""Compare an ONNX or GGUF export with a recorded state whose tensors the exporter renamed and partly rewrote (K13)."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from glasslog.weights.tensors import Tensor
from glasslog_lab.derivation.recipe import FLOATS, Recipe, Shape, key_of
from glasslog_lab.derivation.recipe_planner import Draft
from glasslog_lab.derivation.run_states import State
from glasslog_lab.derivation.tensor_names import STATISTICS, has_lora, parse_lora

_AXES_MAX = 8  # the length of a shape or of a list of axes in a graph
_FOLDED_TENSORS = 2  # an exporter folds a batch normalization into the weight and the bias before it


class ExportComparison(NamedTuple):
    """What an export and a recorded state have in common.

    Attributes:
        has_architecture: Most of the export's matrices have a shape that the state has.
        reproduced: The number of the state's trained tensors that the export reproduces.
        unaccounted: The state's trained tensors that the export does not reproduce.
        differing: The export's tensors that should be among those, by shape and type, and have other values.
    """

    has_architecture: bool
    reproduced: int
    unaccounted: list[Tensor]
    differing: list[Tensor]


def compare_export(state: State, draft: Draft) -> ExportComparison:
    """Compare the export that a draft is for with the recorded state that it was drafted from."""
    used = {leaf.tensor.name for node in draft.derived.values() for leaf in node.refs()}
    used |= {leaf.tensor.name for weight in draft.merges.weights for leaf in weight.refs()}
    keys = {key_of(tensor) for tensor in state.tensors.tensors if tensor.name in used}  # covers tied tensors
    unused = [leaf for leaf in state.tensors.refs if key_of(leaf.tensor) not in keys]
    trained = {name for name in state.trained if not name.endswith(STATISTICS)}
    unaccounted = [leaf for leaf in unused if leaf.tensor.name in trained]

    # A frozen tensor must be unchanged too, unless an adapter may have been merged into it.
    expected = unaccounted if has_lora(state.tensors.tensors) else unused
    expected = [leaf for leaf in expected if not leaf.tensor.name.endswith(STATISTICS)]

    def is_comparable(tensor: Tensor) -> bool:
        alike = (leaf for leaf in expected if _ignore_transposition(leaf.shape) == _ignore_transposition(tensor.shape))
        return any(state.knows_as(leaf, tensor.dtype) or draft.evaluator.can_read(leaf) for leaf in alike)

    floats = (tensor for tensor in draft.missing if tensor.dtype in FLOATS and not _is_constant(tensor))
    differing = list(filter(is_comparable, floats))
    folded = sum(leaf.tensor.name.endswith("running_var") for leaf in unused)
    shapes = {_ignore_transposition(tensor.shape) for tensor in state.tensors.tensors if not parse_lora(tensor.name)}
    matrices = [_ignore_transposition(tensor.shape) for tensor in draft.target.tensors if len(tensor.shape) > 1]
    return ExportComparison(
        has_architecture=2 * sum(shape in shapes for shape in matrices) > len(matrices),
        reproduced=len(used & trained),
        unaccounted=[leaf.tensor for leaf in unaccounted],
        differing=differing if len(differing) > _FOLDED_TENSORS * folded else [],
    )


def count_constants(recipe: Recipe) -> int:
    """Count the elements of the recipe's new tensors that are a graph's scalars, shapes and axes, and not weights."""
    new: Iterable[Tensor] = (tensor for tensor in recipe.target.tensors if tensor.name not in recipe.derived)
    return sum(tensor.parameters for tensor in new if _is_constant(tensor))


def _is_constant(tensor: Tensor) -> bool:
    is_shape = tensor.dtype in ("I64", "I32") and len(tensor.shape) == 1 and tensor.parameters <= _AXES_MAX
    return is_shape or tensor.parameters <= 1


def _ignore_transposition(shape: Shape) -> Shape:
    return tuple(sorted(shape)) if len(shape) == 2 else shape
