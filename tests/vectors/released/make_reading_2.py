"""Record what release 0.4.0 makes of a small folder for each row of K6 and K20 (specs/protocol/weights.md).

Reading version 2 is frozen, so run this again only to add folders, and never with other code than that release's:

    mkdir OLD && git archive 669f0611 node protocol | tar -x -C OLD
    PYTHONPATH=OLD/node:OLD/protocol:tests python tests/vectors/released/make_reading_2.py
"""

import base64
import io
import json
import lzma
import pickle
import sys
import tempfile
import zipfile
from functools import partial
from pathlib import Path

from glasslog_lab._weights import attestation, model_file_grouping
from glasslog_lab._weights.model_digests import measure
from glasslog_lab._weights.weight_variants import list_variants

from glasslog import tensors

# The helpers below import these two modules by the paths that they have today.
sys.modules["glasslog.weights.tensors"] = tensors
sys.modules["glasslog_artifacts.weights.attestation"] = attestation

from support import weights_files as make  # noqa: E402  needs the paths above
from support.reading_records import describe_reading, describe_roles, write_files  # noqa: E402  needs the paths above

MODEL = {"fc.weight": make.make_given("F32", (4, 3)), "fc.bias": make.make_given("F32", (4,), 2)}
OTHER = {"fc.weight": make.make_given("F32", (4, 3), 3), "fc.bias": make.make_given("F32", (4,), 4)}
COUNTER = {"step": make.make_given("I64", (), 5)}
SAFETENSORS, FIRST, SECOND = make.make_safetensors(MODEL), make.torch_zip_of(MODEL), make.torch_zip_of(OTHER)
SIDE = {"normalizer.pt": make.torch_zip_of({"mean": make.make_given("F32", (2,), 5)})}
PICKLE, UNREAD = pickle.dumps({"trees": [1, 2]}, 2), bytes(9_000)
NUMPY_ARRAY = make.named("numpy.core.multiarray", "_reconstruct") + b")R"
META_TENSOR = make.named("torch._utils", "_rebuild_meta_tensor_no_storage") + b")R"
SUFFIXES = (
    "safetensors gguf onnx onnx_data npy npz msgpack h5 hdf5 keras pt pth bin ckpt jit ptl torchscript distcp 7z bz2 "
    "gz tar tgz xz zip zst nemo mar cloudpickle dill joblib pickle pkl sav pb tflite ggml engine plan mlmodel "
    "caffemodel pdparams pdiparams pdmodel params cbm ubj xgb lgb llamafile ort ot dat xml json txt py model pte pt2 "
    "mlpackage/weights.bin safetensors.index.json fp16.safetensors"
)
STEMS = ("model", "net", "tokenizer", "optimizer", "training_args", "openvino_model", "rust_model")


def checkpoint(build, model=MODEL):
    opcodes, storages = make.make_state_dict(model | COUNTER)
    counter = opcodes.pop("step")
    return make.make_torch_zip(build(opcodes, counter), storages)


def dataclass_of(kind, **fields):
    return make.named("torch.distributed.checkpoint.metadata", kind) + b")\x81" + make.pickled(fields) + b"b"


def distributed_checkpoint():
    """Return the files of a `torch.distributed.checkpoint` with one tensor in one chunk."""
    opcodes, storages = make.make_state_dict({"fc.weight": MODEL["fc.weight"]})
    shard = make.make_torch_zip(opcodes["fc.weight"], storages)
    tensor = dataclass_of(
        "TensorStorageMetadata",
        properties=dataclass_of("TensorProperties", dtype=make.named("torch", "float32")),
        size=(4, 3),
        chunks=[dataclass_of("ChunkStorageMetadata", offsets=(0, 0), sizes=(4, 3))],
    )
    index = dataclass_of("MetadataIndex", fqn="fc.weight", offset=(0, 0))
    place = dataclass_of("_StorageInfo", relative_path="__0_0.distcp", offset=0, length=len(shard))
    metadata = dataclass_of("Metadata", state_dict_metadata={"fc.weight": tensor}, storage_data={index: place})
    return {".metadata": b"\x80\x02" + metadata + b".", "__0_0.distcp": shard}


def archive_of(name, data):
    target = io.BytesIO()
    with zipfile.ZipFile(target, "w") as archive:
        archive.writestr(name, data)
    return target.getvalue()


