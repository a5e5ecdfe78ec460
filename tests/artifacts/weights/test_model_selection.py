"""A content root is of all of a model's weights and of nothing else, or there is none (K6, K8, K20 to K23)."""

from __future__ import annotations

import json
import pickle
from collections.abc import Callable, Mapping
from hashlib import sha256
from pathlib import Path

import numpy as np
import pytest

import glasslog
from glasslog.predicates.field_types import TENSORS
from glasslog.weights.tensors import content_root
from glasslog_api.model_argument_resolution import identify_weights, read_model, resolve_digests
from glasslog_artifacts.weights.model_digests import measure
from glasslog_artifacts.weights.readers.dtypes import BITS
from glasslog_artifacts.weights.tensor_access import find_tensors
from glasslog_host.errors import OperatingError
from support.weights_files import (
    Given,
    Model,
    make_given,
    make_hdf5,
    make_npz,
    make_safetensors,
    make_state_dict,
    make_torch_zip,
    named,
    onnx_of,
    tensors_of,
    torch_legacy_of,
    torch_zip_of,
)

MODEL = {"fc.weight": make_given("F32", (40, 30)), "fc.bias": make_given("F32", (40,), 2)}
OTHER = {"fc.weight": make_given("F32", (40, 30), 3), "fc.bias": make_given("F32", (40,), 4)}
SIDE = {"mean": make_given("F32", (2,), 5)}
EMPTY = dict.fromkeys(MODEL, Given("F32", (0,), b""))
APPLE_DOUBLE = b"\x00\x05\x16\x07\x00\x02\x00\x00Mac OS X".ljust(4096, b"\0")
Files = Mapping[str, bytes]


def root_of(model: Model) -> bytes:
    return content_root(tensors_of(model))


def write(folder: Path, files: Files) -> Path:
    for name, data in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(data)
    return folder


def checkpoint(build: Callable[[dict[str, bytes], bytes, bytes], object], model: Model = MODEL) -> bytes:
    """A file of ``torch.save``; ``build`` gets the state dict, a scalar tensor and a vector."""
    opcodes, storages = make_state_dict({**model, "scalar": make_given("F32", (), 6), "vector": SIDE["mean"]})
    scalar, vector = opcodes.pop("scalar"), opcodes.pop("vector")
    return make_torch_zip(build(opcodes, scalar, vector), storages)


@pytest.mark.parametrize("name", ["best.pth.tar", "sha256-f364059c", "model.bin", "model.gguf", "model.onnx", "m.txt"])
@pytest.mark.parametrize("make", [make_safetensors, torch_zip_of, torch_legacy_of, make_npz, onnx_of, make_hdf5])
def test_format_is_recognised_by_content(tmp_path: Path, name: str, make: Callable[[Model], bytes]) -> None:
    write(tmp_path, {name: make(MODEL)})
    assert measure(tmp_path).content_root == measure(tmp_path / name).content_root == root_of(MODEL)
    assert find_tensors(tmp_path).keys() == MODEL.keys()


def test_small_file_among_many_is_recognised_by_content(tmp_path: Path) -> None:
    write(tmp_path, {"blob": make_safetensors(MODEL)} | {f"{number}.txt": b"text" for number in range(300)})
    assert measure(tmp_path).content_root == root_of(MODEL)


