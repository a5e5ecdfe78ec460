"""Write and read float32 safetensors files without the safetensors package."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from math import prod
from pathlib import Path
from typing import Any

from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import write_atomically
from glasslog_trials.digits.perceptron import SHAPES, Tensors, from_bytes, to_bytes


def write_tensors(path: Path, tensors: Tensors) -> None:
    """Write the network's tensors atomically and without metadata, so that equal tensors give equal files."""
    write_encoded(path, {name: (SHAPES[name], to_bytes(values)) for name, values in tensors.items()})


def write_encoded(path: Path, tensors: Mapping[str, tuple[Sequence[int], bytes]]) -> None:
    """Write float32 tensors, each given as its shape and little-endian bytes."""
    header, data = dict[str, Any](), bytearray()
    for name, (shape, encoded) in sorted(tensors.items()):
        header[name] = {"dtype": "F32", "shape": list(shape), "data_offsets": [len(data), len(data) + len(encoded)]}
        data += encoded
    text = json.dumps(header, separators=(",", ":")).encode()
    text += b" " * (-len(text) % 8)
    write_atomically(path, len(text).to_bytes(8, "little") + text + data)


def read_tensors(path: Path) -> Tensors:
    """Read a file that ``write_tensors`` wrote.

    Raises:
        OperatingError: EXAMPLE-03 if it has another format.
    """
    try:
        content = path.read_bytes()
        length = int.from_bytes(content[:8], "little")
        header: dict[str, dict[str, Any]] = json.loads(content[8 : 8 + length])
        data = content[8 + length :]
        found = {name: from_bytes(data[slice(*entry["data_offsets"])]) for name, entry in header.items()}
        shapes = {name: tuple(entry["shape"]) for name, entry in header.items()}
    except (OSError, ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
        raise _refusal(path, f"{type(error).__name__}: {error}") from error
    counts = {name: len(values) for name, values in found.items()}
    expected = {name: prod(shape) for name, shape in SHAPES.items()}
    if shapes != SHAPES or counts != expected or 4 * sum(counts.values()) != len(data):
        raise _refusal(path, "its tensors do not match this network")
    return found


def _refusal(path: Path, reason: str) -> OperatingError:
    return OperatingError("EXAMPLE-03", f"{path} cannot be read: {reason}")
