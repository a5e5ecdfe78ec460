"""Detect a weight file's format from its name and magic bytes, and pass the file to that format's reader (K6).

A file whose name promises a format that its content does not have is refused.

The readers are glasslog's own, because they define permanent digests, which a library's next release must not change.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from importlib import import_module
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, NamedTuple

from glasslog_artifacts.file_names import split_suffix
from glasslog_artifacts.weights.readers.random_access import Opener, Window, is_transient
from glasslog_artifacts.weights.readers.tensor_layout import (
    DISTRIBUTED,
    AbsentWeightsError,
    ChunkedBytes,
    Container,
    Hints,
    TensorBytes,
    check_names,
)
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import on_one_line, quote

if TYPE_CHECKING:
    from glasslog_artifacts.weights.readers.onnx import FindSize


class Reader(NamedTuple):
    """The function that locates the tensors of one format. It is imported on first use, as most models need only one.

    Attributes:
        module: The function's module. A name with a leading dot is relative to this package.
        function: Its name.
        is_guessed: The format also holds other data, or has weak magic bytes, so a failure to read it proves nothing.
        reads_siblings: The tensors may be in other files, so the function also takes a ``FindSize``.
        opens_siblings: It takes a ``FindSize`` and an ``Opener``, because other files say where the tensors are.
    """

    module: str
    function: str
    is_guessed: bool = False
    reads_siblings: bool = False
    opens_siblings: bool = False


_READERS = {
    ".safetensors": Reader(".safetensors", "read_safetensors"),
    ".gguf": Reader(".gguf", "read_gguf"),
    ".onnx": Reader(".onnx", "read_onnx", is_guessed=True, reads_siblings=True),
    ".npy": Reader(".numpy_files", "read_npy", is_guessed=True),
    ".npz": Reader(".numpy_files", "read_npz", is_guessed=True),
    ".msgpack": Reader(".flax", "read_flax", is_guessed=True),
    **dict.fromkeys((".h5", ".hdf5", ".keras"), Reader(".hdf5", "read_hdf5", is_guessed=True)),
    **dict.fromkeys(
        (".pt", ".pth", ".bin", ".ckpt", ".jit", ".ptl", ".torchscript"), Reader(".pytorch", "read_pytorch_2")
    ),
}
_FLAX_NAME = re.compile(r"checkpoint_\d+")  # Flax's name for a training step's file
_DISTRIBUTED = Reader(".distributed", "read_metadata_2", reads_siblings=True)
HEAD_BYTES = 512
UNFINISHED = re.compile(r"(?:\.(?:incomplete|part|partial|crdownload|download|aria2)|-partial(?:-\d+)?)$")
_APPLE_DOUBLE = b"\x00\x05\x16\x07"
_SIGNATURES = [
    (re.compile(pattern, re.DOTALL), reader)
    for pattern, reader in (
        (rb'.{4}\0{4}\{\s*"', _READERS[".safetensors"]),
        (rb"GGUF[\x01-\x09]\0{3}", _READERS[".gguf"]),
        (rb"PK\x03\x04.{26}[^/\0]+/(?:data\.pkl|data/\d|code/|version|\.data/|\.format_version)", _READERS[".pt"]),
        (rb"\x80[\x02-\x05](?:\x95.{8})?\x8a\x0al\xfc\x9cF\xf9 j\xa8P\x19", _READERS[".pt"]),
        (rb"\x80[\x02-\x05].{1,11}torch\.distributed\.\w*\.?checkpoint\.metadata.{1,6}Metadata", _DISTRIBUTED),
        (rb"\x93NUMPY", _READERS[".npy"]),
        (rb"PK\x03\x04.{26}[^\0]+\.npy", _READERS[".npz"]),
        (rb"\x89HDF\r\n\x1a\n|PK\x03\x04.{26}metadata\.json", _READERS[".h5"]),
        (rb"\x08[\x03-\x0f][\x12\x3a]", _READERS[".onnx"]),
        (rb"(?:[\x81-\x8f]|\xde..)[\xa1-\xbf]\w", _READERS[".msgpack"]),
    )
]

# Formats that get only file digests. They are named, so that they are not mistaken for a model without tensors.
_PICKLE = "a pickle, which cannot be read without running it"
_HDF5 = "HDF5 with data in chunks, or kept in another way that Keras does not use"
_ARCHIVE = "an archive, which is not unpacked"
_READ_ELSEWHERE = frozenset(
    {".h5", ".hdf5", ".keras", ".msgpack"}
)  # usually readable; listed here for their exceptions
_SUFFIXES = {
    ".7z": _ARCHIVE, ".bz2": _ARCHIVE, ".gz": _ARCHIVE, ".tar": _ARCHIVE, ".tgz": _ARCHIVE, ".xz": _ARCHIVE,
    ".zip": _ARCHIVE, ".zst": _ARCHIVE, ".nemo": _ARCHIVE, ".mar": _ARCHIVE,
    ".cloudpickle": _PICKLE, ".dill": _PICKLE, ".joblib": _PICKLE, ".pickle": _PICKLE, ".pkl": _PICKLE, ".sav": _PICKLE,
    ".h5": _HDF5, ".hdf5": _HDF5, ".keras": "a Keras archive without plain weights",
    ".msgpack": "MessagePack without Flax arrays",
    ".pb": "a TensorFlow graph", ".tflite": "TensorFlow Lite", ".ggml": "ggml before GGUF",
    ".engine": "TensorRT", ".plan": "TensorRT", ".mlmodel": "Core ML", ".caffemodel": "Caffe",
    ".pdparams": "Paddle", ".pdiparams": "Paddle", ".pdmodel": "Paddle", ".params": "MXNet",
    ".cbm": "CatBoost", ".ubj": "XGBoost", ".xgb": "XGBoost", ".lgb": "LightGBM",
}  # fmt: skip
_NAMES = {
    "saved_model.pb": "a TensorFlow SavedModel",
    "saved_model.pbtxt": "a TensorFlow SavedModel",
    "_CHECKPOINT_METADATA": "an Orbax checkpoint",
    "_METADATA": "an Orbax checkpoint",
    "manifest.ocdbt": "an Orbax checkpoint",
    ".zarray": "Zarr",
    "zarr.json": "Zarr",
}
_VARIABLES = re.compile(r".*\.data-\d{5}-of-\d{5}")


@dataclass(frozen=True)
class Formats:
    """The file formats that one reading version knows (K23).

    Attributes:
        readers: The readers, by suffix.
        signatures: The readers, by the first bytes of a file. The first match is used.
        unread_suffixes: The descriptions of the formats that get only file digests, by suffix.
        unread_names: The same for checkpoints of several files, by file name.
    """

    readers: Mapping[str, Reader]
    signatures: Sequence[tuple[re.Pattern[bytes], Reader]]
    unread_suffixes: Mapping[str, str]
    unread_names: Mapping[str, str]

    def is_weights(self, name: str) -> bool:
        """Return whether a file's name indicates weights, in any format."""
        return split_suffix(name)[1] in self.readers or self.name_unread(name) is not None

    def is_looked_into(self, name: str) -> bool:
        """Return whether a file's name selects a tensor reader."""
        return _find_suffix(name) in self.readers

    def recognise_format(self, name: str, head: bytes) -> Reader | None:
        """Return the reader for a file's first bytes. An unfinished download may have holes, so it gets none."""
        reader = next((reader for signature, reader in self.signatures if signature.match(head)), None)
        return None if reader is None or UNFINISHED.search(name) or name.endswith(".distcp") else reader

    def read_container(
        self, name: str, window: Window, find_size: FindSize, opener: Opener | None = None
    ) -> Container | None:
        """Locate the tensors in a file; return None if neither its name nor its first bytes indicate any.

        ``find_size`` returns the size of a sibling file, where ONNX and distributed checkpoints keep tensors.
        Some distributed checkpoints can be read only with an ``opener`` for such files.
        Unreadable weights in a file that is not refused give a container with ``hints.unread``.

        Raises:
            OperatingError: FILE-07 the file is empty; TENSOR-nn or WEIGHTS-nn, whose message begins with its name.
        """
        if not window.size and self.is_weights(name):
            refuse("FILE-07", f"{quote(name)} is empty")
        if is_apple_double(name, window):
            return None
        named, found = self.readers.get(_find_suffix(name)), self.recognise_format(name, window.read_at(0, HEAD_BYTES))
        failure = None
        if named is not None:
            try:
                if (container := _read(named, name, window, find_size, opener)) is not None:
                    return container
            except OperatingError as error:
                failure = OperatingError(error.code, f"{name}: {error.fact}", error.next_step)
        container = (
            None if found is None or found == named else _read_by_content(found, name, window, find_size, opener)
        )
        if failure is not None and (container is None or not container.format):
            raise failure
        return container

    def name_unread(self, name: str) -> str | None:
        """Return the name of the unsupported weight format that a file name indicates, or None."""
        last, suffix = split_suffix(name)
        if last in self.unread_names:
            return self.unread_names[last]
        if ".data-" in last and _VARIABLES.fullmatch(last):
            return "a TensorFlow checkpoint"
        return self.unread_suffixes.get(suffix)

    def is_unread_model(self, name: str) -> bool:
        """Return whether a name indicates a model in an unsupported format; arrays next to it are then not the model.

        A pickle counts only if its name says so, because tokenizers and configurations can be pickles too.
        """
        path, what = PurePosixPath(name), self.name_unread(name)
        if what == _PICKLE:
            return path.suffix.lower() == ".joblib" or "model" in path.stem.lower()
        return what is not None and path.suffix.lower() not in _READ_ELSEWHERE and what != _ARCHIVE

    def is_unread_checkpoint(self, name: str) -> bool:
        """Return whether a file belongs to a multi-file checkpoint of TensorFlow, Orbax or Zarr."""
        last = split_suffix(name)[0]
        return last in self.unread_names or (".data-" in last and _VARIABLES.fullmatch(last) is not None)

    def describe_unread(self, names: Iterable[str]) -> str:
        """Explain why no tensors were read from any of these files."""
        unread = filter(self.name_unread, names)
        first = min(unread, key=lambda name: (split_suffix(name)[0] not in self.unread_names, name), default=None)
        if first is None:
            return "no file is of a format whose tensors are read"
        return f"{on_one_line(first)} is {self.name_unread(first)}; its tensors are not read"


