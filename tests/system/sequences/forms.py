"""The files that hold named weights, in each form in which models are distributed."""

import json
import pickle
from hashlib import shake_128

from support.weights_files import Given, gguf_pair, gguf_text, make_gguf, make_safetensors

_GGUF_STRING = 8
_SHARDS = ("model-00001-of-00002.safetensors", "model-00002-of-00002.safetensors")


def _make_tensors(weights):
    data = {name: shake_128(f"{weights} {name}".encode()).digest(64) for name in ("first", "second")}
    return {name: Given("I32", (4, 4), values) for name, values in data.items()}


def _make_gguf(weights, title="model"):
    return make_gguf(_make_tensors(weights), [gguf_pair("general.name", _GGUF_STRING, gguf_text(title))])


def _make_pickle(weights):
    return pickle.dumps([weights])


def _make_shards(weights):
    tensors = _make_tensors(weights)
    places = dict(zip(tensors, _SHARDS, strict=True))
    shards = {file: make_safetensors({name: tensors[name]}) for name, file in places.items()}
    return shards | {"model.safetensors.index.json": json.dumps({"weight_map": places}).encode()}


def make_files(form, weights, other, component):
    """Return a form's files by name, the main one first. Only ``PAIRS`` have the ``other`` weights too."""
    single = make_safetensors(_make_tensors(weights))
    shared = make_safetensors(_make_tensors(component))
    return {
        "one file": {"model.safetensors": single},
        "shards": _make_shards(weights),
        "gguf": {"q4.gguf": _make_gguf(weights)},
        "gguf with other metadata": {"q4.gguf": _make_gguf(weights, "retitled")},
        "with a shared encoder": {"model.safetensors": single, "text_encoder/model.safetensors": shared},
        "with a shared projector": {"q4.gguf": _make_gguf(weights), "mmproj.gguf": _make_gguf(component)},
        "two ggufs": {"q8.gguf": _make_gguf(weights), "q4.gguf": _make_gguf(other)},
        "two ggufs with other metadata": {"q8.gguf": _make_gguf(weights, "a"), "q4.gguf": _make_gguf(other, "b")},
        "beside a gguf": {"model.safetensors": single, "q4.gguf": _make_gguf(other)},
        "joblib": {"model.joblib": _make_pickle(weights)},
        "renamed joblib": {"classifier.joblib": _make_pickle(weights)},
        "two joblibs": {"model.joblib": _make_pickle(weights), "model-small.joblib": _make_pickle(other)},
    }[form]


PAIRS = ("two ggufs", "two ggufs with other metadata", "beside a gguf", "two joblibs")
WITHOUT_ROOT = ("joblib", "renamed joblib", "two joblibs")
WITH_ROOT = (
    "one file",
    "shards",
    "gguf",
    "gguf with other metadata",
    "with a shared encoder",
    "with a shared projector",
    "two ggufs",
    "two ggufs with other metadata",
    "beside a gguf",
)
