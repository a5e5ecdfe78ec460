"""Trace the components of a model that its run did not train, such as a pipeline's VAE, to the base model (K13)."""

from __future__ import annotations

from glasslog.weights.tensors import Tensor
from glasslog_lab.derivation.recipe import Node, TensorSet
from glasslog_lab.derivation.recipe_planner import Draft, Planner
from glasslog_lab.derivation.tensor_matching import make_pool, pair_by_name
from glasslog_lab.derivation.tensor_names import find_shift, plain
from glasslog_lab.derivation.tensor_reader import Weights


def find_frozen(draft: Draft, state: TensorSet, base: Weights, planner: Planner) -> dict[str, Node]:
    """Return an expression over ``base`` for each of its tensors that the model has outside the recorded component.

    The result is empty if the state already explains everything outside that component.
    """
    component = _find_component(draft, state)
    if not component:
        return {}

    def is_outside(tensor: Tensor) -> bool:
        return not plain(tensor.name).startswith(component)

    if not any(map(is_outside, draft.missing)):
        return {}
    # Inside the component, a tensor that equals the base's may be one whose training was undone.
    outside = [tensor for tensor in draft.target.tensors if is_outside(tensor) and not draft.merges.has(tensor)]
    pool = [(name, leaf) for name, leaf in make_pool(base.listed) if is_outside(leaf.tensor)]
    pairs = pair_by_name(outside, pool)
    return planner.match_files([base]).match(outside, pool, pairs, strict=True)


def _find_component(draft: Draft, state: TensorSet) -> str:
    """Return the prefix that the state's tensors have in the model, such as ``unet.``, or an empty string."""
    recorded = {name: leaf.tensor.content for name, leaf in make_pool(state)}
    released = {plain(tensor.name): tensor.content for tensor in draft.target.tensors}
    return find_shift(recorded, released).add