@pytest.mark.parametrize(
    "build",
    [
        lambda state, scalar, _: {"epoch": 3, "model_state_dict": state, "loss": scalar},
        lambda state, scalar, vector: {"state_dict": state, "best_acc1": scalar, "torch_rng_state": vector},
        lambda state, scalar, vector: {"model": state, "val_mAP": scalar, "losses": vector},
        lambda state, scalar, _: {"net": state, "metrics": {"f1": scalar}, "opt": {"0": {"step": scalar}}},
        lambda state, scalar, _: {"model_dict": state, "epoch": scalar},
        lambda state, scalar, vector: {"app": {"model": state, "optim": {"fc.weight": vector}}, "step": scalar},
        lambda state, scalar, _: {"ema": state, "loss": scalar},
        lambda state, scalar, vector: {"state_dict": state, "criterion": {"weight": vector}, "epoch": scalar},
        lambda state, scalar, _: {"state": {"state_dict": state, "model_ema": state}, "epoch": scalar},
        lambda state, scalar, _: {**state, "train_state": {"ntokens_seen": scalar}},
    ],
)
def test_checkpoint_has_the_root_of_its_weights(
    tmp_path: Path, build: Callable[[dict[str, bytes], bytes, bytes], object]
) -> None:
    path = write(tmp_path, {"last.pt": checkpoint(build)}) / "last.pt"
    found, earlier = measure(path), measure(path, reading=1).content_root
    assert found.content_root == root_of(MODEL) != earlier == found.earlier_root
    assert found.optimizer
    assert {name: b"".join(held.read_bytes()) for name, held in find_tensors(path).items()} == {
        name: tensor.data for name, tensor in MODEL.items()
    }


@pytest.mark.parametrize(
    "build",
    [
        lambda state, scalar, _: {"model": state, "logit_scale": scalar},
        lambda state, _, vector: {"model": state, "class_centers": vector},
        lambda state, _, vector: {"encoder": state, "loss": {"weight": vector}},
        lambda state, scalar, _: {**state, "step": scalar},
    ],
)
def test_what_may_be_a_weight_stays_in_the_root(
    tmp_path: Path, build: Callable[[dict[str, bytes], bytes, bytes], object]
) -> None:
    found = measure(write(tmp_path, {"last.pt": checkpoint(build)}))
    assert (len(found.tensors), found.earlier) == (3, None)


@pytest.mark.parametrize("has_loss", [False, True])
@pytest.mark.parametrize(
    ("first", "second"),
    [
        ("model_state_dict", "head_state_dict"),
        ("state_dict", "classifier"),
        ("net_state_dict", "decoder_state_dict"),
        ("encoder", "upscaler"),
        ("model", "random_projection"),
        ("encoder", "optimized_decoder"),
    ],
)
def test_second_network_of_a_checkpoint_is_in_the_root(
    tmp_path: Path, first: str, second: str, *, has_loss: bool
) -> None:
    def build(state: dict[str, bytes], scalar: bytes, vector: bytes) -> object:
        return {first: state, second: {"0.weight": vector}, "optimizer": state, "loss": scalar if has_loss else 0}

    path = write(tmp_path, {"last.pt": checkpoint(build)}) / "last.pt"
    whole = {f"{first}.{name}": MODEL[name] for name in MODEL} | {f"{second}.0.weight": SIDE["mean"]}
    assert measure(path).content_root == root_of(whole)
    assert find_tensors(path).keys() == whole.keys()
    assert measure(path, weights=first).content_root == root_of(MODEL)


def test_unread_weights_beside_a_standard_model_are_named(tmp_path: Path) -> None:
    files = {"model.safetensors": make_safetensors(MODEL), "model.tflite": b"1"}
    assert "only file digests cover 'model.tflite'" in measure(write(tmp_path, files)).note


@pytest.mark.parametrize("name", ["model_head.pkl", "head.pkl", "classifier.joblib"])
@pytest.mark.parametrize("head", [b"\x80\x04N.", torch_zip_of(SIDE)], ids=["pickle", "torch"])
def test_body_without_its_head_has_no_root(tmp_path: Path, name: str, head: bytes) -> None:
    found = measure(write(tmp_path, {**HUB, name: head}))
    assert found.content_root is None
    assert name in found.no_root
    assert "--main model.safetensors" in found.no_root
    assert measure(tmp_path, main="model.safetensors").content_root == root_of(MODEL)
    assert measure(tmp_path, reading=1).content_root == root_of(MODEL)


ARRAY = pickle.dumps(np.ones(3), 2)[2:-1]


