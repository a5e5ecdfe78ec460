"""Write a master's watermarked copy for one recipient, or its excerpt for an examiner (WW2, WW3)."""

from __future__ import annotations

import json
import os
import posixpath
import shutil
from collections.abc import Generator, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple, cast

import numpy as np
from blake3 import blake3

from glasslog.weights.tensor_proofs import encode_list
from glasslog.weights.tensors import Tensor, content_root
from glasslog_artifacts.file_names import split_suffix
from glasslog_artifacts.files.locations import Where
from glasslog_artifacts.model_layout import PROOF_NAME
from glasslog_artifacts.weights.dequantize import Array
from glasslog_artifacts.weights.model_files import HashedFile, Progress, open_file
from glasslog_artifacts.weights.readers.dtypes import BITS
from glasslog_artifacts.weights.reading_versions import is_weights
from glasslog_host.errors import refuse
from glasslog_host.files.file_io import cannot_write, sync_folder, write_atomically
from glasslog_host.text_files import quote
from glasslog_lab.derivation.rounding_bounds import read_bits, to_bits, to_floats
from glasslog_lab.detection.fingerprint.matrix_sampling import flatten
from glasslog_lab.detection.weight_watermark.master import EXCERPT_LIST, MASK, Master, is_formula, open_master
from glasslog_lab.detection.weight_watermark.noise import draw_noise

STRENGTH = "0.01"
STRENGTH_MIN, STRENGTH_MAX = 0.001, 0.1
BLOCK = 1 << 18  # values that are marked at once
_OTHER_BYTES_MAX = 64 << 20
_ASSETS = frozenset({".model", ".spm", ".png", ".jpg", ".jpeg", ".gif", ".webp", ".pdf"})  # tokenizers and pictures


class WrittenCopy(NamedTuple):
    """A copy's content root, its number of marked tensors, and the master's files that it does not have."""

    root: bytes
    marked: int
    left_out: list[str]


def parse_strength(text: str) -> float:
    """Return a watermark's strength; raises OperatingError COINS-31 if it is not a number in the permitted range."""
    try:
        strength = float(text)
    except ValueError:
        strength = 0
    if not STRENGTH_MIN <= strength <= STRENGTH_MAX:
        refuse("COINS-31", f"the strength {quote(text)} is not a number from {STRENGTH_MIN} to {STRENGTH_MAX}")
    return strength


def inspect_master(
    path: Where, *, main: str | None = None, follow: bool = False, on_read: Progress = lambda _count: None
) -> Master:
    """Open a master, and check that copies of it can be written and tested.

    Raises:
        OperatingError: COINS-27 it is quantized, an excerpt, or has nothing to test; COINS-28 it is not in safetensors
            files; as ``open_master``.
    """
    master = open_master(path, main=main, follow=follow, on_read=on_read)
    model, what = master.model, quote(str(master.model.location))
    if master.is_excerpt:
        refuse("COINS-27", f"{what} is an excerpt of a master: it has {EXCERPT_LIST}", "give the complete master")
    narrow = [
        f"{quote(tensor.name)} has the type {tensor.dtype}"
        for tensor in master.tensors.values()
        if tensor.dtype != "BOOL" and BITS.get(tensor.dtype, 0) <= 8
        if flatten(tensor.shape) and not MASK.search(tensor.name)
    ]
    if reason := model.measured.packing or next(iter(narrow), None):
        refuse("COINS-27", f"{what} is quantized, so rounding would remove a watermark: {reason}")
    formats = {file.name: file.format for file in model.measured.files}
    for name in sorted({tensor.placed.source.file for tensor in model.logical.stored.values()}):
        if formats[name] != "safetensors":
            refuse("COINS-28", f"{what} has its weights in {quote(name)}, which is not a safetensors file")
    if not master.selected:
        fact = f"no test could find a watermark in {what}: it has no learned hidden matrix of at least 2,048 values"
        step = "log the model with a fingerprint instead: see `glasslog help model match`"
        refuse("COINS-27", f"{fact} with one side at least 1.5 times as long as the other", step)
    return master


