"""Quantized layers are read as their makers' code reads them, or reported as unreadable (fingerprint.md, F1 and F2)."""

import json
from base64 import b64decode

import numpy as np
import pytest

from glasslog_artifacts.weights import quantized_layouts
from glasslog_artifacts.weights.dequantize import PACKINGS, read_numbers
from glasslog_artifacts.weights.logical_tensors import find_logical_tensors
from glasslog_artifacts.weights.model_digests import measure
from glasslog_artifacts.weights.readers.dtypes import GGML_TYPES
from glasslog_host.errors import OperatingError
from support.quantized_vectors import load_layer, read_vectors, write_model
from support.weights_files import Given

LAYERS, BLOCKS = read_vectors()["layers"], read_vectors()["ggml"]
NF4_STATE = "fc.weight.quant_state.bitsandbytes__nf4"


def read_values(path, digests=None):
    return np.concatenate(list(find_logical_tensors(path).tensors["fc.weight"].read_rows(digests=digests)))


def assert_read(path, name):
    found, wanted = read_values(path), np.frombuffer(b64decode(LAYERS[name]["values"]), "<f4")
    assert list(found.shape) == LAYERS[name]["shape"]
    rounding = 2**-7 if name == "compressed-nvfp4" else 1e-5  # its maker computes in bfloat16
    np.testing.assert_allclose(found.reshape(-1)[::7], wanted, rtol=rounding, atol=1e-6)


@pytest.mark.parametrize("name", LAYERS)
def test_a_layer_has_the_values_that_its_maker_reads(tmp_path, monkeypatch, name):
    model = find_logical_tensors(write_model(tmp_path, *load_layer(name)))
    assert (list(model.tensors), model.unreadable) == (["fc.weight"], {})
    assert_read(tmp_path, name)
    monkeypatch.setattr(quantized_layouts, "BATCH", 1_024)  # as a large layer is read: in several blocks
    assert_read(tmp_path, name)


@pytest.mark.parametrize("dtype", [dtype for dtype in PACKINGS if dtype.startswith("GGML_")])
def test_blocks_have_the_values_that_ggml_reads(dtype):
    found = read_numbers(np.frombuffer(b64decode(BLOCKS[dtype]["blocks"]), np.uint8), dtype)
    np.testing.assert_allclose(found, np.frombuffer(b64decode(BLOCKS[dtype]["values"]), "<f4"), rtol=1e-5, atol=1e-6)


def test_the_undecoded_ggml_types_are_the_documented_ones():
    left = {dtype.removeprefix("GGML_") for dtype, _, _ in GGML_TYPES.values() if dtype not in PACKINGS}
    assert left == {"Q2_0", "Q8_1", "Q4_0_4_4", "Q4_0_4_8", "Q4_0_8_8"}


