"""Fingerprints of packed weights are those of the weights that they hold (fingerprint.md, F1 and F2)."""

import numpy as np
import pytest

from glasslog_artifacts.weights.model_digests import measure
from glasslog_cli.__main__ import run
from glasslog_host.errors import OperatingError
from glasslog_lab.detection.fingerprint.extraction import compute_fingerprint
from glasslog_lab.detection.fingerprint.matrix_comparison import compare_weights
from glasslog_lab.detection.fingerprint.matrix_sampling import find_matrices
from support.disguises import load_weights, save_weights
from support.quantized_vectors import load_layer, write_model
from support.weights_files import Given

CODES = ("fc.qweight", "fc.weight", "fc.weight_packed")


def make_packed(name, seed=1):
    """Return four layers with a maker's scales and random codes, and their configuration."""
    (layer, config), chance = load_layer(name), np.random.default_rng(seed)
    tensors = {
        f"{at}.{key}": one._replace(data=chance.bytes(len(one.data))) if key in CODES else one
        for at in range(4)
        for key, one in layer.items()
    }
    return tensors, config


def draw_floats(seed, shape=(256, 16)):
    return Given("F32", shape, np.random.default_rng(seed).standard_normal(shape, "<f4").tobytes())


def list_signs(fingerprint):
    return [(one.name, one.rows, one.columns, [side.tolist() for side in one.signs]) for one in fingerprint.matrices]


def count_matches(suspect, fingerprint):
    return sum(match.holds for match in compare_weights(suspect, [fingerprint.matrices]).matches[0])


@pytest.mark.parametrize("name", ["gptq-4-act-order", "awq-gemm", "mlx-4", "nf4-double", "fp4-double", "compressed-4"])
def test_a_packed_model_has_the_fingerprint_of_its_weights(tmp_path, name):
    packed = write_model(tmp_path / "packed", *make_packed(name))
    taken = compute_fingerprint(packed)
    plain = compute_fingerprint(save_weights(tmp_path / "plain.safetensors", load_weights(packed)))
    assert list_signs(taken) == list_signs(plain)
    assert taken.root == measure(packed).content_root != plain.root
    assert taken.note is None
    assert count_matches(packed, plain) == len(plain.matrices) == 4


def test_eight_bit_weights_are_taken_as_stored_as_earlier_releases_did(tmp_path):
    tensors, config = make_packed("int8")
    codes = {name: one for name, one in tensors.items() if name.endswith(".weight")}
    taken = compute_fingerprint(write_model(tmp_path / "whole", tensors, config))
    assert list_signs(taken) == list_signs(compute_fingerprint(write_model(tmp_path / "codes", codes, None)))


def test_a_fingerprint_of_the_scales_from_an_earlier_release_still_matches(tmp_path):
    """Release 0.2.0 skipped the words, and took the scales and biases for matrices."""
    floats = {
        f"{at}.{last}": draw_floats(2 * at + (last == "scales")) for at in range(3) for last in ("scales", "biases")
    }
    words = {f"{at}.weight": Given("U32", (256, 128), np.random.default_rng(at).bytes(1 << 17)) for at in range(3)}
    packed = write_model(tmp_path / "packed", floats | words, {"quantization": {"bits": 4, "group_size": 64}})
    earlier = compute_fingerprint(write_model(tmp_path / "floats", floats, None))
    assert count_matches(packed, earlier) == len(earlier.matrices) == 6
    assert [(one.rows, one.columns) for one in compute_fingerprint(packed).matrices] == [(256, 1_024)] * 3


def test_unreadable_layers_are_named_with_the_cause(tmp_path, capsys):
    tensors, _ = make_packed("gptq-4")
    cause = "4 tensors cannot be read, such as '0.fc.weight': its layout depends on quant_method"
    with pytest.raises(OperatingError, match=f"IMPRINT-01.*{cause}"):
        compute_fingerprint(write_model(tmp_path / "model", tensors, None))
    model = write_model(tmp_path / "model", tensors | {f"plain.{at}": draw_floats(at) for at in range(3)}, None)
    assert run(["attest", "fingerprint", str(model), "-o", str(tmp_path / "fingerprint.json")]) == 0
    assert f"The fingerprint covers only part of the model, as {cause}" in " ".join(capsys.readouterr().err.split())


def test_words_under_an_unknown_name_are_reported(tmp_path):
    tensors, config = make_packed("gptq-4")
    renamed = {"fc.B": Given("I32", (64, 64), bytes(4 * 4_096)), "positions": Given("I64", (64, 64), bytes(8 * 4_096))}
    assert list(find_matrices(write_model(tmp_path, tensors | renamed, config)).unreadable) == ["fc.B"]
