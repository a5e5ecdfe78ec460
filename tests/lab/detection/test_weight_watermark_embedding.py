"""Writing a master's watermarked copy (WW1, WW2)."""

from __future__ import annotations

import json
import statistics
import tracemalloc
from hashlib import shake_256

import numpy as np
import pytest

from glasslog_host.errors import OperatingError
from glasslog_lab.derivation.rounding_bounds import round_to, to_bits
from glasslog_lab.detection.weight_watermark import embedding
from glasslog_lab.detection.weight_watermark.embedding import inspect_master, write_copy
from glasslog_lab.detection.weight_watermark.master import open_model
from glasslog_lab.detection.weight_watermark.noise import list_levels
from support import disguises as d
from support.weights_files import Given, make_gguf, make_given, make_safetensors, torch_zip_of

KEY = b"A" * 32


def draw(*shape, seed=0):
    return round_to(np.random.default_rng(seed).standard_normal(shape, "f4"), "BF16")


def mark(folder, weights, dtype="F32"):
    master = inspect_master(d.save_weights(folder / "master.safetensors", weights, dtype))
    write_copy(master, KEY, "0.01", folder / "copy.safetensors")
    return d.load_weights(folder / "copy.safetensors")


def test_levels_are_sub_gaussian():
    levels = list_levels().astype("f8")
    assert all(np.log(np.exp(s * levels).mean()) <= s * s / 2 for s in np.geomspace(0.001, 20, 50))


@pytest.mark.parametrize("dtype", ["F64", "F32", "F16", "BF16"])
def test_a_copy_follows_the_formula(tmp_path, dtype):
    weights, expected = round_to(draw(32, 8, 3, 3), "F16"), []
    for number, row in enumerate(weights.reshape(32, 72)):
        drawn = shake_256(b"glasslog/watermark/v1\0row\0" + KEY + number.to_bytes(4) + "é".encode()).digest(144)
        shares = [(int.from_bytes(drawn[at : at + 2], "little") + 0.5) / 65536 for at in range(0, 144, 2)]
        noise = np.array([int(4096 * statistics.NormalDist().inv_cdf(share)) / 4096 for share in shares], "f4")
        step = np.float32(0.01 * statistics.pstdev(row.tolist()))
        expected.append(round_to(row.astype("f8" if dtype == "F64" else "f4") + step * noise, dtype))
    assert np.array_equal(mark(tmp_path, {"é": weights}, dtype)["é"].reshape(32, 72), np.array(expected, "f4"))


def test_only_learned_hidden_matrices_are_marked_and_ties_stay(tmp_path):
    angles = np.arange(256)[:, None] / 10_000 ** (np.arange(0, 64, 2) / 64)
    spared = {
        "wte.weight": draw(300, 64, seed=1),
        "unnamed_head": draw(64, 300, seed=2),
        "lm_head.weight": draw(310, 64, seed=3),
        "positions": np.stack([np.sin(angles), np.cos(angles)], -1).reshape(256, 64).astype("f4"),
        "h.0.attn.bias": np.tril(np.ones((1, 1, 64, 64), "f4")),
        "gain": draw(4096),
        "small": draw(20, 20),
    }
    copy = mark(tmp_path, spared | {"second": draw(192, 64), "first": draw(192, 64)})
    assert [name for name in spared if not np.array_equal(copy[name], spared[name])] == []
    (tmp_path / "alone").mkdir()
    alone = mark(tmp_path / "alone", {"first": draw(192, 64)})["first"]
    assert not np.array_equal(alone, draw(192, 64))
    assert np.array_equal(copy["first"], alone)
    assert np.array_equal(copy["second"], alone)


def test_zero_and_non_finite_rows_stay_and_nothing_overflows(tmp_path):
    weights = round_to(draw(192, 64), "F16")
    weights[0], weights[1, 0], weights[2, 0], weights[3] = 0, np.nan, np.inf, 65_504 * np.sign(weights[3])
    copy = mark(tmp_path, {"w": weights}, "F16")["w"]
    assert np.array_equal(copy[:3], weights[:3], equal_nan=True)
    assert np.isfinite(copy[3:]).all()
    assert (copy[3:] != weights[3:]).any(axis=1).all()


