"""The recipe format, its limits and its verifier, without a framework (K15)."""

from __future__ import annotations

import json
import random
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from glasslog.encoding import codec
from glasslog_artifacts.files.locations import Where, resolve
from glasslog_artifacts.weights.model_digests import measure
from glasslog_host.errors import OperatingError
from glasslog_lab.derivation import recipe as nodes
from glasslog_lab.derivation.model_linking import Link, Weights, link_average, link_model, redo
from glasslog_lab.derivation.recipe import Node, Recipe, TensorSet
from glasslog_lab.derivation.recipe_planner import Planner
from glasslog_lab.derivation.rounding_bounds import to_bits
from support.weights_files import Given, make_safetensors

LORA = "base_model.model.layer.lora_"


def encode(arrays: Mapping[str, Any], dtype: str = "F32") -> bytes:
    return make_safetensors(
        {name: Given(dtype, array.shape, to_bits(np.asarray(array), dtype).tobytes()) for name, array in arrays.items()}
    )


def read(where: Where) -> Weights:
    return Weights(where, measure(where, digests=("tensors",)))


def save(folder: Path, arrays: Mapping[str, Any], dtype: str = "F32") -> Weights:
    folder.mkdir(exist_ok=True)
    (folder / "model.safetensors").write_bytes(encode(arrays, dtype))
    return read(folder)


def draw(*shape: int, seed: int = 0) -> Any:
    return np.asarray(np.random.default_rng([seed, *shape]).normal(size=shape), np.float32)


def link(model: Weights, base: Weights, *candidates: Path) -> Link:
    found = link_model(model, [], base, candidates)
    assert found is not None
    assert found.recipe is not None
    assert redo(found.recipe, model, found.needs) == found.fields["derivation"]
    return found


def save_merge(folder: Path, config: object) -> tuple[Weights, Weights, Weights]:
    """Save a base model, an adapter of scale 3, and their merge in bfloat16."""
    weight, a, b = draw(6, 4), draw(2, 4) / 8, draw(6, 2) / 8
    others = {"norm": draw(4), "scalar": draw(), "empty": draw(0, 3)}
    adapter = save(folder / "adapter", {f"{LORA}A.weight": a, f"{LORA}B.weight": b})
    (folder / "adapter/adapter_config.json").write_text(json.dumps(config))
    merged = save(folder / "merged", {"layer.weight": weight + b @ a * 3, **others}, "BF16")
    return merged, save(folder / "base", {"layer.weight": weight, **others}), adapter


def test_bfloat16_rounds_to_nearest_and_ties_to_even() -> None:
    singles = [0x3F80_8000, 0x3F81_8000, 0x3F80_8001, 0x3F80_7FFF, 0x7F7F_FFFF, 0xFF80_0000, 0xFFFF_FFFF, 0x8000_0000]
    halves = [0x3F80, 0x3F82, 0x3F81, 0x3F80, 0x7F80, 0xFF80, 0x7FC0, 0x8000]
    assert to_bits(np.array(singles, "<u4").view("<f4"), "BF16").tolist() == halves


def test_merge_is_redone_from_the_recipe_without_the_configuration(tmp_path: Path) -> None:
    merged, base, adapter = save_merge(tmp_path, {"lora_alpha": 6})
    found = link(merged, base, tmp_path)
    assert found.recipe is not None
    assert Recipe.decode(found.recipe).encode() == found.recipe
    (tmp_path / "adapter/adapter_config.json").unlink()
    derivation = redo(found.recipe, merged, [adapter, base])
    assert (derivation.checked, len(derivation.sources)) == ("rounding", 2)


@pytest.mark.parametrize("config", [{"lora_alpha": 7}, {}, [], {"lora_alpha": 6, "alpha_pattern": {"(": 1}}])
def test_merge_with_another_or_no_scale_is_no_link(tmp_path: Path, config: object) -> None:
    merged, base, _ = save_merge(tmp_path, config)
    assert link_model(merged, [], base, [tmp_path]) is None


def test_projections_are_fused_split_and_transposed(tmp_path: Path) -> None:
    parts = {f"attention.{name}.weight": draw(4, 6, seed=seed) for seed, name in enumerate("qkv")}
    experts = draw(2, 3, 5)
    apart = save(tmp_path / "apart", {**parts, "mlp.experts.up": experts})
    joined = {"attention.qkv.weight": np.concatenate(list(parts.values())), "mlp.experts.up": experts.swapaxes(1, 2)}
    fused = save(tmp_path / "fused", joined, "F64")
    for model, base in ((fused, apart), (apart, fused)):
        derivation = link(model, base).fields["derivation"]
        assert (derivation.checked, derivation.dropped_parameters) == ("exact", 0)
    query = save(tmp_path / "query", {"attention.q.weight": parts["attention.q.weight"]})
    assert link(query, fused).fields["derivation"].dropped_parameters == 2 * 24 + 30


