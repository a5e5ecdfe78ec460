"""The numbers behind a tensor's bytes, and how near two models are (specs/protocol/weights.md, K12)."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import gguf
import numpy as np
import pytest

from glasslog_artifacts.weights.dequantize import PACKINGS, read_numbers
from glasslog_artifacts.weights.tensor_access import find_tensors
from glasslog_cli.__main__ import run
from support.weights_files import Given, make_gguf, make_given, make_safetensors

C_ONLY = ("GGML_Q1_0", "GGML_Q8_K")  # the package lacks them; test_quantized_layouts.py has vectors from the C code
BLOCKS = [name for name in PACKINGS if name.startswith("GGML_") and name not in C_ONLY]


@pytest.mark.parametrize("name", BLOCKS)
def test_blocks_of_ggml_are_read_as_its_own_library_does(name: str) -> None:
    data = np.random.default_rng(1).integers(0, 256, (64, PACKINGS[name].size), dtype=np.uint8)
    with np.errstate(all="ignore"):
        wanted = gguf.quants.dequantize(data.copy(), gguf.GGMLQuantizationType[name.removeprefix("GGML_")]).reshape(-1)
        found = read_numbers(data, name)
    known = np.isfinite(wanted) & (np.abs(wanted) < 1e30)
    assert known.mean() > 0.8  # random bytes make scales that are no numbers
    assert np.allclose(found[known], wanted[known], rtol=1e-4)


def test_numbers_come_in_equal_parts_whatever_their_type(tmp_path: Path) -> None:
    model = {"wide": make_given("F64", (300, 1000)), "flat": make_given("F16", (300, 1000))}
    (tmp_path / "m.gguf").write_bytes(make_gguf(model))
    found = find_tensors(tmp_path / "m.gguf")
    lengths = {name: [len(one) for one in found[name].read_numbers()] for name in model}
    assert lengths["wide"] == lengths["flat"] == [1 << 18, 300_000 - (1 << 18)]


def diff(first: Path, second: Path, capsys: pytest.CaptureFixture[str]) -> Any:
    assert run(["model", "diff", str(first), str(second), "--json", "--no-cache"]) == 1
    return json.loads(capsys.readouterr().out)


def test_diff_says_how_near_each_tensor_is(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    first, second, third = (tmp_path / f"{at}.safetensors" for at in range(3))
    values = np.random.default_rng(1).standard_normal((64, 64), "<f4")
    moved = values.copy()
    moved[:16] *= 1.1
    half = moved.astype("<f2")
    same = make_given("F32", (4, 4))
    first.write_bytes(make_safetensors({"w": Given("F32", (64, 64), values.tobytes()), "b": same}))
    second.write_bytes(make_safetensors({"w": Given("F32", (64, 64), moved.tobytes()), "b": same}))
    third.write_bytes(make_safetensors({"net.w": Given("F16", (64, 64), half.tobytes()), "net.b": same}))
    (near,) = diff(first, second, capsys)["near"]
    away = np.linalg.norm(moved - values) / np.linalg.norm(values)
    assert (near["name"], near["second"], near["equal"]) == ("w", "w", 0.75)
    assert near["distance"] == pytest.approx(away, rel=1e-5)
    assert near["correlation"] == pytest.approx(np.corrcoef(values.ravel(), moved.ravel())[0, 1], rel=1e-5)
    found = diff(first, third, capsys)  # another type, and names with something in front
    assert [(one["name"], one["second"]) for one in found["near"]] == [("w", "net.w")]
    assert found["near"][0]["distance"] == pytest.approx(away, rel=0.01)
    assert run(["model", "diff", str(first), str(second), "--no-cache"]) == 1
    assert "75.0 % of its numbers are the same; correlation 0.99" in capsys.readouterr().out
    assert run(["model", "diff", str(first), str(second), "--no-cache", "--no-distances"]) == 1
    assert capsys.readouterr().out == "WEIGHTS-04 w differs; 1 of 2 tensors match\n"


def test_numbers_too_large_to_be_squared_have_no_distance(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    first, second = tmp_path / "a.safetensors", tmp_path / "b.safetensors"
    for path, value in ((first, 1e300), (second, -1e300)):
        path.write_bytes(make_safetensors({"w": Given("F64", (2,), np.array([value, 1.0]).tobytes())}))
    (near,) = diff(first, second, capsys)["near"]
    assert (near["distance"], near["equal"], near["correlation"]) == (None, 0.5, None)


def test_numbers_that_are_none_have_no_distance(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    first, second = tmp_path / "a.safetensors", tmp_path / "b.safetensors"
    for path, value in ((first, np.nan), (second, 0.0)):
        odd = np.array([[value, 0], [0, 0]], "<f4")
        path.write_bytes(make_safetensors({"w": Given("F32", (2, 2), odd.tobytes())}))
    (near,) = diff(first, second, capsys)["near"]
    assert (near["distance"], near["equal"], near["correlation"]) == (None, 0.75, None)


def test_diff_says_no_more_of_odd_numbers_than_it_knows(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """A mask of minus infinities is not zero, and half of all tensors is more than half of those with a distance."""
    mask = np.triu(np.full((8, 8), -np.inf, "<f4"), 1)
    paths = tmp_path / "first.safetensors", tmp_path / "second.safetensors"
    for change, path in enumerate(paths):
        odd = {name: Given("F32", (8, 8), (mask + change).tobytes()) for name in ("mask", "mask.2")}
        path.write_bytes(make_safetensors({**odd, "w": Given("F32", (8, 8), np.full(64, 1 + change, "<f4").tobytes())}))
    assert run(["model", "diff", *map(str, paths), "--no-cache"]) == 1
    told = capsys.readouterr().out
    cause = "the first tensor is 0 wherever both are finite, or sums overflow"
    assert f"'mask': no relative distance, as {cause}; 43.8 % of its numbers" in told
    assert "3 tensors of equal shape differ\n" in told