FORMATS_2 = Formats(_READERS, _SIGNATURES, _SUFFIXES, _NAMES)
"""The formats of reading version 2. Logged roots depend on them, so a new format belongs to a new version."""
_READERS_3 = {
    _READERS[".pt"]: Reader(".pytorch", "read_pytorch"),
    _DISTRIBUTED: Reader(".distributed", "read_metadata", opens_siblings=True),
}
FORMATS_3 = replace(
    FORMATS_2,
    readers={suffix: _READERS_3.get(reader, reader) for suffix, reader in _READERS.items()},
    signatures=[(start, _READERS_3.get(reader, reader)) for start, reader in _SIGNATURES],
)


def is_apple_double(name: str, window: Window) -> bool:
    """Return whether a file is the ``._`` companion in which macOS keeps another file's attributes."""
    return split_suffix(name)[0].startswith("._") and window.read_at(0, 4) == _APPLE_DOUBLE


def _read_by_content(
    reader: Reader, name: str, window: Window, find_size: FindSize, opener: Opener | None
) -> Container | None:
    try:
        container = _read(reader, name, window, find_size, opener)
    except OperatingError as error:
        if reader.is_guessed and not is_transient(error):
            return None
        return as_unread(error, DISTRIBUTED if reader.module == ".distributed" else reader.module.rpartition(".")[2])
    return container and replace(container, hints=container.hints._replace(by_content=True))