@pytest.mark.parametrize("bits", [2, 4, 8])
@pytest.mark.parametrize("quantizer", ["gptqmodel:2.2.0", "auto-round"])
def test_a_gptq_zero_point_of_0_borrows_from_its_neighbour_only_in_files_of_gptqmodel(tmp_path, bits, quantizer):
    def pack(codes):
        fields = codes.reshape(len(codes), -1, 32 // bits).astype(np.uint64)
        return (fields << bits * np.arange(32 // bits, dtype=np.uint64)).sum(-1).astype("<u4")

    random = np.random.default_rng(bits)
    codes, zeros = random.integers(1 << bits, size=(32, 64)), random.integers(3, size=(2, 32))
    is_wordwise = quantizer.startswith("gptqmodel")
    stored = pack(zeros) - pack(np.ones_like(zeros)) if is_wordwise else pack((zeros - 1) % (1 << bits))
    tensors = {
        "fc.qweight": Given("I32", (2 * bits, 32), pack(codes).T.tobytes()),
        "fc.qzeros": Given("I32", stored.shape, stored.tobytes()),
        "fc.scales": Given("F16", (2, 32), np.ones((2, 32), "<f2").tobytes()),
    }
    settings = {"quant_method": "gptq", "bits": bits, "group_size": 32, "meta": {"quantizer": ["optimum", quantizer]}}
    found = read_values(write_model(tmp_path, tensors, {"quantization_config": settings}))
    np.testing.assert_array_equal(found, codes - zeros.T.repeat(32, axis=1))


def test_gptq_version_2_stores_the_zero_points_themselves(tmp_path):
    tensors, config = load_layer("gptq-4-act-order")
    assert set(tensors["fc.qzeros"].data) == {0x77}
    tensors["fc.qzeros"] = tensors["fc.qzeros"]._replace(data=b"\x88" * len(tensors["fc.qzeros"].data))
    config["quantization_config"]["checkpoint_format"] = "gptq_v2"
    assert_read(write_model(tmp_path, tensors, config), "gptq-4-act-order")


def test_settings_are_found_where_quantizers_write_them(tmp_path):
    tensors, config = load_layer("gptq-4")
    del tensors["fc.g_idx"], config["quantization_config"]["quant_method"]
    old = write_model(tmp_path / "old", tensors, None)
    (old / "quantize_config.json").write_text(json.dumps(config["quantization_config"]))
    assert_read(old, "gptq-4")
    assert_read(old / "model.safetensors", "gptq-4")
    tensors, config = load_layer("awq-gemm")
    assert_read(write_model(tmp_path / "nested", tensors, {"text_config": config}), "awq-gemm")
    mixed = {"bits": 8, "group_size": 32, "fc": {"bits": 4, "group_size": 64}}  # both fit the shapes
    assert_read(write_model(tmp_path / "mixed", load_layer("mlx-4")[0], {"quantization": mixed}), "mlx-4")


def find_reason(folder, tensors, config):
    model = find_logical_tensors(write_model(folder, tensors, config))
    assert "fc.weight" not in model.tensors
    return model.unreadable["fc.weight"]


@pytest.mark.parametrize(
    ("name", "settings", "reason"),
    [
        ("gptq-4", None, "depends on quant_method, which no config.json"),
        ("mlx-4", None, "depends on bits, which no config.json"),
        ("fp8-tiles", None, "depends on quant_method"),
        ("gptq-4", {"checkpoint_format": "marlin"}, "with checkpoint_format 'marlin'"),
        ("gptq-4", {"checkpoint_format": "gptq", "format": "gptq_v2"}, "several values for checkpoint_format"),
        ("gptq-4", {"quant_method": ["gptq"]}, "with quant_method [...]"),
        ("gptq-3", {"meta": {"quantizer": ["gptqmodel:1.0"]}}, "3-bit zero points"),
        ("gptq-4", {"quant_method": "awq"}, "fits no known layout"),
        ("awq-gemm", {"quant_method": "gptq"}, "fits no known layout"),
        ("awq-gemm", {"version": "gemv"}, "fits no known layout"),
        ("awq-gemv", {"version": "gemm"}, "fits no known layout"),
        ("awq-gemm", {"version": "gemv_fast"}, "with version 'gemv_fast'"),
        ("awq-gemm", {"group_size": 64}, "do not fit 128 values in groups of 64"),
        ("awq-gemm", {"group_size": 0}, "not a whole number"),
        ("awq-gemv", {"group_size": 1}, "do not fit 128 values in groups of 1"),
        ("mlx-4", {"bits": 8}, "several values for bits"),
        ("fp8-tiles", {"weight_block_size": [128, 128]}, "exactly one block size"),
        ("compressed-4", {"config_groups": {}}, "exactly one pack-quantized scheme"),
        ("compressed-4", {"config_groups": {at: {"weights": {"n": at}} for at in range(65)}}, "more than 64"),
    ],
)
def test_a_layout_that_the_settings_leave_open_is_unreadable(tmp_path, name, settings, reason):
    tensors, config = load_layer(name)
    config["quantization_config"].update(settings or {})
    assert reason in find_reason(tmp_path, tensors, settings and config)


def write_state(**changes):
    state = json.dumps({"quant_type": "nf4", "blocksize": 64, "shape": [64, 128], **changes}).encode()
    return {NF4_STATE: Given("U8", (len(state),), state)}


@pytest.mark.parametrize(
    ("name", "changes", "reason"),
    [
        ("gptq-4-act-order", {"fc.g_idx": None}, "reordered (desc_act), but it has no g_idx"),
        ("gptq-4", {"fc.g_idx": Given("I32", (128,), b"\xff" * 512)}, "groups outside 0 to 3"),
        ("gptq-4", {"fc.g_idx": Given("I32", (128,), b"\4\0\0\0" * 128)}, "groups outside 0 to 3"),
        ("gptq-4", {"fc.scales": None}, "'fc.scales' is missing"),
        ("nf4", write_state(shape=[1 << 31] * 8), "do not fit the shape"),
        ("nf4", write_state(blocksize=0), "block size is 0"),
        ("nf4", write_state(quant_type="fp4"), "no valid shape, quant_type"),
        ("nf4", {NF4_STATE: Given("U8", (100_000,), b"[" * 100_000)}, "is not a JSON object"),
        ("nf4", {"fc.weight.quant_map": Given("F32", (16,), bytes(64))}, "does not have the levels of nf4"),
        ("nf4", {NF4_STATE: None}, "in a layout that glasslog cannot decode"),
        ("nf4-double", {"fc.weight.nested_absmax": None}, "fits no known layout"),
        ("int8", {"fc.weight_format": Given("U8", (), b"\2")}, "tiled for a GPU"),
        ("mlx-nvfp4", {"fc.global_scale": Given("F32", (), bytes(4))}, "this mode of MLX"),
        ("compressed-int8-zeros", {"fc.weight_g_idx": Given("I32", (128,), bytes(512))}, "reordered columns"),
        ("compressed-int8-zeros", {"fc.weight_zero_point": None}, "'fc.weight_zero_point' is missing"),
        ("fp8-tiles", {"fc.weight": Given("I8", (64, 128), bytes(8_192))}, "fits no known layout"),
        ("fp8-tiles", {"fc.weight_scale_inv": None, "fc.scale": Given("F32", (), bytes(4))}, "is missing"),
    ],
)
def test_a_malformed_layer_is_unreadable(tmp_path, name, changes, reason):
    tensors, config = load_layer(name)
    assert reason in find_reason(tmp_path, {key: one for key, one in (tensors | changes).items() if one}, config)


def list_values(value):
    """Yield each container in a JSON value with each of its keys."""
    for key in list(value) if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ():
        yield value, key
        yield from list_values(value[key])


@pytest.mark.extended
@pytest.mark.parametrize(
    "name",
    ["gptq-3", "awq-gemm", "awq-gemv", "mlx-3", "nf4-double", "int8", "compressed-4-zeros", "compressed-fp8-tiles"],
)
def test_no_shape_bytes_or_setting_crashes_a_decoder(tmp_path, name):
    def read(changed):
        model = find_logical_tensors(write_model(tmp_path, changed, config))
        for tensor in model.tensors.values():
            assert sum(numbers.size for numbers in tensor.read_numbers()) == np.prod(tensor.shape)

    tensors, config = load_layer(name)
    for key, one in tensors.items():
        shapes = [one.shape[::-1], (1, *one.shape), (int(np.prod(one.shape)),)]
        changes = [one._replace(shape=shape) for shape in shapes] + [Given(one.dtype, (0, 4), b"")]
        for changed in (*changes, one._replace(data=b"\xff" * len(one.data)), Given("U8", (), b"\0")):
            read({**tensors, key: changed})
    for holder, key in list_values(config):
        kept = holder[key]
        for holder[key] in (None, -1, 1 << 70, 1.5, True, "x", [[]], {"a": 1}):
            read(tensors)
        holder[key] = kept


def test_an_invalid_configuration_is_the_reason(tmp_path):
    write_model(tmp_path, *load_layer("gptq-4")).joinpath("config.json").write_text("{")
    assert find_logical_tensors(tmp_path).unreadable["fc.weight"] == "'config.json' is not a JSON object"


@pytest.mark.parametrize("part", ["fc.qweight", "fc.qzeros", "fc.scales", "fc.g_idx"])
def test_every_part_must_have_the_digest_that_the_root_covers(tmp_path, part):
    tensors, config = load_layer("gptq-4")
    digests = {tensor.name: tensor.content for tensor in measure(write_model(tmp_path, tensors, config)).tensors}
    read_values(tmp_path, digests)
    tensors[part] = tensors[part]._replace(data=bytes(len(tensors[part].data)))
    with pytest.raises(OperatingError, match=f"FILE-05.*'{part}' changed"):
        read_values(write_model(tmp_path, tensors, config), digests)
