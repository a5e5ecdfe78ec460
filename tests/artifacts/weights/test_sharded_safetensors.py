"""Files of PyTorch's ``HuggingFaceStorageWriter`` have a root exactly if their tensors are whole (K20)."""

import json

import pytest

from glasslog.weights.tensors import content_root
from support.command_line import run_cli
from support.reading_records import write_files
from support.weights_files import make_given, make_safetensors, tensors_of

MODEL = {"w": make_given("F32", (16, 16))}
SHARD = "model-00001-of-00001.safetensors"


def attest(folder, offsets, index_metadata):
    marked = {"DCP_SHARDING_INFO": json.dumps({"w": {"saved_offsets": offsets}})}
    files = {SHARD: make_safetensors(MODEL, marked)}
    if index_metadata is not None:
        index = {"metadata": index_metadata, "weight_map": {"w": SHARD}}
        files["model.safetensors.index.json"] = json.dumps(index).encode()
    done = run_cli("attest", "model", write_files(folder, files))
    assert done.returncode == 0
    return json.loads(done.stdout)["predicate"], done.stderr


def test_whole_tensors_have_their_usual_root(tmp_path):
    predicate, _ = attest(tmp_path, [0, 0], {"total_size": 1024})
    assert predicate["contentRoot"]["digest"] == {"glasslogTensorsV1": content_root(tensors_of(MODEL)).hex()}
    assert predicate["reading"] == 3


@pytest.mark.parametrize(
    ("offsets", "index_metadata", "reason"),
    [
        ([16, 0], {"total_size": 1024}, "holds one rank's shards"),
        (None, {"total_size": 1024}, "holds one rank's shards"),
        ([0, 0], {"total_size": 2048}, "counts 2,048 bytes of tensors, but its files have 1,024"),
        ([0, 0], {}, "no index gives the model's total size"),
        ([0, 0], None, "no index gives the model's total size"),
    ],
    ids=["a later rank", "no offsets", "rank 0 overwrote the others", "no size", "no index"],
)
def test_tensors_that_may_be_parts_have_no_root(tmp_path, offsets, index_metadata, reason):
    predicate, printed = attest(tmp_path, offsets, index_metadata)
    assert "contentRoot" not in predicate
    assert reason in printed
