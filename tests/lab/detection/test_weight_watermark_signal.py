"""Measuring and scoring the weight watermark on a small model (WW3 to WW6)."""

from __future__ import annotations

import json
import shutil
import struct

import numpy as np
import pytest

from glasslog.weights.tensor_proofs import encode_list
from glasslog_host.errors import OperatingError
from glasslog_lab.derivation.rounding_bounds import to_bits
from glasslog_lab.detection.comparison import pairing
from glasslog_lab.detection.weight_watermark import measurement
from glasslog_lab.detection.weight_watermark.embedding import inspect_master, write_copy, write_excerpt
from glasslog_lab.detection.weight_watermark.master import EXCERPT_LIST, open_master, open_model
from glasslog_lab.detection.weight_watermark.measurement import measure_suspect
from glasslog_lab.detection.weight_watermark.residual_file import parse_residuals, read_residuals, write_residuals
from support import disguises as d
from support.weights_files import Given, gguf_pair, gguf_text, make_gguf, make_safetensors, tensors_of, torch_zip_of

KEYS = {name: name.encode() * 32 for name in "ABC"}
KEY, UNUSED = KEYS["A"], b"U" * 32


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    """A base, a master that differs from it by 10 %, three copies and an excerpt."""
    home = tmp_path_factory.mktemp("marked")
    base = d.load_weights(d.write_llama(home / "base"))
    master = inspect_master(d.save_llama(home / "master", d.merge(d.make_llama(1), base, 0.1)))
    for name, key in KEYS.items():
        write_copy(master, key, "0.01", home / name)
    assert len(write_excerpt(master, home / "excerpt")) == 13
    return home


def measure(master, suspect, folder):
    """Measure a model's files, or weights without a vocabulary."""
    path = d.save_weights(folder / "suspect.safetensors", suspect) if isinstance(suspect, dict) else suspect
    (folder / "residuals").unlink(missing_ok=True)
    return measure_suspect(open_master(master), open_model(path), folder / "residuals").residuals


def store(weights, dtype="BF16"):
    return {name: Given(dtype, one.shape, to_bits(one, dtype).tobytes()) for name, one in weights.items()}


# The least z, which is about half of the measured one, and the suspect.
DISGUISED = {
    "unchanged": (130, lambda get: get("A")),
    "permuted": (130, lambda get: d.permute(get("A"))),
    "rotated": (100, lambda get: d.rotate(get("A"))),
    "scaled": (55, lambda get: d.scale(get("A"))),
    "int8": (110, lambda get: d.quantize(get("A"), 8)),
    "int4": (13, lambda get: d.quantize(get("A"), 4)),
    "pruned": (18, lambda get: d.prune(get("A"))),
    "combined": (8, lambda get: d.disguise(get("A"), "permute", "rotate", "int4", "scale", "pad")),
    "base-table": (130, lambda get: get("A") | {d.TABLE: get("base")[d.TABLE]}),
    "random-table": (130, lambda get: d.randomize_table(get("A"))),
    "base-table-combined": (
        13,
        lambda get: d.disguise(get("A") | {d.TABLE: get("base")[d.TABLE]}, "permute", "rotate", "int4"),
    ),
    "low-rank": (18, lambda get: d.keep_low_rank(get("A"), get("base"), 32)),
    "averaged": (90, lambda get: d.merge(get("A"), get("B"))),
    "interleaved": (65, lambda get: d.interleave(get("A"), get("B"))),
    "minority": (35, lambda get: d.minority_vote(get("A"), get("B"), get("C"))),
}


@pytest.mark.parametrize("row", DISGUISED)
def test_disguised_copies_are_found(home, tmp_path, row):
    least, make = DISGUISED[row]
    suspect = d.save_llama(tmp_path / "suspect", make(lambda name: d.load_weights(home / name)), "F32")
    measure(home / "master", suspect, tmp_path)
    z, unused = read_residuals(tmp_path / "residuals").score_keys([KEY, UNUSED])
    assert z > least
    assert abs(unused) < 5
    assert (tmp_path / "residuals").stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize("name", ["master", "base", "B"])
def test_the_master_its_base_and_another_copy_are_not_linked(home, tmp_path, name):
    assert abs(measure(home / "master", home / name, tmp_path).score(KEY)) < 5


