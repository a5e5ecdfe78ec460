"""A reading version that no release has. It reads `.tflite` and `.joblib`, and leaves a counter out of `.npz` files.

Its two new formats are a prefix followed by safetensors, which no release can read.
"""

from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

from glasslog_artifacts.weights.readers.dispatch import Reader
from glasslog_artifacts.weights.readers.random_access import MemoryWindow
from glasslog_artifacts.weights.readers.safetensors import read_safetensors
from glasslog_artifacts.weights.readers.tensor_layout import Owner, Span
from glasslog_artifacts.weights.reading_versions import VERSION_3, VERSIONS
from glasslog_host.errors import refuse
from support.reading_records import write_files
from support.weights_files import make_given, make_npz, make_safetensors

PREFIX = b"a new format\n"
MODEL = {"fc.weight": make_given("F32", (40, 30)), "fc.bias": make_given("F32", (40,), 2)}
EXPORTED = {"dense/kernel": make_given("F32", (60, 40), 3)}


def wrap(model):
    return PREFIX + make_safetensors(model)


def read_wrapped(name, window):
    data = window.read_at(0, window.size)
    if not data.startswith(PREFIX):
        refuse("WEIGHTS-16", "is damaged")
    found = read_safetensors(name, MemoryWindow(data.removeprefix(PREFIX)))
    moved = [
        replace(tensor, source=Span(name, tensor.source.begin + len(PREFIX), tensor.source.end + len(PREFIX)))
        for tensor in found.tensors
    ]
    return replace(found, format="wrapped", tensors=tuple(moved))


def drop_counter(file):
    file = VERSION_3.drop_non_weights(file)
    if file.format != "numpy":
        return file
    tensors = [replace(each, owner=Owner.OPTIMIZER) if each.tensor.name == "step" else each for each in file.tensors]
    return replace(file, tensors=tuple(tensors))


NEW_READERS = dict.fromkeys((".tflite", ".joblib", ".pte"), Reader(__name__, "read_wrapped"))
LATER_VERSION = replace(
    VERSION_3,
    number=4,
    formats=replace(VERSION_3.formats, readers={**VERSION_3.formats.readers, **NEW_READERS}),
    drop_non_weights=drop_counter,
)

# The cases that made honest releases fail when a copy of 0.4.0 was given such readers without a new version.
FOLDERS = {
    "two-formats": {"net.npz": make_npz(MODEL), "net.tflite": wrap(EXPORTED)},
    "counter": {"net.npz": make_npz(MODEL | {"step": make_given("I64", (), 5)})},
    "joblib": {"model.joblib": wrap(MODEL)},
    "joblib-and-scaler": {"model.joblib": wrap(MODEL), "scaler.json": b"[1]"},
    "export": {"model.safetensors": make_safetensors(MODEL), "model.tflite": wrap(EXPORTED)},
    "plain": {"model.safetensors": make_safetensors(MODEL)},
}


def save(case, name="model", readme="A model."):
    return write_files(Path(name), FOLDERS[case] | {"README.md": readme.encode()})


@contextmanager
def upgraded():
    """Have version 4 in the table, as a later release would."""
    with patch.dict(VERSIONS, {4: LATER_VERSION}):
        yield
