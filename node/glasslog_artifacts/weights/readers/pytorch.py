"""Locate the tensors in PyTorch's two file formats; TorchScript archives use the first.

*zip* (since 1.6): ``<root>/data.pkl`` describes the tensors, each ``<root>/data/<key>`` holds a storage, and
``<root>/byteorder`` gives the endianness. *legacy*: five consecutive pickles, then each storage after its element
count. Sources: ``torch.serialization`` 2.13 and PyTorch's TorchScript serialisation notes.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from math import prod

from glasslog_artifacts.weights.readers.cursor import Cursor
from glasslog_artifacts.weights.readers.dtypes import BITS, SWAP
from glasslog_artifacts.weights.readers.random_access import MemoryWindow, Window
from glasslog_artifacts.weights.readers.safe_pickle import PersistentId, Value, is_tuple, read_pickle
from glasslog_artifacts.weights.readers.state_dict_extraction import list_tensors
from glasslog_artifacts.weights.readers.tensor_layout import (
    NO_HINTS,
    Container,
    DeflatedBytes,
    Owner,
    Span,
    StridedBytes,
    TensorBytes,
    TensorLocation,
)
from glasslog_artifacts.weights.readers.torch_tensors import (
    Storage,
    TensorValue,
    read_storage,
    refuse_later_dtypes,
    unpack_type,
)
from glasslog_artifacts.weights.readers.value_types import is_dict, is_list
from glasslog_artifacts.weights.readers.zip_archive import DEFLATED, ZipEntry, read_directory, read_member
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote

PICKLE_BYTES_MAX = 256 << 20
PACKED_PICKLE_BYTES_MAX = 32 << 20
_LEGACY_MAGIC = 0x1950A86A20F9469CFC6C
_LEGACY_START = re.compile(rb"\x80[\x02-\x05](?:\x95.{8})?\x8a\x0al\xfc\x9cF\xf9 j\xa8P\x19\.", re.DOTALL)
_LEGACY_VERSION = 1001
_HEAD_BYTES = 64
_ROOT = re.compile(r"([^/]+)/data\.pkl")
_CUT = "WEIGHTS-30"

_Place = tuple[int, int, int]  # a storage's byte range, and its inflated size or -1 if it is not compressed


def read_pytorch(name: str, window: Window) -> Container | None:
    """Return the tensors of a PyTorch or TorchScript file; None if its first bytes match neither format.

    Raises:
        OperatingError: WEIGHTS-16, WEIGHTS-20 to WEIGHTS-25, WEIGHTS-30 to WEIGHTS-36.
    """
    head = window.read_at(0, _HEAD_BYTES)
    if head.startswith(b"PK\x03\x04"):
        return _read_zip(name, window)
    return _read_legacy(name, window) if _LEGACY_START.match(head) else None


def read_pytorch_2(name: str, window: Window) -> Container | None:
    """Like ``read_pytorch``, with only the dtypes of reading version 2."""
    container = read_pytorch(name, window)
    if container is not None:
        refuse_later_dtypes(container)
    return container


def read_saved_object(window: Window) -> Value:
    """Return the object that ``torch.save`` wrote, as inert values; None for another format. Raises as above."""
    head = window.read_at(0, _HEAD_BYTES)
    if head.startswith(b"PK\x03\x04"):
        pickles = (entry for path, entry in read_directory(window).items() if _ROOT.fullmatch(path))
        return next((_read_entry(window, entry) for entry in pickles), None)
    if not _LEGACY_START.match(head):
        return None
    cursor = Cursor(window, 0, window.size, _CUT)
    for _ in range(3):  # the magic number, the version and the system
        read_pickle(cursor)
    return read_pickle(cursor, list[PersistentId]())


def _read_zip(name: str, window: Window) -> Container | None:
    members = read_directory(window)
    roots = [found[1] for path in members if (found := _ROOT.fullmatch(path))]
    if not roots:
        return None
    root = roots[0]
    if len(roots) > 1 or not all(path.startswith(f"{root}/") for path in members):
        refuse("WEIGHTS-34", "the zip holds more than one PyTorch archive")
    order = members.get(f"{root}/byteorder")
    swapped = order is not None and _read_order(read_member(window, order, 16))
    script = f"{root}/constants.pkl" in members
    listed, metadata, hints = list[TensorLocation](), dict[str, str](), NO_HINTS
    for pickle, folder, prefix in (("data", "data", ""), ("constants", "constants", "CONSTANTS.c")):
        if (entry := members.get(f"{root}/{pickle}.pkl")) is None:
            continue
        value = _read_entry(window, entry)
        if prefix and (is_tuple(value) or is_list(value)):
            value = {f"{prefix}{number}": constant for number, constant in enumerate(value)}

        def find(storage: Storage, folder: str = folder) -> _Place:
            return _find_member(members, f"{root}/{folder}/{storage.key}", storage)

        tensors, found_metadata, found_hints = list_tensors(value)
        listed += _place(name, tensors, find, swapped=swapped)
        metadata, hints = metadata or found_metadata, hints if prefix else found_hints
    return Container("torchscript" if script else "pytorch", tuple(listed), metadata, hints)


def _read_legacy(name: str, window: Window) -> Container:
    """Return the tensors of a file that ``torch.save`` wrote before PyTorch 1.6."""
    cursor = Cursor(window, 0, window.size, _CUT)
    magic, version, system = read_pickle(cursor), read_pickle(cursor), read_pickle(cursor)
    if magic != _LEGACY_MAGIC or version != _LEGACY_VERSION or not is_dict(system):
        refuse("WEIGHTS-34", "has an unknown version of PyTorch's legacy format")
    persistent = list[PersistentId]()
    tensors, metadata, hints = list_tensors(read_pickle(cursor, persistent))
    keys = read_pickle(cursor)
    if not is_list(keys) or not all(isinstance(key, str) for key in keys):
        refuse("WEIGHTS-34", "does not list its storages")
    swapped = system.get("little_endian", True) is False
    places = _read_places(cursor, keys, persistent, swapped=swapped)

    def find(storage: Storage) -> _Place:
        if storage.key not in places:
            refuse("WEIGHTS-35", f"does not hold the storage {quote(storage.key)}")
        return places[storage.key]

    return Container("pytorch", tuple(_place(name, tensors, find, swapped=swapped)), metadata, hints)


def _read_order(text: bytes) -> bool:
    if text not in (b"little", b"big"):
        refuse("WEIGHTS-34", f"states the unknown byte order {quote(text)}")
    return text == b"big"


def _read_entry(window: Window, entry: ZipEntry) -> Value:
    if entry.method == DEFLATED:
        data = read_member(window, entry, PACKED_PICKLE_BYTES_MAX)
        return read_pickle(Cursor(MemoryWindow(data), 0, len(data), _CUT))
    if entry.size > PICKLE_BYTES_MAX:
        refuse("WEIGHTS-31", f"the pickle has {entry.size} bytes, at most {PICKLE_BYTES_MAX} are read")
    return read_pickle(Cursor(window, entry.begin, entry.end, _CUT))


def _find_member(members: dict[str, ZipEntry], path: str, storage: Storage) -> _Place:
    member = members.get(path)
    if member is None:
        refuse("WEIGHTS-35", f"does not hold the storage {quote(path)}")
    needed = storage.count * (BITS[storage.dtype] // 8 if storage.dtype else 1)
    if needed > member.size:
        refuse("WEIGHTS-36", f"the storage {quote(path)} has {member.size} bytes, but needs {needed}")
    return member.begin, member.end, member.size if member.method == DEFLATED else -1


def _read_places(
    cursor: Cursor, keys: list[str], persistent: list[PersistentId], *, swapped: bool
) -> dict[str, _Place]:
    """Return the byte range of each storage in a legacy file, whose counts use the file's byte order."""
    widths = dict[str, int]()
    for storage in (read_storage(reference.pid) for reference in persistent):
        width = BITS[storage.dtype] // 8 if storage.dtype else 1
        if widths.setdefault(storage.key, width) != width:
            refuse("WEIGHTS-36", f"the storage {quote(storage.key)} has two element sizes")
    places = dict[str, _Place]()
    for key in keys:
        if key not in widths or key in places:
            refuse("WEIGHTS-36", f"the storage {quote(key)} belongs to no tensor, or is listed twice")
        count = int.from_bytes(cursor.read(8), "big" if swapped else "little")
        begin = cursor.offset
        cursor.skip(count * widths[key])
        places[key] = (begin, cursor.offset, -1)
    if cursor.offset != cursor.end:
        refuse("WEIGHTS-36", f"has {cursor.end - cursor.offset} bytes after its last storage")
    return places