@pytest.mark.parametrize(
    "build",
    [
        lambda state, *_: {**state, "head.weight": ARRAY},
        lambda state, *_: {**state, "head.weight": pickle.dumps(np.ones(3), 5)[11:-1]},
        lambda state, *_: {**state, "random_projection": ARRAY},
        lambda state, *_: {"state_dict": {**state, "step": ARRAY}},
        lambda state, *_: {"state_dict": state, "centroids": [ARRAY]},
        lambda state, *_: {"state_dict": state, "best_head": {"weight": ARRAY}},
    ],
)
def test_numpy_array_among_the_weights_leaves_no_root(
    tmp_path: Path, build: Callable[[dict[str, bytes], bytes, bytes], object]
) -> None:
    found = measure(write(tmp_path, {"last.pt": checkpoint(build)}))
    assert found.content_root is None
    assert "NumPy arrays" in found.no_root
    assert measure(tmp_path, main="last.pt").content_root is None
    assert measure(tmp_path, reading=1).content_root == root_of(MODEL)


def test_weights_option_takes_a_network_without_the_arrays_beside_it(tmp_path: Path) -> None:
    data = checkpoint(lambda state, *_: {"state_dict": state, "head": {"centroids": ARRAY, **state}})
    assert measure(write(tmp_path, {"last.pt": data}), weights="state_dict").content_root == root_of(MODEL)
    assert "'head.centroids'" in measure(tmp_path, weights="head").no_root


def test_file_of_numpy_arrays_alone_is_named(tmp_path: Path) -> None:
    assert "NumPy arrays" in measure(write(tmp_path, {"codes.pt": make_torch_zip({"codes": ARRAY}, {})})).no_root
    assert "'codes.pt'" in measure(write(tmp_path, HUB)).note


@pytest.mark.parametrize("key", ["numpy_state", "np_random_state", "best_fitness", "val_losses", "args", "optimizer"])
def test_numpy_array_of_training_state_is_named_and_keeps_the_root(tmp_path: Path, key: str) -> None:
    first = "MT19937" if key == "numpy_state" else 0
    data = checkpoint(lambda state, scalar, _: {"model": state, key: (first, ARRAY), "loss": scalar})
    found = measure(write(tmp_path, {"last.pt": data}))
    assert found.content_root == root_of(MODEL)
    assert f"'{key}.1'" in found.list_notes()[0]


@pytest.mark.parametrize("name", ["model_{}_of_2", "model.{}of2", "model-part{}-of-2", "0{}-OF-02", "m_{}_of_2_fp16"])
def test_shards_are_recognised_in_other_spellings(tmp_path: Path, name: str) -> None:
    first, second = (f"{name.format(number)}.safetensors" for number in (1, 2))
    write(tmp_path, {first: make_safetensors(MODEL)})
    for path in (tmp_path, tmp_path / first):
        with pytest.raises(OperatingError, match=f"INDEX-05 '{second}' is missing"):
            measure(path)
    write(tmp_path, {second: make_safetensors(SIDE)})
    assert measure(tmp_path).content_root == measure(tmp_path / first).content_root == root_of(MODEL | SIDE)
    assert measure(tmp_path / first, reading=1).content_root == root_of(MODEL)


def test_reading_1_gives_the_released_root_and_find_searches_by_it(tmp_path: Path) -> None:
    data = checkpoint(lambda state, scalar, _: {"model_state_dict": state, "loss": scalar})
    path = write(tmp_path, {"last.pt": data}) / "last.pt"
    released = root_of({f"model_state_dict.{name}": MODEL[name] for name in MODEL} | {"loss": make_given("F32", (), 6)})
    assert glasslog.attest_model(path, reading=1).content_root == released.hex()
    assert "'loss'" in glasslog.attest_model(path).notes[0]
    assert identify_weights(path).digests == [root_of(MODEL), released]
    assert released in resolve_digests(path)[0].values()