def check_output(master: Master, output: Path) -> None:
    """Raise OperatingError FILE-10 if ``output`` exists and is not an empty folder, FILE-08 if it is unsuitable."""
    location = master.model.location
    try:
        if os.path.lexists(output) and (output.is_symlink() or not output.is_dir() or any(output.iterdir())):
            refuse("FILE-10", f"{output} already exists")
    except OSError as error:
        raise cannot_write(output, error) from error
    if not output.parent.is_dir():
        refuse("FILE-08", f"cannot write {output}: its folder does not exist")
    if location.path is not None and output.resolve().is_relative_to(location.path.resolve()):
        refuse("FILE-08", f"cannot write {output}: it is inside the master's folder", "choose a place outside it")


def mark_rows(bits: Array, dtype: str, noise: Array, strength: float) -> Array:
    """Add noise to rows, given and returned as their elements' bits. A value never becomes infinite or undefined."""
    with np.errstate(all="ignore"):
        rows = to_floats(bits, dtype)
        steps = (strength * rows.astype("<f8").std(axis=1, keepdims=True)).astype("<f4")
        marked = to_bits(rows + steps * noise, dtype)
        return cast("Array", np.where(np.isfinite(to_floats(marked, dtype)) & (steps > 0), marked, bits))


def write_copy(
    master: Master, key: bytes, strength: str, output: Path, on_read: Progress = lambda _count: None
) -> WrittenCopy:
    """Write a watermarked copy of an inspected master into a new folder, completely or not at all.

    If the master is one file and ``output`` ends in ``.safetensors``, the copy is that file.

    Raises:
        OperatingError: FILE-05 the master changed since it was inspected; FILE-nn; as ``parse_strength``.
    """
    share, model, records = parse_strength(strength), master.model, dict(master.tensors)
    shards = dict[str, list[str]]()
    for name, tensor in model.logical.stored.items():  # in the order of their bytes
        shards.setdefault(tensor.placed.source.file, []).append(name)

    def mark(name: str) -> Iterator[bytes]:
        first, tensor, state = master.first_names[name], master.tensors[name], blake3()
        if first not in master.matrices or is_formula(master.view(first)):
            yield from _read_tensor(master, name, BLOCK, on_read)
            return
        columns = master.matrices[first][1]
        step = max(1, BLOCK // columns)
        for at, data in enumerate(_read_tensor(master, name, step * columns * BITS[tensor.dtype] // 8, on_read)):
            bits = read_bits(bytearray(data), tensor.dtype, (-1, columns))
            noise = draw_noise(key, first, range(at * step, at * step + len(bits)), columns)
            state.update(piece := mark_rows(bits, tensor.dtype, noise, share).tobytes())
            yield piece
        records[name] = replace(tensor, content=state.digest())

    def copy(file: HashedFile) -> Iterator[bytes]:
        names = shards.get(file.name, [])
        size = file.size - sum(model.logical.stored[name].placed.source.length for name in names)
        yield _read_start(master, file, size)  # a shard's header, or all of another file
        for name in names:
            yield from mark(name)

    kept = _choose_files(master, shards.keys())
    check_output(master, output)
    if len(model.measured.files) == 1 and not model.location.is_folder and output.suffix == ".safetensors":
        write_atomically(output, copy(kept[0]), replace=False)
    else:
        with _new_folder(output, 0o777) as folder:
            for file in kept:
                (folder / file.name).parent.mkdir(parents=True, exist_ok=True)
                write_atomically(folder / file.name, copy(file), replace=False)
    left_out = sorted({file.name for file in model.measured.files} - {file.name for file in kept})
    changed = sum(tensor != master.tensors[name] for name, tensor in records.items())
    return WrittenCopy(content_root(records.values()), changed, left_out)


def _choose_files(master: Master, shards: Iterable[str]) -> list[HashedFile]:
    """Return the shards, and the other files that can neither hold unmarked weights nor vouch for them."""
    files, own = master.model.measured.files, set(shards)
    own |= {file.name for file in files if file.index and own >= set(file.index.values())}

    def may_hold_weights(file: HashedFile) -> bool:
        if file.format or file.index or file.hints.unread or is_weights(file.name) or file.size > _OTHER_BYTES_MAX:
            return True
        return split_suffix(file.name)[1] not in _ASSETS and b"\0" in _read_start(master, file, 1 << 16)

    weights = {file.name for file in files if file.name not in own and may_hold_weights(file)}
    folders = {posixpath.dirname(name) + "/" for name in weights if is_weights(name)}
    exports = tuple(folder for folder in folders if not any(name.startswith(folder) for name in own))

    def is_kept(name: str) -> bool:
        is_hidden = name != ".gitattributes" and any(part.startswith(".") for part in name.split("/"))
        return not (name in weights or is_hidden or name.startswith(exports) or name.endswith((PROOF_NAME, ".sig")))

    return [file for file in files if file.name in own or is_kept(file.name)]


def _read_start(master: Master, file: HashedFile, size: int) -> bytes:
    find_place = next(iter(master.model.logical.stored.values())).find_place
    with open_file(file.name, find_place(file.name)) as opened:
        if opened.key != file.key:
            refuse("FILE-05", f"{quote(file.name)} changed while it was read")
        return opened.read_at(0, size)


def _read_tensor(master: Master, name: str, size: int, on_read: Progress = lambda _count: None) -> Iterator[bytes]:
    """Yield a tensor's bytes in pieces of ``size``, and check them against its record."""
    state, rest = blake3(), bytearray()
    for piece in master.model.logical.stored[name].read_bytes():
        state.update(piece)
        on_read(len(piece))
        rest += piece
        while len(rest) >= size:
            yield bytes(rest[:size])
            del rest[:size]
    if state.digest() != master.tensors[name].content:
        refuse("FILE-05", f"tensor {quote(name)} changed while it was read")
    if rest:
        yield bytes(rest)


@contextmanager
def _new_folder(output: Path, mode: int) -> Generator[Path]:
    """Yield a hidden folder that becomes ``output`` on success, and is removed on failure."""
    output = output.absolute()
    folder = output.with_name(f".{output.name[:80]}.{os.urandom(8).hex()}")
    try:
        folder.mkdir(mode)
        yield folder
        if output.is_dir():
            output.rmdir()  # fails unless it is empty
        folder.rename(output)
        sync_folder(output.parent)
    except OSError as error:
        raise cannot_write(output, error) from error
    finally:
        shutil.rmtree(folder, ignore_errors=True)


def write_excerpt(master: Master, output: Path) -> list[Tensor]:
    """Write a private folder with just what a measurement needs of a master, and return the tensors in it.

    Raises:
        OperatingError: FILE-05 the master changed since it was inspected; FILE-nn.
    """
    check_output(master, output)
    names = [*filter(None, [master.token_table]), *(matrix.name for matrix, _ in master.list_candidates())]
    tensors, described, end = [master.tensors[name] for name in names], dict[str, object](), 0
    for tensor in tensors:
        begin, end = end, end + tensor.parameters * BITS[tensor.dtype] // 8
        described[tensor.name] = {"dtype": tensor.dtype, "shape": tensor.shape, "data_offsets": [begin, end]}

    def list_pieces() -> Iterator[bytes]:
        header = json.dumps(described).encode()
        yield len(header).to_bytes(8, "little") + header
        for name in names:
            yield from _read_tensor(master, name, BLOCK)

    with _new_folder(output, 0o700) as folder:
        write_atomically(folder / "model.safetensors", list_pieces(), mode=0o600)
        write_atomically(folder / EXCERPT_LIST, encode_list(master.tensors.values()), mode=0o600)
        if master.model.vocabulary is not None:
            write_atomically(folder / "vocab.json", json.dumps(master.model.vocabulary.rows).encode(), mode=0o600)
    return tensors