def test_average_is_checked_to_within_rounding(tmp_path: Path) -> None:
    arrays = [{"weight": draw(5, 5, seed=seed), "scalar": draw(seed=seed)} for seed in range(3)]
    files = [save(tmp_path / str(number), tensors) for number, tensors in enumerate(arrays)]
    mean = {name: sum(tensors[name] for tensors in arrays) / 3 for name in arrays[0]}
    found = link_average(save(tmp_path / "mean", mean, "BF16"), files, [], Planner())
    assert [operation.name for operation in found.fields["operations"]] == ["average", "cast"]
    mean["weight"][0, 0] *= 1.02
    with pytest.raises(OperatingError, match="is not the average: 1 of 25 elements"):
        link_average(save(tmp_path / "other", mean, "BF16"), files, [], Planner())


def test_weights_are_read_from_an_object_store(tmp_path: Path) -> None:
    fsspec: Any = pytest.importorskip("fsspec")
    url, arrays = f"memory://{tmp_path.name}/base", {"weight": draw(3, 3)}
    fsspec.filesystem("memory").pipe(f"{url}/model.safetensors", encode(arrays))
    try:
        assert link(save(tmp_path, arrays, "F16"), read(resolve(url))).fields["derivation"].checked == "exact"
    finally:
        fsspec.filesystem("memory").rm(url, recursive=True)


def test_file_that_changed_after_it_was_measured_is_not_used(tmp_path: Path) -> None:
    model, base = save(tmp_path / "model", {"w": draw(3)}, "F16"), save(tmp_path / "base", {"w": draw(3, seed=1)})
    save(tmp_path / "base", {"w": draw(3)})
    with pytest.raises(OperatingError, match="FILE-05"):
        link_model(model, [], base, [])


def test_recipes_that_prove_nothing_are_refused(tmp_path: Path) -> None:
    merged, base, adapter = save_merge(tmp_path, {"lora_alpha": 6})
    with pytest.raises(OperatingError, match=r"MODEL-08 .* all its tensors are new"):
        redo(Recipe(merged.listed, (base.listed,), {}).encode(), merged, [base])
    itself = {leaf.tensor.name: leaf for leaf in merged.listed.refs}
    with pytest.raises(OperatingError, match=r"MODEL-13 .* from itself"):
        redo(Recipe(merged.listed, (), itself).encode(), merged, [])
    cast = save(tmp_path / "cast", {"layer.weight": draw(6, 4)}, "BF16")
    weight = next(leaf for leaf in base.listed.refs if leaf.tensor.name == "layer.weight")
    vanishing = {"layer.weight": nodes.cast(nodes.lora([weight, *adapter.listed.refs], 1e-30, False, "F32"), "BF16")}
    with pytest.raises(OperatingError, match=r"MODEL-08 .* unchanged weights of the base model"):
        redo(Recipe(cast.listed, (base.listed, adapter.listed), vanishing).encode(), cast, [base, adapter])


def nest(node: Node, depth: int) -> Node:
    return node if depth == 0 else nest(nodes.cast(node, "F64" if node.dtype == "F32" else "F32"), depth - 1)


BEYOND_LIMITS: dict[str, Callable[[Node, Node], list[Node]]] = {
    "more than 8 deep": lambda a, _: [nest(a, 8)],
    "cuts or transposes a tensor more than once": lambda a, _: [nodes.chunk(nodes.chunk(a, 0, 2), 0, 2)],
    "from parts of others": lambda a, b: [nodes.concat(nodes.chunk(a, 0, 2), nodes.chunk(b, 1, 2))],
    "elements of 'a' more than once": lambda a, _: [nodes.chunk(a, 0, 2), nodes.chunk(a, 1, 4)],
    "elements of 'b' more than once": lambda _, b: [nodes.stack(b, b)],
    "other than whole tensors": lambda a, b: [nodes.concat(nodes.concat(a, b), nodes.transpose(a))],
}


@pytest.mark.parametrize("cause", BEYOND_LIMITS)
def test_recipe_cannot_assemble_arbitrary_tensors(tmp_path: Path, cause: str) -> None:
    base = save(tmp_path, {"a": draw(4, 4), "b": draw(4, 4, seed=1)})
    derived = {str(number): node for number, node in enumerate(BEYOND_LIMITS[cause](*base.listed.refs))}
    tensors = [replace(base.listed.tensors[0], name=name, shape=node.shape) for name, node in derived.items()]
    with pytest.raises(OperatingError, match=f"MODEL-13 .*{cause}"):
        redo(Recipe(TensorSet(tuple(tensors)), (base.listed,), derived).encode(), None, [base])


def test_damaged_recipe_is_refused_with_a_code_or_has_another_digest(tmp_path: Path) -> None:
    merged, base, adapter = save_merge(tmp_path, {"lora_alpha": 6})
    found, generator = link(merged, base, tmp_path), random.Random(0)
    assert found.recipe is not None
    for data in (b"", found.recipe[:-1], codec.encode([nodes.LABEL, [], [], []]), codec.encode(["other", [], [], []])):
        with pytest.raises(OperatingError, match="MODEL-13"):
            redo(data, merged, [base, adapter])
    for _ in range(600):
        damaged = bytearray(found.recipe)
        damaged[-generator.randrange(1, 200)] ^= 1 << generator.randrange(8)
        with suppress(OperatingError):
            assert redo(bytes(damaged), merged, [base, adapter]) != found.fields["derivation"]