def test_a_renamed_transposed_rotated_copy_without_a_tokenizer_is_found(home, tmp_path):
    renamed = {f"t{at}": one.T for at, one in enumerate(d.rotate(d.load_weights(home / "A")).values())}
    assert measure(home / "master", renamed, tmp_path).score(KEY) > 100


def test_a_gguf_copy_with_reordered_tokens_is_aligned_by_their_text(home, tmp_path):
    weights, order = d.rotate(d.load_weights(home / "A")), np.random.default_rng(0).permutation(600)
    weights |= {"token_embd.weight": weights.pop(d.TABLE)[order], "output.weight": weights.pop(d.HEAD)[order]}
    tokens = struct.pack("<IQ", 8, 600) + b"".join(map(gguf_text, np.array(d.list_tokens())[order].tolist()))
    path = tmp_path / "model.gguf"
    path.write_bytes(make_gguf(store(weights, "F16"), [gguf_pair("tokenizer.ggml.tokens", 9, tokens)]))
    assert measure(home / "master", path, tmp_path).score(KEY) > 100


def test_a_packed_copy_is_found(home, tmp_path):
    weights, stored = d.permute(d.load_weights(home / "A")), {}
    for name in [name for name in weights if name.endswith("proj.weight")]:
        steps = np.abs(weights[name]).max(axis=1, keepdims=True) / 127
        stored[name] = Given("I8", weights[name].shape, np.rint(weights.pop(name) / steps).astype("i1").tobytes())
        stored[f"{name}_scale"] = Given("F32", steps.shape, steps.tobytes())
    (path := tmp_path / "model.safetensors").write_bytes(make_safetensors(stored | store(weights)))
    (tmp_path / "config.json").write_text(json.dumps({"quantization_config": {"quant_method": "compressed-tensors"}}))
    assert measure(home / "master", path, tmp_path).score(KEY) > 100


def test_packed_words_under_an_unknown_name_are_reported(home, tmp_path):
    tensors = store(d.load_weights(home / "A")) | {"words": Given("I32", (64, 64), bytes(4 * 64 * 64))}
    (tmp_path / "suspect.safetensors").write_bytes(make_safetensors(tensors))
    suspect = open_model(tmp_path / "suspect.safetensors")
    notes = measure_suspect(open_master(home / "master"), suspect, tmp_path / "residuals").notes
    assert "the tensor 'words' cannot be read: it is a matrix of I32" in notes[0]


def test_residuals_do_not_depend_on_the_form_in_which_the_master_is_given(home, tmp_path):
    suspect = d.disguise_folder(home / "A", tmp_path / "suspect", "rotate")
    (other := tmp_path / "other").mkdir()
    (other / "pytorch_model.bin").write_bytes(
        torch_zip_of(store(dict(reversed(d.load_weights(home / "master").items()))))
    )
    (other / "vocab.json").write_text(json.dumps(dict(reversed([(t, at) for at, t in enumerate(d.list_tokens())]))))
    (other / "config.json").write_text(json.dumps({"vocab_size": 192, "hidden_size": 7}))
    digests = {measure(master, suspect, tmp_path).digest for master in (home / "master", home / "excerpt", other)}
    assert len(digests) == 1


def test_an_excerpt_cannot_change_or_omit_a_tested_tensor(home, tmp_path):
    excerpt, weights = shutil.copytree(home / "excerpt", tmp_path / "excerpt"), d.load_weights(home / "excerpt")
    name = f"model.layers.0.{d.UP}"
    for changed in (weights | {name: -weights[name]}, {other: weights[other] for other in weights.keys() - {name}}):
        d.save_weights(excerpt / "model.safetensors", changed, "BF16")
        with pytest.raises(OperatingError, match=f"COINS-29 .*{name}"):
            measure(excerpt, home / "A", tmp_path)