META = named("torch._utils", "_rebuild_meta_tensor_no_storage") + b")R"
NORMALIZER = {"normalizer.pt": torch_zip_of(SIDE)}
FIRST, SECOND = torch_zip_of(MODEL), torch_zip_of(OTHER)
WITHOUT_ROOT: list[tuple[str, Files]] = [
    ("ZeRO-3", {"zero_pp_rank_0_mp_rank_00_model_states.pt": checkpoint(lambda state, *_: {"module": state}, EMPTY)}),
    ("ZeRO-3", {"model.safetensors": make_safetensors({**EMPTY, "fc.bias": MODEL["fc.bias"]}), "config.json": b"{}"}),
    ("ZeRO-3", {"model.pt": torch_zip_of(EMPTY), "rng.pt": checkpoint(lambda _, __, vector: {"seed": vector})}),
    ("mp_world_size is 2", {"renamed.pt": checkpoint(lambda state, *_: {"module": state, "mp_world_size": 2})}),
    ("one rank's part", {"consolidated.00.pth": FIRST, "consolidated.01.pth": SECOND}),
    ("one rank's part", {"mp_rank_00/model_optim_rng.pt": FIRST, "mp_rank_01/model_optim_rng.pt": SECOND}),
    ("one rank's part", {"mp_rank_00_000/model_optim_rng.pt": FIRST}),
    ("one rank's part", {"layer_01-model_00-model_states.pt": FIRST}),
    ("one rank's part", {"model_rank0.bin": FIRST, "model_rank1.bin": SECOND}),
    ("one rank's part", {"model_world_size_2_rank_0.pt": FIRST}),
    ("flattened FSDP", {"local.pt": torch_zip_of({"_flat_param": SIDE["mean"]})}),
    ("one rank's shards", {"shard.safetensors": make_safetensors(MODEL, {"DCP_SHARDING_INFO": "{}"})}),
    ("meta device", {"model.pt": make_torch_zip({"fc.weight": META}, {})}),
    ("Orbax", {"state/_METADATA": b"{}", "state/d/0a1b": b"1", **NORMALIZER}),
    ("Orbax", {"_METADATA": bytes(2 << 20), "model.safetensors": make_safetensors(SIDE), "config.json": b"{}"}),
    ("TensorFlow", {"ckpt.index": b"1", "ckpt.data-00000-of-00001": b"1", **NORMALIZER}),
    ("TensorFlow Lite", {"net.tflite": bytes(9_000), **NORMALIZER}),
    ("unknown format", {"model.bin": bytes(9_000), **NORMALIZER}),
    ("'llama2_7b.bin'", {"llama2_7b.bin": bytes(9_000), **NORMALIZER}),
    ("'policy.pkl'", {"policy.pkl": b"\x80\x04N." + bytes(9_000), **NORMALIZER}),
    ("'keras.h5'", {"keras.h5": make_hdf5(MODEL), **NORMALIZER}),
    ("without its .metadata", {"model/__0_0.distcp": FIRST, **NORMALIZER}),
    ("pytorch file that cannot be read", {"best.pth.tar": FIRST[:-40], **NORMALIZER}),
    ("2 models differ", {"best.pth.tar": FIRST, **NORMALIZER}),
    ("unfinished", {"model.safetensors.part": make_safetensors(MODEL), **NORMALIZER}),
    ("unfinished", {"model.safetensors": make_safetensors(MODEL), "model.safetensors.aria2": b"1"}),
    ("unfinished", {".cache/huggingface/download/0a.incomplete": b"1", **NORMALIZER}),
    ("only training state", {"optimizer.pt": checkpoint(lambda state, *_: {"state": state, "param_groups": []})}),
    ("only training state", {"random_states_0.pkl": checkpoint(lambda _, __, vector: {"torch_manual_seed": vector})}),
    (
        "component 'unet'",
        {
            "model_index.json": b'{"unet": ["diffusers", "UNet"], "vae": ["diffusers", "AutoencoderKL"]}',
            "vae/diffusion_pytorch_model.safetensors": make_safetensors(MODEL),
        },
    ),
]