def test_a_copy_is_independent_of_blocks_and_shards(tmp_path, monkeypatch):
    whole = write_copy(inspect_master(d.write_llama(tmp_path / "whole")), KEY, "0.01", tmp_path / "expected")
    monkeypatch.setattr(embedding, "BLOCK", 500)
    master, places = d.write_llama(tmp_path / "master"), {}
    (master / "model.safetensors").unlink()
    stored = {name: Given("BF16", one.shape, to_bits(one, "BF16").tobytes()) for name, one in d.make_llama().items()}
    for at in (1, 2):
        names, file = list(stored)[at - 1 :: 2], f"model-0000{at}-of-00002.safetensors"
        (master / file).write_bytes(make_safetensors(stored, {"format": "pt"}, names[::-1]))
        places |= dict.fromkeys(names, file)
    (master / "model.safetensors.index.json").write_text(json.dumps({"weight_map": places}))
    files = {path.name for path in master.iterdir()}
    (master / "pytorch_model.bin").write_bytes(torch_zip_of(stored))
    (master / "backup.dat").write_bytes(bytes(100))
    written = write_copy(inspect_master(master), KEY, "0.01", tmp_path / "copy")
    assert written.root == open_model(tmp_path / "copy").root == whole.root
    assert (written.marked, written.left_out) == (21, ["backup.dat", "pytorch_model.bin"])
    assert {path.name for path in (tmp_path / "copy").iterdir()} == files


def test_a_header_may_list_tensors_in_another_order_than_their_bytes(tmp_path):
    weights = {"b": draw(192, 64), "c": draw(8), "a": draw(64, 128)}
    expected, data = mark(tmp_path, weights), (tmp_path / "master.safetensors").read_bytes()
    end = 8 + int.from_bytes(data[:8], "little")
    header = json.dumps(json.loads(data[8:end]), sort_keys=True).encode().ljust(end - 8)
    (tmp_path / "sorted.safetensors").write_bytes(data[:8] + header + data[end:])
    write_copy(inspect_master(tmp_path / "sorted.safetensors"), KEY, "0.01", tmp_path / "out")
    assert all(np.array_equal(one, expected[name]) for name, one in d.load_weights(tmp_path / "out").items())


@pytest.mark.extended
def test_memory_does_not_grow_with_a_matrix(tmp_path):
    peaks = []
    for rows in (2_048, 8_192):
        weights = {"w": np.tile(draw(512, 1_024), (rows // 512, 1))}
        master = inspect_master(d.save_weights(tmp_path / f"{rows}.safetensors", weights))
        tracemalloc.start()
        try:
            write_copy(master, KEY, "0.01", tmp_path / str(rows))
            peaks.append(tracemalloc.get_traced_memory()[1])
        finally:
            tracemalloc.stop()
    assert peaks[1] - peaks[0] < 8 << 20  # the matrix grew by 24 MiB


FLOATS = {"w": Given("F32", (192, 64), draw(192, 64).tobytes())}


@pytest.mark.parametrize(
    ("name", "data", "refusal"),
    [
        ("model.safetensors", make_safetensors({"w": make_given("I8", (192, 64))}), "COINS-27 .* is quantized"),
        (
            "model.safetensors",
            make_safetensors({"w": Given("F8_E4M3", (192, 64), bytes(12_288))}),
            "COINS-27 .* is quantized",
        ),
        ("model.safetensors", make_safetensors({"w": FLOATS["w"]._replace(shape=(96, 128))}), "COINS-27 no test"),
        ("pytorch_model.bin", torch_zip_of(FLOATS), "COINS-28"),
        ("model.gguf", make_gguf(FLOATS), "COINS-28"),
    ],
    ids=["int8", "fp8", "square", "pytorch", "gguf"],
)
def test_an_unsuitable_master_is_refused(tmp_path, name, data, refusal):
    (tmp_path / name).write_bytes(data)
    with pytest.raises(OperatingError, match=refusal):
        inspect_master(tmp_path)


def test_a_refused_copy_leaves_nothing_behind(tmp_path):
    master = inspect_master(folder := d.write_llama(tmp_path / "master"))
    for strength in ("0", "0.2", "nan", "strong"):
        with pytest.raises(OperatingError, match="COINS-31"):
            write_copy(master, KEY, strength, tmp_path / "copy")
    for output, code in ((folder, "FILE-10"), (folder / "copy", "FILE-08")):
        with pytest.raises(OperatingError, match=code):
            write_copy(master, KEY, "0.01", output)
    d.save_weights(folder / "model.safetensors", d.make_llama(1), "BF16")
    with pytest.raises(OperatingError, match="FILE-05"):
        write_copy(master, KEY, "0.01", tmp_path / "copy")
    assert list(tmp_path.iterdir()) == [folder]
