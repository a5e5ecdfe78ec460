"""Merges of the LoRA files that diffusers saves are recomputed, and other adapters are called unreadable (K15)."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path

import numpy as np
import pytest

from glasslog_host.errors import OperatingError
from glasslog_lab.derivation.model_linking import Link, link_files, redo
from glasslog_lab.derivation.recipe_planner import Planner
from support.pipelines import (
    ATTENTION,
    TEXT_ATTENTION,
    Arrays,
    draw,
    make_components,
    read_weights,
    save_arrays,
    save_pipeline,
)

QUERY, OUTPUT, TEXT = f"unet.{ATTENTION}.to_q", f"unet.{ATTENTION}.to_out.0", f"text_encoder.{TEXT_ATTENTION}.q_proj"
KOHYA = f"lora_unet_{ATTENTION.replace('.', '_')}_to_out_0"
RANK = 2
DOWN, UP = draw("down", RANK, 8), draw("up", 8, RANK)


def name_matrices(pattern: str, parts: tuple[str, str] = ("down", "up")) -> Arrays:
    return {pattern.format(part): matrix for part, matrix in zip(parts, (DOWN, UP), strict=True)}


def link(folder: Path, lora: Arrays, scales: Mapping[str, float], metadata: str | None = None) -> Link:
    """Check a pipeline, whose modules got these multiples of one update, against its base and a LoRA file."""
    components = make_components()
    base = save_pipeline(folder / "base", components)
    for module, scale in scales.items():
        component, _, inner = module.partition(".")
        components[component][f"{inner}.weight"] += UP @ DOWN * np.float32(scale)
    merged = save_pipeline(folder / "merged", components)
    file = folder / "lora/pytorch_lora_weights.safetensors"
    save_arrays(file, lora, None if metadata is None else {"lora_adapter_metadata": metadata})
    found = link_files(merged, base, read_weights(file.parent), Planner())
    assert found.recipe is not None
    assert redo(found.recipe, merged, found.needs) == found.fields["derivation"]
    assert "merged-adapter" in {operation.name for operation in found.fields["operations"]}
    assert found.fields["derivation"].new_parameters == 0
    return found


@pytest.mark.parametrize(
    ("module", "lora"),
    [
        (QUERY, name_matrices(QUERY + ".lora.{}.weight")),
        (QUERY, name_matrices(QUERY + ".lora_{}.weight", ("A", "B"))),
        (QUERY, name_matrices(ATTENTION + ".to_q.lora_{}.weight", ("A", "B"))),
        (OUTPUT, name_matrices(f"unet.{ATTENTION}.processor.to_out_lora.{{}}.weight")),
        (OUTPUT, name_matrices(KOHYA + ".lora_{}.weight")),
        (TEXT, name_matrices(TEXT + ".lora_linear_layer.{}.weight")),
        (TEXT, name_matrices(TEXT.replace("text_model.", "") + ".lora_linear_layer.{}.weight")),
        (TEXT, name_matrices(f"text_encoder.{TEXT_ATTENTION}.to_q_lora.{{}}.weight")),
    ],
)
def test_each_layout_is_read(tmp_path: Path, module: str, lora: Arrays) -> None:
    link(tmp_path, lora, {module: 1})


def test_each_component_has_its_alpha_in_the_metadata(tmp_path: Path) -> None:
    lora: Arrays = {}
    for module in QUERY, OUTPUT, TEXT:
        lora |= name_matrices(module + ".lora_{}.weight", ("A", "B"))
    settings = {"unet.lora_alpha": 4, "unet.alpha_pattern": {"to_q": 1}, "text_encoder.lora_alpha": 6}
    link(tmp_path, lora, {QUERY: 0.5, OUTPUT: 2, TEXT: 3}, json.dumps(settings))


@pytest.mark.parametrize("dtype", ["<f4", "<f2", "<i8"])
def test_a_module_has_its_alpha_in_a_tensor(tmp_path: Path, dtype: str) -> None:
    lora = name_matrices(KOHYA + ".lora_{}.weight") | name_matrices(QUERY + ".lora.{}.weight")
    link(tmp_path, lora | {f"{KOHYA}.alpha": np.array(6, dtype)}, {OUTPUT: 3, QUERY: 1})


def test_the_scale_of_fuse_lora_is_found(tmp_path: Path) -> None:
    link(tmp_path, name_matrices(QUERY + ".lora.{}.weight"), {QUERY: 0.65})


@pytest.mark.parametrize("scales", [{QUERY: 1, OUTPUT: 0.5}, {QUERY: 1}, {QUERY: 1, OUTPUT: 1, TEXT: 1}])
def test_other_weights_are_not_the_merge(tmp_path: Path, scales: Mapping[str, float]) -> None:
    lora = name_matrices(QUERY + ".lora.{}.weight") | name_matrices(OUTPUT + ".lora.{}.weight")
    with pytest.raises(OperatingError, match="is not the merge of the adapter"):
        link(tmp_path, lora, scales)


@pytest.mark.parametrize(
    ("lora", "metadata"),
    [
        (name_matrices(KOHYA + ".lokr_w{}", ("1", "2")), None),
        (name_matrices("lora_unet_input_blocks_4_1_proj_in.lora_{}.weight"), None),
        (name_matrices(OUTPUT + ".lora.{}.weight") | {f"{QUERY}.diff": UP @ DOWN}, None),
        (name_matrices(QUERY + ".lora.{}.weight"), "[1"),
        (
            name_matrices(QUERY + ".lora.{}.weight") | name_matrices(OUTPUT + ".lora.{}.weight"),
            '{"unet.lora_alpha": "many"}',
        ),
    ],
)
def test_an_adapter_that_is_not_understood_is_unreadable(tmp_path: Path, lora: Arrays, metadata: str | None) -> None:
    with pytest.raises(OperatingError, match="cannot be read, so its merge was not checked") as raised:
        link(tmp_path, lora, {QUERY: 1, OUTPUT: 1}, metadata)
    assert "not the merge" not in raised.value.fact