def list_formats():
    """Return the folders for K6."""
    external = make.onnx_external("fc.weight", MODEL["fc.weight"], "net.data", 0)
    shards = {
        f"model_{number}_of_2.safetensors": make.make_safetensors({name: MODEL[name]})
        for number, name in enumerate(MODEL, 1)
    }
    return {
        "safetensors": {"model.safetensors": SAFETENSORS, "config.json": b"{}"},
        "safetensors in shards": shards,
        "safetensors by content": {"blob": SAFETENSORS},
        "safetensors beside an export": {"model.safetensors": SAFETENSORS, "model.tflite": b"1"},
        "PyTorch": {"pytorch_model.bin": FIRST},
        "PyTorch legacy": {"net.pth": make.torch_legacy_of(MODEL)},
        "PyTorch with bookkeeping": {"last.pt": checkpoint(lambda state, step: {"model": state, "step": step})},
        "PyTorch distributed": distributed_checkpoint(),
        "GGUF": {"net-Q8_0.gguf": make.make_gguf(MODEL)},
        "ONNX": {"net.onnx": make.onnx_of(MODEL)},
        "ONNX with external data": {"net.onnx": make.make_onnx([external]), "net.data": MODEL["fc.weight"].data},
        "NumPy arrays": {f"{name}.npy": make.make_npy(given) for name, given in MODEL.items()},
        "NumPy with a counter": {"net.npz": make.make_npz(MODEL | COUNTER)},
        "NumPy beside an export": {"net.npz": make.make_npz(MODEL), "net.tflite": UNREAD},
        "Keras": {"net.h5": make.make_hdf5(MODEL)},
        "Flax": {"flax_model.msgpack": make.pack(MODEL)},
        "Flax step": {"checkpoint_7": make.pack({"params": MODEL, "step": COUNTER["step"]})},
        "SavedModel": {"saved_model.pb": b"1", "variables/variables.data-00000-of-00001": b"2"},
        "joblib": {"model.joblib": PICKLE, "README.md": b"A model."},
        "pickle": {"model.pkl": PICKLE},
        "archive": {"model.zip": archive_of("model.safetensors", SAFETENSORS)},
        "wrong content": {"model.safetensors": b"not a model"},
        "two models": {"a.pt": FIRST, "b.pt": SECOND},
    }


def list_incomplete():
    """Return the folders for K20."""
    empty, distributed = dict.fromkeys(MODEL, make.Given("F32", (0,), b"")), distributed_checkpoint()
    return {
        "ZeRO-3": {"model.pt": make.torch_zip_of(empty)},
        "rank by metadata": {"net.pt": checkpoint(lambda state, _: {"module": state, "mp_world_size": 2})},
        "rank by name": {"layer_01-model_00-model_states.pt": FIRST},
        "ranks by number": {"model_rank0.bin": FIRST, "model_rank1.bin": SECOND},
        "FSDP": {"local.pt": make.torch_zip_of({"_flat_param": MODEL["fc.bias"]})},
        "meta device": {"model.pt": make.make_torch_zip({"fc.weight": META_TENSOR}, {})},
        "NumPy among PyTorch": {"last.pt": checkpoint(lambda state, _: {**state, "head.weight": NUMPY_ARRAY})},
        "unread head": {"model.safetensors": SAFETENSORS, "model_head.pkl": PICKLE},
        "missing shard": {".metadata": distributed[".metadata"]},
        "truncated shard": distributed | {"__0_0.distcp": distributed["__0_0.distcp"][:100]},
        "no metadata": {"__0_0.distcp": distributed["__0_0.distcp"], **SIDE},
        "unfinished download": {"model.safetensors.part": SAFETENSORS, **SIDE},
        "unfinished in the cache": {".cache/huggingface/download/0a.incomplete": b"1", **SIDE},
        "beside Orbax": {"state/_METADATA": b"{}", "state/d/0a1b": b"1", **SIDE},
        "beside Zarr": {"params/.zarray": b"{}", "params/0": b"1", **SIDE},
        "beside TensorFlow": {"ckpt.index": b"1", "ckpt.data-00000-of-00001": b"1", **SIDE},
        "beside larger weights": {"net.tflite": UNREAD, **SIDE},
        "beside an unknown format": {"model.bin": UNREAD, **SIDE},
    }


def record(files):
    with tempfile.TemporaryDirectory() as folder:
        write_files(Path(folder), files)
        readings = {number: describe_reading(partial(measure, Path(folder), reading=number)) for number in (1, 2)}
    encoded = {name: base64.b64encode(data).decode() for name, data in files.items()}
    return {"files": encoded, "readings": readings, "roles": describe_roles(list_variants(files))}


def main():
    assert hasattr(model_file_grouping, "READING"), "this is not the code of release 0.4.0"
    names = [f"{stem}.{suffix}" for stem in STEMS for suffix in SUFFIXES.split()]
    folders = {f"K6 {name}": files for name, files in list_formats().items()}
    folders |= {f"K20 {name}": files for name, files in list_incomplete().items()}
    recorded = {
        "folders": {name: record(files) for name, files in folders.items()},
        "names": names,
        "roles": describe_roles(list_variants(names)),
    }
    (Path(__file__).parent / "reading-2.json.xz").write_bytes(lzma.compress(json.dumps(recorded).encode()))


if __name__ == "__main__":
    main()
