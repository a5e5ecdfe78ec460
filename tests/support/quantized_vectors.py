"""Layers and blocks that each format's own code quantized, with the values that it reads (support/quantizers.py)."""

import json
import lzma
from base64 import b64decode
from functools import cache
from pathlib import Path

from support.weights_files import Given, make_safetensors

VECTORS = Path(__file__).parents[1] / "vectors" / "quantized.json.xz"


@cache
def read_vectors():
    return json.loads(lzma.decompress(VECTORS.read_bytes()))


def load_layer(name):
    """Return the stored tensors of the layer ``fc``, and a copy of its config.json."""
    layer = read_vectors()["layers"][name]
    data = b64decode(layer["file"])
    start = 8 + int.from_bytes(data[:8], "little")
    tensors = {
        key: Given(one["dtype"], tuple(one["shape"]), data[start:][slice(*one["data_offsets"])])
        for key, one in json.loads(data[8:start]).items()
    }
    return tensors, json.loads(json.dumps(layer["config"]))


def write_model(folder, tensors, config):
    folder.mkdir(exist_ok=True)
    (folder / "model.safetensors").write_bytes(make_safetensors(tensors))
    if config is not None:
        (folder / "config.json").write_text(json.dumps(config))
    return folder