@pytest.mark.parametrize(("reason", "files"), WITHOUT_ROOT, ids=[next(iter(files)) for _, files in WITHOUT_ROOT])
def test_incomplete_weights_have_no_root_and_the_reason_is_given(tmp_path: Path, reason: str, files: Files) -> None:
    attested = glasslog.attest_model(write(tmp_path, files))
    predicate = attested.statement["predicate"]
    assert not predicate.keys() & {"contentRoot", "tensors", "parameters"}
    assert ("optimizerRoot" in predicate) == (reason == "only training state")
    assert {file["name"] for file in predicate["files"]} == {name for name in files if not name.startswith(".cache")}
    assert any(reason in note for note in attested.notes), attested.notes
    with pytest.raises(OperatingError, match=reason):
        read_model(tmp_path)


def test_rank_file_has_no_root_even_if_it_is_named(tmp_path: Path) -> None:
    write(tmp_path, {"consolidated.00.pth": FIRST, "consolidated.01.pth": SECOND})
    assert measure(tmp_path / "consolidated.00.pth").content_root is None
    assert measure(tmp_path, main="consolidated.00.pth").content_root is None


def test_root_of_a_side_file_is_reproducible_and_is_not_searched_for(tmp_path: Path) -> None:
    write(tmp_path, {"ckpt.data-00000-of-00001": bytes(9_000), **NORMALIZER})
    assert measure(tmp_path, reading=1).content_root == measure(tmp_path, main="normalizer.pt").content_root
    assert measure(tmp_path, reading=1).content_root == root_of(SIDE)
    assert resolve_digests(tmp_path)[0] == {"sha256": sha256(bytes(9_000)).digest()}


HUB = {"model.safetensors": make_safetensors(MODEL), "config.json": b"{}"}
TIED = {**MODEL, "lm_head.weight": MODEL["fc.weight"], "h.0.attn.masked_bias": SIDE["mean"]}


@pytest.mark.parametrize(
    "files",
    [
        {**HUB, "pytorch_model.bin": torch_zip_of(TIED), "onnx/decoder.onnx": onnx_of(OTHER), "rust_model.ot": SECOND},
        {**HUB, "pytorch_model.bin": torch_zip_of({f"transformer.{name}": TIED[name] for name in TIED})},
        {**HUB, "64.tflite": bytes(99_000), "tf_model.h5": make_hdf5(OTHER), "saved_model/saved_model.pb": b"1"},
        {**HUB, "global_step5/zero_pp_rank_0_mp_rank_00_model_states.pt": torch_zip_of(EMPTY)},
        {**HUB, "original/consolidated.00.pth": FIRST, "original/consolidated.01.pth": SECOND},
        {**HUB, "model.fp16.safetensors": make_safetensors(OTHER)},
        {**HUB, "._model.safetensors": APPLE_DOUBLE, "._model.safetensors.index.json": APPLE_DOUBLE},
        {"yolo.pt": FIRST, "yolo.engine": bytes(99_000), "train.tar.gz": bytes(99_000), "train.bin": bytes(99_000)},
        {"mp_rank_00_model_states.pt": checkpoint(lambda state, *_: {"module": state, "mp_world_size": 1})},
        {"model_rank0.pt": FIRST, "model_rank1.pt": FIRST},
        {"consolidated.00.pth": FIRST},
        {"lora_rank8.pt": FIRST},
        {"model_epoch_3_of_10.pt": FIRST},
        {"fold1of5.pt": FIRST},
        {"resnet50_of_2.pt": FIRST},
    ],
    ids=lambda files: [*files][-1],
)
def test_complete_model_keeps_its_root_beside_other_files(tmp_path: Path, files: Files) -> None:
    found = measure(write(tmp_path, files))
    assert found.content_root == root_of(MODEL)
    assert {file.name: file.sha256 for file in found.files} == {name: sha256(files[name]).digest() for name in files}
    assert b"".join(find_tensors(tmp_path)["fc.weight"].read_bytes()) == MODEL["fc.weight"].data


@pytest.mark.parametrize("changed", ["fc.bias", "lm_head.weight"])
def test_copy_with_other_values_is_another_model(tmp_path: Path, changed: str) -> None:
    write(tmp_path, {**HUB, "pytorch_model.bin": torch_zip_of({**TIED, changed: OTHER["fc.bias"]})})
    with pytest.raises(OperatingError, match="MODEL-01"):
        measure(tmp_path)