def read_tensor_bytes(source: TensorBytes, window: Window, open_shard: Opener) -> Iterator[bytes]:
    """Yield a tensor's canonical bytes from ``window``, or from the shards of a distributed checkpoint."""
    if isinstance(source, ChunkedBytes):
        from glasslog_artifacts.weights.readers.shard_chunks import read_chunked

        return read_chunked(source, open_shard)
    from glasslog_artifacts.weights.readers.tensor_bytes import read_source

    return read_source(source, window)


def as_unread(error: OperatingError, kind: str) -> Container:
    """Return a result that marks a file's weights as unreadable; re-raise the error if it is transient."""
    if is_transient(error):
        raise error
    what = "a distributed checkpoint" if kind == DISTRIBUTED else f"a {kind} file"
    return Container("", (), hints=Hints(by_content=True, unread=f"is {what} that cannot be read: {error.fact}"))


def _read(reader: Reader, name: str, window: Window, find_size: FindSize, opener: Opener | None) -> Container | None:
    read: Callable[..., Container | None] = getattr(import_module(reader.module, __package__), reader.function)
    try:
        if reader.opens_siblings:
            container = read(name, window, find_size, opener)
        else:
            container = read(name, window, find_size) if reader.reads_siblings else read(name, window)
    except AbsentWeightsError as error:
        return Container("", (), hints=Hints(unread=error.fact))
    if container is not None:
        check_names(container.tensors)
    return container


def _find_suffix(name: str) -> str:
    last, suffix = split_suffix(name)
    return suffix or (".msgpack" if _FLAX_NAME.fullmatch(last) else "")
