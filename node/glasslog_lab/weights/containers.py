"""Which reader a file goes to: by its name, and among PyTorch's formats by its first bytes (K6).

A file whose name says nothing is digested whole and not looked into; one whose name says what it is has to be that.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from importlib import import_module
from pathlib import PurePosixPath
from typing import TYPE_CHECKING

from glasslog_host.errors import OperatingError, refuse
from glasslog_host.texts import on_one_line, quote
from glasslog_lab.names import split_suffix
from glasslog_lab.weights.layout import Container, check_names
from glasslog_lab.weights.windows import Window

if TYPE_CHECKING:
    from glasslog_lab.weights.onnx import FindSize

# By suffix, the module and its function. A reader is loaded when its first file comes: most models need one.
_READERS = {
    ".safetensors": ("safetensors", "read_safetensors"), ".gguf": ("gguf", "read_gguf"), ".onnx": ("onnx", "read_onnx"),
    ".npy": ("numpy_files", "read_npy"), ".npz": ("numpy_files", "read_npz"), ".msgpack": ("flax", "read_flax"),
    **dict.fromkeys((".h5", ".hdf5", ".keras"), ("hdf5", "read_hdf5")),
    **dict.fromkeys((".pt", ".pth", ".bin", ".ckpt", ".jit", ".ptl", ".torchscript"), ("pytorch", "read_pytorch")),
}  # fmt: skip
_FLAX_NAME = re.compile(r"checkpoint_\d+")  # as Flax names a step's file

# What files are of which only the digests are taken, so that nobody takes silence for a model of no tensors.
_PICKLE = "a pickle, which only running it would read"
_HDF5 = "HDF5 with data in chunks, or kept in another way that Keras does not use"
_ARCHIVE = "an archive, which is not unpacked"
_READ_ELSEWHERE = frozenset({".h5", ".hdf5", ".keras", ".msgpack"})  # most of these are read; here are their exceptions
_SUFFIXES = {
    ".7z": _ARCHIVE, ".bz2": _ARCHIVE, ".gz": _ARCHIVE, ".tar": _ARCHIVE, ".tgz": _ARCHIVE, ".xz": _ARCHIVE,
    ".zip": _ARCHIVE, ".zst": _ARCHIVE, ".nemo": _ARCHIVE, ".mar": _ARCHIVE,
    ".cloudpickle": _PICKLE, ".dill": _PICKLE, ".joblib": _PICKLE, ".pickle": _PICKLE, ".pkl": _PICKLE, ".sav": _PICKLE,
    ".h5": _HDF5, ".hdf5": _HDF5, ".keras": "an archive of Keras without plain weights",
    ".msgpack": "MessagePack without arrays of Flax",
    ".pb": "a TensorFlow graph", ".tflite": "TensorFlow Lite", ".ggml": "ggml before GGUF",
    ".engine": "TensorRT", ".plan": "TensorRT", ".mlmodel": "Core ML", ".caffemodel": "Caffe",
    ".pdparams": "Paddle", ".pdiparams": "Paddle", ".pdmodel": "Paddle", ".params": "MXNet",
    ".cbm": "CatBoost", ".ubj": "XGBoost", ".xgb": "XGBoost", ".lgb": "LightGBM",
}  # fmt: skip
_NAMES = {
    "saved_model.pb": "a TensorFlow SavedModel", "saved_model.pbtxt": "a TensorFlow SavedModel",
    "_CHECKPOINT_METADATA": "an Orbax checkpoint", "_METADATA": "an Orbax checkpoint",
    "manifest.ocdbt": "an Orbax checkpoint", ".zarray": "Zarr", "zarr.json": "Zarr",
}  # fmt: skip
_VARIABLES = re.compile(r".*\.data-\d{5}-of-\d{5}")


def is_weights(name: str) -> bool:
    """Whether a file's name says that it holds weights, of whatever format."""
    return split_suffix(name)[1] in _READERS or name_unread(name) is not None


def is_looked_into(name: str) -> bool:
    """Whether a file goes to a reader of tensors, by its name."""
    return _find_suffix(name) in _READERS


def read_container(name: str, window: Window, find_size: FindSize) -> Container | None:
    """Return what tensors a file holds and where; None where its name and start do not say that it holds any.

    ``find_size`` tells the bytes of a file beside it, which ONNX may keep tensors in.

    Raises:
        OperatingError: FILE-07 it is empty; TENSOR-nn, WEIGHTS-nn, the fact begins with the file's name.
    """
    if not window.size and is_weights(name):
        refuse("FILE-07", f"{quote(name)} is empty")
    try:
        container = _read(name, window, find_size)
        if container is not None:
            check_names(container.tensors)
    except OperatingError as error:
        raise OperatingError(error.code, f"{name}: {error.fact}", error.next_step) from error
    return container


def _read(name: str, window: Window, find_size: FindSize) -> Container | None:
    if (suffix := _find_suffix(name)) not in _READERS:
        return None
    module, function = _READERS[suffix]
    read: Callable[..., Container | None] = getattr(import_module(f"{__package__}.{module}"), function)
    return read(name, window, find_size) if suffix == ".onnx" else read(name, window)


def _find_suffix(name: str) -> str:
    last, suffix = split_suffix(name)
    return suffix or (".msgpack" if _FLAX_NAME.fullmatch(last) else "")


def name_unread(name: str) -> str | None:
    """Return what a file of weights is whose tensors are not read, by its name; None where that says nothing."""
    last, suffix = split_suffix(name)
    if last in _NAMES:
        return _NAMES[last]
    if ".data-" in last and _VARIABLES.fullmatch(last):
        return "a TensorFlow checkpoint"
    return _SUFFIXES.get(suffix)


def is_unread_model(name: str) -> bool:
    """Whether a file is by its name a model whose tensors are not read: arrays beside it are not the model then.

    Of pickles only those that say so are: a tokenizer or a configuration may be one.
    """
    path, what = PurePosixPath(name), name_unread(name)
    if what == _PICKLE:
        return path.suffix.lower() == ".joblib" or "model" in path.stem.lower()
    return what is not None and path.suffix.lower() not in _READ_ELSEWHERE and what != _ARCHIVE


def describe_unread(names: Iterable[str]) -> str:
    """Return why no tensors are known of files none of which was looked into."""
    first = min(filter(name_unread, names), key=lambda name: (split_suffix(name)[0] not in _NAMES, name), default=None)
    if first is None:
        return "no file is of a format whose tensors are read"
    return f"{on_one_line(first)} is {name_unread(first)}; its tensors are not read"