def _place(
    name: str, tensors: list[tuple[str, TensorValue, Owner]], find: Callable[[Storage], _Place], *, swapped: bool
) -> list[TensorLocation]:
    placed = list[TensorLocation]()
    for title, tensor, owner in tensors:
        source = _make_source(name, tensor, find(tensor.storage), swapped=swapped)
        dtype, shape = unpack_type(tensor.dtype, tensor.shape)
        placed.append(TensorLocation(title, dtype, shape, source, owner))
    return placed


def _make_source(name: str, tensor: TensorValue, place: _Place, *, swapped: bool) -> TensorBytes:
    begin, end, unpacked = place
    if 0 in tensor.shape:
        return Span(name, begin, begin)
    item = BITS[tensor.dtype] // 8
    swap = SWAP.get(tensor.dtype, item) if swapped else 1
    shape, strides = _squeeze(tensor.shape, tensor.strides)
    skip, count = (tensor.storage.first + tensor.offset) * item, prod(shape) * item
    dense = strides in ((), (1,))  # contiguous dimensions were merged
    if unpacked >= 0:
        if not dense or skip + count > unpacked:
            refuse("WEIGHTS-16", "holds an unsupported view of a storage that is compressed in the zip")
        return DeflatedBytes(name, begin, end, skip, count, unpacked, swap)
    last = skip + (sum((side - 1) * step for side, step in zip(shape, strides, strict=True)) + 1) * item
    if begin + last > end:
        refuse("WEIGHTS-36", f"a tensor ends {begin + last - end} bytes past its storage")
    if dense and swap == 1:
        return Span(name, begin + skip, begin + skip + count)
    return StridedBytes(name, begin + skip, begin + last, item, shape, strides, swap)


def _squeeze(shape: tuple[int, ...], strides: tuple[int, ...]) -> tuple[tuple[int, ...], tuple[int, ...]]:
    """Drop dimensions of size 1, whose strides are meaningless, and merge contiguous dimensions."""
    kept = list[tuple[int, int]]()
    for side, step in zip(shape, strides, strict=True):
        if side == 1:
            continue
        if kept and kept[-1][1] == side * step:
            kept[-1] = (kept[-1][0] * side, step)
        else:
            kept.append((side, step))
    return tuple(side for side, _ in kept), tuple(step for _, step in kept)