def test_an_excerpt_cannot_substitute_a_packed_layer_for_a_tested_tensor(home, tmp_path):
    """Otherwise an owner could commit to both, and choose between them once it knows the key."""
    given = {
        "up.qweight": Given("I32", (8, 192), np.random.default_rng(0).bytes(6_144)),
        "up.qzeros": Given("I32", (1, 24), bytes(96)),
        **store({"up.scales": np.ones((1, 192), "f4")}, "F16"),
    }
    committed = given | store({"up.weight": d.make_llama()[f"model.layers.0.{d.UP}"]})
    (excerpt := tmp_path / "excerpt").mkdir()
    (excerpt / "model.safetensors").write_bytes(make_safetensors(given))
    (excerpt / "config.json").write_text(json.dumps({"quantization_config": {"quant_method": "gptq", "bits": 4}}))
    (excerpt / EXCERPT_LIST).write_bytes(encode_list(tensors_of(committed)))
    with pytest.raises(OperatingError, match=r"COINS-29 .*up\.weight"):
        measure(excerpt, home / "A", tmp_path)


def test_matrices_larger_than_the_limits_are_paired_in_blocks_and_cut(home, tmp_path, monkeypatch):
    suspect = d.disguise(d.load_weights(home / "A"), "permute", "rotate")
    whole = measure(home / "master", suspect, tmp_path)
    monkeypatch.setattr(pairing, "BLOCK", 50)
    monkeypatch.setattr(pairing, "HELD_MAX", 70 * 64)
    monkeypatch.setattr(measurement, "VALUES_MAX", 40 * 64)
    cut = measure(home / "master", suspect, tmp_path)
    for part, expected in zip(cut.parts, whole.parts, strict=True):
        rows, columns = part.values.shape
        assert rows * columns == min(40 * 64, expected.values.size)
        assert np.abs(part.values - expected.values[:rows, :columns].astype(int)).max() < 100  # of 32,767
    assert cut.score(KEY) > 50


@pytest.mark.extended
def test_unused_keys_are_standard_normal(home, tmp_path):
    found = measure(home / "master", home / "A", tmp_path)
    corners = [part._replace(values=part.values[:16]) for part in found.parts[:2]]
    keys = [at.to_bytes(32) for at in range(10_000)]
    scores = np.array(write_residuals(tmp_path / "small", found.header, corners).score_keys(keys))
    assert abs(scores.mean()) < 0.05
    assert 0.95 < scores.std() < 1.05


@pytest.mark.parametrize("value", [0, np.nan, np.inf, 3e38, 1e-44])
@pytest.mark.parametrize("where", [np.s_[::3], np.s_[..., ::3], np.s_[1:]], ids=["rows", "columns", "most"])
def test_degenerate_suspects_are_not_linked(home, tmp_path, value, where):
    weights = d.load_weights(home / "master")
    for tensor in weights.values():
        tensor[where] = value
    assert abs(measure(home / "master", weights, tmp_path).score(KEY)) < 5


@pytest.mark.parametrize("tensor", [np.zeros((192, 64)), np.full((192, 64), np.nan), np.eye(50), np.ones(64)])
def test_a_suspect_without_comparable_weights_has_no_z(home, tmp_path, tensor):
    assert measure(home / "master", {"w": tensor}, tmp_path).score(KEY) is None


@pytest.mark.parametrize(
    "text", ["{", "[]", '{"model": {"vocab": {"a": -1}}}', '{"model": {"vocab": [1]}}', "[" * 9999], ids=len
)
def test_a_malformed_tokenizer_does_not_hide_a_copy(home, tmp_path, text):
    suspect = d.disguise_folder(home / "A", tmp_path / "suspect", "permute")
    (suspect / "tokenizer.json").write_text(text)
    residuals, notes = measure_suspect(open_master(home / "master"), open_model(suspect), tmp_path / "residuals")
    assert residuals.score(KEY) > 100
    assert notes == ["no vocabulary was read for the suspect, so the token tables were paired by row number"]


def test_repeated_positions_and_wrong_lengths_are_refused(home, tmp_path):
    found = measure(home / "master", home / "A", tmp_path)
    with pytest.raises(OperatingError, match=r"COINS-30 .* twice"):
        write_residuals(tmp_path / "twice", found.header, [found.parts[0]] * 2)
    data = (tmp_path / "residuals").read_bytes()
    for damaged in (data[:-1], data + b"\0", data[:40], b""):
        with pytest.raises(OperatingError, match="COINS-30"):
            parse_residuals(damaged, "damaged")