def test_pipeline_has_one_root_over_its_components(tmp_path: Path) -> None:
    index = {"unet": ["diffusers", "UNet"], "text_encoder": ["transformers", "CLIP"], "safety_checker": [None, None]}
    files = {
        "model_index.json": json.dumps(index | {"scheduler": ["diffusers", "DDIMScheduler"]}).encode(),
        "unet/diffusion_pytorch_model.safetensors": make_safetensors(MODEL),
        "unet/diffusion_pytorch_model.fp16.safetensors": make_safetensors(SIDE),
        "text_encoder/model.fp16.safetensors": make_safetensors(OTHER),
        "v1-5-pruned.ckpt": FIRST,
    }
    whole = {f"unet.{name}": MODEL[name] for name in MODEL} | {f"text_encoder.{name}": OTHER[name] for name in OTHER}
    assert resolve_digests(write(tmp_path, files))[0][TENSORS] == root_of(whole)
    assert b"".join(find_tensors(tmp_path)["text_encoder.fc.bias"].read_bytes()) == OTHER["fc.bias"].data
    assert measure(tmp_path / "unet").content_root == root_of(MODEL)


def test_sentence_transformer_has_its_dense_layer_in_the_root(tmp_path: Path) -> None:
    kinds = {"": "Transformer", "1_Pooling": "Pooling", "2_Dense": "Dense"}
    modules = [{"path": path, "type": f"sentence_transformers.models.{kind}"} for path, kind in kinds.items()]
    write(tmp_path, {**HUB, "modules.json": json.dumps(modules).encode()})
    assert "component '2_Dense'" in measure(tmp_path).no_root
    write(tmp_path, {"2_Dense/model.safetensors": make_safetensors(SIDE)})
    assert measure(tmp_path).content_root == root_of({**MODEL, "2_Dense.mean": SIDE["mean"]})
    assert find_tensors(tmp_path, main=measure(tmp_path).main).keys() == {*MODEL, "2_Dense.mean"}


@pytest.mark.parametrize(
    ("types", "is_packed"),
    [
        ({"fc.weight": "U32", "fc.scales": "F16", "fc.biases": "F16"}, True),  # MLX
        ({"fc.qweight": "I32", "fc.qzeros": "I32", "fc.scales": "F16"}, True),  # GPTQ, AWQ
        ({"fc.weight": "U8", "fc.weight.absmax": "F32"}, True),  # bitsandbytes
        ({"fc.weight": "BF16", "fc.weight.quant_state.bitsandbytes__nf4": "U8"}, True),
        ({"fc.weight_packed": "I32", "fc.weight_scale": "F16"}, True),  # compressed-tensors
        ({"experts.down_proj_blocks": "U8", "experts.down_proj_scales": "U8"}, True),  # MXFP4
        ({"fc.weight": "I8", "fc.weight_scale": "F16"}, False),
        ({"attn.bias": "U8", "attn.scale": "F32"}, False),
    ],
)
def test_packed_weights_have_a_root_and_no_parameter_count(
    tmp_path: Path, types: dict[str, str], *, is_packed: bool
) -> None:
    shapes = {name: (8, 1 if dtype == "BF16" else 2) for name, dtype in types.items()}
    model = {name: Given(dtype, shapes[name], bytes(shapes[name][1] * BITS[dtype])) for name, dtype in types.items()}
    attested = glasslog.attest_model(write(tmp_path, {"model.safetensors": make_safetensors(model)}))
    assert attested.content_root == root_of(model).hex()
    assert ("parameters" not in attested.statement["predicate"]) == is_packed == ("packed" in "".join(attested.notes))


def test_dangling_link_is_named(tmp_path: Path) -> None:
    (write(tmp_path, HUB) / "latest").symlink_to("checkpoint-500")
    with pytest.raises(OperatingError, match="latest' is a dangling link: 'checkpoint-500' does not exist"):
        measure(tmp_path)
